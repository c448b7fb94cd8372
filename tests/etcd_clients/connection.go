package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"strings"

	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// connect follows the manual: one endpoint, no auto-sync, and otherwise the client's defaults.
func connect() (*clientv3.Client, error) {
	config := clientv3.Config{
		Endpoints:   []string{*endpoint},
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(dial)},
	}
	config.Username, config.Password, _ = strings.Cut(*login, ":")
	config.TLS = buildTLS()
	return clientv3.New(config)
}

// buildTLS returns nil if the cluster has no TLS.
func buildTLS() *tls.Config {
	if *caFile == "" {
		return nil
	}
	ca, err := os.ReadFile(*caFile)
	must(err, "read the CA certificate")
	config := &tls.Config{RootCAs: x509.NewCertPool()}
	config.RootCAs.AppendCertsFromPEM(ca)
	if *certFile != "" {
		certificate, err := tls.LoadX509KeyPair(*certFile, *keyFile)
		must(err, "read the client certificate")
		config.Certificates = []tls.Certificate{certificate}
	}
	return config
}

// dial stands in for DNS. Like Go's own dialer, it tries each of the name's addresses in turn.
func dial(ctx context.Context, target string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(target)
	if err != nil {
		return nil, err
	}
	err = fmt.Errorf("%s has no address", host)
	for _, address := range resolve(host) {
		var connection net.Conn
		connection, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(address, port))
		if err == nil {
			return connection, nil
		}
	}
	return nil, err
}

// resolve returns a name's addresses in random order, as Route 53 does.
func resolve(host string) []string {
	if net.ParseIP(host) != nil {
		return []string{host}
	}
	records, err := os.ReadFile(*hosts)
	must(err, "read the hosts file")
	var addresses []string
	for line := range strings.Lines(string(records)) {
		if fields := strings.Fields(line); len(fields) == 2 && fields[1] == host {
			addresses = append(addresses, fields[0])
		}
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	return addresses
}
