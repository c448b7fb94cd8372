package quorumshift

import (
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	responseTimeout = 900 * time.Millisecond
	maxPromotionLag = 100 // how many entries a learner may be behind and still be promoted
)

// target is the node that a membership change is about.
type target struct {
	ID             string `json:"id"`
	Address        string `json:"address"`
	AcceptDataLoss bool   `json:"acceptDataLoss"`
}

// change runs a membership change on the leader, and responds within responseTimeout. A slower change
// continues in the background. The library's own timeouts only limit the wait for a change to start.
func (n *node) change(run func(*member, target) error) endpoint {
	return func(w http.ResponseWriter, r *http.Request) error {
		m := n.active()
		if m == nil || !m.leads() {
			return errAskAnotherNode
		}
		t := target{ID: r.PathValue("id")}
		if t.ID == "" {
			if err := readJSON(r, &t); err != nil {
				return err
			}
		}
		if !m.changing.TryLock() {
			return errors.New("another change is in progress")
		}
		finished := inBackground(func() error {
			defer m.changing.Unlock()
			if !m.leads() { // a pause takes the same lock
				return errAskAnotherNode
			}
			return run(m, t)
		})
		select {
		case err := <-finished:
			if err == nil {
				w.WriteHeader(http.StatusNoContent)
			}
			return err
		case <-time.After(responseTimeout):
			return errors.New("the change is still in progress")
		}
	}
}

// requireCommitted handles a repeated request, whose change is in the list but may not be committed yet.
func requireCommitted(committed bool) error {
	if !committed {
		return errors.New("the last change is not committed yet")
	}
	return nil
}

func (n *node) admit(m *member, t target) error {
	if _, err := netip.ParseAddr(t.Address); err != nil {
		return conflict("%q is not an IP address", t.Address)
	}
	servers, committed := m.servers()
	if i := slices.Index(addressesOf(servers), t.Address); i >= 0 {
		peer, err := n.ask(t.Address, "/report", nil, peerTimeout)
		if err != nil {
			return err
		}
		if peer.ID != string(servers[i].ID) || peer.History != m.history && peer.History != (history{}) {
			return conflict("%s had that address. Remove it first", servers[i].ID)
		}
		if t.AcceptDataLoss && servers[i].Suffrage != raft.Voter { // the first request may have lacked it
			if _, err := n.ask(t.Address, "/join", invitation{m.history, true, n.saved().Replaced}, peerTimeout); err != nil {
				return err
			}
		}
		return requireCommitted(committed)
	}
	// The node may discard its data for us, so make sure that this cluster still works.
	if err := m.log.barrier(); err != nil {
		return err
	}
	peer, err := n.ask(t.Address, "/join", invitation{m.history, t.AcceptDataLoss, n.saved().Replaced}, 2*quorumTimeout)
	if err != nil {
		return err
	}
	if addressOf(peer.ID) != t.Address {
		return conflict("the node at %s has the address %s. Admit that one", t.Address, addressOf(peer.ID))
	}
	server := voter(peer.ID)
	if err := m.raft.AddNonvoter(server.ID, server.Address, 0, responseTimeout).Error(); err != nil {
		return err
	}
	n.announceMembers(peer.ID)
	return nil
}

func (n *node) promote(m *member, t target) error {
	servers, committed := m.servers()
	server := findServer(servers, t.ID)
	switch {
	case server == nil:
		return conflict("%s is not a member", t.ID)
	case server.Suffrage == raft.Voter:
		return requireCommitted(committed)
	}
	// Ask the learner, because the library doesn't expose the leader's record of its progress.
	own := m.applied()
	learner, err := n.askMember(m, t.ID)
	if err != nil {
		return err
	}
	if at := learner.Applied.Index; at < own.Members.Index || at+maxPromotionLag < own.Index {
		return fmt.Errorf("%s hasn't caught up: it has applied %d of %d entries", t.ID, at, own.Index)
	}
	return m.raft.AddVoter(server.ID, server.Address, 0, responseTimeout).Error()
}

func (n *node) remove(m *member, t target) error {
	servers, committed := m.servers()
	server := findServer(servers, t.ID)
	switch {
	case t.ID == m.id:
		return conflict("%s is the leader. Transfer the leadership first", t.ID)
	case server == nil:
		return requireCommitted(committed)
	case server.Suffrage == raft.Voter && !n.hasQuorumWithout(m, server.ID):
		return fmt.Errorf("too few voters respond to form a quorum without %s", t.ID)
	}
	if err := m.raft.RemoveServer(server.ID, 0, responseTimeout).Error(); err != nil {
		return err
	}
	n.announceMembers(t.ID)
	return nil
}

// hasQuorumWithout reports whether a majority of the other voters respond. The library doesn't check this.
// It switches to the new list at once, and can't undo the change without a quorum of that list.
func (n *node) hasQuorumWithout(m *member, id raft.ServerID) bool {
	servers, _ := m.servers()
	others := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return s.ID == id })
	var responding []string
	for peer := range n.survey(addressesOf(others), peerTimeout) {
		if peer.Active && peer.History == m.history {
			if responding = append(responding, peer.ID); isQuorum(others, responding) {
				return true
			}
		}
	}
	return false
}

func (n *node) transfer(m *member, t target) error {
	if t.ID == m.id {
		return nil
	}
	servers, _ := m.servers()
	server := findServer(servers, t.ID)
	if server == nil || server.Suffrage != raft.Voter {
		return conflict("%s is not a voter", t.ID)
	}
	// Writes wait during a transfer, so don't start one that can only time out.
	if _, err := n.askMember(m, t.ID); err != nil {
		return err
	}
	return m.stepDown(func() raft.Future { return m.raft.LeadershipTransferToServer(server.ID, server.Address) })
}

// stepDown runs a leadership transfer, and holds writes back until this member has stopped leading. It
// would otherwise accept writes that it can't commit any more.
func (m *member) stepDown(transfer func() raft.Future) error {
	return m.log.whileIdle(func() error {
		err := transfer().Error()
		deadline := time.Now().Add(m.config.ElectionTimeout)
		for err == nil && m.leads() && time.Now().Before(deadline) {
			time.Sleep(time.Millisecond)
		}
		return err
	})
}

// askMember returns a member's report, and fails if another node has its address.
func (n *node) askMember(m *member, id string) (report, error) {
	peer, err := n.ask(addressOf(id), "/report", nil, peerTimeout)
	if err == nil && (peer.ID != id || peer.History != m.history) {
		err = fmt.Errorf("%s hasn't joined, or another node has its address", id)
	}
	return peer, err
}

// announceMembers tells a node that it was admitted or removed. One that misses this finds out in watchLeader.
func (n *node) announceMembers(id string) {
	_, _ = n.ask(addressOf(id), "/members", n.report(), peerTimeout)
}
