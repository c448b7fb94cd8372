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
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// peerTimeout leaves time to answer quorumshift after one call to a peer.
	peerTimeout = 500 * time.Millisecond
	// quorumTimeout is longer, because a voter that misses it counts as lost.
	quorumTimeout = 3 * time.Second
)

var (
	peerTransport = newPeerTransport((*http.Protocols).SetHTTP1)
	grpcTransport = newPeerTransport((*http.Protocols).SetUnencryptedHTTP2)

	errReplaced = conflict("a member of that cluster has been restarted alone")
)

// newPeerTransport ignores proxy variables, and passes forwarded responses on as they are.
func newPeerTransport(enable func(*http.Protocols, bool)) *http.Transport {
	protocols := new(http.Protocols)
	enable(protocols, true)
	return &http.Transport{
		Protocols:           protocols,
		DialContext:         (&net.Dialer{Timeout: time.Second}).DialContext,
		MaxIdleConnsPerHost: 256,
		IdleConnTimeout:     time.Minute,
		DisableCompression:  true,
		HTTP2:               &http.HTTP2Config{SendPingTimeout: 15 * time.Second},
	}
}

// report is what a node tells its peers. Releases exchange it during a deployment, so
// fields can be added but not changed.
type report struct {
	ID        string   `json:"id"`
	History   history  `json:"history"`
	Active    bool     `json:"active"` // a member that is connected, and neither removed nor paused
	Term      uint64   `json:"term"`
	Leader    string   `json:"leader"`
	Applied   position `json:"applied"`
	Committed bool     `json:"committed"` // whether Applied has the latest member list

	Unacknowledged bool `json:"unacknowledged,omitzero"` // of the entry in Halted

	LastIndex  uint64    `json:"lastIndex,omitzero"`
	LastTerm   uint64    `json:"lastTerm,omitzero"`
	Halted     uint64    `json:"halted,omitzero"`
	Paused     bool      `json:"paused,omitzero"`
	Stuck      bool      `json:"stuck,omitzero"`
	Recovering bool      `json:"recovering,omitzero"` // retired, or receiving a snapshot to restore
	Replaces   []history `json:"replaces,omitempty"`
}

func (r report) hasApplied(index uint64) bool {
	return r.Applied.Index >= index && (r.Halted == 0 || r.Halted > index)
}

func (r report) leads() bool { return r.Active && r.Leader == r.ID }

func (n *node) report() report {
	saved := n.saved()
	r := report{ID: saved.ID, History: saved.Member.History, Replaces: saved.Replaced, Stuck: n.condition().Stuck != ""}
	r.Recovering = n.restoring.Load() || saved.Retired != ""
	r.Paused = saved.Member.Hold != nil && saved.Member.Hold.Paused
	if m := n.member.Load(); m != nil {
		r.ID, r.History, r.Active, r.Term, r.Leader = m.id, m.history, n.active() == m, m.term(), m.leader()
		_, r.Committed = m.servers()
		r.Applied = m.applied()
		r.Halted = m.machine.haltedAt() // after the position, so that a halting entry never looks applied
		r.Unacknowledged = m.machine.isUnacknowledged()
		r.LastIndex, r.LastTerm = m.lastEntry()
	} else if data := n.dormant.Load(); data != nil {
		r.Applied.Index, r.Halted = data.machine.progress.applied.Load(), data.machine.haltedAt()
	}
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
	forwarded := n.counted(http.HandlerFunc(n.serveForwarded))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		// Forwarding always sets this header, so no path lets a client reach the endpoints above.
		if r.Header.Get(forwardedHeader) != "" {
			forwarded.ServeHTTP(w, r)
		} else {
			mux.ServeHTTP(w, r)
		}
	})
}

// invitation is what a leader tells a node before admitting it.
type invitation struct {
	history
	AcceptDataLoss bool      `json:"acceptDataLoss,omitzero"`
	Replaces       []history `json:"replaces,omitempty"`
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
	n.learnReplaced(leader.Replaces)
	switch saved := n.saved(); {
	case saved.isReplaced(leader.history):
		return errReplaced
	case saved.Member.Folder == "":
	case saved.Member.History == leader.history:
		if n.dormant.Load() != nil {
			return errDormant
		}
	case saved.hasData() && n.dormant.Load() != nil && !saved.isReplaced(saved.Member.History):
		return fmt.Errorf("%w. It may have the newest writes of another cluster", errDormant)
	case n.hasLiveCluster():
		return conflict("%s is a member of another cluster that has a quorum. Remove it there first", saved.ID)
	default:
		if err := n.discard("it is being admitted to another cluster, or to one that was restarted alone"); err != nil {
			return err
		}
	}
	n.note(func(r *record) { r.addReplaced(leader.Replaces...) })
	n.acceptsDataLoss.Store(leader.AcceptDataLoss)
	if m := n.member.Load(); m != nil {
		m.machine.refused.Store(nil)
		m.stream.connect() // the leader has just confirmed its quorum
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
	n.learnReplaced(leader.Replaces)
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
	saved := n.saved()
	own := saved.Member
	if !saved.hasData() || own.Hold != nil && own.Hold.Paused || saved.isReplaced(own.History) {
		return false
	}
	servers := own.Servers
	if m := n.member.Load(); m != nil {
		servers, _ = m.servers()
	}
	addresses := addressesOf(servers)
	if leader := n.leaderAddress(); leader != "" && !slices.Contains(addresses, leader) {
		addresses = append(addresses, leader)
	}
	var responding []string
	for peer := range n.survey(addresses, quorumTimeout) {
		if peer.Active && peer.History == own.History {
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
	n.learnReplaced(peer.Replaces)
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
