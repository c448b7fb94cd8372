package quorumshift

import (
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// After these errors from [Log.Apply], the command was not written.
var (
	ErrNotLeader = errors.New("this node is not the leader")
	ErrFull      = errors.New("the cluster is full, and refuses writes")
	ErrTooLarge  = errors.New("the command is too large")
)

// ErrHalted means that the state machine has stopped before a command that made it panic. If that happened
// during a call to [Log.Apply], its command may still take effect once the halt is over.
var ErrHalted = errors.New("the state machine has stopped before a command that it can't apply")

const enqueueTimeout = 10 * time.Second

// Log is a handler's access to the Raft log. It belongs to one state machine, and returns [ErrNotLeader]
// once the node has discarded that.
//
// Pass the request's context to its methods. If they return [ErrNotLeader] before the request has written
// a command or a response, the package ignores the handler's response, and sends the request to the new
// leader. A handler should therefore have no other side effects before its first call.
type Log struct {
	shared    *sharedLog // nil in a test restore
	discarded atomic.Bool
}

// Apply replicates a command, and returns what the state machine's Apply returned for it. After any error
// other than [ErrNotLeader], [ErrFull] and [ErrTooLarge], the command may or may not take effect.
func (l *Log) Apply(ctx context.Context, command []byte) (any, error) {
	request := attemptOf(ctx)
	if !request.beginEffect() {
		return nil, ErrNotLeader
	}
	result, err := l.apply(ctx, command)
	if errors.Is(err, ErrNotLeader) {
		request.cancelEffect()
		request.abandon()
	}
	return result, err
}

func (l *Log) apply(ctx context.Context, command []byte) (any, error) {
	if err := l.check(); err != nil {
		return nil, err
	}
	limits, size := l.shared.limits, int64(len(command))
	if !limits.commands.TryAcquire(min(size, limits.budget)) {
		if err := limits.commands.Acquire(ctx, min(size, limits.budget)); err != nil {
			return nil, err
		}
	}
	defer limits.commands.Release(min(size, limits.budget))
	if err := limits.checkCommand(size); err != nil {
		return nil, err
	}
	result, err := l.shared.submit(raft.Log{Data: command})
	if _, ok := result.(notApplied); ok {
		return nil, cmp.Or(l.shared.member.Load().machine.haltError(), ErrHalted)
	}
	return result, err
}

// Barrier returns once the state machine has every write that was acknowledged before the call. Call it
// before a read, because a leader may have been replaced without knowing it.
func (l *Log) Barrier(ctx context.Context) error {
	err := l.check()
	if err == nil && l.shared.joinBarrier() != nil {
		err = ErrNotLeader // a barrier changes nothing, so it's safe to repeat after any error
	}
	if err == nil {
		err = l.checkState()
	}
	if err == ErrNotLeader {
		attemptOf(ctx).abandon()
	}
	return err
}

func (l *Log) check() error {
	if l.shared == nil || l.shared.leader() == nil {
		return ErrNotLeader
	}
	return l.checkState()
}

func (l *Log) checkState() error {
	if l.discarded.Load() {
		return ErrNotLeader
	}
	return l.shared.member.Load().machine.haltError()
}

// sharedLog is what all of a storage's state machines write to.
type sharedLog struct {
	limits *limits
	member atomic.Pointer[member]
	paused atomic.Bool
	busy   sync.RWMutex // read-locked for each entry that awaits its result

	nextBarrier atomic.Pointer[barrierRound] // one whose entry hasn't been submitted yet
	barrierTurn sync.Mutex
}

type barrierRound struct {
	done chan struct{}
	err  error
}

// joinBarrier lets concurrent reads share one entry. A read never joins a barrier that is already on its
// way, because a write may have been acknowledged since that began.
func (l *sharedLog) joinBarrier() error {
	for {
		if round := l.nextBarrier.Load(); round != nil {
			<-round.done
			return round.err
		}
		if round := (&barrierRound{done: make(chan struct{})}); l.nextBarrier.CompareAndSwap(nil, round) {
			l.barrierTurn.Lock()
			l.nextBarrier.Store(nil)
			round.err = l.barrier()
			l.barrierTurn.Unlock()
			close(round.done)
			return round.err
		}
	}
}

// barrier goes through the log. The library's VerifyLeader would count learners as part of the quorum.
func (l *sharedLog) barrier() error {
	_, err := l.submit(raft.Log{Extensions: []byte(barrierEntry)})
	return err
}

// leader returns the member if it may write, or nil.
func (l *sharedLog) leader() *member {
	if m := l.member.Load(); m != nil && m.takesPart() && m.raft.State() == raft.Leader {
		return m
	}
	return nil
}

func (l *sharedLog) submit(entry raft.Log) (any, error) {
	l.busy.RLock()
	defer l.busy.RUnlock()
	m := l.leader()
	if m == nil {
		return nil, ErrNotLeader
	}
	future := m.raft.ApplyLog(entry, enqueueTimeout)
	select {
	case err := <-inBackground(future.Error):
		switch err {
		case nil:
			return future.Response(), nil
		case raft.ErrNotLeader, raft.ErrLeadershipTransferInProgress, raft.ErrEnqueueTimeout:
			return nil, ErrNotLeader
		}
		return nil, err
	case <-m.stream.open.Done(): // the library never completes some futures after a shutdown
		return nil, raft.ErrRaftShutdown
	}
}

// whileIdle waits for the entries in flight, and delays new ones until the action returns. If a leader
// stepped down with entries in flight, their clients couldn't be told whether they took effect.
func (l *sharedLog) whileIdle(action func() error) error {
	l.busy.Lock()
	defer l.busy.Unlock()
	return action()
}

func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}
