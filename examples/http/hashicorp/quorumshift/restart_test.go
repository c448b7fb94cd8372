package quorumshift

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"net/http"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/hashicorp/raft"
)

func TestRestartOfEveryNodeKeepsConcurrentWrites(t *testing.T) {
	t.Parallel()
	nodes := foundCluster(t, 3)
	var lock sync.Mutex
	var acknowledged []string
	var clients sync.WaitGroup
	for client := range 9 {
		clients.Go(func() {
			n := nodes[client%3]
			for round := range 10 {
				item := "<" + strconv.Itoa(client*100+round) + ">"
				if status, _ := n.call("POST", n.servicePort, "/"+item, nil); status != http.StatusOK {
					continue
				}
				if status, body := n.call("GET", n.servicePort, "/", nil); status == http.StatusOK && !strings.Contains(body, item) {
					t.Errorf("a read lacks %s", item)
				}
				lock.Lock()
				acknowledged = append(acknowledged, item)
				lock.Unlock()
			}
			n.call("GET", n.raftPort, "/raft/snapshot", nil)
		})
	}
	clients.Wait()
	for _, n := range nodes {
		n.crash()
	}
	for _, n := range nodes {
		n.restart()
	}
	state := findLeaderOf(t, nodes...).state()
	expect(t, len(acknowledged) > 0, true)
	for _, item := range acknowledged {
		expect(t, strings.Count(state, item), 1)
	}
}

func TestRestartedSurvivorHasItsStateWithoutAQuorum(t *testing.T) {
	t.Parallel()
	nodes := foundCluster(t, 2)
	survivor := findLeaderOf(t, nodes...)
	survivor.write("a")
	survivor.backUp()
	survivor.write("b")
	for _, n := range nodes {
		n.crash()
	}
	survivor.restart()
	expect(t, survivor.backUp(), "a b")
	expect(t, survivor.active(), nil)
}

func TestRestartDoesWithoutALossySnapshotWhileItHasTheLog(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.write("a")
	n.bugs.lossySave = true
	expect(t, n.backUp(), "")
	n.restart()
	expect(t, n.state(), "a")
}

func TestRestartWithOnlyALossySnapshotIsStuckUntilTheLossIsAccepted(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.write("a")
	n.bugs.lossySave = true
	n.backUp()
	m := n.member.Load()
	check(m.entries.DeleteRange(1, m.newestSnapshot().Index))
	n.write("b")
	n.restart()
	expect(t, n.condition().Stuck, "badSnapshot")
	expect(t, n.requestLoneRestart(restartRequest{}), http.StatusConflict)

	expect(t, n.requestLoneRestart(restartRequest{AcceptDataLoss: true}), http.StatusAccepted)
	n.restart()
	expect(t, n.state(), "b")
}

func TestRestartVerifiesARestoredSnapshot(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.lifecycle.Lock()
	check(n.discard("a test"))
	n.lifecycle.Unlock()
	hash := sha256.Sum256([]byte("a"))
	must(n.restore(bytes.NewReader(append([]byte("a"), hash[:]...))))
	n.restart()
	expect(t, n.state(), "a")
	n.bugs.lossyLoad = true
	n.restart()
	expect(t, n.condition().Stuck, "badSnapshot")
}

func TestPanicHaltsWithACleanStateUntilTheCommandIsSkipped(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.write("a")
	_, log := (&Node{n.node}).Current()
	_, err := log.Apply(context.Background(), []byte("panic"))
	expect(t, errors.Is(err, ErrHalted), true)
	expect(t, <-n.exits, wantsRestart)
	n.restart()
	m := findLeaderOf(t, n).member.Load()
	for _, inFlight := range []string{"b", "panic", "c"} {
		expect(t, must(m.log.submit(raft.Log{Data: []byte(inFlight)})), any(notApplied{}))
	}
	index := n.condition().Halted.Index
	expect(t, n.backUp(), "a")
	expect(t, strings.Contains(n.read(), ErrHalted.Error()), true)
	expect(t, n.requestLoneRestart(restartRequest{Skip: index + 1}), http.StatusConflict)

	expect(t, n.requestLoneRestart(restartRequest{Skip: index}), http.StatusAccepted)
	expect(t, n.read(), "a b c")
	n.restart()
	expect(t, n.state(), "a b c")
}

func TestOnlyTwoDeathsInARowInsideOneCommandHalt(t *testing.T) {
	var p progress
	for _, index := range []uint64{7, 8, 0, 8} {
		p.applying.Store(index)
		p.judgeLastCrash()
		expect(t, p.halted.Load(), 0)
	}
	p.applying.Store(8)
	p.judgeLastCrash()
	expect(t, p.halted.Load(), 8)
}

func TestNextServerFinishesAnInterruptedLoneRestart(t *testing.T) {
	t.Parallel()
	nodes := foundCluster(t, 2)
	n := findLeaderOf(t, nodes...)
	n.write("a")
	for _, one := range nodes {
		one.crash()
	}
	check(n.commit(func(r *record) {
		r.addReplaced(r.Member.History)
		r.Member.History.Incarnation, r.Member.Restart = "new", &loneRestart{}
	}))
	for _, one := range nodes {
		one.restart()
	}
	expect(t, findLeaderOf(t, nodes...), n)
	expect(t, n.read(), "a")
	for _, one := range nodes {
		until(t, "the news", func() bool { return len(one.saved().Replaced) == 1 })
		expect(t, one.active() != nil, one == n)
	}
}

// The leader's snapshot may count a new leader's empty entry, which its receiver doesn't have yet.
func TestRestartRightAfterReceivingASnapshot(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	m := n.member.Load()
	m.stop()
	check(m.entries.DeleteRange(2, 100))
	members := raft.Configuration{Servers: []raft.Server{voter(m.id), voter(memberID(n.address, "gone"))}}
	sink := must(m.snapshots.Create(raft.SnapshotVersionMax, 50, 1, members, 1, m.transport))
	check(writePreamble(sink, preamble{position: position{51, memberList{1, members.Servers}}}))
	check(text("a").Persist(sink))
	check(sink.Close())
	check(m.load())
	n.restart()
	expect(t, n.state(), "a")
	check(n.member.Load().entries.DeleteRange(1, 1))
	n.restart()
	expect(t, n.state(), "a")
}

func TestRestartDeletesUnfinishedFiles(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	unused := must(n.newStorage())
	unused.close()
	m := n.member.Load()
	sink := must(m.snapshots.Create(raft.SnapshotVersionMax, 9, 1, raft.Configuration{}, 1, m.transport))
	partial := m.snapshotPath(sink.ID() + ".tmp")
	expect(t, exists(partial), true)
	n.restart()
	expect(t, exists(partial) || exists(unused.folder), false)
	expect(t, exists(filepath.Join(m.folder, "log.db")), true)
}

func TestRefusedSnapshotLeavesTheStateEvenIfThatHadToMakeRoom(t *testing.T) {
	t.Parallel()
	n := foundCluster(t, 1)[0]
	n.write("a")
	n.backUp()
	n.write("b")
	_, log := (&Node{n.node}).Current()
	machine := n.member.Load().machine
	machine.canKeepState = func() bool { return false }
	var file closingBuffer
	check(writePreamble(&file, preamble{position: position{Index: 100}, Checksums: checksums{"": "another"}}))

	expect(t, machine.Restore(&file) != nil, true)
	expect(t, n.read(), "a b")
	expect(t, log.Barrier(context.Background()), ErrNotLeader) // it belongs to the dropped state
}

type closingBuffer struct{ bytes.Buffer }

func (*closingBuffer) Close() error { return nil }
