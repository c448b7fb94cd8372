package quorumshift

import (
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sync/semaphore"
)

// Percentages of the task's memory.
const (
	heapPercent  = 75 // where the garbage collector starts to work harder
	fullPercent  = 55 // of live data, which leaves room for a snapshot, the requests in flight and garbage
	roomPercent  = 50 // below which a full node accepts writes again
	sparePercent = 15 // up to which a state can stay while a peer's snapshot loads
)

const (
	maxBudgetBytes   = 64 << 20
	diskReserveBytes = 32 << 20 // for the entries that a full node still writes
	maxGarbageRatio  = 4
	recheckInterval  = 2 * time.Second
)

// limits keeps clients from using up the task's memory or disk.
type limits struct {
	memory memory

	// budget bounds the request bodies that the node holds, the commands in flight, and so a single command.
	// It's small, because the handler, the library and the store each make copies.
	budget   int64
	bodies   *semaphore.Weighted
	commands *semaphore.Weighted

	lacksMemory, lacksDisk atomic.Bool
	collected              time.Time
	gcPercent              int64
}

func newLimits(m memory) *limits {
	budget := int64(maxBudgetBytes)
	if m.bytes > 0 {
		budget = min(budget, m.bytes/32)
	}
	return &limits{memory: m, budget: budget, bodies: semaphore.NewWeighted(budget), commands: semaphore.NewWeighted(budget)}
}

func (l *limits) limitHeap() {
	if l.memory.bytes > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(l.memory.percent(heapPercent))
	}
}

// paceCollector lets a small state leave up to a budget of garbage. By default, the collector would run after
// every few megabytes. A state that is larger than the budget gets the default.
func (l *limits) paceCollector() {
	if os.Getenv("GOGC") != "" {
		return
	}
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	percent := 100 * min(max(l.budget/max(int64(live[0].Value.Uint64()), 1), 1), maxGarbageRatio)
	if percent != l.gcPercent { // a change stops the world
		l.gcPercent = percent
		debug.SetGCPercent(int(percent))
	}
}

// full returns what the node is short of, or "".
func (l *limits) full() string {
	switch {
	case l.lacksMemory.Load():
		return "memory"
	case l.lacksDisk.Load():
		return "disk"
	}
	return ""
}

func (l *limits) checkCommand(size int64) error {
	if size > l.budget {
		return fmt.Errorf("%w: it has %d bytes, and the limit is %d", ErrTooLarge, size, l.budget)
	}
	if resource := l.full(); resource != "" {
		return fmt.Errorf("%w: deploy tasks with more %s", ErrFull, resource)
	}
	return nil
}

// measure updates full. nextSnapshot is an estimate of that file's size.
func (l *limits) measure(folder string, nextSnapshot int64) {
	before := l.full()
	if l.memory.bytes > 0 {
		threshold := l.memory.percent(fullPercent)
		if l.lacksMemory.Load() {
			threshold = l.memory.percent(roomPercent)
		}
		// The figure is from the last collection, and a node that refuses writes may not need another for minutes.
		if liveBytes() > threshold && time.Since(l.collected) > recheckInterval {
			runtime.GC()
			l.collected = time.Now()
		}
		l.lacksMemory.Store(liveBytes() > threshold)
	}
	var disk syscall.Statfs_t
	if syscall.Statfs(folder, &disk) == nil {
		// A backup may keep one snapshot open while the next is written.
		l.lacksDisk.Store(float64(disk.Bavail)*float64(disk.Bsize) < float64(2*nextSnapshot+diskReserveBytes))
	}
	if now := l.full(); now != before && now != "" {
		slog.Warn("this node is full, and refuses writes while it leads", "resource", now)
	}
}

func (l *limits) canKeepState() bool {
	if l.memory.bytes == 0 {
		return true
	}
	runtime.GC()
	return liveBytes() <= l.memory.percent(sparePercent)
}
