"""Observes and changes a SnakeTron cluster over gRPC (``docs/servers/snaketron.md`` has the
contract).

Only the leader makes changes. A change goes to one node after another until one gives a definite
answer, and last to the leader that they name. After a lost reply or an unknown reason, the cluster
is observed before anything is raised. If the leader's version lacks a call, the error names it.
"""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto

from quorumshift.adapters.connection import NoReply, NotSent, url_host
from quorumshift.adapters.grpc import UNIMPLEMENTED, Declined
from quorumshift.domain.cluster.observation import NodeCapabilities, RaftView
from quorumshift.domain.cluster.policy import Capabilities
from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.servers.changes import (
    LOOK_AGAIN,
    READ_THE_LOG,
    no_leader,
    refuse_if_leader,
    shows,
    stalls,
)
from quorumshift.servers.snaketron import KIND, relay
from quorumshift.servers.snaketron.relay import Call, ChangeReply
from quorumshift.servers.snaketron.view import NodeRegistry, NodeStatus, SnaketronNodes, declined
from quorumshift.servers.statuses import find, leader_of, voters_of

_LOOK_EVERY = 0.05
"""Seconds between two checks whether leadership has moved."""

# The reasons in a node's reply. The first contract has one fixed reason, `Not the leader`; after
# any other, its nodes retry the change themselves. The extension adds the few that we must tell
# apart. Case does not matter, and the rest of the text is for the operator.
NOT_THE_LEADER = "Not the leader"
"""The reason begins with this. Nothing was changed; ask another node."""
NOT_YET = "Not yet: "
"""The reason begins with this. Waiting may help: a learner is catching up, a voter is not
connected, or another change is running."""
NO_SUCH_MEMBER = "No such member"
"""After a removal this means that it is done."""
TOO_MANY_LEARNERS = "Too many learners"
ONLY_A_VOTER = "Only a voter can lead"

_NO = {
    NO_SUCH_MEMBER: "The member list has changed. Check it before trying again",
    TOO_MANY_LEARNERS: "Promote or remove the existing learner first",
    ONLY_A_VOTER: "Promote the node first",
}
_WAIT = f"{LOOK_AGAIN}. If this persists, check that node's log"


@dataclass(frozen=True, slots=True)
class _Change:
    """One change of the cluster.

    ``what``: the change, as a verb.
    ``call``: the request.
    ``done``: whether a view shows the change.
    ``already``: the reason that means that it was made before.
    ``repeat``: the nodes repeat it themselves, whatever the reason for a refusal.
    """

    what: str
    call: Call
    done: Callable[[RaftView], bool]
    already: str = ""
    repeat: bool = False


@dataclass(slots=True)
class _Tries:
    """What came of the requests for one change.

    ``seen``: the responses, for the error message.
    ``unclear``: the change may have been made although no node confirmed it.
    ``elsewhere``: a node replied that it does not lead.
    ``lacking``: addresses of the nodes that do not know the call.
    """

    seen: list[str] = field(default_factory=list)
    unclear: bool = False
    elsewhere: bool = False
    lacking: set[str] = field(default_factory=set)


