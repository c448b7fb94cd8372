package quorumshift

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"strings"
	"sync"
	"time"
)

const (
	// leaderWait is how long a request waits for a leader. It covers several elections.
	leaderWait    = 8 * time.Second
	retryInterval = 20 * time.Millisecond

	forwardedHeader = "Quorumshift-Forwarded"
	// notLeaderHeader marks a response which guarantees that the request had no effect.
	notLeaderHeader = "Quorumshift-Not-Leader"
)

// serveClient has the leader serve a request, whichever node the load balancer chose.
func (n *node) serveClient(w http.ResponseWriter, r *http.Request) {
	body, err := newReplayableBody(w, r, n.limits)
	defer body.release()
	if err != nil {
		writeJSON(w, http.StatusBadRequest, problem{Error: "cannot read the request's body: " + err.Error()})
		return
	}
	deadline := time.Now().Add(leaderWait)
	for body.canReplay() && time.Now().Before(deadline) && r.Context().Err() == nil {
		switch leader := n.leaderAddress(); {
		case leader == n.address && n.serveAsLeader(w, r, body):
			return
		case leader != n.address && leader != "" && n.forward(w, r, body, leader):
			return
		}
		n.search.hurry()
		time.Sleep(retryInterval)
	}
	w.Header().Set("Retry-After", "1")
	writeJSON(w, http.StatusServiceUnavailable, problem{Error: "the request did not reach a leader. Try again"})
}

// forward sends the request to the leader's peer port. It returns false, without having responded, if it's
// safe to send the request again.
func (n *node) forward(w http.ResponseWriter, r *http.Request, body *replayableBody, leader string) bool {
	// Reserve here before the leader does, or two requests could each wait for the other's share.
	if err := body.reserve(); err != nil {
		refuseBody(w, err)
		return true
	}
	responded := true
	proxy := httputil.ReverseProxy{
		Transport:  peerTransport,
		BufferPool: &copyBuffers,
		Rewrite: func(request *httputil.ProxyRequest) {
			// The handler sees the request as the load balancer sent it.
			request.Out.URL.Scheme, request.Out.URL.Host = "http", net.JoinHostPort(leader, n.peerPort)
			request.Out.URL.RawQuery = r.URL.RawQuery
			for _, name := range []string{"Forwarded", "X-Forwarded-For", "X-Forwarded-Host", "X-Forwarded-Proto"} {
				if values, ok := r.Header[name]; ok {
					request.Out.Header[name] = values
				}
			}
			request.Out.Header.Set(forwardedHeader, n.address)
			if request.Out.Body == nil && !isGRPC(r) {
				// net/http repeats a request without a body if it looks idempotent, but even a GET may write.
				request.Out.Body, request.Out.TransferEncoding = io.NopCloser(strings.NewReader("")), []string{"identity"}
			}
		},
		ModifyResponse: func(response *http.Response) error {
			if response.Header.Get(notLeaderHeader) != "" {
				return ErrNotLeader
			}
			return nil
		},
		ErrorHandler: func(w http.ResponseWriter, _ *http.Request, err error) {
			failure, isNetworkError := errors.AsType[*net.OpError](err)
			notSent := isNetworkError && failure.Op == "dial"
			if notSent || errors.Is(err, ErrNotLeader) {
				responded = false
				return
			}
			if reason := body.refusal(); reason != nil {
				refuseBody(w, reason)
				return
			}
			writeJSON(w, http.StatusBadGateway, problem{Error: "the leader did not respond. The request may have taken effect"})
		},
	}
	if isGRPC(r) {
		proxy.Transport = grpcTransport
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go n.cancelIfHung(ctx, cancel, leader)
	request := r.WithContext(ctx)
	request.Body = body.open()
	defer request.Body.Close()
	proxy.ServeHTTP(w, request)
	return responded
}

// bufferPool spares each forwarded response a new buffer.
type bufferPool struct{ pool sync.Pool }

type copyBuffer [32 << 10]byte

var copyBuffers = bufferPool{sync.Pool{New: func() any { return new(copyBuffer) }}}

func (p *bufferPool) Get() []byte       { return p.pool.Get().(*copyBuffer)[:] }
func (p *bufferPool) Put(buffer []byte) { p.pool.Put((*copyBuffer)(buffer)) }

// cancelIfHung ends a forwarded request once its leader has been replaced and has stopped responding. A
// fixed timeout would also end slow requests and WebSockets on a healthy leader.
func (n *node) cancelIfHung(request context.Context, cancel context.CancelFunc, leader string) {
	for {
		select {
		case <-request.Done():
			return
		case <-time.After(time.Second):
		}
		if current := n.leaderAddress(); current != "" && current != leader {
			// A refused connection doesn't count, because a stopping node still finishes its requests.
			_, err := n.ask(leader, "/report", nil, quorumTimeout)
			if failure, ok := errors.AsType[net.Error](err); ok && failure.Timeout() {
				cancel()
			}
		}
	}
}

// serveForwarded never forwards a request again. The first node does the waiting, so there are no loops.
func (n *node) serveForwarded(w http.ResponseWriter, r *http.Request) {
	r.Header.Del(forwardedHeader)
	body, err := newReplayableBody(w, r, n.limits)
	defer body.release()
	if err != nil || !n.serveAsLeader(w, r, body) {
		// If we refused with unread data, a TCP reset could overtake the refusal.
		if err == nil && r.ProtoMajor == 1 && r.ContentLength > 0 && r.ContentLength <= maxReplayBytes {
			_, _ = io.Copy(io.Discard, body.open())
		}
		w.Header().Set(notLeaderHeader, "true")
		w.WriteHeader(http.StatusMisdirectedRequest)
	}
}
