package quorumshift

import (
	"context"
	"log/slog"
	"sync"
	"time"
)

const (
	upkeepInterval = 100 * time.Millisecond

	// snapshotAfterBytes bounds the log, and so the time that a restart takes. An entry counts as at least
	// minEntryWeight, which makes that about 30,000 entries.
	snapshotAfterBytes = 32 << 20
	minEntryWeight     = 1100
)

// isSnapshotDue waits longer for a large state, or the node would do little else than write snapshots.
func isSnapshotDue(unsavedBytes, lastSnapshotBytes int64) bool {
	return unsavedBytes >= max(snapshotAfterBytes, lastSnapshotBytes/2)
}

// keepUp runs the node's periodic work.
func (n *node) keepUp() {
	var snapshotting, transferring sync.Mutex
	var leader string
	var current *reign
	for ; ; time.Sleep(upkeepInterval) {
		current = n.followLeadership(current)
		n.limits.paceCollector()
		m := n.member.Load()
		if m == nil {
			n.limits.measure(n.folder, 0)
			continue
		}
		unsaved, saved := m.machine.unsaved.Load(), m.machine.snapshotBytes.Load()
		n.limits.measure(n.folder, saved+unsaved)
		if isSnapshotDue(unsaved, saved) {
			startUnlessRunning(&snapshotting, func() { _ = m.takeSnapshot() }) // the library logs a failure
		}
		if m.machine.haltedAt() != 0 && m.leads() {
			startUnlessRunning(&transferring, func() {
				n.leaveToUnhalted(m)
				time.Sleep(time.Second)
			})
		}
		if now := m.leader(); now != leader {
			if leader = now; leader != "" {
				slog.Info("a leader was elected", "leader", leader, "term", m.term())
			}
		}
	}
}

func startUnlessRunning(running *sync.Mutex, work func()) {
	if running.TryLock() {
		go func() {
			defer running.Unlock()
			work()
		}()
	}
}

// reign is one run of Service.OnLeader.
type reign struct {
	instance *instance
	term     uint64
	cancel   context.CancelFunc
}

// followLeadership ends the last reign if it's over, and returns the current one, or nil.
func (n *node) followLeadership(last *reign) *reign {
	var now reign
	m := n.active()
	if n.app.onLeader != nil && m != nil && m.leads() && m.machine.haltedAt() == 0 {
		now.instance, now.term = m.machine.instance.Load(), m.term()
	}
	if last != nil {
		if last.instance == now.instance && last.term == now.term {
			return last
		}
		last.cancel()
	}
	if now.instance == nil {
		return nil
	}
	ctx, cancel := context.WithCancel(context.Background())
	now.cancel = cancel
	go func() {
		for ctx.Err() == nil && now.instance.log.Barrier(ctx) != nil {
			time.Sleep(upkeepInterval)
		}
		if ctx.Err() == nil {
			_ = catchPanic("OnLeader", func() error {
				n.app.onLeader(ctx, now.instance.state)
				return nil
			})
		}
	}()
	return &now
}
