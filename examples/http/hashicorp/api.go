package main

import (
	"encoding/json/v2"
	"net/http"

	"example.com/hashicorp-node/quorumshift"
)

const maxBodyBytes = 16 << 20

type body struct {
	Value *string `json:"value"`
}

// newAPI serves PUT and GET for any path, which is the key.
func newAPI(s *store, log *quorumshift.Log) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("PUT /", func(w http.ResponseWriter, r *http.Request) {
		var request body
		if json.UnmarshalRead(http.MaxBytesReader(w, r.Body, maxBodyBytes), &request) != nil || request.Value == nil {
			http.Error(w, `the body must be {"value": "TEXT"}, and at most 16 MiB`, http.StatusBadRequest)
			return
		}
		command, err := json.Marshal(pair{r.URL.Path, *request.Value})
		if err != nil {
			http.Error(w, "the path must be valid UTF-8", http.StatusBadRequest)
			return
		}
		_, err = log.Apply(r.Context(), command)
		respond(w, nil, err)
	})
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		err := log.Barrier(r.Context())
		respond(w, s.get(r.URL.Path), err)
	})
	return mux
}

func respond(w http.ResponseWriter, value *string, err error) {
	if err != nil {
		http.Error(w, err.Error(), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_ = json.MarshalWrite(w, body{value})
}
