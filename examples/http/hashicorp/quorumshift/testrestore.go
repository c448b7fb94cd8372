package quorumshift

import (
	"bufio"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"os"
	"runtime/debug"
	"time"

	"github.com/hashicorp/raft"
)

var (
	errNoMemory = refusal{http.StatusRequestEntityTooLarge, "this node doesn't have the memory for the test"}
	errNoDisk   = refusal{http.StatusRequestEntityTooLarge, "this node can't store the test's snapshots on its disk"}
)

// failedStage is a step of the test in which the service's code failed. Its message reaches emails and CI
// output, so the service's own error, which may quote data, goes only to the log.
type failedStage string

func (s failedStage) Error() string {
	return map[failedStage]string{
		"load":     "the state machine could not load the snapshot",
		"save":     "the state machine could not save a snapshot",
		"reload":   "the state machine could not load its own snapshot",
		"checksum": "the state machine could not compute its checksum",
	}[s] + ". The task's log has the reason"
}

type testResult struct {
	Loaded   checksums `json:"loaded"`
	Reloaded checksums `json:"reloaded"`
}

func (n *node) serveTestRestore(w http.ResponseWriter, r *http.Request) error {
	result, err := n.testRestore(w, r)
	if stage, ok := errors.AsType[failedStage](err); ok {
		writeJSON(w, http.StatusUnprocessableEntity, problem{Error: stage.Error(), Stage: string(stage)})
		return nil
	}
	if err == nil {
		writeJSON(w, http.StatusOK, result)
	}
	return err
}

// testRestore loads the upload, saves that state, and loads the result. It shares nothing with the member.
func (n *node) testRestore(w http.ResponseWriter, r *http.Request) (result testResult, err error) {
	if !n.testing.TryLock() {
		return result, conflict("this node is already testing a snapshot")
	}
	defer n.testing.Unlock()
	t := &restoreTest{node: n, member: n.member.Load(), request: r.Context(), memory: fetchMemory()}
	if err := t.checkRoom(r.ContentLength); err != nil {
		return result, err
	}
	if t.file, err = os.CreateTemp(n.folder, "test-"); err != nil {
		return result, errNoDisk
	}
	defer os.Remove(t.file.Name())
	defer t.file.Close()
	if err := t.receive(r.Body, http.NewResponseController(w)); err != nil {
		return result, err
	}
	if result.Loaded, err = t.inspect("load", t.save); err == nil {
		result.Reloaded, err = t.inspect("reload", func(*instance) error { return nil })
	}
	return result, err
}

// restoreTest is one test. It's also the reader and the sink for the service's snapshot code, so that it can
// stop that code once the node has other work or runs out of room.
type restoreTest struct {
	node    *node
	member  *member // the node's member when the test began, or nil
	request context.Context
	memory  memory
	file    *os.File // the upload, and later the snapshot that the test saved

	unchecked int   // the bytes read and written since the last look at the memory
	stopped   error // why the test can't go on, which is never the service's fault
}

func (t *restoreTest) checkRoom(snapshotBytes int64) error {
	if err := t.proceed(0); err != nil {
		return err
	}
	if t.member != nil && !t.memory.fitsSecondState(snapshotBytes) {
		return errNoMemory
	}
	return nil
}

func (t *restoreTest) proceed(bytes int) error {
	switch m := t.node.member.Load(); {
	case t.stopped != nil:
	case t.request.Err() != nil:
		t.stopped = refusal{http.StatusBadRequest, "the caller has hung up"}
	case t.node.restoring.Load():
		t.stopped = conflict("%v", errRestoring)
	case t.node.dormant.Load() != nil:
		t.stopped = conflict("%v", errDormant)
	case m != t.member:
		t.stopped = conflict("this node joined a cluster during the test")
	case m != nil && m.raft.State() == raft.Leader:
		t.stopped = conflict("this node is the leader")
	default:
		if t.unchecked += bytes; t.unchecked >= 256<<10 {
			if t.unchecked = 0; t.memory.isNearlyFull() {
				t.stopped = errNoMemory
			}
		}
	}
	return t.stopped
}

