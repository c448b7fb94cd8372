package quorumshift

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
)

const (
	cachedEntries = 1024
	cachedBytes   = 4 << 20

	// largeEntryBytes is the size from which the library gets an entry without its data.
	largeEntryBytes = 4 << 10
	strippedEntry   = "stripped"
)

// entryStore is the log and the vote on disk, with the latest entries in memory. The library's own cache
// counts only entries, so large ones would fill the memory.
type entryStore struct {
	*raftboltdb.BoltStore

	lock   sync.RWMutex
	recent []*raft.Log // consecutive entries
	bytes  int

	hidesFirst atomic.Bool // see dropFirstEntry
}

func openEntries(folder string) (*entryStore, error) {
	store, err := raftboltdb.New(raftboltdb.Options{
		Path:                    filepath.Join(folder, "log.db"),
		MsgpackUseNewTimeFormat: true,
		NoSync:                  true, // see supervisor
		BoltOptions:             &bbolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, NoStatistics: true},
	})
	if err != nil {
		return nil, fmt.Errorf("cannot open the log: %w", err)
	}
	return &entryStore{BoltStore: store}, nil
}

func (s *entryStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs stores all of the entries or none.
func (s *entryStore) StoreLogs(entries []*raft.Log) error {
	if err := s.BoltStore.StoreLogs(entries); err != nil {
		return err
	}
	s.lock.Lock()
	defer s.lock.Unlock()
	for _, entry := range entries {
		if len(s.recent) > 0 && s.recent[len(s.recent)-1].Index+1 != entry.Index {
			s.recent, s.bytes = nil, 0
		}
		s.recent = append(s.recent, new(*entry))
		s.bytes += len(entry.Data)
	}
	for len(s.recent) > cachedEntries || len(s.recent) > 0 && s.bytes > cachedBytes {
		s.bytes -= len(s.recent[0].Data)
		s.recent[0], s.recent = nil, s.recent[1:]
	}
	return nil
}

func (s *entryStore) DeleteRange(from, to uint64) error {
	s.lock.Lock()
	if len(s.recent) > 0 && to >= s.recent[0].Index {
		s.recent, s.bytes = nil, 0
	}
	s.lock.Unlock()
	return s.BoltStore.DeleteRange(from, to)
}

func (s *entryStore) readCached(index uint64, entry *raft.Log) bool {
	s.lock.RLock()
	defer s.lock.RUnlock()
	if len(s.recent) == 0 || index < s.recent[0].Index || index-s.recent[0].Index >= uint64(len(s.recent)) {
		return false
	}
	*entry = *s.recent[index-s.recent[0].Index]
	return true
}

// read returns the whole entry.
func (s *entryStore) read(index uint64) (*raft.Log, error) {
	entry := new(raft.Log)
	if s.readCached(index, entry) {
		return entry, nil
	}
	return entry, s.BoltStore.GetLog(index, entry)
}

// GetLog is the library's way to read. It reads up to 64 entries for each peer and queues 8,192 for the state
// machine, whatever their size, so a large command stays on disk until its user calls complete.
func (s *entryStore) GetLog(index uint64, entry *raft.Log) error {
	if index == 1 && s.hidesFirst.Load() {
		return raft.ErrLogNotFound
	}
	if s.readCached(index, entry) {
		return nil
	}
	err := s.BoltStore.GetLog(index, entry)
	if err == nil && entry.Type == raft.LogCommand && len(entry.Data) >= largeEntryBytes {
		entry.Data, entry.Extensions = nil, []byte(strippedEntry)
	}
	return err
}

// complete returns an entry from GetLog with its data.
func (s *entryStore) complete(entry *raft.Log) (*raft.Log, error) {
	if string(entry.Extensions) != strippedEntry {
		return entry, nil
	}
	whole, err := s.read(entry.Index)
	if err == nil && whole.Term != entry.Term {
		err = errors.New("another leader has replaced the entry")
	}
	return whole, err
}
