package main

import (
	"bufio"
	"bytes"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"os"
	"strconv"
	"sync"

	"github.com/hashicorp/raft"
)

type item struct {
	value  string
	index  uint64
	digest uint32
}

type store struct {
	lock  sync.RWMutex
	items map[string]item
}

// has reports whether the test has given this node a trait.
func has(trait string) bool {
	_, err := os.Stat(os.Getenv("TRAITS") + "." + trait)
	return err == nil
}

func (s *store) get(key string) *string {
	s.lock.RLock()
	defer s.lock.RUnlock()
	if found, ok := s.items[key]; ok {
		return &found.value
	}
	return nil
}

func (s *store) set(key string, value []byte, index uint64) {
	digest := crc32.Update(crc32.ChecksumIEEE(value), crc32.IEEETable, fmt.Append(nil, key, index))
	s.items[key] = item{string(value), index, digest}
}

// Apply takes "OPERATION KEY VALUE".
func (s *store) Apply(entry *raft.Log) any {
	fields := bytes.SplitN(entry.Data, []byte(" "), 3)
	operation, key, value := string(fields[0]), string(fields[1]), fields[2]
	s.lock.Lock()
	defer s.lock.Unlock()
	if entry.Index <= s.items[key].index {
		return "ignored"
	}
	if operation != "put" {
		count, _ := strconv.Atoi(s.items[key].value)
		value = []byte(strconv.Itoa(count + 1))
	}
	s.set(key, value, entry.Index)
	switch {
	case operation == "put":
		return ""
	case operation == "panic" && !has("fixed"):
		panic("a confidential command")
	case operation == "exit" && !has("fixed"):
		os.Exit(1)
	}
	return string(value)
}

func (s *store) Checksum() string {
	s.lock.RLock()
	defer s.lock.RUnlock()
	var sum uint64
	for _, found := range s.items {
		sum += uint64(found.digest)
	}
	return fmt.Sprint(sum)
}

func (s *store) Snapshot() (raft.FSMSnapshot, error) {
	s.lock.RLock()
	defer s.lock.RUnlock()
	return snapshot(maps.Clone(s.items)), nil
}

func (s *store) Restore(file io.ReadCloser) error {
	if has("exits-on-load") {
		os.Exit(1)
	}
	reader := bufio.NewReader(file)
	var value []byte
	for {
		if _, err := reader.Peek(1); err == io.EOF {
			return nil
		}
		var key string
		var index uint64
		var length int
		if _, err := fmt.Fscanln(reader, &key, &index, &length); err != nil {
			return err
		}
		value = append(value[:0], make([]byte, length)...)
		if _, err := io.ReadFull(reader, value); err != nil {
			return err
		}
		if key != "order" || !has("lossy-load") {
			s.set(key, value, index)
		}
	}
}

type snapshot map[string]item

func (s snapshot) Persist(sink raft.SnapshotSink) error {
	writer := bufio.NewWriter(sink)
	for key, found := range s {
		if key != "order" || !has("lossy-save") {
			fmt.Fprintln(writer, key, found.index, len(found.value))
			writer.WriteString(found.value)
		}
	}
	if err := writer.Flush(); err != nil {
		return err
	}
	return sink.Close()
}

func (snapshot) Release() {}
