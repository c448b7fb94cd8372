package quorumshift

import (
	"bufio"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"uuid"

	"github.com/hashicorp/raft"
)

// The package marks its own entries with these values in raft.Log.Extensions.
const (
	barrierEntry  = "barrier"
	checksumEntry = "checksum"
)

// reloadInterval is how long a node refuses the same snapshot without loading it again.
const reloadInterval = 5 * time.Minute

// position says how far a state machine has come.
type position struct {
	Index   uint64     `json:"index"`
	Members memberList `json:"members"`
}

// preamble is the first line of each snapshot file, because the library doesn't tell a state machine which
// index and members a snapshot has. Releases exchange it, so fields can be added but not changed.
type preamble struct {
	position
	File      string    `json:"file,omitempty"`      // a random ID
	Checksums checksums `json:"checksums,omitempty"` // of the live state that the snapshot was taken from
}

// refusedSnapshot is a peer's snapshot that didn't load, or loaded with the wrong checksum.
type refusedSnapshot struct {
	preamble
	reason error
	time   time.Time
}

// machine is the raft.FSM that the library sees. It wraps the service's state machine, and skips whatever
// that has already applied. A member can therefore restart with the state that it has, without depending
// on the service's snapshot code.
type machine struct {
	create         func() (*instance, error)
	checksumFormat string
	entries        *entryStore
	progress       *progress

	instance       atomic.Pointer[instance] // nil while no state is loaded
	damaged        atomic.Bool              // whether the state is unusable until the server has restarted
	checksum       atomic.Pointer[checksum]
	hasForeignFile atomic.Bool                     // whether the latest snapshot file may have come from elsewhere
	refused        atomic.Pointer[refusedSnapshot] // nil unless that refusal keeps the machine from advancing
	unsaved        atomic.Int64                    // the weight of the entries since the last snapshot
	snapshotBytes  atomic.Int64                    // the size of that snapshot

	// The member sets these before it loads the state.
	onMembers       func(memberList)
	onProgress      func()
	onSnapshot      func()
	onRefusal       func()
	onDamage        func()
	acceptsDataLoss func() bool
	canKeepState    func() bool
	rebuild         func(acceptDataLoss bool) error

	working    sync.Mutex // keeps a backup that bypasses the library from running during the library's calls
	delivered  uint64     // the last entry from the library, which starts again at its snapshot after a restart
	changed    uint64     // the last entry that the state reflects, apart from the library's empty ones
	mismatched uint64     // the last snapshot that was loaded despite its checksum

	lock    sync.Mutex // never held during a call to the service, so that the status is always available
	applied position
	// votersChanged is the index of the last member list that added or removed a voter.
	votersChanged uint64
}

func (m *machine) position() position {
	m.lock.Lock()
	defer m.lock.Unlock()
	return m.applied
}

// advance records an applied entry, which may have changed the members.
func (m *machine) advance(index uint64, members *memberList) {
	m.lock.Lock()
	m.applied.Index = max(m.applied.Index, index)
	m.progress.applied.Store(max(m.progress.applied.Load(), index))
	isNews := members != nil && members.Index >= m.applied.Members.Index
	if isNews {
		if !slices.Equal(listVoters(members.Servers), listVoters(m.applied.Members.Servers)) {
			m.votersChanged = members.Index
		}
		m.applied.Members = *members
	}
	m.lock.Unlock()
	if isNews {
		m.onMembers(*members)
	}
}

// passEmptyEntry counts an entry that never reaches the state machine, if it's the next one.
func (m *machine) passEmptyEntry(index uint64) {
	m.lock.Lock()
	defer m.lock.Unlock()
	if m.applied.Index == index-1 {
		m.applied.Index = index
		m.progress.applied.Store(max(m.progress.applied.Load(), index))
	}
}

