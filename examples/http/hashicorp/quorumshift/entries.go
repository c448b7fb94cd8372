package quorumshift

import (
	"errors"
	"math"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

const (
	cachedEntries = 1024
	cachedBytes   = 4 << 20

	// largeEntryBytes is the size above which the library gets an entry without its data.
	largeEntryBytes = 4 << 10
	strippedEntry   = "stripped"
)

// entryStore is the log and the vote on disk, with the latest entries in memory. The library's own cache
// counts only entries, so large ones would fill the memory.
type entryStore struct {
	database

	lock   sync.RWMutex
	recent []*raft.Log // consecutive entries
	bytes  int

	hidesFirst atomic.Bool // see dropFirstEntry
}

func (s *entryStore) StoreLog(entry *raft.Log) error { return s.StoreLogs([]*raft.Log{entry}) }

// StoreLogs stores all of the entries or none.
func (s *entryStore) StoreLogs(entries []*raft.Log) error {
	if err := s.put(entries); err != nil {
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
	return s.deleteRange(from, to)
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
	return entry, s.get(index, entry, math.MaxInt)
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
	return s.get(index, entry, largeEntryBytes)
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
