package quorumshift

import (
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// history identifies a log. Members exchange Raft messages only within one history. /restart-alone keeps
// the cluster but starts a new incarnation, so another survivor can't disturb the restarted member, even
// with a longer log or a higher term.
type history struct {
	Cluster     string `json:"cluster"`
	Incarnation string `json:"incarnation"`
}

// memberList is a committed Raft configuration, with the index of its entry.
type memberList struct {
	Index   uint64        `json:"index"`
	Servers []raft.Server `json:"servers"`
}

// findServer returns the server with this ID, or nil.
func findServer(servers []raft.Server, id string) *raft.Server {
	if i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == id }); i >= 0 {
		return &servers[i]
	}
	return nil
}

// voter describes a member to the library. Its Raft address is its ID, so that the transport can verify it.
func voter(id string) raft.Server {
	return raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
}

// member is one run of the Raft library.
type member struct {
	*storage
	id        string
	history   history
	config    *raft.Config
	stream    *stream
	transport raft.Transport
	raft      *raft.Raft
	hold      atomic.Pointer[hold]

	// changing lets one membership change run at a time, so that none acts on an outdated list.
	changing sync.Mutex

	restored   *checksums // set if /restore created the member
	passedOver passedOver // only for leaveToUnhalted

	standingLock sync.Mutex
	standing     standing
	record       func(change func(*memberRecord)) // does nothing once the node has another member
}

// standing has the indexes of the latest committed lists that are known to have and to lack a member.
// Comparing them gives the right answer in whichever order the news arrives.
type standing struct{ IncludedAt, ExcludedAt uint64 }

func (s standing) isRemoved() bool { return s.ExcludedAt > s.IncludedAt }

// newMember returns a member that isn't running or connected.
func newMember(n *node, id string, h history, data *storage) *member {
	m := &member{storage: data, id: id, history: h, config: newConfig(id, n.app.configure)}
	m.stream = newStream(id, h, n.peerPort)
	m.stream.onRefusal = func(address string) { _, _ = n.ask(address, "/report", nil, peerTimeout) }
	m.transport = newTransport(m.stream, data.entries, m.config.Logger)
	m.record = func(change func(*memberRecord)) {
		n.note(func(r *record) {
			if r.ID == id && r.Member.History == h {
				change(&r.Member)
			}
		})
	}
	m.machine.onMembers = func(list memberList) {
		n.note(func(r *record) { r.addPeers(list.Servers) })
		m.record(func(r *memberRecord) { r.Servers = list.Servers })
		// A new member replays lists from before its admission, which don't mean that it was removed.
		if findServer(list.Servers, id) != nil || m.wasIncluded() {
			m.learn(list)
		}
		if own := findServer(list.Servers, id); own != nil && own.Suffrage == raft.Voter {
			n.acceptsDataLoss.Store(false)
		}
	}
	m.machine.onProgress = func() { n.vitals.streak.Store(0) }
	m.machine.onSnapshot = m.limitLog
	m.machine.onRefusal = m.deleteUnloadedSnapshots
	m.machine.onDamage = func() { n.requestExit(wantsRestart) }
	m.machine.acceptsDataLoss = n.acceptsDataLoss.Load
	m.machine.canKeepState = n.limits.canKeepState
	m.machine.rebuild = m.rebuild
	return m
}

// start runs the library. The state must be loaded.
func (m *member) start() (err error) {
	newest := m.newestSnapshot()
	m.machine.snapshotBytes.Store(newest.Size)
	m.entries.hidesFirst.Store(false) // it may also be the last entry, which the library reads now
	defer m.dropFirstEntry(newest.Index)
	m.raft, err = raft.NewRaft(m.config, m.machine, m.entries, m.entries, ownSnapshots{m.snapshots, m}, m.transport)
	if err == nil {
		m.log.member.Store(m)
	}
	return err
}

// disconnect cuts the member off from its peers for good.
func (m *member) disconnect() { _ = m.transport.(raft.WithClose).Close() }

// stop ends the library's run, and keeps the data.
func (m *member) stop() {
	m.disconnect() // first, because Shutdown waits for calls to unreachable peers
	if m.raft != nil {
		_ = m.raft.Shutdown().Error()
	}
}

func (m *member) takesPart() bool { return !m.log.paused.Load() && m.stream.isConnected() }

// limitLog converts retainedLogBytes into the library's setting, which counts entries.
func (m *member) limitLog() {
	if m.log.member.Load() == m { // otherwise, start hasn't returned yet
		settings := m.raft.ReloadableConfig()
		settings.TrailingLogs = m.entries.countLatest(retainedLogBytes)
		_ = m.raft.ReloadConfig(settings)
	}
}

// learn takes note of a committed member list, from this member's log or from its leader.
func (m *member) learn(list memberList) {
	m.standingLock.Lock()
	defer m.standingLock.Unlock()
	if findServer(list.Servers, m.id) != nil {
		m.standing.IncludedAt = max(m.standing.IncludedAt, list.Index)
	} else {
		m.standing.ExcludedAt = max(m.standing.ExcludedAt, list.Index)
	}
	m.record(func(r *memberRecord) { r.Standing = m.standing })
}

func (m *member) currentStanding() standing {
	m.standingLock.Lock()
	defer m.standingLock.Unlock()
	return m.standing
}

func (m *member) wasIncluded() bool { return m.currentStanding().IncludedAt > 0 }

func (m *member) isRemoved() bool { return m.currentStanding().isRemoved() }

func (m *member) leads() bool { return m.leader() == m.id }

// leader returns the ID of the leader that this member follows, or "".
func (m *member) leader() string {
	if !m.takesPart() {
		return ""
	}
	return string(m.raft.Leader())
}

func (m *member) term() uint64 { return m.raft.CurrentTerm() }

// lastEntry returns the index and the term at which the log ends, which may be in a snapshot.
func (m *member) lastEntry() (index, term uint64) {
	stats := m.raft.Stats()
	for _, source := range []string{"last_snapshot", "last_log"} {
		if found, _ := strconv.ParseUint(stats[source+"_index"], 10, 64); found > index {
			index = found
			term, _ = strconv.ParseUint(stats[source+"_term"], 10, 64)
		}
	}
	return index, term
}

// servers returns the latest member list in the log, and whether it's committed.
func (m *member) servers() ([]raft.Server, bool) {
	latest := m.raft.GetConfiguration().Configuration().Servers
	return latest, slices.Equal(latest, m.machine.position().Members.Servers)
}

// applied returns the state machine's position. The library's own AppliedIndex also counts entries that
// are still queued, which a snapshot wouldn't contain.
func (m *member) applied() position {
	for {
		at := m.machine.position()
		// A new leader's first entry never reaches the state machine, so count it here.
		var next raft.Log
		if at.Index >= m.raft.AppliedIndex() || m.entries.GetLog(at.Index+1, &next) != nil || next.Type != raft.LogNoop {
			return at
		}
		m.machine.passEmptyEntry(next.Index)
	}
}
