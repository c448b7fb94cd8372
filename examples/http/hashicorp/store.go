package main

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"io"
	"maps"
	"sync"
	"unsafe"

	"github.com/hashicorp/raft"
)

// store stands in for your state machine. It's an ordinary raft.FSM with a Checksum method.
type store struct {
	lock  sync.RWMutex
	items map[string]item
}

type item struct {
	value  string
	digest [sha256.Size]byte // of the key and the value, so that Checksum doesn't have to read them
}

// pair is a command in the log, and a line in a snapshot.
type pair struct {
	Key   string `json:"key"`
	Value string `json:"value"`
}

func newStore() *store { return &store{items: map[string]item{}} }

func (s *store) get(key string) *string {
	s.lock.RLock()
	defer s.lock.RUnlock()
	if found, ok := s.items[key]; ok {
		return &found.value
	}
	return nil
}

func (s *store) set(key, value string) {
	// []byte(value) would copy the value, and that garbage would add to the peak memory of a restore.
	valueDigest := sha256.Sum256(unsafe.Slice(unsafe.StringData(value), len(value)))
	s.lock.Lock()
	defer s.lock.Unlock()
	s.items[key] = item{value, sha256.Sum256(append(valueDigest[:], key...))}
}

func (s *store) Apply(entry *raft.Log) any {
	var command pair
	if err := json.Unmarshal(entry.Data, &command); err != nil {
		return err
	}
	s.set(command.Key, command.Value)
	return nil
}

// Checksum combines the digests with XOR, so that the map's order doesn't matter.
func (s *store) Checksum() string {
	s.lock.RLock()
	defer s.lock.RUnlock()
	var sum [sha256.Size]byte
	for _, found := range s.items {
		subtle.XORBytes(sum[:], sum[:], found.digest[:])
	}
	return hex.EncodeToString(sum[:])
}

// Snapshot copies the map but shares the values, because writes wait for it. Persist runs alongside them.
func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	s.lock.RLock()
	defer s.lock.RUnlock()
	return snapshot(maps.Clone(s.items)), nil
}

func (s *store) Restore(reader io.ReadCloser) error {
	decoder := jsontext.NewDecoder(reader)
	for {
		var line pair
		if err := json.UnmarshalDecode(decoder, &line); err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		s.set(line.Key, line.Value)
	}
}

type snapshot map[string]item

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	encoder := jsontext.NewEncoder(sink)
	for key, found := range s {
		if err := json.MarshalEncode(encoder, pair{key, found.value}); err != nil {
			return err
		}
	}
	return sink.Close()
}

func (snapshot) Release() {}
