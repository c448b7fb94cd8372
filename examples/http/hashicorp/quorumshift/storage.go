package quorumshift

import (
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"
)

// retainedLogBytes limits how much of the log survives a snapshot. A member that a rollback admits again
// catches up from these entries, and so doesn't depend on a snapshot from the version that failed.
const retainedLogBytes = 32 << 20

// storage is a member's data, which survives a crash and /restart-alone.
type storage struct {
	folder    string
	entries   *entryStore
	snapshots *raft.FileSnapshotStore
	machine   *machine
	log       *sharedLog
}

func (n *node) newStorage() (*storage, error) {
	folder, err := os.MkdirTemp(n.folder, "member-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a folder for the log: %w", err)
	}
	data, err := n.openStorage(folder)
	if err != nil {
		_ = os.RemoveAll(folder)
	}
	return data, err
}

// openStorage runs none of the service's code, so it works even if that crashes.
func (n *node) openStorage(folder string) (_ *storage, err error) {
	s := &storage{folder: folder, log: &sharedLog{limits: n.limits}}
	unfinished, _ := filepath.Glob(s.snapshotPath("*.tmp"))
	for _, path := range unfinished {
		_ = os.RemoveAll(path)
	}
	// With two, a snapshot that is about to be sent survives the completion of the next one.
	if s.snapshots, err = raft.NewFileSnapshotStore(folder, 2, io.Discard); err != nil {
		return nil, err
	}
	stored, err := mapCounters[progress](folder)
	if err != nil {
		return nil, err
	}
	stored.judgeLastCrash()
	db, err := openDatabase(folder)
	if err != nil {
		return nil, err
	}
	s.entries = &entryStore{database: db}
	s.machine = &machine{
		create:         func() (*instance, error) { return n.app.create(s.log) },
		checksumFormat: n.app.checksumFormat,
		progress:       stored,
		entries:        s.entries,
	}
	return s, nil
}

func (s *storage) snapshotPath(id string) string { return filepath.Join(s.folder, "snapshots", id) }

func (s *storage) close() {
	s.machine.unload()
	_ = s.entries.Close()
}

func (s *storage) delete() {
	s.close()
	_ = os.RemoveAll(s.folder)
}

// newestSnapshot returns an empty description if there's no snapshot.
func (s *storage) newestSnapshot() raft.SnapshotMeta {
	if snapshots, _ := s.snapshots.List(); len(snapshots) > 0 {
		return *snapshots[0]
	}
	return raft.SnapshotMeta{}
}

// lastStored returns the index and the term at which the data on disk ends, which may be in a snapshot.
func (s *storage) lastStored() (index, term uint64, err error) {
	newest := s.newestSnapshot()
	if index, err = s.entries.LastIndex(); err != nil || index <= newest.Index {
		return newest.Index, newest.Term, err
	}
	entry, err := s.entries.read(index)
	return index, entry.Term, err
}

// dropFirstEntry makes every empty node join from a snapshot, even while the log is short. Each deployment
// then tests the code that the backups depend on, while the old tasks still have the data to compare with.
// The entry is only hidden from the library, so a restart can still do without a bad snapshot.
func (s *storage) dropFirstEntry(snapshotIndex uint64) {
	s.entries.hidesFirst.Store(snapshotIndex > 1)
}
