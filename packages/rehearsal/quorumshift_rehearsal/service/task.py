"""Runs one task of the sample service: its web server and its etcd member."""

import asyncio
import json
import signal
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.servers.etcd.launcher.client import Gateway, Invalid, Member, NoAnswer, View
from quorumshift_rehearsal.service.core import Core
from quorumshift_rehearsal.service.front import Front
from quorumshift_rehearsal.service.members_api import MembersApi
from quorumshift_rehearsal.service.node import CLIENT_PORT, PEER_PORT, Node
from quorumshift_rehearsal.service.sockets import Echo


def run(node: Node) -> int:
    """Serve until SIGTERM (exit code 0) or until the member is lost (1)."""
    # Ctrl-C reaches every process of the terminal; the rehearsal stops tasks in its own order.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return asyncio.run(_serve(node))


async def _serve(node: Node) -> int:
    """Start the task's servers, run until shutdown, and return the exit code."""
    core = Core(node)
    await core.start()
    front = Front(node, core.store, core.health, Echo(node))
    await front.start()
    members_api = MembersApi(node.address, node.task.raft_port, core.gateway)
    if node.task.raft_port != CLIENT_PORT:  # otherwise, quorumshift calls etcd directly
        await members_api.start()
    print(f"version {node.version} listening on {node.address}", flush=True)

    async def drain() -> None:
        await front.drain()
        await core.outlast()
        await core.membership.etcd.stop()
        await members_api.close()

    joins = [join_by_itself(node, core.gateway, core.view)] if node.behaviour == "self-join" else []
    return await core.live(joins, drain)


# Self-joining, as many services do it. Only the baseline rehearsal uses this.
#
# The node asks the leader to add it as a learner, and then to promote it. It keeps retrying,
# because etcd allows one learner at a time, needs five seconds after the previous member, and only
# promotes a learner that has caught up. Nothing protects the quorum when other nodes stop.


_PAUSE_SECONDS = 0.2
_TIMEOUT_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Change:
    """A request to etcd's ``/v3/cluster/member/<verb>`` endpoint."""

    verb: str
    body: dict[str, object]


def choose_join_change(address: str, members: Iterable[Member]) -> Change | None:
    """Return the next change that this node needs to become a voter, or ``None`` if it is one."""
    own_member = next((member for member in members if member.address == address), None)
    if own_member is None:
        return Change("add", {"peerURLs": [f"http://{address}:{PEER_PORT}"], "isLearner": True})
    return Change("promote", {"ID": own_member.raft_id}) if own_member.learner else None


async def join_by_itself(node: Node, gateway: Gateway, view: View) -> None:
    """Keep requesting admission and promotion until cancelled, and print each new outcome.

    A repeated request is harmless, because etcd rejects it.
    """
    last_outcome = ""
    while True:
        outcome = await _request_next_change(node, gateway, view)
        if outcome not in ("", last_outcome):
            last_outcome = outcome
            print(last_outcome, flush=True)
        await asyncio.sleep(_PAUSE_SECONDS)


async def _request_next_change(node: Node, gateway: Gateway, view: View) -> str:
    """Send the next join request, and describe the result. Return an empty string if the cluster
    isn't known yet or the node already votes."""
    leader = view.leader
    if leader is None or not view.members:
        return ""
    change = choose_join_change(node.address, view.members)
    if change is None:
        return ""
    path, body = f"/v3/cluster/member/{change.verb}", json.dumps(change.body).encode()
    try:
        await gateway.call(leader.address, path, body, _TIMEOUT_SECONDS)
    except (NoAnswer, Invalid) as error:
        return f"self-join: {change.verb} was rejected: {error}"
    return f"self-join: {change.verb} succeeded"
