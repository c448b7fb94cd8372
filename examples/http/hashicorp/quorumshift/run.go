// Package quorumshift runs a hashicorp/raft state machine as an Amazon ECS task that quorumshift can
// deploy, back up and recover. Copy this folder unchanged, and call [Run] from your main function.
//
// A process is a node. Once it has founded or joined a cluster, it has a member, which is one instance of
// the Raft library with its log and state. The node listens on four ports:
//
//	service    your handler, served by the leader    forward.go, attempt.go, leader.go
//	raft       membership, snapshots and checksums   status.go, membership.go, data.go, testrestore.go
//	bootstrap  the first cluster, and recovery       bootstrap.go, recovery.go
//	peer       everything between nodes              peers.go, transport.go
//
// quorumshift's docs/raft-over-http.yaml specifies the raft and bootstrap ports. No port has authentication
// or TLS, so they rely on the security groups that quorumshift creates.
package quorumshift

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/signal"
	"syscall"
	"time"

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

// Service describes your server to [Run].
type Service[S StateMachine] struct {
	// New returns an empty state machine.
	New func() S

	// Handler returns your API for a state machine. It only receives requests on the leader.
	Handler func(state S, log *Log) http.Handler

	// HealthPath is service.health_path, which every node answers itself. The default is /health.
	HealthPath string

	// ChecksumFormat must change when a release computes the checksum differently.
	ChecksumFormat string

	// OldChecksums computes the checksums of earlier releases, by their ChecksumFormat. A release that
	// changes the format needs the previous one here, or its data can't be compared with the old tasks'.
	OldChecksums map[string]func(S) string

	// Configure can change the library's settings, such as its timeouts. It's optional.
	Configure func(*raft.Config)
}

func (s Service[S]) newInstance(log *Log) instance {
	state := s.New()
	formats := map[string]func() string{}
	for format, compute := range s.OldChecksums {
		formats[format] = func() string { return compute(state) }
	}
	formats[s.ChecksumFormat] = state.Checksum
	return instance{state, s.Handler(state, log), formats}
}

// Run serves until the task has to stop, and returns nil after an orderly shutdown.
//
// On ECS, arguments is empty. Elsewhere, it's the node's own IP address, followed by those of all founders
// if the node is one of them. A node that isn't a founder waits to be admitted.
func Run[S StateMachine](service Service[S], arguments []string) error {
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	task, err := readTask(arguments)
	if err != nil {
		return err
	}
	folder, err := os.MkdirTemp("", "quorumshift-")
	if err != nil {
		return fmt.Errorf("cannot create a folder for snapshots (set TMPDIR to a writable one): %w", err)
	}
	defer os.RemoveAll(folder)

	n := newNode(task, folder, application{
		create:         service.newInstance,
		healthPath:     cmp.Or(service.HealthPath, "/health"),
		checksumFormat: service.ChecksumFormat,
		configure:      service.Configure,
	})
	if len(task.founders) > 0 {
		if err := n.foundLocally(); err != nil {
			return err
		}
	}
	servers, failed, err := n.listen()
	if err != nil {
		return err
	}
	go n.watchLeader()

	select {
	case err := <-failed:
		return err
	case <-terminated.Done():
		n.shutDown(servers)
		return nil
	}
}

// listen opens every port before it serves any, so that a healthy task is also ready to join.
func (n *node) listen() ([]*http.Server, <-chan error, error) {
	ports := []struct {
		number  string
		handler http.Handler
	}{
		{n.servicePort, http.HandlerFunc(n.serveClient)},
		{n.peerPort, n.peerAPI()},
		{n.raftPort, n.raftAPI()},
		{n.bootstrapPort, n.bootstrapAPI()},
	}
	var listeners []net.Listener
	for _, port := range ports {
		listener, err := net.Listen("tcp", net.JoinHostPort(n.address, port.number))
		if err != nil {
			return nil, nil, err
		}
		listeners = append(listeners, listener)
	}
	var servers []*http.Server
	failed := make(chan error, len(ports))
	for i, port := range ports {
		server := &http.Server{Handler: port.handler, ReadHeaderTimeout: time.Minute}
		servers = append(servers, server)
		go func() { failed <- server.Serve(listeners[i]) }()
	}
	return servers, failed, nil
}

func (n *node) raftAPI() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /raft/status", endpoint(n.serveStatus))
	mux.Handle("POST /raft/members", n.change(n.admit))
	mux.Handle("POST /raft/members/{id}/promote", n.change(n.promote))
	mux.Handle("DELETE /raft/members/{id}", n.change(n.remove))
	mux.Handle("POST /raft/leader", n.change(n.transfer))
	mux.Handle("GET /raft/snapshot", endpoint(n.serveSnapshot))
	mux.Handle("POST /raft/test-restore", endpoint(n.serveTestRestore))
	mux.Handle("POST /raft/checksum", endpoint(n.serveChecksum))
	mux.Handle("PUT /raft/hold", endpoint(n.serveHold))
	return mux
}

func (n *node) bootstrapAPI() http.Handler {
	mux := http.NewServeMux()
	mux.Handle("POST /member", endpoint(n.serveMember))
	mux.Handle("POST /bootstrap", endpoint(n.serveBootstrap))
	mux.Handle("POST /restart-alone", endpoint(n.serveRestartAlone))
	mux.Handle("POST /restore", endpoint(n.serveRestore))
	return mux
}

// shutDown keeps the vote for as long as ECS allows, so that quorumshift can remove the member first.
// Then it finishes the open requests.
func (n *node) shutDown(servers []*http.Server) {
	slog.Info("received SIGTERM, and will exit once this node is not a member")
	killed := time.Now().Add(n.stopTimeout)
	margin := min(5*time.Second, n.stopTimeout/3)
	for n.hasData() && time.Until(killed) > margin {
		time.Sleep(50 * time.Millisecond)
	}

	ctx, cancel := context.WithDeadline(context.Background(), killed.Add(-margin/5))
	defer cancel()
	if m := n.active(); m != nil && m.leads() {
		// A transfer spares the others an election. It fails harmlessly if there's no other voter.
		go m.stepDown(m.raft.LeadershipTransfer)
		for m.leads() && time.Until(killed) > margin/2 {
			time.Sleep(10 * time.Millisecond)
		}
	}
	for _, server := range servers {
		if err := server.Shutdown(ctx); err != nil {
			slog.Warn("exiting with open requests, because the stop timeout is over")
			return
		}
	}
}
