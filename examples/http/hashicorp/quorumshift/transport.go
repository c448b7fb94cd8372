package quorumshift

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// transport is the library's own, without pipelining. A pipeline can block forever when a follower rejects
// an entry, and a recovery could then never stop the member. Entries are still sent in batches.
type transport struct {
	*raft.NetworkTransport
	entries *entryStore
	stream  *stream
}

// maxBatchBytes ends a batch of entries, because its receiver holds several copies of it.
const maxBatchBytes = 4 << 20

var errDisconnected = errors.New("this member has no connection to its cluster")

func newTransport(s *stream, entries *entryStore, logger hclog.Logger) transport {
	return transport{raft.NewNetworkTransportWithLogger(s, 3, 10*time.Second, logger), entries, s}
}

// AppendEntries shortens the batch in place. The library reads from the request how far the peer has come.
func (t transport) AppendEntries(id raft.ServerID, target raft.ServerAddress, request *raft.AppendEntriesRequest, response *raft.AppendEntriesResponse) error {
	if err := t.entries.completeBatch(request); err != nil {
		return err
	}
	return t.NetworkTransport.AppendEntries(id, target, request, response)
}

func (t transport) RequestVote(id raft.ServerID, target raft.ServerAddress, request *raft.RequestVoteRequest, response *raft.RequestVoteResponse) error {
	if request.LeadershipTransfer {
		t.stream.givenTerm.Store(request.Term)
	}
	return t.NetworkTransport.RequestVote(id, target, request, response)
}

func (s *entryStore) completeBatch(request *raft.AppendEntriesRequest) (err error) {
	size := 0
	for i, entry := range request.Entries {
		if request.Entries[i], err = s.complete(entry); err != nil {
			return err
		}
		if size += len(request.Entries[i].Data); size >= maxBatchBytes {
			request.Entries = request.Entries[:i+1]
			// The peer may have another leader's entries after these, and would take them as committed.
			request.LeaderCommitIndex = min(request.LeaderCommitIndex, entry.Index)
			break
		}
	}
	return nil
}

func (transport) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

// stream provides the library's connections. Each one starts as an HTTP request to the peer port that has
// the expected ID and history. The library itself would talk to whoever has the address, so a new task
// that ECS gave a failed voter's IP address would vote in its place with an empty log.
type stream struct {
	id       string
	history  history
	port     string
	incoming chan net.Conn
	open     context.Context
	cancel   context.CancelFunc

	allowed   atomic.Bool          // see rejoin
	givenTerm atomic.Uint64        // the last term in which a leader asked this member to take over
	onRefusal func(address string) // called when a peer doesn't have the expected ID and history
}

func newStream(id string, h history, port string) *stream {
	open, cancel := context.WithCancel(context.Background())
	return &stream{id: id, history: h, port: port, incoming: make(chan net.Conn), open: open, cancel: cancel}
}

// connect allows connections, unless the stream has been closed.
func (s *stream) connect() { s.allowed.Store(true) }

func (s *stream) isConnected() bool { return s.allowed.Load() && s.open.Err() == nil }

func (s *stream) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if !s.isConnected() {
		return nil, errDisconnected
	}
	host := net.JoinHostPort(addressOf(string(id)), s.port)
	dialer := net.Dialer{Timeout: timeout}
	raw, err := dialer.DialContext(s.open, "tcp", host)
	if err != nil {
		return nil, err
	}
	connection := s.own(raw)
	_ = connection.SetDeadline(time.Now().Add(timeout))
	query := url.Values{"id": {string(id)}, "cluster": {s.history.Cluster}, "incarnation": {s.history.Incarnation}}
	if err := upgrade(connection, &url.URL{Host: host, Path: "/connect", RawQuery: query.Encode()}); err != nil {
		connection.Close()
		if _, refused := errors.AsType[refusal](err); refused {
			s.onRefusal(addressOf(string(id)))
		}
		return nil, err
	}
	return connection, connection.SetDeadline(time.Time{})
}

// upgrade sends the opening request. The peer is silent after its response, so the buffer loses nothing.
func upgrade(connection net.Conn, target *url.URL) error {
	request := &http.Request{URL: target, Header: http.Header{"Connection": {"Upgrade"}, "Upgrade": {"raft"}}}
	if err := request.Write(connection); err != nil {
		return err
	}
	response, err := http.ReadResponse(bufio.NewReader(connection), request)
	if err != nil {
		return err
	}
	if response.StatusCode != http.StatusSwitchingProtocols {
		return readRefusal(response)
	}
	return nil
}

// serveConnect is the other end of Dial.
func (n *node) serveConnect(w http.ResponseWriter, r *http.Request) error {
	query := r.URL.Query()
	m, err := n.memberFor(query.Get("id"), history{query.Get("cluster"), query.Get("incarnation")})
	if err != nil {
		return err
	}
	if !m.stream.isConnected() {
		return errDisconnected
	}
	raw, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return err
	}
	connection := m.stream.own(raw)
	_, _ = io.WriteString(connection, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: raft\r\n\r\n")
	select {
	case m.stream.incoming <- connection:
	case <-m.stream.open.Done():
	}
	return nil
}

// memberFor returns the member that a peer expects. An empty node joins the first cluster that knows its ID.
func (n *node) memberFor(id string, h history) (*member, error) {
	if m := n.member.Load(); m != nil && m.id == id && m.history == h {
		return m, nil
	}
	if n.saved().isReplaced(h) {
		return nil, errReplaced
	}
	if n.dormant.Load() != nil { // loading holds the lock
		return nil, errDormant
	}
	n.lifecycle.Lock()
	defer n.lifecycle.Unlock()
	switch m := n.member.Load(); {
	case id != n.currentID():
		return nil, conflict("%s is gone, and %s has its address", id, n.currentID())
	case n.restoring.Load():
		return nil, errRestoring
	case m == nil:
		return n.startEmpty(h)
	case m.history != h:
		return nil, conflict("%s has been restarted alone, or belongs to another cluster", id)
	default:
		return m, nil
	}
}

func (s *stream) Accept() (net.Conn, error) {
	select {
	case connection := <-s.incoming:
		return connection, nil
	case <-s.open.Done():
		return nil, fmt.Errorf("%s has stopped: %w", s.id, net.ErrClosed)
	}
}

// Close also closes every connection, so that none outlives the history that it was verified for.
func (s *stream) Close() error {
	s.cancel()
	return nil
}

func (s *stream) own(raw net.Conn) net.Conn {
	return ownedConnection{raw, context.AfterFunc(s.open, func() { raw.Close() })}
}

type ownedConnection struct {
	net.Conn
	release func() bool
}

func (c ownedConnection) Close() error {
	c.release()
	return c.Conn.Close()
}

func (s *stream) Addr() net.Addr { return idAddress(s.id) }

type idAddress string

func (idAddress) Network() string  { return "raft" }
func (a idAddress) String() string { return string(a) }
