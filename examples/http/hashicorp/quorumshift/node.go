package quorumshift

import (
	"log/slog"
	"net/http"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"uuid"

	"github.com/hashicorp/raft"
)

// application is a [Service] without its type parameter.
type application struct {
	create         func(*Log) instance
	healthPath     string
	checksumFormat string
	configure      func(*raft.Config)
}

// instance is one state machine, and the handler that reads it.
type instance struct {
	state     StateMachine
	handler   http.Handler
	checksums map[string]func() string // by format
}

// node is the process. It outlives its members: a recovery replaces one member with another.
type node struct {
	task
	app     application
	folder  string
	process string // random, and reported as "node" by /member

	// lifecycle serializes everything that starts or replaces the member. Readers don't need it.
	lifecycle sync.Mutex
	id        atomic.Value           // a string: the member's ID, or the one that the next member will have
	member    atomic.Pointer[member] // nil until the node founds or joins a cluster
	restoring atomic.Bool
	restored  atomic.Pointer[checksums] // of the state that the last /restore loaded
	seen      atomic.Bool               // whether the node has ever seen a cluster

	acceptsDataLoss atomic.Bool // from an admission that says so until the promotion or the next admission
	testing         sync.Mutex  // held during a test restore

	search leaderSearch
}

func newNode(t task, folder string, app application) *node {
	n := &node{task: t, app: app, folder: folder, process: uuid.New().String()}
	n.id.Store(memberID(t.address, n.process))
	n.search.wanted = make(chan struct{}, 1)
	return n
}

// memberID builds an ID. The suffix must be new for each empty log, because the library lets a node with a
// known ID vote even if it has lost its data.
func memberID(address, suffix string) string { return address + "-" + suffix }

func addressOf(id string) string {
	address, _, _ := strings.Cut(id, "-")
	return address
}

func (n *node) currentID() string { return n.id.Load().(string) }

// current returns the member, or nil if there is none or it has been removed.
func (n *node) current() *member {
	if m := n.member.Load(); m != nil && !m.isRemoved() {
		return m
	}
	return nil
}

// active is like current, but also returns nil during a pause.
func (n *node) active() *member {
	if m := n.current(); m != nil && !m.log.paused.Load() {
		return m
	}
	return nil
}

func (n *node) hasData() bool { return n.restoring.Load() || n.current() != nil }

// install makes m the node's member. The caller holds the lifecycle lock.
func (n *node) install(m *member) {
	n.seen.Store(true)
	n.id.Store(m.id)
	n.member.Store(m)
}

// startEmpty starts a member without data. The caller holds the lifecycle lock.
func (n *node) startEmpty(h history) (*member, error) {
	data, err := newStorage(n.folder, n.app)
	if err != nil {
		return nil, err
	}
	m := newMember(n, n.currentID(), h, data)
	if err := m.start(); err != nil {
		m.stop()
		data.delete()
		return nil, err
	}
	n.install(m)
	return m, nil
}

// discard deletes the member's data, if any, and takes a new ID. The caller holds the lifecycle lock.
func (n *node) discard(reason string) {
	m := n.member.Load()
	if m == nil {
		return
	}
	slog.Warn("discarding this node's data", "member", m.id, "reason", reason)
	n.id.Store(memberID(n.address, uuid.New().String()))
	n.member.Store(nil)
	m.stop()
	m.delete()
	runtime.GC() // so that the next state can use the memory
}
