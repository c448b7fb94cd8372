package quorumshift

import (
	"bytes"
	"context"
	"encoding/json/v2"
	"errors"
	"fmt"
	"iter"
	"net"
	"net/http"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// peerTimeout leaves time to answer quorumshift after one call to a peer.
	peerTimeout = 500 * time.Millisecond
	// quorumTimeout is longer, because a voter that misses it counts as lost.
	quorumTimeout = 3 * time.Second
)

// peerTransport ignores proxy variables, and passes forwarded responses on as they are.
var peerTransport = &http.Transport{
	DialContext:         (&net.Dialer{Timeout: time.Second}).DialContext,
	MaxIdleConnsPerHost: 256,
	IdleConnTimeout:     time.Minute,
	DisableCompression:  true,
}

// report is what a node tells its peers. Only ID is set if it has no member. Releases exchange it during a
// deployment, so fields can be added but not changed.
type report struct {
	ID        string   `json:"id"`
	History   history  `json:"history"`
	Active    bool     `json:"active"` // a member that is neither removed nor paused
	Term      uint64   `json:"term"`
	Leader    string   `json:"leader"`
	Applied   position `json:"applied"`
	Committed bool     `json:"committed"` // whether Applied has the latest member list
}

func (r report) leads() bool { return r.Active && r.Leader == r.ID }

func (n *node) report() report {
	m := n.member.Load()
	if m == nil {
		return report{ID: n.currentID()}
	}
	r := report{ID: m.id, History: m.history, Active: n.active() == m, Term: m.term(), Leader: m.leader()}
	_, r.Committed = m.servers()
	r.Applied = m.applied()
	return r
}

func (n *node) peerAPI() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /connect", endpoint(n.serveConnect))
	mux.Handle("POST /join", endpoint(n.serveJoin))
	mux.Handle("POST /members", endpoint(n.serveMembers))
	mux.HandleFunc("GET /report", func(w http.ResponseWriter, _ *http.Request) {
		writeJSON(w, http.StatusOK, n.report())
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Forwarding always sets this header, so no path lets a client reach the endpoints above.
		if r.Header.Get(forwardedHeader) != "" {
			n.serveForwarded(w, r)
		} else {
			mux.ServeHTTP(w, r)
		}
	})
}

// invitation is what a leader tells a node before admitting it.
type invitation struct {
	history
	AcceptDataLoss bool `json:"acceptDataLoss,omitzero"`
}

// serveJoin prepares this node for a leader that is about to admit it, and returns the ID to admit.
func (n *node) serveJoin(w http.ResponseWriter, r *http.Request) error {
	var leader invitation
	if err := readJSON(r, &leader); err != nil {
		return err
	}
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.restoring.Load() {
		return errRestoring
	}
	if m := n.member.Load(); m != nil && m.history != leader.history {
		if n.hasLiveCluster() {
			return conflict("%s is a member of another cluster that has a quorum. Remove it there first", m.id)
		}
		n.discard("it is being admitted to another cluster, or to one that was restarted alone")
	}
	n.acceptsDataLoss.Store(leader.AcceptDataLoss)
	if m := n.member.Load(); m != nil {
		m.machine.refused.Store(nil)
	}
	writeJSON(w, http.StatusOK, n.report())
	return nil
}

// serveMembers receives the leader's report after it has admitted or removed this node. The library stops
// sending entries to a member before its removal is committed, so the log never brings that news.
func (n *node) serveMembers(w http.ResponseWriter, r *http.Request) error {
	var leader report
	if err := readJSON(r, &leader); err != nil {
		return err
	}
	n.learnFrom(leader)
	writeJSON(w, http.StatusOK, n.report())
	return nil
}

func (n *node) learnFrom(peer report) {
	if m := n.member.Load(); m != nil && peer.History == m.history && peer.leads() && peer.Committed {
		m.learn(peer.Applied.Members)
	}
}

// hasLiveCluster reports whether this node belongs to a cluster that has a leader or can elect one. It asks
// the other members, because a healthy cluster also lacks a leader during an election.
func (n *node) hasLiveCluster() bool {
	m := n.active()
	if m == nil {
		return false
	}
	servers, _ := m.servers()
	if leader := m.leader(); leader != "" && findServer(servers, leader) == nil {
		servers = append([]raft.Server{{Suffrage: raft.Nonvoter, ID: raft.ServerID(leader)}}, servers...)
	}
	var responding []string
	for peer := range n.survey(addressesOf(servers), quorumTimeout) {
		if peer.Active && peer.History == m.history {
			responding = append(responding, peer.ID)
			if peer.leads() || isQuorum(servers, responding) {
				return true
			}
		}
	}
	return false
}

// isQuorum reports whether the IDs include a majority of the voters among the servers.
func isQuorum(servers []raft.Server, ids []string) bool {
	voters, present := 0, 0
	for _, server := range servers {
		if server.Suffrage == raft.Voter {
			voters++
		}
	}
	for _, id := range ids {
		if server := findServer(servers, id); server != nil && server.Suffrage == raft.Voter {
			present++
		}
	}
	return present > voters/2
}

func addressesOf(servers []raft.Server) []string {
	var addresses []string
	for _, server := range servers {
		addresses = append(addresses, addressOf(string(server.ID)))
	}
	return addresses
}

// survey asks all addresses at once, and yields the reports as they arrive.
func (n *node) survey(addresses []string, timeout time.Duration) iter.Seq[report] {
	return func(yield func(report) bool) {
		reports := make(chan report, len(addresses))
		for _, address := range addresses {
			go func() {
				peer, _ := n.ask(address, "/report", nil, timeout)
				reports <- peer
			}()
		}
		for range addresses {
			if peer := <-reports; peer.ID != "" && !yield(peer) {
				return
			}
		}
	}
}

// ask calls an endpoint on another node's peer port, with POST if there's a body, and returns its report.
func (n *node) ask(address, path string, body any, timeout time.Duration) (report, error) {
	method, content := http.MethodGet, []byte(nil)
	if body != nil {
		method = http.MethodPost
		content, _ = json.Marshal(body)
	}
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	url := "http://" + net.JoinHostPort(address, n.peerPort) + path
	request, err := http.NewRequestWithContext(ctx, method, url, bytes.NewReader(content))
	if err != nil {
		return report{}, err
	}
	response, err := peerTransport.RoundTrip(request)
	if err != nil {
		return report{}, fmt.Errorf("%s isn't responding: %w", address, err)
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return report{}, readRefusal(response)
	}
	var peer report
	if err := json.UnmarshalRead(response.Body, &peer); err != nil {
		return report{}, fmt.Errorf("cannot read the report of %s: %w", address, err)
	}
	return peer, nil
}

func readRefusal(response *http.Response) error {
	var body problem
	if json.UnmarshalRead(response.Body, &body) != nil {
		return fmt.Errorf("%s returned %s", response.Request.URL.Host, response.Status)
	}
	if response.StatusCode == http.StatusConflict {
		return conflict("%s", body.Error)
	}
	return errors.New(body.Error)
}
