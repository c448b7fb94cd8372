package quorumshift

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/hashicorp/raft"
)

// StateMachine is an ordinary raft.FSM with a checksum. Restore is only ever called on a new, empty
// instance. If the type implements io.Closer, an instance is closed when the node discards it.
type StateMachine interface {
	raft.FSM

	// Checksum returns a string that is equal for equal states. It never runs at the same time as Apply,
	// so writes wait for it, at each snapshot too. Don't share code with Snapshot, or the checksum can't
	// reveal a snapshot that leaves something out.
	Checksum() string
}

// Service describes your server to [Run]. It needs Handler, and either New or Open.
type Service[S StateMachine] struct {
	// New returns an empty state machine.
	New func() S

	// Open replaces New for a state machine that keeps files, needs the log, or can fail. The folder is empty,
	// and is deleted with the instance. After a crash, a new instance gets the snapshot and the log.
	Open func(folder string, log *Log) (S, error)

	// Handler returns your API for a state machine. It only receives requests on the leader.
	Handler func(state S, log *Log) http.Handler

	// Local returns the service port's handler, for routes that each node answers itself, such as /metrics.
	// It passes all other requests to leader, which has the leader's Handler serve them.
	Local func(node *Node, leader http.Handler) http.Handler

	// OnLeader runs in its own goroutine once this node leads and has applied every earlier write. The context
	// is cancelled when the leadership ends, which may be just after another node's has begun.
	OnLeader func(ctx context.Context, state S)

	// HealthPath is answered by every node itself, like service.health_path. The default is /health.
	HealthPath string

	// ChecksumFormat must change when a release computes the checksum differently.
	ChecksumFormat string

	// OldChecksums computes the checksums of earlier releases, by their ChecksumFormat. A release that
	// changes the format needs the previous one here, or its data can't be compared with the old tasks'.
	OldChecksums map[string]func(S) string

	// Configure can change the library's settings, such as its timeouts.
	Configure func(*raft.Config)
}

// application is a [Service] without its type parameter.
type application struct {
	create         func(*sharedLog) (*instance, error)
	local          func(*Node, http.Handler) http.Handler
	onLeader       func(context.Context, StateMachine)
	healthPaths    []string
	checksumFormat string
	configure      func(*raft.Config)
}

func (s Service[S]) application(folder string) (application, error) {
	app := application{
		create:         func(shared *sharedLog) (*instance, error) { return s.newInstance(folder, shared) },
		local:          s.Local,
		healthPaths:    []string{cmp.Or(s.HealthPath, "/health")},
		checksumFormat: s.ChecksumFormat,
		configure:      s.Configure,
	}
	if path, _, _ := strings.Cut(os.Getenv("QUORUMSHIFT_HEALTH_PATH"), "?"); path != "" {
		app.healthPaths = append(app.healthPaths, path)
	}
	if s.OnLeader != nil {
		app.onLeader = func(ctx context.Context, state StateMachine) { s.OnLeader(ctx, state.(S)) }
	}
	if s.Handler == nil || (s.New == nil) == (s.Open == nil) {
		return app, errors.New("the quorumshift.Service needs Handler, and either New or Open")
	}
	return app, nil
}

// instance is one state machine, and the handler that reads it.
type instance struct {
	state     StateMachine
	log       *Log
	handler   http.Handler
	checksums map[string]func() string // by format
	folder    string                   // "" without Open
}

func (s Service[S]) newInstance(parent string, shared *sharedLog) (_ *instance, err error) {
	i := &instance{log: &Log{shared: shared}, checksums: map[string]func() string{}}
	var state S
	if s.Open == nil {
		state = s.New()
	} else if i.folder, err = os.MkdirTemp(parent, "state-"); err == nil {
		state, err = s.Open(i.folder, i.log)
	}
	if err != nil {
		i.close()
		return nil, err
	}
	for format, compute := range s.OldChecksums {
		i.checksums[format] = func() string { return compute(state) }
	}
	i.checksums[s.ChecksumFormat] = state.Checksum
	i.state, i.handler = state, s.Handler(state, i.log)
	return i, nil
}

func (i *instance) close() {
	if i == nil {
		return
	}
	i.log.discarded.Store(true)
	if closer, ok := i.state.(io.Closer); ok {
		_ = catchPanic("Close", closer.Close)
	}
	_ = os.RemoveAll(i.folder)
}
