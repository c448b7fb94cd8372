package main

import (
	"bufio"
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"math/rand/v2"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

var (
	loadKind    = flag.String("load", "", "the `kind` of load to generate: get, put, watch, json-get or json-put")
	connections = flag.Int("connections", 1, "the load's connections")
	callers     = flag.Int("callers", 1, "the callers or watches on each connection")
	valueBytes  = flag.Int("bytes", 100, "the size of the load's value, at least 8")
	pause       = flag.Duration("pause", 0, "how long a caller, or a writer of the watched keys, waits between calls")

	loadKey = fmt.Sprint("load/", started.UnixNano())
)

const watchWriters = 20

// A meter collects the results of calls and watch events.
type meter struct {
	mutex     sync.Mutex
	latencies []float64
	failures  map[string]int
}

func (m *meter) add(began time.Time, err error) {
	m.mutex.Lock()
	defer m.mutex.Unlock()
	if err != nil {
		m.failures[err.Error()]++
	} else {
		m.latencies = append(m.latencies, time.Since(began).Seconds())
	}
}

// flush prints the results since the last flush as JSON.
func (m *meter) flush() {
	m.mutex.Lock()
	latencies, failures := m.latencies, m.failures
	m.latencies, m.failures = nil, map[string]int{}
	m.mutex.Unlock()
	summary := map[string]any{"count": len(latencies), "failures": failures, "p99_seconds": 0}
	if slices.Sort(latencies); len(latencies) > 0 {
		summary["p99_seconds"] = latencies[len(latencies)*99/100]
	}
	must(json.NewEncoder(os.Stdout).Encode(summary), "print the results")
}

// repeat makes a call until the program ends.
func (m *meter) repeat(call func(context.Context) error) {
	for ; ; time.Sleep(*pause) {
		ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
		began := time.Now()
		m.add(began, call(ctx))
		cancel()
	}
}

// generateLoad prints "ready" once every connection is busy. It then prints the results for each
// line of standard input, and ends when that closes.
func generateLoad() {
	results := &meter{failures: map[string]int{}}
	writer := mustConnect()
	must(putValue(context.Background(), writer, loadKey), "write the load's key")
	var calls []func(context.Context) error
	for number := range *connections {
		calls = append(calls, openConnection(results, number)...)
	}
	for _, call := range calls {
		go results.repeat(call)
	}
	if *loadKind == "watch" {
		writes := &meter{failures: map[string]int{}}
		for range min(watchWriters, *connections) {
			go writes.repeat(func(ctx context.Context) error {
				return putValue(ctx, writer, watchedKey(rand.N(*connections), rand.N(*callers)))
			})
		}
	}
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		results.flush()
	}
}

// openConnection starts one connection's watches, or returns a call for each of its callers.
func openConnection(results *meter, number int) []func(context.Context) error {
	var call func(context.Context) error
	switch *loadKind {
	case "json-get":
		call = buildJSONCall("/v3/kv/range", map[string][]byte{"key": []byte(loadKey)})
	case "json-put":
		call = buildJSONCall("/v3/kv/put", map[string][]byte{"key": []byte(loadKey), "value": buildValue()})
	case "get":
		etcd := mustConnect()
		call = func(ctx context.Context) error { _, err := etcd.Get(ctx, loadKey); return err }
	case "put":
		etcd := mustConnect()
		call = func(ctx context.Context) error { return putValue(ctx, etcd, loadKey) }
	case "watch":
		etcd := mustConnect()
		for caller := range *callers {
			responses := etcd.Watch(context.Background(), watchedKey(number, caller), clientv3.WithCreatedNotify())
			created := <-responses
			must(created.Err(), "open a watch")
			go timeEvents(responses, results)
		}
		return nil
	default:
		log.Fatalf("unknown load %q", *loadKind)
	}
	must(call(context.Background()), "make the first call")
	return slices.Repeat([]func(context.Context) error{call}, *callers)
}

// watchedKey gives each watch a key of its own, so that no proxy can merge them.
func watchedKey(connection, caller int) string {
	return fmt.Sprint(loadKey, "/", connection, "/", caller)
}

func mustConnect() *clientv3.Client {
	etcd, err := connect()
	must(err, "connect")
	return etcd
}

// buildValue returns a value that begins with the time.
func buildValue() []byte {
	value := make([]byte, *valueBytes)
	binary.BigEndian.PutUint64(value, uint64(time.Now().UnixNano()))
	return value
}

func putValue(ctx context.Context, etcd *clientv3.Client, key string) error {
	_, err := etcd.Put(ctx, key, string(buildValue()))
	return err
}

func timeEvents(responses clientv3.WatchChan, results *meter) {
	for response := range responses {
		for _, event := range response.Events {
			results.add(time.Unix(0, int64(binary.BigEndian.Uint64(event.Kv.Value))), nil)
		}
	}
	results.add(time.Now(), fmt.Errorf("a watch ended"))
}

// buildJSONCall logs in if the cluster has users. Its calls share one HTTP/1.1 connection.
func buildJSONCall(path string, fields map[string][]byte) func(context.Context) error {
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: buildTLS()}}
	base := "http://" + *endpoint
	if *caFile != "" {
		base = "https://" + *endpoint
	}
	var session struct{ Token string }
	post := func(ctx context.Context, path string, body []byte, output io.Writer) error {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, base+path, bytes.NewReader(body))
		if session.Token != "" {
			request.Header.Set("Authorization", session.Token)
		}
		response, err := web.Do(request)
		if err != nil {
			return err
		}
		defer response.Body.Close()
		if _, err = io.Copy(output, response.Body); response.StatusCode != http.StatusOK {
			return fmt.Errorf("status %d", response.StatusCode)
		}
		return err
	}
	if name, password, hasLogin := strings.Cut(*login, ":"); hasLogin {
		body, _ := json.Marshal(map[string]string{"name": name, "password": password})
		var response bytes.Buffer
		must(post(context.Background(), "/v3/auth/authenticate", body, &response), "log in")
		must(json.Unmarshal(response.Bytes(), &session), "read the token")
	}
	body, _ := json.Marshal(fields)
	return func(ctx context.Context) error { return post(ctx, path, body, io.Discard) }
}
