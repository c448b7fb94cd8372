// A counter whose handler and state machine do what the example's never do.
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"strings"
	"sync/atomic"

	"example.com/hashicorp-node/quorumshift"
	"github.com/hashicorp/raft"
)

// counter's snapshots are useless: each restores as zero, or panics if BROKEN has the method's name.
type counter struct{ atomic.Int64 }

func panicIfBroken(method string) {
	if strings.Contains(os.Getenv("BROKEN"), method) {
		panic("planted in " + method)
	}
}

func (c *counter) Apply(*raft.Log) any                 { return c.Add(1) }
func (c *counter) Checksum() string                    { panicIfBroken("Checksum"); return fmt.Sprint(c.Load()) }
func (c *counter) Snapshot() (raft.FSMSnapshot, error) { panicIfBroken("Snapshot"); return c, nil }
func (c *counter) Persist(raft.SnapshotSink) error     { panicIfBroken("Persist"); return nil }
func (c *counter) Restore(io.ReadCloser) error         { panicIfBroken("Restore"); return nil }
func (c *counter) Release()                            {}

func newAPI(c *counter, entries *quorumshift.Log) http.Handler {
	add := func(w http.ResponseWriter, r *http.Request) {
		if _, err := entries.Apply(r.Context(), nil); err != nil {
			w.Header().Set("Failed", "true")
			http.Error(w, err.Error(), http.StatusServiceUnavailable)
		}
	}
	readBody := func(r *http.Request) {
		log.Print("waiting for the body")
		_, _ = io.Copy(io.Discard, r.Body)
	}
	mux := http.NewServeMux()
	mux.HandleFunc("/add", add)
	mux.HandleFunc("/read-add", func(w http.ResponseWriter, r *http.Request) { readBody(r); add(w, r) })
	mux.HandleFunc("/add-read-add", func(w http.ResponseWriter, r *http.Request) { add(w, r); readBody(r); add(w, r) })
	mux.HandleFunc("/add-exit", func(w http.ResponseWriter, r *http.Request) { add(w, r); os.Exit(1) })
	mux.HandleFunc("/count", func(w http.ResponseWriter, r *http.Request) {
		_ = entries.Barrier(r.Context())
		fmt.Fprint(w, c.Load())
	})
	mux.HandleFunc("/origin", func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, r.Host, " ", r.Header.Get("X-Forwarded-For"), " ", r.URL.RawQuery)
	})
	mux.HandleFunc("/upgrade", func(w http.ResponseWriter, _ *http.Request) {
		connection, _, _ := w.(http.Hijacker).Hijack()
		defer connection.Close()
		fmt.Fprint(connection, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
		_, _ = io.Copy(connection, connection)
	})
	return mux
}

func main() {
	quorumshift.Supervise()
	if _, err := os.Stat(os.TempDir() + "/fail-before-run"); err == nil {
		log.Fatal("planted before Run")
	}
	service := quorumshift.Service[*counter]{New: func() *counter { return &counter{} }, Handler: newAPI}
	if err := quorumshift.Run(service, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}
