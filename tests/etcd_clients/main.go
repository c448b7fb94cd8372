// Command etcd-clients checks what applications see of an etcd cluster through the official client.
//
// Several clients connect to one endpoint. Each holds a lease, a lock and an election, watches the
// test's keys, and reads and writes them. The program prints "ready" when all of them have started.
// When its standard input closes, it checks what they saw and prints a report as JSON.
//
// With -load, it generates load instead. See load.go.
package main

import (
	"context"
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"slices"
	"sync"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	clientCount  = 5
	keyCount     = 4
	leaseSeconds = 10
	callInterval = 50 * time.Millisecond
	callTimeout  = 15 * time.Second // longer than etcd's own, so that etcd's error is reported
	checkTimeout = 2 * time.Minute
)

var (
	endpoint = flag.String("endpoint", "", "the cluster's `host:port`")
	hosts    = flag.String("hosts", "", "the simulated Cloud Map's hosts `file`, if the host is a name")
	caFile   = flag.String("cacert", "", "the CA certificate's `file`, if the cluster has TLS")
	certFile = flag.String("cert", "", "the client certificate's `file`")
	keyFile  = flag.String("key", "", "the client key's `file`")
	login    = flag.String("user", "", "the `name:password` to log in with")
	plant    = flag.String("plant", "", "a `fault` that tests the checks: stale-read, missed-event or repeated-event")

	started    = time.Now()
	prefix     = fmt.Sprintf("etcd-clients/%d/", started.UnixNano())
	dataPrefix = prefix + "data/"
	endKey     = dataPrefix + "end" // the last write, at which the watches stop
)

// A report is the result of a run.
type report struct {
	mutex       sync.Mutex
	Calls       int      `json:"calls"`
	FailedCalls []string `json:"failed_calls"`
	FailedOpens []string `json:"failed_opens"` // new watches that etcd didn't create
	Events      int      `json:"events"`
	LongestCall float64  `json:"longest_call_seconds"`
	// Problems lists the violations by kind: history, watch, lease, lock or election.
	Problems map[string][]string `json:"problems"`
}

var result = report{FailedCalls: []string{}, FailedOpens: []string{}, Problems: map[string][]string{}}

func (r *report) addProblem(kind, format string, arguments ...any) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.Problems[kind] = append(r.Problems[kind], timestamp()+fmt.Sprintf(format, arguments...))
}

func (r *report) addCall(client int, kind callKind, duration time.Duration, err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.Calls++
	r.LongestCall = max(r.LongestCall, duration.Seconds())
	if err != nil {
		failure := fmt.Sprintf("client %d: %s after %.2f s: %v", client, kind, duration.Seconds(), err)
		r.FailedCalls = append(r.FailedCalls, timestamp()+failure)
	}
}

func timestamp() string {
	return time.Now().Format("15:04:05.000 ")
}

func main() {
	flag.Parse()
	if *loadKind != "" {
		generateLoad()
		return
	}
	clients := make([]*client, clientCount)
	for id := range clients {
		clients[id] = startClient(id)
	}
	running, stop := context.WithCancel(context.Background())
	var workers sync.WaitGroup
	for id, c := range clients {
		rival := (id + 1) % clientCount
		workers.Go(func() { c.waitForLock(running, rival) })
		workers.Go(func() { c.waitForElection(running, rival) })
		workers.Go(func() { c.makeCalls(running) })
		workers.Go(func() { c.openWatches(running) })
	}
	for _, c := range clients {
		c.waitForRival(lockName(c.id))
		c.waitForRival(electionName(c.id))
	}
	fmt.Println("ready")

	io.Copy(io.Discard, os.Stdin)
	stop()
	workers.Wait()
	check(clients)
	result.mutex.Lock() // the sessions are still running
	must(json.NewEncoder(os.Stdout).Encode(&result), "print the report")
}

// check adds the problems that show only at the end of a run.
func check(clients []*client) {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	end, err := clients[0].etcd.Put(ctx, endKey, "")
	must(err, "write the last key")
	final, err := clients[0].etcd.Get(ctx, dataPrefix, clientv3.WithPrefix(), clientv3.WithRev(end.Header.Revision))
	must(err, "read the final values")

	for _, c := range clients {
		c.checkOwnership(ctx)
		if err := c.openWatch(); err != nil {
			result.addProblem("watch", "client %d can no longer open a watch: %v", c.id, err)
		}
		for key := range keyCount {
			c.call(request{kind: get, key: dataKey(key)}) // a lost last write shows only in a later read
		}
	}
	var history []operation
	var events []event
	for _, c := range clients {
		history = slices.Concat(history, c.history)
	}
	for _, c := range clients {
		seen, isComplete := c.finishWatch(ctx)
		if isComplete {
			checkWatch(c.id, seen, final.Kvs, history)
		}
		events = slices.Concat(events, seen)
	}
	result.Events = len(events)
	checkHistory(history, events)
}

func dataKey(number int) string {
	return fmt.Sprint(dataPrefix, number)
}

func must(err error, action string) {
	if err != nil {
		log.Fatalf("cannot %s: %v", action, err)
	}
}
