package quorumshift

import (
	"bytes"
	"math/rand/v2"
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func openTestEntries(t *testing.T, folder string) *entryStore {
	s := &entryStore{database: must(openDatabase(folder))}
	t.Cleanup(func() { s.Close() })
	return s
}

// The operations are the library's: append, truncate, compact, and continue after a peer's snapshot.
func TestEntryStoreBehavesLikeAMap(t *testing.T) {
	folder, random := t.TempDir(), rand.New(rand.NewPCG(1, 2))
	s, model, next := openTestEntries(t, folder), map[uint64]*raft.Log{}, uint64(1)
	deleteRange := func(from, to uint64) {
		check(s.DeleteRange(from, to))
		for index := from; index <= to; index++ {
			delete(model, index)
		}
	}
	for term := range uint64(150) {
		switch random.N(10) {
		case 0:
			from := next - random.N(min(next, 5))
			deleteRange(from, next)
			next = from
		case 1:
			deleteRange(0, random.N(next))
		case 2:
			next += 3
		case 3:
			check(s.Close())
			s = openTestEntries(t, folder)
		default:
			for range 3 {
				data := bytes.Repeat([]byte{byte(term)}, 1+random.N(3*largeEntryBytes))
				model[next] = &raft.Log{Index: next, Term: term, Data: data, Extensions: []byte("x"), AppendedAt: time.Unix(0, int64(next))}
				check(s.StoreLog(model[next]))
				next++
			}
		}
		var first, last uint64
		for index := uint64(1); index <= next; index++ {
			entry := new(raft.Log)
			if err := s.GetLog(index, entry); model[index] == nil {
				expect(t, err, raft.ErrLogNotFound)
				continue
			}
			expect(t, reflect.DeepEqual(must(s.complete(entry)), model[index]), true)
			if last = index; first == 0 {
				first = index
			}
		}
		expect(t, must(s.FirstIndex()), first)
		expect(t, must(s.LastIndex()), last)
	}
}

func TestLargeEntriesAreBoundedInTheCacheInABatchAndAfterASnapshot(t *testing.T) {
	s := openTestEntries(t, t.TempDir())
	for index := range uint64(10) {
		check(s.StoreLog(&raft.Log{Index: index + 1, Term: 1, Data: make([]byte, 1<<20)}))
	}
	request := &raft.AppendEntriesRequest{LeaderCommitIndex: 10}
	held := 0
	for index := range uint64(10) {
		entry := new(raft.Log)
		check(s.GetLog(index+1, entry))
		request.Entries, held = append(request.Entries, entry), held+len(entry.Data)
	}
	expect(t, held, cachedBytes)
	replaced := *request.Entries[0]
	replaced.Term++
	_, err := s.complete(&replaced)
	expect(t, err != nil, true)

	check(s.completeBatch(request))
	expect(t, len(request.Entries), 4)
	expect(t, len(request.Entries[3].Data), 1<<20)
	expect(t, request.LeaderCommitIndex, 4)
	expect(t, s.countLatest(3<<20+1000), 3)
}

func TestVoteSurvivesReopening(t *testing.T) {
	folder := t.TempDir()
	s := openTestEntries(t, folder)
	expect(t, must(s.GetUint64([]byte("term"))), 0)
	check(s.SetUint64([]byte("term"), 7))
	check(s.Close())
	expect(t, must(openTestEntries(t, folder).GetUint64([]byte("term"))), 7)
}
