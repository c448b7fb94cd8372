package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// An event is the state of a key after one write.
type event = *mvccpb.KeyValue

// startWatch collects events up to endKey. It never opens a second watch, so only the official
// client's own recovery carries the watch from one member to the next.
func (c *client) startWatch(revision int64) {
	c.watched = make(chan []event, 1)
	responses := c.etcd.Watch(context.Background(), dataPrefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	go func() {
		defer close(c.watched)
		var events []event
		var err error
		for response := range responses {
			err = response.Err()
			for _, change := range response.Events {
				events = append(events, change.Kv)
				if string(change.Kv.Key) == endKey {
					c.watched <- events
					return
				}
			}
		}
		result.addProblem("watch", "client %d: the watch ended: %v", c.id, err)
	}()
}

// openWatches keeps adding a short watch to the client's stream, which has the token that it was
// opened with.
func (c *client) openWatches(running context.Context) {
	for running.Err() == nil {
		if err := c.openWatch(); err != nil {
			result.mutex.Lock()
			result.FailedOpens = append(result.FailedOpens, timestamp()+fmt.Sprintf("client %d: %v", c.id, err))
			result.mutex.Unlock()
		}
		time.Sleep(10 * callInterval)
	}
}

func (c *client) openWatch() error {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	response := <-c.etcd.Watch(ctx, endKey, clientv3.WithCreatedNotify())
	if err := errors.Join(response.Err(), ctx.Err()); err != nil || response.Created {
		return err
	}
	return errors.New("the watch was closed")
}

// finishWatch returns the watch's events, or false if the watch didn't get as far as endKey.
func (c *client) finishWatch(ctx context.Context) (events []event, isComplete bool) {
	select {
	case events, isComplete = <-c.watched:
	case <-ctx.Done():
		result.addProblem("watch", "client %d: the watch stalled", c.id)
	}
	if isComplete && c.id == 0 {
		middle := len(events) / 2
		switch *plant {
		case "missed-event":
			events = slices.Delete(events, middle, middle+1)
		case "repeated-event":
			events = slices.Insert(events, middle, events[middle])
		}
	}
	return events, isComplete
}

// checkWatch checks that a watch delivered every write once, in order. etcd counts the writes to
// each key in its version, which includes the writes whose response was lost.
func checkWatch(client int, events, final []event, history []operation) {
	var revision int64
	counts := map[string]int64{}
	values := map[string]bool{}
	for _, e := range events {
		if e.ModRevision <= revision {
			result.addProblem("watch", "client %d got revision %d after %d", client, e.ModRevision, revision)
			return
		}
		revision = e.ModRevision
		counts[string(e.Key)]++
		values[string(e.Value)] = true
	}
	for _, key := range final {
		if count := counts[string(key.Key)]; count != key.Version {
			result.addProblem("watch", "client %d got %d events for %d writes to %s", client, count, key.Version, key.Key)
			return
		}
	}
	for _, op := range history {
		if op.response.wrote && !values[op.request.value] {
			result.addProblem("watch", "client %d missed the acknowledged write %s", client, op.request.value)
			return
		}
	}
}
