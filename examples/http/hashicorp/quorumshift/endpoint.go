package quorumshift

import (
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"net/http"
)

// refusal is an error with an HTTP status. Any other error becomes 503, which asks the caller to try again.
type refusal struct {
	status int
	reason string
}

func (r refusal) Error() string { return r.reason }

var errAskAnotherNode = refusal{http.StatusMisdirectedRequest, "this node is not the leader"}

// conflict returns a refusal that a repeated request would get too.
func conflict(format string, arguments ...any) error {
	return refusal{http.StatusConflict, fmt.Sprintf(format, arguments...)}
}

type problem struct {
	Error           string `json:"error"`
	Stage           string `json:"stage,omitempty"`
	RefusedSnapshot bool   `json:"refusedSnapshot,omitzero"`

	// The rest is only for /raft/status.
	*condition
	ID        string  `json:"id,omitempty"`
	LastIndex *uint64 `json:"lastIndex,omitempty"`
	LastTerm  *uint64 `json:"lastTerm,omitempty"`
}

// endpoint is a handler that returns an error instead of writing it.
type endpoint func(http.ResponseWriter, *http.Request) error

func (e endpoint) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if err := e(w, r); err != nil {
		status := http.StatusServiceUnavailable
		if refused, ok := errors.AsType[refusal](err); ok {
			status = refused.status
		}
		writeJSON(w, status, problem{Error: err.Error()})
	}
}

// writeJSON encodes the whole body first, so that it never sends half a document. Invalid UTF-8, which a
// service's error may contain, becomes U+FFFD.
func writeJSON(w http.ResponseWriter, status int, body any) {
	document, err := json.Marshal(body, jsontext.AllowInvalidUTF8(true))
	if err != nil {
		writeJSON(w, http.StatusInternalServerError, problem{Error: "cannot encode the response: " + err.Error()})
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_, _ = w.Write(document) // fails only if the caller has gone
}

func readJSON(r *http.Request, body any) error {
	if err := json.UnmarshalRead(io.LimitReader(r.Body, 1<<20), body); err != nil {
		return conflict("cannot read the request's JSON body: %v", err)
	}
	return nil
}
