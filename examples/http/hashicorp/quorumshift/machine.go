package quorumshift

import (
	"bufio"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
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
	create         func() instance
	checksumFormat string
	instance       atomic.Pointer[instance]
	checksum       atomic.Pointer[checksum]
	since          atomic.Uint64                   // the index of the last snapshot from another node
	hasForeignFile atomic.Bool                     // whether the latest snapshot file may have come from elsewhere
	refused        atomic.Pointer[refusedSnapshot] // nil unless that refusal keeps the machine from advancing

	// The member sets these before it starts the library.
	onMembers       func(memberList)
	onSnapshot      func()
	onRefusal       func()
	acceptsDataLoss func() bool

	lock    sync.Mutex // never held during a call to the service, so that the status is always available
	applied position
}

func newMachine(create func() instance, checksumFormat string) *machine {
	m := &machine{create: create, checksumFormat: checksumFormat}
	m.instance.Store(new(create()))
	return m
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
	if members != nil {
		m.applied.Members = *members
	}
	m.lock.Unlock()
	if members != nil {
		m.onMembers(*members)
	}
}

func (m *machine) replace(next *instance) { m.instance.Swap(next).close() }

// loadInstance returns a new state machine with a snapshot's content.
func loadInstance(create func() instance, content io.Reader) (loaded *instance, err error) {
	err = catchPanic("Restore", func() error {
		loaded = new(create())
		return loaded.state.Restore(io.NopCloser(content))
	})
	if err != nil {
		loaded.close()
		return nil, err
	}
	return loaded, nil
}

func (i *instance) close() {
	if i == nil {
		return
	}
	if closer, ok := i.state.(io.Closer); ok {
		_ = catchPanic("Close", closer.Close)
	}
}

func (m *machine) Apply(entry *raft.Log) any {
	if entry.Index <= m.position().Index {
		return nil
	}
	var result any
	switch state := m.instance.Load().state; string(entry.Extensions) {
	case "":
		result = state.Apply(entry)
	case checksumEntry:
		m.recordChecksum(entry.Index)
	}
	m.refused.Store(nil)
	m.advance(entry.Index, nil)
	return result
}

// recordChecksum survives a panic. Every member runs it at once, so a crash would take all copies of the data.
func (m *machine) recordChecksum(index uint64) {
	all, _ := m.instance.Load().computeChecksums(reportable)
	if value, ok := all[m.checksumFormat]; ok {
		delete(all, m.checksumFormat)
		m.checksum.Store(&checksum{index, value, m.checksumFormat, all, m.since.Load()})
	}
}

// StoreConfiguration is the library's only way to report that a member list is committed.
func (m *machine) StoreConfiguration(index uint64, configuration raft.Configuration) {
	if index > m.position().Index {
		m.refused.Store(nil)
		m.advance(index, &memberList{index, configuration.Servers})
	}
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.onSnapshot()
	sums, _ := m.instance.Load().computeChecksums(hashed) // a failing checksum must not prevent a backup
	snapshot := &positionedSnapshot{machine: m, preamble: preamble{m.position(), uuid.New().String(), sums}}
	err := catchPanic("Snapshot", func() (err error) {
		snapshot.FSMSnapshot, err = m.instance.Load().state.Snapshot()
		return err
	})
	return snapshot, err
}

// Restore loads the snapshot into a new state machine, so that a refusal leaves the current one intact.
func (m *machine) Restore(file io.ReadCloser) error {
	m.hasForeignFile.Store(true)
	at, content, err := readPreamble(file)
	if err == nil && at.Index <= m.position().Index {
		return nil
	}
	// The leader sends a refused snapshot again and again.
	if last := m.refused.Load(); last != nil && last.Index == at.Index && last.File == at.File && time.Since(last.time) < reloadInterval {
		m.onRefusal()
		return last.reason
	}
	var next *instance
	if err == nil {
		next, err = m.loadVerified(content, at.Checksums)
	}
	if err != nil {
		m.onRefusal()
		m.refused.Store(&refusedSnapshot{at, err, time.Now()})
		return err
	}
	m.replace(next)
	m.refused.Store(nil)
	m.since.Store(at.Index)
	m.advance(at.Index, &at.Members)
	slog.Info("loaded a snapshot", "index", at.Index)
	return nil
}

func (m *machine) loadVerified(content io.Reader, original checksums) (*instance, error) {
	loaded, err := loadInstance(m.create, content)
	if err != nil || len(original) == 0 {
		return loaded, err
	}
	sums, _ := loaded.computeChecksums(hashed)
	switch {
	case !sums.contradicts(original):
	case m.acceptsDataLoss():
		slog.Warn("accepting a snapshot with the wrong checksum, because this node was admitted with acceptDataLoss")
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
	if err := catchPanic("Persist", func() error { return s.FSMSnapshot.Persist(sink) }); err != nil {
		return err
	}
	err := sink.Close() // the library does so too, but the file must be listed before the flag changes
	if err == nil {
		s.machine.hasForeignFile.Store(false)
	}
	return err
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
