package quorumshift

import (
	"bufio"
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"time"
	"uuid"

	"github.com/hashicorp/raft"
)

const (
	uploadStallTimeout = 2 * time.Minute
	leadershipTimeout  = 30 * time.Second
)

var errRestoring = errors.New("this node is restoring a snapshot")

func (n *node) serveRestartAlone(w http.ResponseWriter, r *http.Request) error {
	var request struct {
		RaftID string `json:"raftId"`
	}
	if err := readJSON(r, &request); err != nil {
		return err
	}
	m, err := n.restartAlone(request.RaftID)
	if err != nil {
		return err
	}
	m.awaitLeadership()
	writeJSON(w, http.StatusAccepted, struct{}{})
	return nil
}

// restartAlone appends a member list with only this member, which then elects itself and commits its whole
// log. raft.RecoverCluster would rebuild the state from a snapshot, so a bug in the service's snapshot code
// could destroy the last copy of the data.
func (n *node) restartAlone(id string) (*member, error) {
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	old := n.current()
	switch {
	case old == nil:
		return nil, conflict("this node is not a member")
	case old.id != id:
		return nil, conflict("this member is %s, not %s", old.id, id)
	case old.raft.LastIndex() == 0:
		return nil, conflict("this member hasn't received any data")
	case n.hasLiveCluster():
		return nil, conflict("the cluster still has a quorum")
	}
	slog.Warn("restarting as the only member", "member", id)
	old.stop()
	last := old.raft.LastIndex()
	if snapshots, err := old.snapshots.List(); err == nil && len(snapshots) > 0 {
		last = max(last, snapshots[0].Index) // the shutdown may have interrupted its installation
	}
	alone := raft.Configuration{Servers: []raft.Server{voter(id)}}
	entry := &raft.Log{Index: last + 1, Term: old.term(), Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(alone)}
	m := newMember(n, id, history{old.history.Cluster, uuid.New().String()}, old.storage)
	err := m.entries.StoreLog(entry)
	if err == nil {
		err = m.start()
	}
	if err != nil {
		m.stop()
		return nil, fmt.Errorf("cannot restart the member, but its data is unchanged: %w", err)
	}
	m.log.paused.Store(false)
	n.install(m)
	return m, nil
}

func (n *node) serveRestore(w http.ResponseWriter, r *http.Request) error {
	n.lifecycle.Lock()
	refused := n.hasData()
	if !refused {
		n.restoring.Store(true)
	}
	n.lifecycle.Unlock()
	if refused {
		return conflict("this task already has data")
	}
	m, err := n.restore(stallLimitedReader{r.Body, http.NewResponseController(w)})
	n.restoring.Store(false)
	if err != nil {
		slog.Error("cannot restore the snapshot", "error", err)
		return conflict("cannot restore the snapshot: %v", err)
	}
	m.awaitLeadership()
	writeJSON(w, http.StatusAccepted, struct{}{})
	return nil
}

// restore stores the upload as the first snapshot of a new cluster, and starts that cluster.
func (n *node) restore(upload io.Reader) (_ *member, err error) {
	data, err := newStorage(n.folder, n.app)
	if err != nil {
		return nil, err
	}
	m := newMember(n, memberID(n.address, uuid.New().String()), history{Cluster: uuid.New().String()}, data)
	defer func() {
		if err != nil {
			m.stop()
			m.delete()
		}
	}()
	if err := m.receive(upload); err != nil {
		return nil, err
	}

	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	if n.current() != nil {
		return nil, errors.New("this node was admitted again during the upload")
	}
	// A removed member's outdated state goes first, because the task may not have the memory for both.
	n.discard("it has received a snapshot to restore")
	if err := m.load(); err != nil {
		return nil, err
	}
	n.restored.Store(nil)
	if loaded, err := m.machine.instance.Load().computeChecksums(hashed); err == nil {
		n.restored.Store(&loaded)
	}
	if err := m.start(); err != nil {
		return nil, err
	}
	n.install(m)
	return m, nil
}

func (m *member) receive(upload io.Reader) error {
	// A state machine may keep indexes, as versions or fencing tokens, and the old cluster may have handed out
	// more after the snapshot. No cluster writes an entry every microsecond, so the clock is above them all.
	index := uint64(time.Now().UnixMicro())
	alone := raft.Configuration{Servers: []raft.Server{voter(m.id)}}
	sink, err := m.snapshots.Create(raft.SnapshotVersionMax, index, 1, alone, index, m.transport)
	if err != nil {
		return err
	}
	err = writePreamble(sink, preamble{position: position{index, memberList{index, alone.Servers}}})
	if err == nil {
		err = copyVerified(sink, upload)
	}
	if err != nil {
		_ = sink.Cancel()
		return err
	}
	return sink.Close()
}

// load restores the received snapshot. The library would do so too, but wouldn't return the reason for a failure.
func (m *member) load() error {
	snapshots, err := m.snapshots.List()
	if err != nil || len(snapshots) == 0 {
		return errors.Join(errors.New("the snapshot's file is missing"), err)
	}
	_, file, err := m.snapshots.Open(snapshots[0].ID)
	if err != nil {
		return err
	}
	defer file.Close()
	if err := m.machine.Restore(file); err != nil {
		return err
	}
	m.machine.since.Store(0) // this is the new cluster's original
	m.config.NoSnapshotRestoreOnStart = true
	return nil
}

// copyVerified copies all but the last 32 bytes, which must be the SHA-256 hash of the rest.
func copyVerified(destination io.Writer, source io.Reader) error {
	hash := sha256.New()
	destination = io.MultiWriter(destination, hash)
	buffered := bufio.NewReaderSize(source, 256<<10)
	for {
		window, readErr := buffered.Peek(buffered.Size())
		if readErr != nil && readErr != io.EOF {
			return fmt.Errorf("the upload broke off: %w", readErr)
		}
		content := max(0, len(window)-sha256.Size)
		if _, err := destination.Write(window[:content]); err != nil {
			return err
		}
		if readErr == io.EOF {
			if !bytes.Equal(window[content:], hash.Sum(nil)) {
				return errors.New("it is damaged, because it doesn't end with the SHA-256 hash of its content")
			}
			return nil
		}
		_, _ = buffered.Discard(content)
	}
}

type stallLimitedReader struct {
	body       io.Reader
	connection *http.ResponseController
}

func (r stallLimitedReader) Read(buffer []byte) (int, error) {
	_ = r.connection.SetReadDeadline(time.Now().Add(uploadStallTimeout))
	return r.body.Read(buffer)
}

// awaitLeadership waits until an only member has elected itself and applied its log, so that the caller's
// next request finds a working cluster. The member keeps starting if that takes too long.
func (m *member) awaitLeadership() {
	deadline := time.Now().Add(leadershipTimeout)
	for !m.leads() && time.Now().Before(deadline) {
		time.Sleep(10 * time.Millisecond)
	}
	select {
	case <-inBackground(m.log.barrier):
	case <-time.After(time.Until(deadline)):
	}
}
