package quorumshift

import (
	"bufio"
	"encoding/json/v2"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// The package marks its own entries with these values in raft.Log.Extensions.
const (
	barrierEntry  = "barrier"
	checksumEntry = "checksum"
)

// position says how far a state machine has come. It's also the first line of each snapshot file, because
// the library doesn't tell a state machine which index and members a snapshot has.
type position struct {
	Index   uint64     `json:"index"`
	Members memberList `json:"members"`
}

type checksum struct {
	Index  uint64 `json:"index"`
	Value  string `json:"value"`
	Format string `json:"format,omitempty"`
	Since  uint64 `json:"since"`
}

// machine is the raft.FSM that the library sees. It wraps the service's state machine, and skips whatever
// that has already applied. A member can therefore restart with the state that it has, without depending
// on the service's snapshot code.
type machine struct {
	create         func() instance
	checksumFormat string
	instance       atomic.Pointer[instance]
	checksum       atomic.Pointer[checksum]
	since          atomic.Uint64 // the index of the last snapshot from another node

	// The member sets these before it starts the library.
	onMembers  func(memberList)
	onSnapshot func()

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

func (m *machine) replace(next *instance) {
	if previous := m.instance.Swap(next); previous != nil {
		previous.close()
	}
}

func (i *instance) close() {
	if closer, ok := i.state.(io.Closer); ok {
		_ = closer.Close()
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
		// Every member runs this at once, so a panic would take all copies of the data with it.
		_ = catchPanic("Checksum", func() error {
			m.checksum.Store(&checksum{entry.Index, state.Checksum(), m.checksumFormat, m.since.Load()})
			return nil
		})
	}
	m.advance(entry.Index, nil)
	return result
}

// StoreConfiguration is the library's only way to report that a member list is committed.
func (m *machine) StoreConfiguration(index uint64, configuration raft.Configuration) {
	if index > m.position().Index {
		m.advance(index, &memberList{index, configuration.Servers})
	}
}

func (m *machine) Snapshot() (raft.FSMSnapshot, error) {
	m.onSnapshot()
	snapshot := &positionedSnapshot{position: m.position()}
	err := catchPanic("Snapshot", func() (err error) {
		snapshot.FSMSnapshot, err = m.instance.Load().state.Snapshot()
		return err
	})
	return snapshot, err
}

// Restore loads the snapshot into a new state machine, so that a failure leaves the current one intact.
func (m *machine) Restore(file io.ReadCloser) error {
	at, content, err := readPosition(file)
	if err != nil || at.Index <= m.position().Index {
		return err
	}
	next := m.create()
	if err := catchPanic("Restore", func() error { return next.state.Restore(io.NopCloser(content)) }); err != nil {
		next.close()
		return err
	}
	m.replace(&next)
	m.since.Store(at.Index)
	m.advance(at.Index, &at.Members)
	slog.Info("loaded a snapshot", "index", at.Index)
	return nil
}

type positionedSnapshot struct {
	raft.FSMSnapshot
	position position
}

func (s *positionedSnapshot) Persist(sink raft.SnapshotSink) error {
	if err := writePosition(sink, s.position); err != nil {
		return err
	}
	return catchPanic("Persist", func() error { return s.FSMSnapshot.Persist(sink) })
}

func writePosition(file io.Writer, at position) error {
	line, err := json.Marshal(at)
	if err == nil {
		_, err = file.Write(append(line, '\n'))
	}
	return err
}

// readPosition reads a snapshot file's first line, and returns the rest, which is the service's state.
func readPosition(file io.Reader) (at position, content io.Reader, err error) {
	buffered := bufio.NewReader(file)
	line, err := buffered.ReadBytes('\n')
	return at, buffered, errors.Join(err, json.Unmarshal(line, &at))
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
