package quorumshift

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httputil"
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
	if r.URL.Path == n.app.healthPath {
		// This passes even without a quorum. Otherwise, ECS would stop the tasks that still have the data.
		writeJSON(w, http.StatusOK, map[string]string{"status": "ok"})
		return
	}
	body, err := newReplayableBody(r)
	if err != nil {
		writeJSON(w, http.StatusBadRequest, problem{Error: "cannot read the request's body: " + err.Error()})
		return
	}
	deadline := time.Now().Add(leaderWait)
	for body.canReplay() && time.Now().Before(deadline) && r.Context().Err() == nil {
		request := r.Clone(r.Context())
		request.Body = body.open()
		switch leader := n.leaderAddress(); {
		case leader == n.address && n.serveAsLeader(w, request):
			return
		case leader != n.address && leader != "" && n.forward(w, request, leader):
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
func (n *node) forward(w http.ResponseWriter, r *http.Request, leader string) bool {
	responded := true
	proxy := httputil.ReverseProxy{
		Transport: peerTransport,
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
			if notSent || errors.Is(err, ErrNotLeader) || r.Method == http.MethodGet || r.Method == http.MethodHead {
				responded = false
				return
			}
			writeJSON(w, http.StatusBadGateway, problem{Error: "the leader did not respond. The request may have taken effect"})
		},
	}
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	go n.cancelIfHung(ctx, cancel, leader)
	proxy.ServeHTTP(w, r.WithContext(ctx))
	return responded
}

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
	// Receive the body first. If we refused with unread data, a TCP reset could overtake the refusal.
	body, err := newReplayableBody(r)
	request := r.Clone(r.Context())
	request.Body = body.open()
	if err != nil || !n.serveAsLeader(w, request) {
		w.Header().Set(notLeaderHeader, "true")
		w.WriteHeader(http.StatusMisdirectedRequest)
	}
}
