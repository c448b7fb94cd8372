"""One task: front and member together, from the first request to the exit code."""

from __future__ import annotations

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
    # Ctrl-C reaches every process of the terminal; the rehearsal then ends us in its own order.
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    return asyncio.run(_serve(node))


async def _serve(node: Node) -> int:
    core = Core(node)
    await core.start()
    front = Front(node, core.store, core.health, Echo(node))
    await front.start()
    members = MembersApi(node.address, node.task.raft_port, core.gateway)
    if node.task.raft_port != CLIENT_PORT:  # else etcd itself is asked
        await members.start()
    print(f"version {node.version} listening on {node.address}", flush=True)

    async def drain() -> None:
        await front.drain()
        await core.outlast()
        await core.membership.etcd.stop()
        await members.close()

    joins = [join_by_itself(node, core.gateway, core.view)] if node.behaviour == "self-join" else []
    return await core.live(joins, drain)


# A node that joins and votes by itself, as many services do today: for the baseline alone.
#
# It asks the leader to admit it as a learner as soon as a cluster exists, and for a vote as soon as
# it is one. etcd refuses both until they can be done (one learner at a time, five seconds after the
# member before, and a vote only for who has caught up), so it goes on asking. It asks for itself
# alone: what becomes of the quorum when others end is nobody's business.


_PAUSE_SECONDS = 0.2
_ANSWER_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class Change:
    """A membership change: etcd's ``verb`` and what it is told."""

    verb: str
    body: dict[str, object]


def next_change(own: str, members: Iterable[Member]) -> Change | None:
    """What the node at ``own`` wants next; ``None`` once it votes."""
    us = next((member for member in members if member.address == own), None)
    if us is None:
        return Change("add", {"peerURLs": [f"http://{own}:{PEER_PORT}"], "isLearner": True})
    return Change("promote", {"ID": us.raft_id}) if us.learner else None


async def join_by_itself(node: Node, gateway: Gateway, view: View) -> None:
    """Ask for what is wanted, until cancelled. A repeated request does no harm: etcd refuses it."""
    said = ""
    while True:
        outcome = await _ask(node, gateway, view)
        if outcome not in ("", said):
            said = outcome
            print(said, flush=True)
        await asyncio.sleep(_PAUSE_SECONDS)


async def _ask(node: Node, gateway: Gateway, view: View) -> str:
    """One request, if there is one to make; what came of it."""
    leader = view.leader
    if leader is None or not view.members:
        return ""
    wanted = next_change(node.address, view.members)
    if wanted is None:
        return ""
    path, body = f"/v3/cluster/member/{wanted.verb}", json.dumps(wanted.body).encode()
    try:
        await gateway.call(leader.address, path, body, _ANSWER_SECONDS)
    except (NoAnswer, Invalid) as error:
        return f"self-join: {wanted.verb} was rejected: {error}"
    return f"self-join: {wanted.verb} succeeded"
