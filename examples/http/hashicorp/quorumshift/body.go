package quorumshift

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"
)

const (
	// smallBodyBytes is about what a connection costs anyway, so such a body doesn't count against the budget.
	smallBodyBytes = 16 << 10
	// maxReplayBytes is how much of a request's body is kept for another attempt. A larger body is streamed,
	// and its request fails if the leader changes after that much has been sent.
	maxReplayBytes = 4 << 20
	// A gRPC stream may be open and silent for days, so it gets no deadline and no part of the budget.
	maxGRPCReplayBytes = 64 << 10

	// maxBodyBudgets lets a body be larger than its command, as JSON and Base64 make it.
	maxBodyBudgets = 2

	bodyStallTimeout = 20 * time.Second
	bodyChunkBytes   = 64 << 10
)

var (
	errBusy         = errors.New("this node is receiving too many large requests. Try again")
	errBodyTooLarge = errors.New("the request's body is too large")
)

// replayableBody records a request's body as it's read. What it reads counts against the node's budget until
// the request ends, because the handler probably holds it too.
type replayableBody struct {
	request    *http.Request
	connection *http.ResponseController
	limits     *limits
	keep       int

	lock     sync.Mutex // an earlier attempt's transport may still be reading
	recorded []byte
	latest   []byte // the last chunk, even beyond keep
	consumed int
	err      error         // what ended the source
	filling  chan struct{} // set during a read from the source, and closed after it
	charged  int64
	released bool
}

// newReplayableBody reads a small body at once. The server only notices that a client has given up after
// that, and a write shouldn't keep waiting for a leader then. The caller must call release.
func newReplayableBody(w http.ResponseWriter, r *http.Request, l *limits) (*replayableBody, error) {
	b := &replayableBody{request: r, connection: http.NewResponseController(w), limits: l, keep: maxReplayBytes}
	if isGRPC(r) {
		b.keep = maxGRPCReplayBytes
	}
	if r.ContentLength < 0 || r.ContentLength > smallBodyBytes {
		return b, nil
	}
	b.recorded, b.consumed, b.err = make([]byte, r.ContentLength), int(r.ContentLength), io.EOF
	if r.ContentLength == 0 {
		return b, nil
	}
	_ = b.connection.SetReadDeadline(time.Now().Add(bodyStallTimeout))
	_, err := io.ReadFull(r.Body, b.recorded)
	if err == nil {
		_ = b.connection.SetReadDeadline(time.Time{})
	}
	return b, err
}

// reserve waits until the budget has room for a body of a known length.
func (b *replayableBody) reserve() error { return b.charge(b.request.ContentLength) }

// charge raises this body's share of the budget. Only the first charge waits, so no two bodies deadlock.
func (b *replayableBody) charge(total int64) error {
	b.lock.Lock()
	charged := b.charged
	b.lock.Unlock()
	if total <= smallBodyBytes || isGRPC(b.request) {
		return nil
	}
	if limit := maxBodyBudgets * b.limits.budget; total > limit {
		return fmt.Errorf("%w: the limit is %d bytes", errBodyTooLarge, limit)
	}
	more := min(total, b.limits.budget) - charged
	if more <= 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(b.request.Context(), leaderWait)
	defer cancel()
	if charged == 0 && b.limits.bodies.Acquire(ctx, more) != nil || charged > 0 && !b.limits.bodies.TryAcquire(more) {
		return errBusy
	}
	b.lock.Lock()
	defer b.lock.Unlock()
	if b.released {
		b.limits.bodies.Release(more)
		return http.ErrBodyReadAfterClose
	}
	b.charged += more
	return nil
}

func (b *replayableBody) release() {
	b.lock.Lock()
	defer b.lock.Unlock()
	if b.charged > 0 {
		b.limits.bodies.Release(b.charged)
	}
	b.charged, b.released = 0, true
}