// endHalt goes back to the state's own index, so that the entries after it aren't skipped when they come again.
func (m *machine) endHalt(stateIndex uint64) {
	m.lock.Lock()
	defer m.lock.Unlock()
	m.applied.Index = min(m.applied.Index, stateIndex)
	m.progress.halted.Store(0)
}

func (m *machine) replace(next *instance) { m.instance.Swap(next).close() }

func (m *machine) unload() {
	m.working.Lock()
	defer m.working.Unlock()
	m.replace(nil)
}

// loadInstance returns a new state machine with a snapshot's content.
func loadInstance(create func() (*instance, error), content io.Reader) (loaded *instance, err error) {
	err = catchPanic("Restore", func() (err error) {
		if loaded, err = create(); err != nil {
			return err
		}
		return loaded.state.Restore(io.NopCloser(content))
	})
	if err != nil {
		loaded.close()
		return nil, err
	}
	return loaded, nil
}

func (m *machine) Apply(entry *raft.Log) any {
	m.working.Lock()
	defer m.working.Unlock()
	if m.delivered = entry.Index; entry.Index <= m.position().Index {
		return nil
	}
	entry, err := m.entries.complete(entry)
	if err != nil {
		panic(fmt.Errorf("cannot read a committed entry: %w", err)) // as the library does
	}
	result := m.execute(entry)
	if _, skipped := result.(notApplied); !skipped && string(entry.Extensions) == checksumEntry {
		m.recordChecksum(entry.Index)
	}
	m.refused.Store(nil)
	m.advance(entry.Index, nil)
	m.onProgress()
	return result
}

// recordChecksum survives a panic. Every member runs it at once, so a crash would take all copies of the data.
func (m *machine) recordChecksum(index uint64) {
	all, _ := m.instance.Load().computeChecksums(reportable)
	if value, ok := all[m.checksumFormat]; ok {
		delete(all, m.checksumFormat)
		m.checksum.Store(&checksum{index, value, m.checksumFormat, all, m.progress.since.Load()})
	}
}

// StoreConfiguration is the library's only way to report that a member list is committed.
func (m *machine) StoreConfiguration(index uint64, configuration raft.Configuration) {
	m.working.Lock()
	defer m.working.Unlock()
	if m.delivered = index; index > m.position().Index {
		m.changed = index
		m.refused.Store(nil)
		m.advance(index, &memberList{index, configuration.Servers})
	}
}

// Snapshot refuses unless the state is at the index that the library will label it with. A halted member
// therefore keeps its log.
func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.working.Lock()
	defer m.working.Unlock()
	if m.haltedAt() != 0 || m.delivered < m.changed {
		return nil, raft.ErrNothingNewToSnapshot
	}
	m.onSnapshot()
	m.unsaved.Store(0) // even if it fails, so that broken snapshot code isn't called all the time
	return m.capture()
}

// capture starts a snapshot of the state as it is. The caller holds the working lock.
func (m *machine) capture() (*positionedSnapshot, error) {
	current := m.instance.Load()
	if current == nil || m.damaged.Load() {
		return nil, errDormant
	}
	sums, _ := current.computeChecksums(hashed) // a failing checksum must not prevent a backup
	at := position{m.stateIndex(), m.position().Members}
	snapshot := &positionedSnapshot{machine: m, preamble: preamble{at, uuid.New().String(), sums}}
	err := catchPanic("Snapshot", func() (err error) {
		snapshot.FSMSnapshot, err = current.state.Snapshot()
		return err
	})
	return snapshot, err
}

