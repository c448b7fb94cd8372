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
	data, err := n.newStorage()
	if err != nil {
		return nil, err
	}
	m := newMember(n, n.newID(), history{Cluster: uuid.New().String()}, data)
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
	if n.saved().hasData() {
		return nil, errors.New("this node was admitted again during the upload")
	}
	// A removed member's outdated state goes first, because the task may not have the memory for both. Its
	// files stay until the new member is recorded, so that a crash doesn't end the task.
	n.unload()
	defer func() {
		if err != nil {
			err = errors.Join(err, n.discard("it has received a snapshot to restore"))
		}
	}()
	if err := m.load(); err != nil {
		return nil, err
	}
	m.machine.progress.since.Store(0) // this is the new cluster's original
	m.restored = new(checksums)
	if loaded, err := m.machine.instance.Load().computeChecksums(hashed); err == nil {
		m.restored = &loaded
	}
	if err := m.start(); err != nil {
		return nil, err
	}
	return m, n.install(m)
}

func (m *member) receive(upload io.Reader) error {
	// A state machine may keep indexes, as versions or fencing tokens, and the old cluster may have handed out
	// more after the snapshot. No cluster writes an entry every microsecond, so the clock is above them all.
	index := uint64(time.Now().UnixMicro())
	alone := raft.Configuration{Servers: []raft.Server{voter(m.id)}}
	sink, err := ownSnapshots{m.snapshots, m}.Create(raft.SnapshotVersionMax, index, 1, alone, index, m.transport)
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

// load loads the newest snapshot, unless the state is already as new.
func (m *member) load() error {
	_, file, err := m.snapshots.Open(m.newestSnapshot().ID)
	if err != nil {
		return err
	}
	defer file.Close()
	return m.machine.Restore(file)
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
