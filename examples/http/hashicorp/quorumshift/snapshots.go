package quorumshift

import (
	"log/slog"
	"os"
	"path/filepath"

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
		if err := m.raft.Snapshot().Error(); err != nil {
			slog.Warn("cannot take a snapshot for a peer", "error", err)
		}
	}
	return s.SnapshotStore.List()
}

// deleteUnloadedSnapshots removes the file of a refused snapshot. The library stores it before loading it,
// and would otherwise start from it after /restart-alone, or send it to a peer.
func (s *storage) deleteUnloadedSnapshots() {
	snapshots, _ := s.snapshots.List()
	for _, meta := range snapshots {
		if meta.Index > s.machine.position().Index {
			_ = os.RemoveAll(filepath.Join(s.folder, "snapshots", meta.ID))
		}
	}
}
