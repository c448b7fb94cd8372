package quorumshift

import (
	"fmt"
	"io"
	"os"

	"github.com/hashicorp/raft"
)

// retainedLogBytes limits how much of the log survives a snapshot. A member that a rollback admits again
// catches up from these entries, and so doesn't depend on a snapshot from the version that failed.
const retainedLogBytes = 32 << 20

// entryOverhead is roughly the memory that an entry needs in addition to its data.
const entryOverhead = 200

// storage is a member's data, which survives /restart-alone. The log is in memory, because a Fargate task's
// disk is lost together with its process. Snapshots are files, so that none is ever in memory as a whole.
type storage struct {
	folder    string
	entries   entryStore
	snapshots *raft.FileSnapshotStore
	machine   *machine
	log       *Log
}

// entryStore corrects the library's store, which reports 0 as the first index of an empty log, and then
// counts up from there to delete. After a restore, that would take months.
type entryStore struct{ *raft.InmemStore }

func (s entryStore) DeleteRange(from, to uint64) error {
	if from == 0 {
		return nil
	}
	return s.InmemStore.DeleteRange(from, to)
}

func newStorage(parent string, app application) (*storage, error) {
	folder, err := os.MkdirTemp(parent, "member-")
	if err != nil {
		return nil, fmt.Errorf("cannot create a folder for snapshots: %w", err)
	}
	// With two, a snapshot that is about to be sent survives the completion of the next one.
	snapshots, err := raft.NewFileSnapshotStore(folder, 2, io.Discard)
	if err != nil {
		return nil, err
	}
	s := &storage{folder: folder, entries: entryStore{raft.NewInmemStore()}, snapshots: snapshots, log: &Log{}}
	s.machine = newMachine(func() instance { return app.create(s.log) }, app.checksumFormat)
	return s, nil
}

func (s *storage) delete() {
	s.machine.replace(nil)
	_ = os.RemoveAll(s.folder)
}

// countRetainedEntries returns how many of the latest entries fit into retainedLogBytes.
func (s *storage) countRetainedEntries() uint64 {
	last, _ := s.entries.LastIndex()
	var entry raft.Log
	var count uint64
	for size := 0; s.entries.GetLog(last-count, &entry) == nil; count++ {
		if size += len(entry.Data) + entryOverhead; size > retainedLogBytes {
			break
		}
	}
	return count
}

// dropFirstEntry makes every empty node join from a snapshot, even while the log is short. Each deployment
// then tests the code that the backups depend on, while the old tasks still have the data to compare with.
func (s *storage) dropFirstEntry(snapshotIndex uint64) {
	if first, _ := s.entries.FirstIndex(); first == 1 && snapshotIndex > 1 {
		_ = s.entries.DeleteRange(1, 1)
	}
}