func (t *restoreTest) Read(buffer []byte) (int, error) {
	buffer = buffer[:min(len(buffer), 256<<10)]
	if err := t.proceed(len(buffer)); err != nil {
		return 0, err
	}
	count, err := t.file.Read(buffer)
	if err == io.EOF {
		return count, err
	}
	return count, t.checkDisk(err)
}

func (t *restoreTest) Write(data []byte) (int, error) {
	if err := t.proceed(len(data)); err != nil {
		return 0, err
	}
	count, err := t.file.Write(data)
	return count, t.checkDisk(err)
}

func (t *restoreTest) checkDisk(err error) error {
	if err != nil {
		slog.Warn("cannot use the file of a test restore", "error", err)
		t.stopped = errNoDisk
	}
	return err
}

func (t *restoreTest) rewind() error {
	_, err := t.file.Seek(0, io.SeekStart)
	return t.checkDisk(err)
}

func (t *restoreTest) receive(body io.Reader, connection *http.ResponseController) error {
	defer connection.SetReadDeadline(time.Time{}) // it would otherwise cancel the request during a long test
	upload := stallLimitedReader{body, connection}
	err := copyVerified(t, upload)
	if t.stopped != nil {
		_, _ = io.Copy(io.Discard, upload) // the caller reads the response only after its last byte
		return t.stopped
	}
	if err != nil {
		return refusal{http.StatusBadRequest, "cannot test the snapshot: " + err.Error()}
	}
	size, _ := t.file.Seek(0, io.SeekCurrent)
	return t.checkRoom(size)
}

// inspect loads the file into a new state, and returns its checksums after calling use. It then frees the
// state's memory, because the task may not have room for two.
func (t *restoreTest) inspect(stage failedStage, use func(*instance) error) (sums checksums, err error) {
	defer debug.FreeOSMemory()
	var loaded *instance
	defer func() { loaded.close(); loaded = nil }()
	err = t.run(stage, func() (err error) {
		if err = t.rewind(); err == nil {
			loaded, err = loadInstance(func() (*instance, error) { return t.node.app.create(nil) }, bufio.NewReader(t))
		}
		return err
	})
	if err == nil {
		err = t.run("checksum", func() (err error) {
			sums, err = loaded.computeChecksums(hashed)
			return err
		})
	}
	if err == nil {
		err = use(loaded)
	}
	return sums, err
}

// save replaces the file with a snapshot of the state.
func (t *restoreTest) save(loaded *instance) error {
	return t.run("save", func() error {
		if err := errors.Join(t.checkDisk(t.file.Truncate(0)), t.rewind()); err != nil {
			return err
		}
		snapshot, err := loaded.state.Snapshot()
		if err != nil {
			return err
		}
		defer snapshot.Release()
		sink := &plainSink{Writer: bufio.NewWriter(t)}
		if err := snapshot.Persist(sink); err != nil {
			return err
		}
		return sink.Close()
	})
}

// run calls the service's code, and blames it only for a failure that the test didn't cause.
func (t *restoreTest) run(stage failedStage, call func() error) error {
	err := catchPanic("snapshot code", call)
	if t.stopped != nil || err == nil {
		return t.stopped
	}
	slog.Error("a test restore failed", "stage", string(stage), "error", err)
	return stage
}

// plainSink takes a snapshot that the library doesn't keep.
type plainSink struct {
	*bufio.Writer
	closed bool
	err    error
}

func (s *plainSink) ID() string { return "unlisted" }

// As with the library's sink, only the first call to Close or Cancel counts.
func (s *plainSink) Close() error {
	if !s.closed {
		s.closed, s.err = true, s.Flush()
	}
	return s.err
}

func (s *plainSink) Cancel() error {
	if !s.closed {
		s.closed, s.err = true, errors.New("the snapshot was cancelled")
	}
	return nil
}
