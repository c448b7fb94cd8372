package quorumshift

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"sync"
)

// serveAsLeader runs the service's handler. It returns false, without having responded, if this node turned
// out not to be the leader and the request had no effect.
func (n *node) serveAsLeader(w http.ResponseWriter, r *http.Request) bool {
	m := n.active()
	if m == nil || !m.leads() {
		return false
	}
	current := m.machine.instance.Load()
	if current == nil { // the member has just been discarded
		return false
	}
	a := &attempt{ResponseWriter: w}
	current.handler.ServeHTTP(a, r.WithContext(context.WithValue(r.Context(), attemptKey{}, a)))
	if a.beginEffect() {
		return true
	}
	clear(w.Header())
	return false
}

// attempt is one run of the handler. It counts the handler's effects, which are commands in the log and
// parts of the response. While there are none, it can be abandoned, and then swallows the response.
type attempt struct {
	http.ResponseWriter
	lock      sync.Mutex
	effects   int
	abandoned bool
}

type attemptKey struct{}

// attemptOf returns the request's attempt, or a stand-in if the context doesn't belong to a request.
func attemptOf(ctx context.Context) *attempt {
	if a, ok := ctx.Value(attemptKey{}).(*attempt); ok {
		return a
	}
	return &attempt{}
}

// beginEffect reports whether the effect may happen.
func (a *attempt) beginEffect() bool {
	a.lock.Lock()
	defer a.lock.Unlock()
	a.effects++
	return !a.abandoned
}

func (a *attempt) cancelEffect() {
	a.lock.Lock()
	defer a.lock.Unlock()
	a.effects--
}

// abandon does nothing if the attempt has had an effect.
func (a *attempt) abandon() {
	a.lock.Lock()
	defer a.lock.Unlock()
	a.abandoned = a.abandoned || a.effects == 0
}

func (a *attempt) WriteHeader(status int) {
	if a.beginEffect() {
		a.ResponseWriter.WriteHeader(status)
	}
}

func (a *attempt) Write(data []byte) (int, error) {
	if !a.beginEffect() {
		return 0, ErrNotLeader
	}
	return a.ResponseWriter.Write(data)
}

func (a *attempt) Flush() {
	if a.beginEffect() {
		_ = http.NewResponseController(a.ResponseWriter).Flush()
	}
}

func (a *attempt) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	if !a.beginEffect() {
		return nil, nil, ErrNotLeader
	}
	return http.NewResponseController(a.ResponseWriter).Hijack()
}

// Unwrap lets http.ResponseController set deadlines.
func (a *attempt) Unwrap() http.ResponseWriter { return a.ResponseWriter }