// Restore loads the snapshot into a new state machine, so that a refusal leaves the current one intact. If
// the two might not fit, it drops the current one first, and rebuilds that from the disk after a refusal.
func (m *machine) Restore(file io.ReadCloser) error {
	m.working.Lock()
	defer m.working.Unlock()
	if m.damaged.Load() {
		m.onRefusal()
		return errDormant
	}
	m.hasForeignFile.Store(true)
	at, content, err := readPreamble(file)
	if err == nil && at.Index <= m.stateIndex() {
		m.delivered = at.Index
		return nil
	}
	// The leader sends a refused snapshot again and again.
	if last := m.refused.Load(); last != nil && last.Index == at.Index && last.File == at.File && time.Since(last.time) < reloadInterval {
		m.onRefusal()
		return last.reason
	}
	dropsState := err == nil && m.instance.Load() != nil && !m.canKeepState()
	if dropsState {
		m.replace(nil)
		runtime.GC()
	}
	var next *instance
	if err == nil {
		next, err = m.loadVerified(content, at, m.acceptsDataLoss())
	}
	if err != nil {
		m.onRefusal()
		m.refused.Store(&refusedSnapshot{at, err, time.Now()})
		if dropsState && m.rebuild(false) != nil {
			m.damaged.Store(true)
			m.onDamage()
		}
		return err
	}
	if len(at.Checksums) == 0 {
		m.storeFirstChecksums(next, at.Index)
	}
	m.progress.accepted.Store(m.mismatched)
	m.progress.since.Store(at.Index)
	m.delivered = at.Index
	m.refused.Store(nil)
	m.adopt(next, at)
	slog.Info("loaded a snapshot", "index", at.Index)
	return nil
}

// adopt continues from a state that was loaded from a snapshot.
func (m *machine) adopt(loaded *instance, at preamble) {
	m.replace(loaded)
	m.changed = at.Index
	m.unsaved.Store(0)
	m.hasForeignFile.Store(true)
	if halted := m.haltedAt(); halted != 0 && at.Index >= halted {
		m.endHalt(at.Index)
	}
	m.advance(at.Index, &at.Members)
}

func (m *machine) loadVerified(content io.Reader, at preamble, acceptDataLoss bool) (*instance, error) {
	loaded, err := loadInstance(m.create, content)
	if err != nil || len(at.Checksums) == 0 {
		return loaded, err
	}
	sums, _ := loaded.computeChecksums(hashed)
	switch {
	case !sums.contradicts(at.Checksums):
	case acceptDataLoss:
		slog.Warn("accepting a snapshot with the wrong checksum, because of acceptDataLoss")
		m.mismatched = at.Index
	default:
		loaded.close()
		return nil, errors.New("it loads with a different checksum than the state that it was taken from")
	}
	return loaded, nil
}

type positionedSnapshot struct {
	raft.FSMSnapshot
	machine  *machine
	preamble preamble
}

func (s *positionedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := writePreamble(sink, s.preamble); err != nil {
		return err
	}
	if err := s.persistState(sink); err != nil {
		return err
	}
	err := sink.Close() // the library does so too, but the file must be listed before the flag changes
	if err == nil {
		s.machine.hasForeignFile.Store(false)
	}
	return err
}

func (s *positionedSnapshot) persistState(sink raft.SnapshotSink) error {
	return catchPanic("Persist", func() error { return s.FSMSnapshot.Persist(sink) })
}

func (s *positionedSnapshot) Release() {
	_ = catchPanic("Release", func() error {
		s.FSMSnapshot.Release()
		return nil
	})
}

func writePreamble(file io.Writer, at preamble) error {
	line, err := json.Marshal(at, jsontext.AllowInvalidUTF8(true))
	if err == nil {
		_, err = file.Write(append(line, '\n'))
	}
	return err
}

// readPreamble reads a snapshot file's first line, and returns the rest, which is the service's state.
func readPreamble(file io.Reader) (at preamble, content io.Reader, err error) {
	buffered := bufio.NewReader(file)
	line, err := buffered.ReadBytes('\n')
	err = errors.Join(err, json.Unmarshal(line, &at))
	return at, buffered, err
}

func catchPanic(method string, call func() error) (err error) {
	defer func() {
		if value := recover(); value != nil {
			err = fmt.Errorf("the state machine's %s panicked: %v", method, value)
			slog.Error(err.Error(), "stack", string(debug.Stack()))
		}
	}()
	return call()
}
