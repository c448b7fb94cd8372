package quorumshift

import (
	"os"

	"github.com/hashicorp/raft"
)

// ownSnapshots makes a leader send a snapshot that it wrote itself. The library would pass on the file that
// the leader joined from, so no new node would reveal a release that writes incomplete snapshots.
type ownSnapshots struct {
	raft.SnapshotStore
	member *member
}

// List is what a running leader calls to choose the snapshot for a peer. If it can't write one, the peer
// gets the existing file, so that the cluster can still replace a voter.
func (s ownSnapshots) List() ([]*raft.SnapshotMeta, error) {
	m := s.member
	// The library refuses a snapshot for a moment after a membership change, so try more than once.
	for range 3 {
		if m.log.member.Load() != m || m.raft.State() != raft.Leader || !m.machine.hasForeignFile.Load() {
			break
		}
		_ = m.takeSnapshot() // the library logs a failure
	}
	return s.SnapshotStore.List()
}

func (m *member) takeSnapshot() error { return m.raft.Snapshot().Error() }

func (s ownSnapshots) Create(version raft.SnapshotVersion, index, term uint64, members raft.Configuration, membersIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.SnapshotStore.Create(version, index, term, members, membersIndex, t)
	if err != nil {
		return nil, err
	}
	return tidySink{sink, s.member.storage}, nil
}

// tidySink deletes a failed snapshot's file, which the library leaves behind when the disk is full.
type tidySink struct {
	raft.SnapshotSink
	data *storage
}

func (s tidySink) Close() error {
	defer s.tidy()
	return s.SnapshotSink.Close()
}

func (s tidySink) Cancel() error {
	defer s.tidy()
	return s.SnapshotSink.Cancel()
}

func (s tidySink) tidy() {
	_ = os.RemoveAll(s.data.snapshotPath(s.ID() + ".tmp"))
	s.data.machine.snapshotBytes.Store(s.data.newestSnapshot().Size)
}

// deleteUnloadedSnapshots removes the file of a refused snapshot. The library stores it before loading it,
// and would otherwise start from it after /restart-alone, or send it to a peer.
func (s *storage) deleteUnloadedSnapshots() {
	snapshots, _ := s.snapshots.List()
	for _, meta := range snapshots {
		if meta.Index > s.machine.stateIndex() {
			_ = os.RemoveAll(s.snapshotPath(meta.ID))
		}
	}
}
