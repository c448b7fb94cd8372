package quorumshift

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// ErrNotLeader means that a command was not written, because this node isn't the leader any more.
var ErrNotLeader = errors.New("this node is not the leader")

const enqueueTimeout = 10 * time.Second

// Log is a handler's access to the Raft log.
//
// Pass the request's context to its methods. If they return [ErrNotLeader] before the request has written
// a command or a response, the package ignores the handler's response, and sends the request to the new
// leader. A handler should therefore have no other side effects before its first call.
type Log struct {
	member atomic.Pointer[member]
	paused atomic.Bool
	busy   sync.RWMutex // read-locked for each entry that awaits its result
}

// Apply replicates a command, and returns what the state machine's Apply returned for it. After any error
// other than [ErrNotLeader], the command may or may not take effect.
func (l *Log) Apply(ctx context.Context, command []byte) (any, error) {
	request := attemptOf(ctx)
	if !request.beginEffect() {
		return nil, ErrNotLeader
	}
	result, err := l.submit(raft.Log{Data: command})
	if errors.Is(err, ErrNotLeader) {
		request.cancelEffect()
		request.abandon()
	}
	return result, err
}

// Barrier returns once the state machine has every write that was acknowledged before the call. Call it
// before a read, because a leader may have been replaced without knowing it.
func (l *Log) Barrier(ctx context.Context) error {
	if l.barrier() != nil {
		attemptOf(ctx).abandon() // a barrier changes nothing, so it's safe to repeat after any error
		return ErrNotLeader
	}
	return nil
}

func (l *Log) barrier() error {
	_, err := l.submit(raft.Log{Extensions: []byte(barrierEntry)})
	return err
}

func (l *Log) submit(entry raft.Log) (any, error) {
	l.busy.RLock()
	defer l.busy.RUnlock()
	m := l.member.Load()
	if m == nil || l.paused.Load() || m.raft.State() != raft.Leader {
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
func (l *Log) whileIdle(action func() error) error {
	l.busy.Lock()
	defer l.busy.Unlock()
	return action()
}

func inBackground(call func() error) <-chan error {
	result := make(chan error, 1)
	go func() { result <- call() }()
	return result
}
