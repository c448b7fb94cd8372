// Package quorumshift runs a hashicorp/raft state machine as an Amazon ECS task that quorumshift can
// deploy, back up and recover. `quorumshift raft vendor` writes and updates this folder, so don't edit it.
// Call [Run] from your main function.
//
// A task runs two processes. The supervisor owns a folder, and restarts the server when it crashes. The
// server is the node. Once it has founded or joined a cluster, it has a member, which is one instance of the
// Raft library with its log and state.
//
//	the processes          supervisor.go, standin.go, counters.go
//	what is on disk        record.go, storage.go, entries.go, database.go, snapshots.go
//	after a crash          replay.go, resume.go, stuck.go
//	memory and disk space  limits.go, memory.go, body.go
//
// The node listens on four ports:
//
//	service    your handler, served by the leader    forward.go, attempt.go, leader.go
//	raft       membership, snapshots and checksums   status.go, membership.go, data.go, testrestore.go
//	bootstrap  the first cluster, and recovery       bootstrap.go, alone.go, recovery.go
//	peer       everything between nodes              peers.go, transport.go
//
// quorumshift's docs/raft-over-http.yaml specifies the raft and bootstrap ports. No port has authentication
// or TLS, so they rely on the security groups that quorumshift creates.
package quorumshift

import (
	"context"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"
)

// Run serves until the task has to stop, and returns nil after an orderly shutdown. It calls [Supervise].
//
// On ECS, arguments is empty. Elsewhere, it's the node's own IP address, followed by those of all founders
// if the node is one of them. A node that isn't a founder waits to be admitted.
func Run[S StateMachine](service Service[S], arguments []string) error {
	link := findSupervisor()
	terminated, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	app, err := service.application(link.folder)
	if err != nil {
		return err
	}
	task, err := readTask(arguments)
	if err != nil {
		return err
	}
	n, err := openNode(task, link.folder, link.vitals, app)
	if err != nil {
		return err
	}
	n.limits.limitHeap()
	ports, err := n.listen(link.inherited)
	if err != nil {
		return err
	}
	if len(task.founders) > 0 && !n.saved().Seen {
		if err := n.foundLocally(); err != nil {
			return err
		}
	}
	var servers []*http.Server
	failed := make(chan error, len(ports))
	for _, p := range ports {
		server := newHTTPServer(p.handler)
		servers = append(servers, server)
		go func() { failed <- server.Serve(p.listener) }()
	}
	if err := link.offer(ports, app.healthPaths); err != nil {
		return fmt.Errorf("cannot pass the ports to the supervisor: %w", err)
	}
	slog.Info("listening", "address", n.address, "port", n.servicePort, "package", Version)
	go n.resume()
	go n.watchLeader()
	go n.keepUp()

	select {
	case err := <-failed:
		return err
	case intent := <-n.exits:
		n.exit(intent, servers)
	case <-terminated.Done():
		n.shutDown(servers)
	}
	return nil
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
	mux.Handle("POST /retire", endpoint(n.serveRetire))
	return mux
}

// requestExit ends the server, for a reason that the supervisor doesn't count as a crash.
func (n *node) requestExit(intent uint64) {
	select {
	case n.exits <- intent:
	default:
	}
}

// exit gives the open requests a moment to report what happened. It doesn't return to the service's main
// function, whose cleanup may need a lock that a panicking Apply still holds.
func (n *node) exit(intent uint64, servers []*http.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	var closing sync.WaitGroup
	for _, server := range servers {
		closing.Go(func() { _ = server.Shutdown(ctx) })
	}
	closing.Wait()
	m := n.member.Load()
	n.vitals.connected.Store(m != nil && m.stream.isConnected())
	n.vitals.intent.Store(intent)
	os.Exit(1)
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