class SnaketronRaft:
    """A cluster of SnakeTron nodes (implements :class:`~quorumshift.ports.RaftControl`).

    ``port``: of gRPC, the same on every node. ``timeout``: seconds for one call to one node;
    :meth:`observe` takes at most that long, however many nodes are down, plus the time to read
    the registry. ``registry``: the table of servers. It has the ids of nodes that do not report
    theirs, and the nodes that it lists as alive are asked too. ``None``: every node must speak the
    extension.
    """

    dialect: Capabilities = KIND.full_capabilities

    def __init__(
        self, port: int = 50051, timeout: float = 1.0, registry: NodeRegistry | None = None
    ) -> None:
        self._port = port
        self._timeout = timeout
        self._registry = registry

    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Ask all addresses, and those of the registry, at once.

        An unreachable node, or a registry that cannot be read now, is not an error: the view's
        ``unknown`` says so. Raises ``MissingResource`` when the registry does.
        """
        return self._nodes(addresses).observe()

    def admit(self, address: str, via: Sequence[str]) -> None:
        """Make the node at ``address`` a learner. Its Raft need not run yet."""
        nodes = self._nodes(via)
        what = f"add {address} as a learner"
        node_id = _id_of(nodes, address, what)
        change = _Change(
            what=what,
            call=relay.join(node_id, f"{url_host(address)}:{nodes.port}"),
            done=shows(lambda members: node_id in {m.raft_id for m in members}),
            repeat=True,
        )
        _make(nodes, change, nodes.via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. Raises ``Transient`` while it is catching up."""
        nodes = self._nodes(via)
        change = _Change(
            what=f"promote node {raft_id}",
            call=relay.promotion(raft_id),
            done=shows(lambda members: raft_id in voters_of(members)),
            repeat=True,
        )
        _make(nodes, change, nodes.via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        nodes = self._nodes(via)
        change = _Change(
            what=f"remove node {raft_id}",
            call=relay.removal(raft_id),
            done=shows(lambda members: raft_id not in {m.raft_id for m in members}),
            already=NO_SUCH_MEMBER,
        )
        refuse_if_leader(change.what, raft_id, nodes.observe())
        _make(nodes, change, nodes.via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads.

        The request goes to the leader. If that has only the first contract, it goes to the voter
        itself, which then stands for election.
        """
        nodes = self._nodes(via)
        view = nodes.observe()
        if leader_of(view) == raft_id:
            return
        what = f"transfer leadership to node {raft_id}"
        leader, at = find(leader_of(view), view)
        if leader is None:
            raise Transient(f"Cannot {what}: {no_leader(view)} {LOOK_AGAIN}")
        report, target = find(raft_id, view)
        if raft_id in voters_of(view.members):
            if report is None:
                _expect_answer(nodes, target, what)
            if leader.capabilities is NodeCapabilities.LIMITED:
                at = target
        change = _Change(what, relay.transfer(raft_id), lambda view: leader_of(view) == raft_id)
        _make(nodes, change, [at], decides=at)
        _until_done(nodes, change, at)

    def _nodes(self, via: Sequence[str]) -> SnaketronNodes:
        return SnaketronNodes(via, self._port, self._timeout, self._registry)


def _until_done(nodes: SnaketronNodes, change: _Change, at: str) -> None:
    """Wait for the election at the end of a transfer, as long as for one call."""
    end = time.monotonic() + nodes.timeout
    while not change.done(view := nodes.observe()):
        if time.monotonic() > end:
            leads = (
                f"node {leader} is the leader"
                if (leader := leader_of(view))
                else "there is no leader"
            )
            raise Transient(
                f"Cannot {change.what}: {at} reported success, but {leads}. {LOOK_AGAIN}"
            )
        time.sleep(_LOOK_EVERY)


def _expect_answer(nodes: SnaketronNodes, address: str, what: str) -> None:
    if isinstance(status := nodes.ask(address), str):
        raise Transient(stalls(what, status))


def _id_of(nodes: SnaketronNodes, address: str, what: str) -> str:
    status = nodes.ask(address)
    if isinstance(status, NodeStatus) and status.raft_id:
        return status.raft_id
    if raft_id := nodes.table.raft_id(address):
        return raft_id
    why = status if isinstance(status, str) else f"{address} did not report one"
    raise Transient(
        f"Cannot {what}: the node's Raft ID is unknown ({why}; {nodes.rows(address)}). Wait for "
        "the node to register, then retry"
    )


def _make(
    nodes: SnaketronNodes, change: _Change, whom: Sequence[str], decides: str | None = None
) -> None:
    """Get one change made. ``decides``: the only node that can make it; ``None``: the leader."""
    tries = _Tries()
    try:
        if _ask(nodes, change, whom, tries):
            return
        if tries.elsewhere and decides is None:
            view = nodes.observe()
            _, leader = find(leader_of(view), view)
            if leader not in ("", *whom) and _ask(nodes, change, [leader], tries):
                return
        seen = "; ".join(tries.seen) or "no node addresses are known"
        raise Transient(f"Cannot {change.what}: {seen}. {LOOK_AGAIN}")
    except QuorumshiftError:
        if not (tries.unclear or tries.lacking):
            raise
        view = nodes.observe()
        if tries.unclear and change.done(view):
            return
        deciding = decides or find(leader_of(view), view)[1]
        if deciding in tries.lacking:
            raise ChangeRefused(
                f"Cannot {change.what}: {deciding} does not implement {change.call.method}. "
                "Deploy a SnakeTron version that does (docs/servers/snaketron.md), then try again"
            ) from None
        raise


def _ask(nodes: SnaketronNodes, change: _Change, whom: Sequence[str], tries: _Tries) -> bool:
    """Whether a node confirmed the change. ``tries`` keeps all other answers."""
    for address in whom:
        try:
            reply = nodes.change(address, change.call)
        except (NotSent, NoReply) as error:
            tries.seen.append(f"{address}: {error}")
            tries.unclear = tries.unclear or isinstance(error, NoReply)
            continue
        except Declined as error:
            tries.seen.append(declined(address, error))
            if error.code == UNIMPLEMENTED:
                tries.lacking.add(address)
            else:
                tries.unclear = True
            continue
        meaning = meaning_of(change.what, address, reply, already=change.already)
        if meaning is Meaning.DONE:
            return True
        if meaning is Meaning.UNKNOWN:
            tries.unclear = True
            raise unclear(change.what, address, reply, repeat=change.repeat)
        tries.seen.append(f"{address} returned {reply}")
        tries.elsewhere = True
    return False


class Meaning(Enum):
    """What an answer means.

    ``DONE``: the change is made.
    ``ELSEWHERE``: this node cannot make it; ask another one.
    ``UNKNOWN``: observe the cluster to see whether it was made.
    """

    DONE = auto()
    ELSEWHERE = auto()
    UNKNOWN = auto()


def meaning_of(what: str, address: str, reply: ChangeReply, *, already: str = "") -> Meaning:
    """What the reply means. ``what``: the change, as a verb. ``already``: the reason that means
    that it was made before.

    Raises ``ChangeRefused`` for a definite *no* and ``Transient`` for a definite *not yet*.
    """
    if reply.made:
        return Meaning.DONE
    reason = reply.reason.strip().casefold()
    if reason.startswith(NOT_THE_LEADER.casefold()):
        return Meaning.ELSEWHERE
    if reason.startswith(NOT_YET.strip().casefold()):
        raise Transient(f"{_seen(what, address, reply)}. {_WAIT}")
    if already and already.casefold() in reason:
        return Meaning.DONE
    for text, advice in _NO.items():
        if text.casefold() in reason:
            raise ChangeRefused(f"{_seen(what, address, reply)}. {advice}")
    return Meaning.UNKNOWN


def unclear(
    what: str, address: str, reply: ChangeReply, *, repeat: bool
) -> ChangeRefused | Transient:
    """The error for a reason that we do not know. ``repeat``: nodes repeat this change themselves,
    so it means *not yet*."""
    if repeat:
        return Transient(f"{_seen(what, address, reply)}. {_WAIT}")
    return ChangeRefused(f"{_seen(what, address, reply)}. {READ_THE_LOG}")


def _seen(what: str, address: str, reply: ChangeReply) -> str:
    return f"Cannot {what}: {address} returned {reply}"
