package quorumshift

import (
	"bufio"
	"context"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
)

// serveAsLeader runs the service's handler. It returns false, without having responded, if this node turned
// out not to be the leader and the request had no effect.
func (n *node) serveAsLeader(w http.ResponseWriter, r *http.Request, body *replayableBody) bool {
	m := n.active()
	if m == nil || !m.leads() {
		return false
	}
	if err := m.machine.haltError(); err != nil {
		writeJSON(w, http.StatusServiceUnavailable, problem{Error: err.Error()})
		return true
	}
	current := m.machine.instance.Load()
	if current == nil { // the member has just been discarded
		return false
	}
	a := &attempt{ResponseWriter: w, body: body}
	request := r.Clone(context.WithValue(r.Context(), attemptKey{}, a))
	request.Body, request.Trailer = body.open(), r.Trailer
	defer request.Body.Close()
	current.handler.ServeHTTP(a, request)
	if a.hijacked != nil {
		a.hijacked.addTo(&n.connections)
	}
	if a.beginEffect() {
		return true
	}
	clear(w.Header())
	if reason := body.refusal(); reason != nil { // the handler would have blamed the client for the failed read
		refuseBody(w, reason)
		return true
	}
	return false
}

// attempt is one run of the handler. It counts the handler's effects, which are commands in the log and
// parts of the response. While there are none, it can be abandoned, and then swallows the response.
type attempt struct {
	http.ResponseWriter
	body     *replayableBody
	hijacked *hijackedConnection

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
	if a.effects == 0 && a.body != nil && a.body.refusal() != nil {
		a.abandoned = true
	}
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
	connection, buffer, err := http.NewResponseController(a.ResponseWriter).Hijack()
	if err != nil {
		return nil, nil, err
	}
	a.hijacked = &hijackedConnection{Conn: connection}
	return a.hijacked, buffer, nil
}

// hijackedConnection can outlive its handler, and still counts as a client's connection until it's closed.
type hijackedConnection struct {
	net.Conn
	lock    sync.Mutex
	closed  bool
	counter *atomic.Int64
}

func (c *hijackedConnection) addTo(counter *atomic.Int64) {
	c.lock.Lock()
	defer c.lock.Unlock()
	if !c.closed {
		c.counter = counter
		counter.Add(1)
	}
}

func (c *hijackedConnection) Close() error {
	c.lock.Lock()
	if !c.closed && c.counter != nil {
		c.counter.Add(-1)
	}
	c.closed = true
	c.lock.Unlock()
	return c.Conn.Close()
}

// Unwrap lets http.ResponseController set deadlines.
func (a *attempt) Unwrap() http.ResponseWriter { return a.ResponseWriter }
