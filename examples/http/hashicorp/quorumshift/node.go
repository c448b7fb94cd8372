package quorumshift

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"uuid"
)

// node is the server. It outlives its members: a recovery replaces one member with another.
type node struct {
	task
	recorder
	app    application
	vitals *vitals
	limits *limits
	exits  chan uint64 // see requestExit

	// lifecycle serializes everything that starts or replaces the member. Readers don't need it.
	lifecycle   sync.Mutex
	member      atomic.Pointer[member]  // nil until the node founds or joins a cluster
	dormant     atomic.Pointer[storage] // the recorded member's data, while its state isn't loaded
	badSnapshot atomic.Bool             // whether that's because no snapshot loads correctly
	restoring   atomic.Bool

	acceptsDataLoss atomic.Bool // from an admission that says so until the promotion or the next admission
	testing         sync.Mutex  // held during a test restore

	search      leaderSearch
	connections atomic.Int64 // of clients
}

// openNode continues as the node that the folder describes, if any. It leaves loading the state to resume.
func openNode(t task, folder string, v *vitals, app application) (*node, error) {
	n := &node{task: t, app: app, vitals: v, limits: newLimits(fetchMemory()), exits: make(chan uint64, 1)}
	n.search.wanted = make(chan struct{}, 1)
	saved, err := readRecord(folder)
	if err != nil {
		return nil, fmt.Errorf("cannot read the node's record: %w", err)
	}
	n.folder = folder
	n.latest.Store(saved)
	n.sweep()
	if saved.Node == "" {
		return n, n.commit(func(r *record) {
			r.Node = uuid.New().String()
			r.ID = memberID(t.address, r.Node)
		})
	}
	if saved.Member.Folder != "" {
		data, err := n.openStorage(filepath.Join(folder, saved.Member.Folder))
		if err != nil {
			return nil, err
		}
		n.dormant.Store(data)
	}
	return n, nil
}

// memberID builds an ID. The suffix must be new for each empty log, because the library lets a node with a
// known ID vote even if it has lost its data.
func memberID(address, suffix string) string { return address + "-" + suffix }

func addressOf(id string) string {
	address, _, _ := strings.Cut(id, "-")
	return address
}

func (n *node) newID() string { return memberID(n.address, uuid.New().String()) }

func (n *node) currentID() string { return n.saved().ID }

// current returns the member, or nil if there is none or it has been removed.
func (n *node) current() *member {
	if m := n.member.Load(); m != nil && !m.isRemoved() {
		return m
	}
	return nil
}

// active is like current, but also returns nil during a pause, and while the member is cut off from its peers.
func (n *node) active() *member {
	if m := n.current(); m != nil && m.takesPart() {
		return m
	}
	return nil
}

func (n *node) hasData() bool { return n.restoring.Load() || n.saved().hasData() }

// install makes a started member with new data the node's member. The caller holds the lifecycle lock.
func (n *node) install(m *member) error {
	retired := n.saved().Retired
	err := n.commit(func(r *record) {
		r.ID, r.Seen, r.Retired = m.id, true, ""
		r.Member = memberRecord{Folder: filepath.Base(m.folder), History: m.history, Servers: m.machine.position().Members.Servers}
		if m.restored != nil {
			r.Restored = *m.restored
		}
	})
	if err != nil {
		return err
	}
	m.stream.connect()
	n.member.Store(m)
	n.deleteDormant()
	if retired != "" {
		_ = os.RemoveAll(filepath.Join(n.folder, retired))
	}
	return nil
}

// startEmpty starts a member without data. The caller holds the lifecycle lock.
func (n *node) startEmpty(h history) (*member, error) {
	if n.dormant.Load() != nil {
		return nil, errDormant
	}
	data, err := n.newStorage()
	if err != nil {
		return nil, err
	}
	m := newMember(n, n.currentID(), h, data)
	if err = m.rebuild(false); err == nil {
		err = m.start()
	}
	if err == nil {
		err = n.install(m)
	}
	if err != nil {
		m.stop()
		data.delete()
		return nil, err
	}
	return m, nil
}

// unload stops the member and frees its state, but keeps its files. The caller holds the lifecycle lock.
func (n *node) unload() {
	if m := n.member.Load(); m != nil {
		n.dormant.Store(m.storage)
		n.member.Store(nil)
		m.stop()
		m.machine.unload()
		runtime.GC() // so that the next state can use the memory
	}
}

// discard deletes the member's data, if any, and takes a new ID. The caller holds the lifecycle lock.
func (n *node) discard(reason string) error {
	if n.saved().Member.Folder == "" {
		return nil
	}
	slog.Warn("discarding this node's data", "member", n.currentID(), "reason", reason)
	if err := n.commit(func(r *record) { r.ID, r.Member = n.newID(), memberRecord{} }); err != nil {
		return err
	}
	n.unload()
	n.deleteDormant()
	return nil
}

func (n *node) deleteDormant() {
	if data := n.dormant.Swap(nil); data != nil {
		data.delete()
		n.endStuck()
	}
}
