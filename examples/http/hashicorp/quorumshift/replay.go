package quorumshift

import (
	"encoding/json/v2"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime"

	"github.com/hashicorp/raft"
)

var errBadSnapshot = errors.New("no snapshot on this node's disk loads with the right checksum")

// rebuild loads the state from the disk, up to the last entry that was applied, so it needs no quorum. If a
// snapshot is bad, it tries the older one and then none, provided that the log reaches back that far.
func (s *storage) rebuild(acceptDataLoss bool) error {
	snapshots, err := s.snapshots.List()
	if err != nil {
		return err
	}
	first, err := s.entries.FirstIndex()
	if err != nil {
		return err
	}
	m := s.machine
	target := m.progress.applied.Load()
	for i, meta := range append(snapshots, &raft.SnapshotMeta{}) {
		// Entries before another node's snapshot may be ones that were never committed.
		isSuperseded := meta.Index < m.progress.since.Load()
		if i > 0 && (isSuperseded || meta.Index < target && (first == 0 || first > meta.Index+1)) {
			break
		}
		base, err := s.loadBase(meta.ID, acceptDataLoss)
		if meta.ID == "" && err != nil {
			return err
		} else if err != nil {
			slog.Error("cannot load a snapshot on this node's disk", "index", meta.Index, "error", err)
			runtime.GC()
			continue
		}
		if err := m.replay(base+1, target); err != nil {
			return err
		}
		for _, bad := range snapshots[:i] { // the library would start from the newest
			if err := os.RemoveAll(s.snapshotPath(bad.ID)); err != nil {
				return err
			}
		}
		return nil
	}
	return errBadSnapshot
}

// loadBase loads a snapshot, or an empty state for the ID "", and returns the state's index.
func (s *storage) loadBase(id string, acceptDataLoss bool) (uint64, error) {
	m := s.machine
	if id == "" {
		empty, err := m.create()
		if err != nil {
			return 0, fmt.Errorf("cannot open the state machine: %w", err)
		}
		m.replace(empty)
		return 0, nil
	}
	_, file, err := s.snapshots.Open(id)
	if err != nil {
		return 0, err
	}
	defer file.Close()
	at, content, err := readPreamble(file)
	if err != nil {
		return 0, err
	}
	if len(at.Checksums) == 0 {
		if stored, _ := s.entries.Get(checksumsKey(at.Index)); stored != nil {
			_ = json.Unmarshal(stored, &at.Checksums)
		}
	}
	loaded, err := m.loadVerified(content, at, acceptDataLoss || at.Index == m.progress.accepted.Load())
	if err != nil {
		return 0, err
	}
	if at.Index > m.progress.applied.Load() { // the crash interrupted its installation
		m.progress.since.Store(at.Index)
	}
	m.adopt(loaded, at)
	return at.Index, nil
}

// storeFirstChecksums lets a restart verify a snapshot that came without checksums, as one from /restore does.
func (m *machine) storeFirstChecksums(loaded *instance, index uint64) {
	sums, _ := loaded.computeChecksums(hashed)
	document, err := json.Marshal(sums)
	if err == nil {
		err = m.entries.Set(checksumsKey(index), document)
	}
	if err != nil {
		slog.Warn("a restart won't be able to verify this snapshot", "index", index, "error", err)
	}
}

func checksumsKey(index uint64) []byte { return fmt.Append(nil, "checksums ", index) }

func (m *machine) replay(from, to uint64) error {
	for index := from; index <= to; index++ {
		entry, err := m.entries.read(index)
		if err != nil {
			return fmt.Errorf("cannot read entry %d of the log: %w", index, err)
		}
		switch entry.Type {
		case raft.LogCommand:
			m.execute(entry)
		case raft.LogConfiguration:
			m.changed = index
			m.advance(index, &memberList{index, raft.DecodeConfiguration(entry.Data).Servers})
		}
	}
	m.advance(to, nil)
	return nil
}
