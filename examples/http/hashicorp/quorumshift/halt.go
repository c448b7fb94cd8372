package quorumshift

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/hashicorp/raft"
)

// notApplied is the result of a command from the halting entry on.
type notApplied struct{}

// haltedAt returns the entry before which the state machine has stopped, or 0. The member keeps running,
// so that a deployment can bring in a release that applies the entry.
func (m *machine) haltedAt() uint64 { return m.progress.halted.Load() }

func (m *machine) haltError() error {
	if index := m.haltedAt(); index != 0 {
		return fmt.Errorf("%w (entry %d). Deploy a fix, or run `quorumshift recover`", ErrHalted, index)
	}
	return nil
}

// isUnacknowledged reports whether this member has never applied the halting entry, and knows of no voter that
// has come or gone since. One that has left may have run another release, and acknowledged the command.
func (m *machine) isUnacknowledged() bool {
	m.lock.Lock()
	defer m.lock.Unlock()
	return max(m.progress.executed.Load(), m.votersChanged) < m.haltedAt()
}

func listVoters(servers []raft.Server) (ids []raft.ServerID) {
	for _, server := range servers {
		if server.Suffrage == raft.Voter {
			ids = append(ids, server.ID)
		}
	}
	slices.Sort(ids)
	return ids
}

// stateIndex returns the last entry that the state includes.
func (m *machine) stateIndex() uint64 {
	index := m.position().Index
	if halted := m.haltedAt(); halted != 0 {
		return min(index, halted-1)
	}
	return index
}

// execute passes a command to the service. After a panic, the state may be half changed and its locks held,
// so the server restarts, and rebuilds the state up to the previous entry.
func (m *machine) execute(entry *raft.Log) (result any) {
	if halted := m.haltedAt(); m.damaged.Load() || halted != 0 && entry.Index >= halted {
		return notApplied{}
	}
	m.changed = entry.Index
	m.unsaved.Add(int64(max(len(entry.Data), minEntryWeight)))
	if len(entry.Extensions) > 0 {
		return nil
	}
	m.progress.applying.Store(entry.Index)
	err := catchPanic("Apply", func() error {
		result = m.instance.Load().state.Apply(entry)
		return nil
	})
	if err != nil {
		slog.Error("halting before a command that the state machine can't apply", "index", entry.Index)
		m.damaged.Store(true)
		m.progress.halted.Store(entry.Index)
		m.onDamage()
		result = notApplied{}
	} else if entry.Index > m.progress.executed.Load() {
		m.progress.executed.Store(entry.Index)
	}
	m.progress.applying.Store(0)
	return result
}

// judgeLastCrash halts before an entry that has killed two servers in a row, as log.Fatal or a stack overflow
// does. One death proves nothing, because the kernel may kill a process at any moment.
func (p *progress) judgeLastCrash() {
	index := p.applying.Load()
	if p.suspect.Swap(index) == index && index != 0 {
		slog.Error("halting before a command during which the server died twice", "index", index)
		p.halted.Store(index)
	}
	p.applying.Store(0)
}

// passedOver are the voters that were already past the halt when a halted member was given the leadership.
// It doesn't hand back to those, or the rollback of a fix could never remove the last of them.
type passedOver struct {
	term uint64
	ids  []string
}

// leaveToUnhalted transfers a halted leader's leadership to a voter that has applied the entry, if one has.
func (n *node) leaveToUnhalted(m *member) {
	term := m.term()
	servers, _ := m.servers()
	var ahead []string
	for peer := range n.survey(addressesOf(servers), quorumTimeout) {
		server := findServer(servers, peer.ID)
		isVoter := server != nil && server.Suffrage == raft.Voter && peer.Active && peer.History == m.history
		if isVoter && peer.Halted == 0 && peer.hasApplied(m.machine.haltedAt()) {
			ahead = append(ahead, peer.ID)
		}
	}
	if m.passedOver.term != term {
		if m.passedOver = (passedOver{term: term}); m.stream.givenTerm.Load() == term {
			m.passedOver.ids = ahead
		}
	}
	for _, id := range ahead {
		if !slices.Contains(m.passedOver.ids, id) && m.changing.TryLock() {
			defer m.changing.Unlock()
			if m.leads() && m.term() == term && m.machine.haltedAt() != 0 {
				_ = n.transfer(m, target{ID: id})
			}
			return
		}
	}
}
