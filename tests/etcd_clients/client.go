package main

import (
	"context"
	"fmt"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// A client is one application, with its own connection. It holds the lock and the election that
// have its ID, and waits for those of a rival, which never gives them up.
type client struct {
	id       int
	etcd     *clientv3.Client
	session  *concurrency.Session
	lock     *concurrency.Mutex
	election *concurrency.Election
	watched  chan []event
	history  []operation
}

func startClient(id int) *client {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	etcd, err := connect()
	must(err, "connect")
	lease, err := etcd.Grant(ctx, leaseSeconds)
	must(err, "get a lease")
	session, err := concurrency.NewSession(etcd, concurrency.WithLease(lease.ID))
	must(err, "keep the lease alive")

	c := &client{id: id, etcd: etcd, session: session}
	c.lock = concurrency.NewMutex(session, lockName(id))
	must(c.lock.Lock(ctx), "take the lock")
	c.election = concurrency.NewElection(session, electionName(id))
	must(c.election.Campaign(ctx, "leader"), "win the election")
	c.startWatch(lease.Revision + 1)
	go func() {
		<-session.Done()
		result.addProblem("lease", "client %d: the session ended", id)
	}()
	return c
}

func lockName(id int) string     { return fmt.Sprint(prefix, "lock/", id) }
func electionName(id int) string { return fmt.Sprint(prefix, "election/", id) }

func (c *client) waitForLock(running context.Context, rival int) {
	err := concurrency.NewMutex(c.session, lockName(rival)).Lock(running)
	if running.Err() == nil {
		result.addProblem("lock", "client %d stopped waiting for client %d (error: %v)", c.id, rival, err)
	}
}

func (c *client) waitForElection(running context.Context, rival int) {
	err := concurrency.NewElection(c.session, electionName(rival)).Campaign(running, "rival")
	if running.Err() == nil {
		result.addProblem("election", "client %d stopped waiting for client %d (error: %v)", c.id, rival, err)
	}
}

// waitForRival returns once the rival has queued behind this client, which takes a write.
func (c *client) waitForRival(name string) {
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	for {
		queue, err := c.etcd.Get(ctx, name+"/", clientv3.WithPrefix(), clientv3.WithCountOnly())
		must(err, "find the rival for "+name)
		if queue.Count > 1 {
			return
		}
	}
}

// checkOwnership checks that the client has had its lease, lock and election all along. A key that
// was lost and created again would have another creation revision.
func (c *client) checkOwnership(ctx context.Context) {
	lease, err := c.etcd.TimeToLive(ctx, c.session.Lease())
	must(err, "read the lease")
	if lease.TTL < 0 {
		result.addProblem("lease", "client %d lost its lease", c.id)
	}
	isLeader := clientv3.Compare(clientv3.CreateRevision(c.election.Key()), "=", c.election.Rev())
	for kind, isOwner := range map[string]clientv3.Cmp{"lock": c.lock.IsOwner(), "election": isLeader} {
		response, err := c.etcd.Txn(ctx).If(isOwner).Commit()
		must(err, "read the "+kind)
		if !response.Succeeded {
			result.addProblem(kind, "client %d lost its %s", c.id, kind)
		}
	}
}
