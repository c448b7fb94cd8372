"""Sample NATS streams, led by server a. ``ORDERS`` has three replicas, and ``LOG`` has one."""

from dataclasses import replace

from quorumshift_guard.servers.nats.replies import (
    Peer,
    Replica,
    derive_raft_id,
)


def make_peer(name, **changes):
    """Return a healthy, caught-up follower, with ``changes`` applied."""
    return replace(Peer(derive_raft_id(name), name, True, False, 0.5, 0), **changes)


B, C = make_peer("b"), make_peer("c")
ORDERS = Replica("APP", "orders", "", 3, "a", (B, C), False)
LOG = Replica("APP", "log", "", 1, "a", (), False)