// setDeadline does nothing once the request has ended, because the connection may then serve another.
func (b *replayableBody) setDeadline(deadline time.Time) {
	b.lock.Lock()
	defer b.lock.Unlock()
	if b.charged > 0 {
		_ = b.connection.SetReadDeadline(deadline)
	}
}

// fill reads the next chunk into the buffer.
func (b *replayableBody) fill(buffer []byte, consumed int) {
	count, err := 0, b.charge(max(b.request.ContentLength, int64(consumed)))
	if err == nil {
		b.setDeadline(time.Now().Add(bodyStallTimeout))
		if count, err = b.request.Body.Read(buffer); err == nil || err == io.EOF {
			b.setDeadline(time.Time{})
		}
	}
	b.lock.Lock()
	defer b.lock.Unlock()
	b.latest, b.err = buffer[:count], err
	if b.consumed += count; b.consumed <= b.keep {
		b.recorded = append(b.recorded, b.latest...)
	}
	close(b.filling)
	b.filling = nil
}

func (b *replayableBody) canReplay() bool {
	b.lock.Lock()
	defer b.lock.Unlock()
	return b.consumed == len(b.recorded) && (b.err == nil || b.err == io.EOF)
}

// refusal returns why the node stopped reading the body, or nil if it didn't.
func (b *replayableBody) refusal() error {
	b.lock.Lock()
	defer b.lock.Unlock()
	if errors.Is(b.err, errBusy) || errors.Is(b.err, errBodyTooLarge) {
		return b.err
	}
	return nil
}

func refuseBody(w http.ResponseWriter, reason error) {
	status := http.StatusRequestEntityTooLarge
	if errors.Is(reason, errBusy) {
		w.Header().Set("Retry-After", "1")
		status = http.StatusServiceUnavailable
	}
	writeJSON(w, status, problem{Error: reason.Error()})
}

// open returns a reader that starts at the beginning.
func (b *replayableBody) open() io.ReadCloser {
	if b.request.Body == http.NoBody {
		return http.NoBody
	}
	return &bodyReader{body: b, closed: make(chan struct{})}
}

// bodyReader can be closed during a Read, so that an abandoned attempt doesn't wait for a silent client.
type bodyReader struct {
	body    *replayableBody
	offset  int
	closed  chan struct{}
	closing sync.Once
}

func (r *bodyReader) Close() error {
	r.closing.Do(func() { close(r.closed) })
	return nil
}

func (r *bodyReader) Read(buffer []byte) (int, error) {
	for {
		select {
		case <-r.closed:
			return 0, http.ErrBodyReadAfterClose
		default:
		}
		count, filled, err := r.readAvailable(buffer)
		if filled == nil {
			r.offset += count
			return count, err
		}
		select {
		case <-filled:
		case <-r.closed:
		}
	}
}

// readAvailable returns a channel to wait for if the next bytes haven't arrived.
func (r *bodyReader) readAvailable(buffer []byte) (count int, filled <-chan struct{}, err error) {
	b := r.body
	b.lock.Lock()
	defer b.lock.Unlock()
	switch behind := b.consumed - r.offset; {
	case r.offset < len(b.recorded):
		return copy(buffer, b.recorded[r.offset:]), nil, nil
	case behind > len(b.latest):
		return 0, nil, errors.New("the request's body is too large to send again")
	case behind > 0:
		return copy(buffer, b.latest[len(b.latest)-behind:]), nil, nil
	case b.err != nil:
		return 0, nil, b.err
	case b.released:
		return 0, nil, http.ErrBodyReadAfterClose
	case b.filling == nil:
		chunk := b.latest[:cap(b.latest)]
		if size := min(max(b.consumed, smallBodyBytes/4), bodyChunkBytes); len(chunk) < size {
			chunk = make([]byte, size)
		}
		b.latest, b.filling = nil, make(chan struct{})
		go b.fill(chunk, b.consumed)
	}
	return 0, b.filling, nil
}
