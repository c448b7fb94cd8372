package main

import (
	"context"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/anishathalye/porcupine"
	clientv3 "go.etcd.io/etcd/client/v3"
)

type callKind string

const (
	get  callKind = "get"
	put  callKind = "put"
	swap callKind = "swap" // a transaction that writes if the key has the expected value, or else reads
)

// A request's value is unique in the run. A key that doesn't exist counts as having the value "".
type request struct {
	kind                 callKind
	key, expected, value string
}

type response struct {
	failed bool // so the client doesn't know whether it wrote
	wrote  bool
	value  string // what the call read, if it didn't write
}

type operation struct {
	request    request
	response   response
	start, end time.Duration
}

// makeCalls sends random requests, one at a time, and doesn't retry those that fail.
func (c *client) makeCalls(running context.Context) {
	lastSeen := map[string]string{}
	for running.Err() == nil {
		key := dataKey(rand.N(keyCount))
		for _, kind := range []callKind{put, get, swap} {
			value := fmt.Sprintf("%d-%d", c.id, len(c.history))
			lastSeen[key] = c.call(request{kind, key, lastSeen[key], value}).value
			time.Sleep(rand.N(2 * callInterval))
		}
	}
}

// call sends a request, and records it in the client's history.
func (c *client) call(r request) response {
	ctx, cancel := context.WithTimeout(context.Background(), callTimeout)
	defer cancel()
	start := time.Since(started)
	answer, err := c.send(ctx, r)
	end := time.Since(started)
	answer.failed = err != nil
	c.history = append(c.history, operation{r, answer, start, end})
	result.addCall(c.id, r.kind, end-start, err)
	return answer
}

func (c *client) send(ctx context.Context, r request) (response, error) {
	switch r.kind {
	case put:
		_, err := c.etcd.Put(ctx, r.key, r.value)
		return response{wrote: err == nil}, err
	case swap:
		isExpected := clientv3.Compare(clientv3.Value(r.key), "=", r.expected)
		if r.expected == "" {
			isExpected = clientv3.Compare(clientv3.Version(r.key), "=", 0)
		}
		txn, err := c.etcd.Txn(ctx).If(isExpected).Then(clientv3.OpPut(r.key, r.value)).Else(clientv3.OpGet(r.key)).Commit()
		if err != nil || txn.Succeeded {
			return response{wrote: err == nil}, err
		}
		return response{value: valueOf(txn.Responses[0].GetResponseRange().Kvs)}, nil
	default:
		read, err := c.etcd.Get(ctx, r.key)
		if *plant == "stale-read" && err == nil && len(read.Kvs) > 0 {
			read, err = c.etcd.Get(ctx, r.key, clientv3.WithRev(read.Kvs[0].ModRevision-1))
		}
		if err != nil {
			return response{}, err
		}
		return response{value: valueOf(read.Kvs)}, nil
	}
}

func valueOf(found []event) string {
	if len(found) == 0 {
		return ""
	}
	return string(found[0].Value)
}

// register models one key. Its state is the key's value.
var register = porcupine.Model{
	Init: func() any { return "" },
	Step: func(state, input, output any) (bool, any) {
		r, answer := input.(request), output.(response)
		if r.kind == put || r.kind == swap && state == r.expected {
			return answer.wrote || answer.failed, r.value
		}
		return !answer.wrote && !answer.failed && state == answer.value, state
	},
}

// checkHistory checks that each key's history is linearizable.
//
// A failed write may take effect at any later time, or never. As in etcd's robustness tests, the
// watches tell which: a write that no watch saw is left out, so reading its value is a violation.
func checkHistory(history []operation, events []event) {
	applied := map[string]bool{}
	for _, e := range events {
		applied[string(e.Value)] = true
	}
	byKey := map[string][]porcupine.Operation{}
	for _, op := range history {
		if op.response.failed {
			if op.request.kind == get || !applied[op.request.value] {
				continue
			}
			op.end = math.MaxInt64
		}
		byKey[op.request.key] = append(byKey[op.request.key], porcupine.Operation{
			Input: op.request, Call: int64(op.start), Output: op.response, Return: int64(op.end),
		})
	}
	for key, operations := range byKey {
		if verdict := porcupine.CheckOperationsTimeout(register, operations, checkTimeout); verdict != porcupine.Ok {
			result.addProblem("history", "Porcupine's verdict on the %d calls for %s is %s", len(operations), key, verdict)
		}
	}
}
