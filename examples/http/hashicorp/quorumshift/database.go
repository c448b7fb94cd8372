package quorumshift

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/bbolt"
)

var entriesBucket, valuesBucket = []byte("entries"), []byte("values")

// database keeps the log and the vote in bbolt, whose transactions survive SIGKILL at any instant. It replaces
// raft-boltdb, whose latest release doesn't build with raft 1.8.
type database struct{ *bbolt.DB }

func openDatabase(folder string) (database, error) {
	// Nothing needs fsync: see supervisor.
	options := &bbolt.Options{NoSync: true, NoGrowSync: true, NoFreelistSync: true, NoStatistics: true, FreelistType: bbolt.FreelistMapType}
	db, err := bbolt.Open(filepath.Join(folder, "log.db"), 0o600, options)
	if err == nil {
		err = db.Update(func(tx *bbolt.Tx) error {
			_, err := tx.CreateBucketIfNotExists(entriesBucket)
			_, otherErr := tx.CreateBucketIfNotExists(valuesBucket)
			return errors.Join(err, otherErr)
		})
	}
	if err != nil {
		return database{}, fmt.Errorf("cannot open the log: %w", err)
	}
	return database{db}, nil
}

func encodeNumber(number uint64) []byte { return binary.BigEndian.AppendUint64(nil, number) }

// decodeNumber returns 0 for a missing key or value.
func decodeNumber(encoded []byte) uint64 {
	if encoded == nil {
		return 0
	}
	return binary.BigEndian.Uint64(encoded)
}

// An entry is stored as its term, time, type, the length of its extensions, those, and its data.
const entryHeaderBytes = 8 + 8 + 1 + 4

func encodeEntry(entry *raft.Log) []byte {
	var nanoseconds int64
	if !entry.AppendedAt.IsZero() {
		nanoseconds = entry.AppendedAt.UnixNano()
	}
	encoded := make([]byte, 0, entryHeaderBytes+len(entry.Extensions)+len(entry.Data))
	encoded = binary.BigEndian.AppendUint64(encoded, entry.Term)
	encoded = binary.BigEndian.AppendUint64(encoded, uint64(nanoseconds))
	encoded = binary.BigEndian.AppendUint32(append(encoded, byte(entry.Type)), uint32(len(entry.Extensions)))
	return append(append(encoded, entry.Extensions...), entry.Data...)
}

// get reads an entry. If it's a command with more than maxData bytes, it's marked as stripped instead.
func (d database) get(index uint64, entry *raft.Log, maxData int) error {
	return d.View(func(tx *bbolt.Tx) error {
		encoded := tx.Bucket(entriesBucket).Get(encodeNumber(index))
		if encoded == nil {
			return raft.ErrLogNotFound
		}
		*entry = raft.Log{Index: index, Term: decodeNumber(encoded), Type: raft.LogType(encoded[16])}
		if nanoseconds := int64(decodeNumber(encoded[8:])); nanoseconds != 0 {
			entry.AppendedAt = time.Unix(0, nanoseconds)
		}
		start := entryHeaderBytes + int(binary.BigEndian.Uint32(encoded[17:]))
		if entry.Type == raft.LogCommand && len(encoded)-start > maxData {
			entry.Extensions = []byte(strippedEntry)
		} else { // copied, because the bytes are only valid in the transaction
			entry.Extensions = append([]byte(nil), encoded[entryHeaderBytes:start]...)
			entry.Data = append([]byte(nil), encoded[start:]...)
		}
		return nil
	})
}

func (d database) put(entries []*raft.Log) error {
	return d.Update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(entriesBucket)
		bucket.FillPercent = 1 // nothing is ever inserted between two entries
		for _, entry := range entries {
			if err := bucket.Put(encodeNumber(entry.Index), encodeEntry(entry)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d database) deleteRange(from, to uint64) error {
	return d.Update(func(tx *bbolt.Tx) error {
		bucket := tx.Bucket(entriesBucket)
		var keys [][]byte // collected first, because a cursor may skip a key after a deletion
		cursor := bucket.Cursor()
		for key, _ := cursor.Seek(encodeNumber(from)); key != nil && decodeNumber(key) <= to; key, _ = cursor.Next() {
			keys = append(keys, bytes.Clone(key))
		}
		for _, key := range keys {
			if err := bucket.Delete(key); err != nil {
				return err
			}
		}
		return nil
	})
}

func (d database) FirstIndex() (uint64, error) { return d.findIndex((*bbolt.Cursor).First) }

func (d database) LastIndex() (uint64, error) { return d.findIndex((*bbolt.Cursor).Last) }

func (d database) findIndex(move func(*bbolt.Cursor) (key, value []byte)) (index uint64, err error) {
	err = d.View(func(tx *bbolt.Tx) error {
		key, _ := move(tx.Bucket(entriesBucket).Cursor())
		index = decodeNumber(key)
		return nil
	})
	return index, err
}

// countLatest returns how many of the latest entries fit into this many bytes.
func (d database) countLatest(limit int) (count uint64) {
	err := d.View(func(tx *bbolt.Tx) error {
		cursor := tx.Bucket(entriesBucket).Cursor()
		for key, encoded := cursor.Last(); key != nil; key, encoded = cursor.Prev() {
			if limit -= max(len(encoded), minEntryWeight); limit < 0 {
				break
			}
			count++
		}
		return nil
	})
	if err != nil {
		return math.MaxUint32
	}
	return count
}

func (d database) Set(key, value []byte) error {
	return d.Update(func(tx *bbolt.Tx) error { return tx.Bucket(valuesBucket).Put(key, value) })
}

// Get returns nil for a missing key, as raft.StableStore allows.
func (d database) Get(key []byte) (value []byte, err error) {
	err = d.View(func(tx *bbolt.Tx) error {
		value = bytes.Clone(tx.Bucket(valuesBucket).Get(key))
		return nil
	})
	return value, err
}

func (d database) SetUint64(key []byte, value uint64) error { return d.Set(key, encodeNumber(value)) }

func (d database) GetUint64(key []byte) (uint64, error) {
	value, err := d.Get(key)
	return decodeNumber(value), err
}
