package quorumshift

import (
	"errors"
	"log/slog"
	"net/netip"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

const (
	rejoinInterval = 100 * time.Millisecond
	// stableAfter is how long an idle server has to run before its next crash isn't part of a loop.
	stableAfter = 10 * time.Second
)

var errDormant = errors.New("this node's server has restarted, and hasn't loaded its data")

// resume brings back the member of a crashed server.
func (n *node) resume() {
	data := n.dormant.Load()
	if data == nil {
		n.endStuck()
		return
	}
	if streak := n.vitals.streak.Load(); streak >= crashLoopLength {
		delay := min(time.Second<<min(streak-crashLoopLength+1, 5), 30*time.Second)
		slog.Error("the server keeps crashing, so it waits before it loads its data", "delay", delay)
		if !n.waitWhileStuck(data, time.After(delay)) {
			return
		}
	}
	switch m, err := n.wake(data); {
	case errors.Is(err, errBadSnapshot):
		slog.Error("this node is stuck. Run `quorumshift status` for the next step", "error", err)
		n.waitWhileStuck(data, nil)
	case err != nil:
		slog.Error("cannot load this node's data", "error", err)
		n.requestExit(crashed)
	case m != nil:
		time.AfterFunc(stableAfter, func() { n.vitals.streak.Store(0) })
		n.rejoin(m)
	}
}

// wake starts the member without connections. It can then report its log, send a snapshot and restart alone,
// but can't vote. The result is nil if the node has given up the data in the meantime.
func (n *node) wake(data *storage) (*member, error) {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.dormant.Load() != data {
		return nil, nil
	}
	if err := n.finishLoneRestart(data); err != nil {
		return nil, err
	}
	saved := n.saved()
	m := newMember(n, saved.ID, saved.Member.History, data)
	m.standing = saved.Member.Standing
	m.hold.Store(saved.Member.Hold)
	m.log.paused.Store(saved.Member.Hold != nil && saved.Member.Hold.Paused)
	err := m.rebuild(false)
	if err == nil && m.machine.damaged.Load() {
		m.stop()
		return nil, nil // the server is about to restart
	}
	if err == nil {
		err = m.start()
	}
	if err != nil {
		m.stop()
		n.badSnapshot.Store(errors.Is(err, errBadSnapshot))
		return nil, err
	}
	slog.Info("loaded this node's data from its disk", "index", m.machine.stateIndex())
	n.member.Store(m)
	n.dormant.Store(nil)
	return m, nil
}

// rejoin connects the member once it's clear that its cluster wasn't replaced while the server was down.
func (n *node) rejoin(m *member) {
	for round := 1; n.member.Load() == m && !m.stream.isConnected(); round++ {
		view := n.lookAround(m)
		if n.saved().isReplaced(m.history) {
			return
		}
		if view.allowsRejoining() {
			slog.Info("rejoining the cluster", "member", m.id)
			m.stream.connect()
			return
		}
		if round == 10 {
			slog.Warn("waiting for the other voters, because the cluster may have been replaced while this server was down")
		}
		time.Sleep(min(time.Duration(round)*rejoinInterval/2, time.Second))
	}
}

// surroundings is what a restarted member can find out.
type surroundings struct {
	id        string
	history   history
	lastIndex uint64
	replaced  []history
	servers   []raft.Server     // the latest list in its log
	peers     map[string]report // of those that respond, by address
	tasks     []string          // the address of every task, or nil if that's unknown
	planned   bool              // whether it was connected until its server asked for the restart
}

func (n *node) lookAround(m *member) surroundings {
	view := surroundings{id: m.id, history: m.history, peers: map[string]report{}, planned: n.vitals.connected.Load()}
	view.servers, _ = m.servers()
	view.lastIndex, _ = m.lastEntry()
	listed := n.lookUpPeers()
	// Route 53 returns at most eight addresses, so a full answer may be incomplete.
	if _, err := netip.ParseAddr(n.peersName); err != nil && len(listed) < maxPeersFromDNS && slices.Contains(listed, n.address) {
		view.tasks = listed
	}
	addresses := slices.Concat(addressesOf(view.servers), n.saved().Peers, listed)
	slices.Sort(addresses)
	for peer := range n.survey(slices.Compact(addresses), quorumTimeout) {
		view.peers[addressOf(peer.ID)] = peer
		if view.hasLeaderAt(peer) {
			break
		}
	}
	view.replaced = n.saved().Replaced
	return view
}

func (s surroundings) hasLeaderAt(peer report) bool { return peer.History == s.history && peer.leads() }

// allowsRejoining must never let nodes that all missed a recovery form a quorum again. Raft can't prevent
// that, because a recovery is exactly what bypasses the old quorum.
func (s surroundings) allowsRejoining() bool {
	if slices.Contains(s.replaced, s.history) {
		return false
	}
	var hasRunningPeer, hasSuccessor, mayBeRecovering bool
	for _, peer := range s.peers {
		isOwn := peer.History == s.history
		isRival := !isOwn && peer.History != history{} && !slices.Contains(s.replaced, peer.History)
		switch {
		case peer.ID == s.id:
		case s.hasLeaderAt(peer):
			return true
		case isOwn && peer.Paused, isRival && peer.Active && peer.Leader != "":
			hasSuccessor = true
		case isRival && !peer.Paused && peer.Applied.Index > s.lastIndex: // restored, because that raises the index
			hasSuccessor = true
		case isOwn && peer.Active:
			hasRunningPeer = true
		case peer.Recovering, isRival && !peer.Paused:
			mayBeRecovering = true
		}
	}
	return !hasSuccessor && (s.planned || hasRunningPeer || s.allVotersRespond() || !mayBeRecovering && s.allTasksRespond())
}

func (s surroundings) allVotersRespond() bool {
	return !slices.ContainsFunc(s.servers, func(server raft.Server) bool {
		id := string(server.ID)
		peer := s.peers[addressOf(id)]
		return server.Suffrage == raft.Voter && id != s.id && (peer.ID != id || peer.History != s.history)
	})
}

// allTasksRespond means that the silent voters' tasks are gone, so none of them can have been restarted alone.
func (s surroundings) allTasksRespond() bool {
	return s.tasks != nil && !slices.ContainsFunc(s.tasks, func(address string) bool { return s.peers[address].ID == "" })
}

// learnReplaced ends this node's part in a history that /restart-alone has replaced. It keeps the data.
func (n *node) learnReplaced(histories []history) {
	saved := n.saved()
	if own := saved.Member.History; saved.Member.Folder != "" && slices.Contains(histories, own) && !saved.isReplaced(own) {
		slog.Warn("another member was restarted alone, so this node waits to be admitted again", "member", saved.ID)
		n.note(func(r *record) { r.addReplaced(own) })
		if m := n.member.Load(); m != nil && m.history == own {
			m.disconnect()
		}
	}
}
