package quorumshift

import (
	"context"
	"log/slog"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// grpcHealthMethod is what an Application Load Balancer calls to check a gRPC target. Any status passes.
const grpcHealthMethod = "/AWS.ALB/healthcheck"

type role int

const (
	clientRole role = iota
	adminRole
	peerRole
)

type port struct {
	number   string
	role     role
	handler  http.Handler
	listener net.Listener
}

// listen opens every port before any is served, so that a healthy task is also ready to join.
func (n *node) listen(inherited map[string]net.Listener) ([]port, error) {
	wanted := []port{
		{number: n.servicePort, role: clientRole, handler: withHealth(n.app.healthPaths, n.clientAPI())},
		{number: n.peerPort, role: peerRole, handler: n.peerAPI()},
		{number: n.raftPort, role: adminRole, handler: n.raftAPI()},
		{number: n.bootstrapPort, role: adminRole, handler: n.bootstrapAPI()},
	}
	if i := slices.IndexFunc(wanted, func(p port) bool { return p.number == n.healthPort }); i < 0 {
		wanted = append(wanted, port{number: n.healthPort, handler: withHealth(n.app.healthPaths, http.NotFoundHandler())})
	} else if wanted[i].role != clientRole {
		wanted[i].handler = withHealth(n.app.healthPaths, wanted[i].handler)
	}

	var opened []port
	open := func(config net.ListenConfig, host string, p port) (err error) {
		address := net.JoinHostPort(host, p.number)
		if p.listener = inherited[address]; p.listener == nil {
			if p.listener, err = config.Listen(context.Background(), "tcp", address); err != nil {
				return err
			}
		}
		delete(inherited, address)
		opened = append(opened, p)
		return nil
	}
	for _, p := range wanted {
		if err := open(net.ListenConfig{}, n.address, p); err != nil {
			return nil, err
		}
		if n.onECS && (p.role == clientRole || p.number == n.healthPort) {
			if err := open(net.ListenConfig{Control: sharePort}, "127.0.0.1", p); err != nil {
				slog.Warn("container health checks and sidecars can't use localhost", "error", err)
			}
		}
	}
	return opened, nil
}

// sharePort lets all tasks of a rehearsal listen on the loopback address that they share.
func sharePort(_, _ string, socket syscall.RawConn) error {
	return socket.Control(func(descriptor uintptr) {
		_ = unix.SetsockoptInt(int(descriptor), unix.SOL_SOCKET, unix.SO_REUSEPORT, 1)
	})
}

func newHTTPServer(handler http.Handler) *http.Server {
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute, Protocols: new(http.Protocols)}
	server.Protocols.SetHTTP1(true)
	server.Protocols.SetUnencryptedHTTP2(true)
	return server
}

// withHealth passes health checks even without a quorum. Otherwise, ECS would stop the tasks that still have
// the data.
func withHealth(paths []string, next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case slices.Contains(paths, r.URL.Path):
			writeJSON(w, http.StatusOK, map[string]string{"status": "ok"})
		case r.URL.Path == grpcHealthMethod:
			w.Header().Set("Content-Type", "application/grpc")
			w.Header().Set("Grpc-Status", "12") // unimplemented, as from any gRPC server
		default:
			next.ServeHTTP(w, r)
		}
	})
}

func isGRPC(r *http.Request) bool {
	return r.ProtoMajor == 2 && strings.HasPrefix(r.Header.Get("Content-Type"), "application/grpc")
}

func (n *node) clientAPI() http.Handler {
	var handler http.Handler = http.HandlerFunc(n.serveClient)
	if n.app.local != nil {
		handler = n.app.local(&Node{n}, handler)
	}
	return n.counted(handler)
}

func (n *node) counted(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		n.connections.Add(1)
		defer n.connections.Add(-1)
		next.ServeHTTP(w, r)
	})
}
