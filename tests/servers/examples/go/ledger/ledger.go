// A ledger that knows nothing about quorumshift. Applying a command twice changes the result.
package main

import (
	"encoding/gob"
	"fmt"
	"io"
	"maps"
	"sync"

	"github.com/hashicorp/raft"
)

type ledger struct {
	lock     sync.Mutex
	balances balances
}

type balances map[string]int

// Apply deposits "ACCOUNT AMOUNT", and returns the new balance. Like many state machines, it can't cope
// with an entry that it didn't write.
func (l *ledger) Apply(entry *raft.Log) any {
	var account string
	var amount int
	if _, err := fmt.Sscan(string(entry.Data), &account, &amount); err != nil {
		panic(err)
	}
	l.lock.Lock()
	defer l.lock.Unlock()
	l.balances[account] += amount
	return l.balances[account]
}

func (l *ledger) read() balances {
	l.lock.Lock()
	defer l.lock.Unlock()
	return maps.Clone(l.balances)
}

func (l *ledger) Snapshot() (raft.FSMSnapshot, error) { return l.read(), nil }

func (l *ledger) Restore(reader io.ReadCloser) error {
	defer reader.Close()
	return gob.NewDecoder(reader).Decode(&l.balances)
}

func (b balances) Persist(sink raft.SnapshotSink) error {
	if err := gob.NewEncoder(sink).Encode(b); err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

func (balances) Release() {}
