// The test server in Go. ../__init__.py describes its API.
package main

import (
	"bufio"
	"encoding/json/v2"
	"fmt"
	"io"
	"log"
	"net/http"
	"os"

	"example.com/hashicorp-node/quorumshift"
)

type body struct {
	Value *string `json:"value"`
}

type api struct {
	*store
	log *quorumshift.Log
}

func main() {
	service := quorumshift.Service[*store]{
		New:     func() *store { return &store{items: map[string]item{}} },
		Handler: newAPI,
	}
	if err := quorumshift.Run(service, os.Args[1:]); err != nil {
		log.Fatal(err)
	}
}

func newAPI(s *store, log *quorumshift.Log) http.Handler {
	a, mux := api{s, log}, http.NewServeMux()
	mux.HandleFunc("PUT /kv/{key}", func(w http.ResponseWriter, r *http.Request) {
		var request body
		if json.UnmarshalRead(r.Body, &request) != nil || request.Value == nil {
			http.Error(w, "invalid body", http.StatusBadRequest)
			return
		}
		a.write(w, r, "put", r.PathValue("key"), *request.Value)
	})
	mux.HandleFunc("/add/{key}", func(w http.ResponseWriter, r *http.Request) {
		a.write(w, r, "add", r.PathValue("key"), "")
	})
	mux.HandleFunc("POST /poison/{how}", func(w http.ResponseWriter, r *http.Request) {
		a.write(w, r, r.PathValue("how"), "poison", "")
	})
	mux.HandleFunc("GET /kv/{key}", func(w http.ResponseWriter, r *http.Request) {
		err := log.Barrier(r.Context())
		respond(w, body{s.get(r.PathValue("key"))}, err)
	})
	mux.HandleFunc("GET /all", a.readAll)
	mux.HandleFunc("GET /session", a.serveSession)
	mux.HandleFunc("POST /private", func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusUnauthorized)
	})
	mux.HandleFunc("POST /test.Echo/Stream", echo)
	return mux
}

func (a api) write(w http.ResponseWriter, r *http.Request, operation, key, value string) {
	result, err := a.log.Apply(r.Context(), []byte(operation+" "+key+" "+value))
	if err == nil && r.URL.Query().Has("panic") {
		panic("a bug in the handler")
	}
	text, _ := result.(string)
	respond(w, body{&text}, err)
}

func (a api) readAll(w http.ResponseWriter, r *http.Request) {
	err := a.log.Barrier(r.Context())
	values := map[string]string{}
	a.lock.RLock()
	for key, found := range a.items {
		if len(found.value) < 100 {
			values[key] = found.value
		}
	}
	a.lock.RUnlock()
	respond(w, values, err)
}

func (a api) serveSession(w http.ResponseWriter, r *http.Request) {
	connection, buffer, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer connection.Close()
	io.WriteString(connection, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
	for lines := bufio.NewScanner(buffer); lines.Scan() && a.log.Barrier(r.Context()) == nil; {
		fmt.Fprintln(connection, *a.get(lines.Text()))
	}
}

func echo(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/grpc")
	buffer := make([]byte, 4096)
	for {
		count, err := r.Body.Read(buffer)
		w.Write(buffer[:count])
		http.NewResponseController(w).Flush()
		if err != nil {
			break
		}
	}
	w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
	w.Header().Set(http.TrailerPrefix+"Node", os.Args[1])
}

func respond(w http.ResponseWriter, result any, err error) {
	w.Header().Set("Content-Type", "application/json")
	if err != nil {
		w.WriteHeader(http.StatusServiceUnavailable)
		result = map[string]string{"error": err.Error()}
	}
	json.MarshalWrite(w, result)
}
