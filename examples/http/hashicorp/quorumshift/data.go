package quorumshift

import (
	"bufio"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/hashicorp/raft"
)

const maxNoteLength = 8192

type hold struct {
	Note   string `json:"note"`
	Paused bool   `json:"paused"`
}

// serveSnapshot sends a new snapshot from its file, so a slow download delays nothing else. It leaves out the
// file's first line, which belongs to this cluster.
func (n *node) serveSnapshot(w http.ResponseWriter, _ *http.Request) error {
	m := n.member.Load()
	if m == nil && n.dormant.Load() != nil {
		return errDormant
	} else if m == nil {
		return errors.New("this node has no data")
	}
	file, err := m.openNewSnapshot()
	if err != nil {
		return fmt.Errorf("cannot take a snapshot: %w", err)
	}
	defer file.Close()
	at, content, err := readPreamble(file)
	if err != nil {
		return fmt.Errorf("cannot read the snapshot: %w", err)
	}
	w.Header().Set("Content-Type", "application/octet-stream")
	w.Header().Set("Raft-Applied-Index", strconv.FormatUint(at.Index, 10))
	if header := at.Checksums.header(n.app.checksumFormat); header != "" {
		w.Header().Set("Raft-Checksums", header)
	}
	hash := sha256.New()
	if _, err := io.Copy(io.MultiWriter(w, hash), content); err != nil {
		panic(http.ErrAbortHandler) // breaks the connection, so that the response doesn't look complete
	}
	_, _ = w.Write(hash.Sum(nil))
	return nil
}

// openNewSnapshot takes the same kind of snapshot that a joining node gets, if the library can. It can't
// during a halt, or after a restart without a quorum.
func (m *member) openNewSnapshot() (io.ReadCloser, error) {
	future := m.raft.Snapshot()
	if err := future.Error(); errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return m.saveState()
	} else if err != nil {
		return nil, err
	}
	meta, file, err := future.Open()
	if err == nil {
		m.dropFirstEntry(meta.Index)
	}
	return file, err
}

// saveState writes a snapshot to a file that has no name.
func (s *storage) saveState() (io.ReadCloser, error) {
	s.machine.working.Lock()
	snapshot, err := s.machine.capture()
	s.machine.working.Unlock()
	if err != nil {
		return nil, err
	}
	defer snapshot.Release()
	file, err := os.CreateTemp(filepath.Dir(s.folder), "backup-")
	if err != nil {
		return nil, err
	}
	_ = os.Remove(file.Name())
	sink := &plainSink{Writer: bufio.NewWriter(file)}
	err = errors.Join(writePreamble(sink, snapshot.preamble), snapshot.persistState(sink), sink.Close())
	if err == nil {
		_, err = file.Seek(0, io.SeekStart)
	}
	if err != nil {
		file.Close()
		return nil, err
	}
	return file, nil
}

func (n *node) serveChecksum(w http.ResponseWriter, _ *http.Request) error {
	m := n.active()
	if m == nil || !m.leads() {
		return errAskAnotherNode
	}
	future := m.raft.ApplyLog(raft.Log{Extensions: []byte(checksumEntry)}, responseTimeout/2)
	select {
	case err := <-inBackground(future.Error):
		if err != nil {
			return err
		}
	case <-time.After(responseTimeout / 2): // the library refuses at once, so the checksum is just slow
	}
	w.WriteHeader(http.StatusNoContent)
	return nil
}

func (n *node) serveHold(w http.ResponseWriter, r *http.Request) error {
	var wanted hold
	if err := readJSON(r, &wanted); err != nil {
		return err
	}
	if utf8.RuneCountInString(wanted.Note) > maxNoteLength {
		return conflict("the note has more than %d characters", maxNoteLength)
	}
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	m := n.current()
	switch {
	case m == nil && n.saved().hasData():
		return errDormant
	case m == nil:
		return conflict("this node is not a member")
	case m.log.paused.Load() && !wanted.Paused:
		return conflict("this node is paused. Only /restart-alone or an admission to another cluster ends a pause")
	case wanted.Paused:
		if err := m.pause(); err != nil {
			return err
		}
	}
	if err := n.commit(func(r *record) { r.Member.Hold = &wanted }); err != nil {
		return err
	}
	m.hold.Store(&wanted)
	w.WriteHeader(http.StatusNoContent)
	return nil
}

// pause returns once the last write has been applied. The library keeps running, for the sake of snapshots.
func (m *member) pause() error {
	m.changing.Lock()
	defer m.changing.Unlock()
	servers, committed := m.servers()
	if !committed || !isQuorum(servers, []string{m.id}) {
		return conflict("this node can't pause, because it is not the only voter")
	}
	return m.log.whileIdle(func() error {
		m.log.paused.Store(true)
		return nil
	})
}
