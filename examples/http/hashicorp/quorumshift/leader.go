package quorumshift

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

const (
	searchInterval      = 500 * time.Millisecond
	maxPeersFromDNS     = 8
	pauseBetweenLookups = 25 * time.Millisecond
)

// leaderSearch finds the leader for a node that doesn't follow one.
type leaderSearch struct {
	found  atomic.Pointer[report]
	wanted chan struct{} // signals that a request is waiting
}

func (s *leaderSearch) hurry() {
	select {
	case s.wanted <- struct{}{}:
	default:
	}
}

// leaderAddress returns where to send a client's request, or "".
func (n *node) leaderAddress() string {
	m := n.active()
	if m != nil {
		if leader := m.leader(); leader != "" {
			return addressOf(leader)
		}
	}
	if found := n.search.found.Load(); found != nil && (m == nil || found.History.Cluster == m.history.Cluster) {
		return addressOf(found.ID)
	}
	return ""
}

// watchLeader looks for the leader whenever this node follows none. That's also how a member that missed
// the news finds out that it was removed.
func (n *node) watchLeader() {
	for {
		var leader *report
		if m := n.active(); m == nil || m.leader() == "" {
			leader = n.findLeader()
		}
		n.search.found.Store(leader)
		if leader != nil {
			n.note(func(r *record) {
				r.Seen = true
				r.addPeers(leader.Applied.Members.Servers)
			})
			n.learnFrom(*leader)
		}
		time.Sleep(pauseBetweenLookups)
		select {
		case <-n.search.wanted:
		case <-time.After(searchInterval):
		}
	}
}

// findLeader prefers the node's own cluster. It chooses another one only if its own has no active member
// left, as after a restore, and only if the choice is unambiguous. A write that reached the wrong cluster
// would be lost.
func (n *node) findLeader() *report {
	ownCluster := n.saved().Member.History.Cluster
	ownIsActive := n.active() != nil
	if last := n.search.found.Load(); last != nil && (ownCluster == "" || last.History.Cluster == ownCluster) {
		peer, _ := n.ask(addressOf(last.ID), "/report", nil, peerTimeout)
		if peer.leads() && peer.History == last.History && !n.saved().isReplaced(peer.History) {
			return &peer
		}
	}

	var other *report
	ambiguous := false
	asked := map[string]bool{n.address: true}
	// DNS may list only followers, so each round also asks the leaders that the previous one reported.
	for next := n.listPeers(); len(next) > 0; {
		round := slices.DeleteFunc(next, func(address string) bool {
			repeated := asked[address]
			asked[address] = true
			return repeated
		})
		next = nil
		for peer := range n.survey(round, peerTimeout) {
			isOwn := peer.History.Cluster == ownCluster
			ownIsActive = ownIsActive || isOwn && peer.Active
			switch {
			case n.saved().isReplaced(peer.History): // an older release doesn't stop when it's told
			case peer.leads() && isOwn:
				return &peer
			case peer.leads():
				ambiguous = ambiguous || other != nil && other.History != peer.History
				if other == nil || peer.Term > other.Term {
					other = &peer
				}
			case peer.Active && peer.Leader != "":
				next = append(next, addressOf(peer.Leader))
			}
		}
	}
	if ownIsActive || ambiguous {
		return nil
	}
	return other
}

func (n *node) listPeers() []string {
	addresses := slices.Concat(n.saved().Peers, n.lookUpPeers())
	if m := n.member.Load(); m != nil {
		servers, _ := m.servers()
		addresses = append(addresses, addressesOf(servers)...)
	}
	slices.Sort(addresses)
	return slices.Compact(addresses)
}

func (n *node) lookUpPeers() []string {
	if n.peersName == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	listed, _ := net.DefaultResolver.LookupHost(ctx, n.peersName) // fails until a task is healthy
	return listed[:min(len(listed), maxPeersFromDNS)]
}
