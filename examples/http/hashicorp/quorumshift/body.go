package quorumshift

import (
	"errors"
	"io"
	"net/http"
	"sync"
)

// maxReplayBytes is how much of a request's body is kept for another attempt. A larger body is streamed,
// and its request fails if the leader changes after that much has been sent.
const maxReplayBytes = 4 << 20

// replayableBody records a request's body as it's read.
type replayableBody struct {
	lock     sync.Mutex // an earlier attempt's transport may still be reading
	source   io.Reader
	recorded []byte
	consumed int
	err      error // what ended the source
}

// newReplayableBody reads a body of a known, small size at once. The server only notices that a client has
// given up after that, and a write shouldn't keep waiting for a leader then.
func newReplayableBody(r *http.Request) (*replayableBody, error) {
	body := &replayableBody{source: r.Body}
	if r.ContentLength <= 0 || r.ContentLength > maxReplayBytes {
		return body, nil
	}
	_, err := io.Copy(io.Discard, body.open())
	return body, err
}

func (b *replayableBody) canReplay() bool {
	b.lock.Lock()
	defer b.lock.Unlock()
	return b.consumed == len(b.recorded)
}

// open returns a reader that starts at the beginning.
func (b *replayableBody) open() io.ReadCloser {
	if b.source == http.NoBody {
		return http.NoBody
	}
	return io.NopCloser(&bodyReader{body: b})
}

type bodyReader struct {
	body   *replayableBody
	offset int
}

func (r *bodyReader) Read(buffer []byte) (count int, err error) {
	b := r.body
	b.lock.Lock()
	defer b.lock.Unlock()
	switch {
	case r.offset < len(b.recorded):
		count = copy(buffer, b.recorded[r.offset:])
	case r.offset < b.consumed:
		err = errors.New("the request's body is too large to send again")
	case b.err != nil:
		err = b.err
	default:
		count, b.err = b.source.Read(buffer)
		if b.consumed += count; b.consumed <= maxReplayBytes {
			b.recorded = append(b.recorded, buffer[:count]...)
		}
		err = b.err
	}
	r.offset += count
	return count, err
}
