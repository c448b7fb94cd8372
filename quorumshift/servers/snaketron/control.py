"""Observes and changes a SnakeTron cluster over gRPC.

Nodes implement either the *first contract*, which can't remove members or transfer leadership, or
the *extension*, which can (``docs/servers/snaketron.md``).

Only the leader makes changes. A change is sent to each node in turn until one confirms or rejects
it, and finally to the leader that the nodes report. After a lost reply or an unrecognized
rejection, the cluster is observed before any error is raised.
"""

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
    CHECK_LOG_ADVICE,
    RETRY_ADVICE,
    build_membership_test,
    explain_missing_leader,
    explain_unreachable_transferee,
    refuse_if_leader,
)
from quorumshift.servers.snaketron import KIND, relay
from quorumshift.servers.snaketron.relay import Call, ChangeReply
from quorumshift.servers.snaketron.view import (
    NodeRegistry,
    NodeStatus,
    SnaketronNodes,
    describe_grpc_error,
)
from quorumshift.servers.statuses import leader_of, locate_member, voters_of

_LEADER_POLL_SECONDS = 0.05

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

_PERMANENT_ERROR_ADVICE = {
    NO_SUCH_MEMBER: "The member list has changed. Check it before trying again",
    TOO_MANY_LEARNERS: "Promote or remove the existing learner first",
    ONLY_A_VOTER: "Promote the node first",
}
_WAIT_ADVICE = f"{RETRY_ADVICE}. If this persists, check that node's log"


@dataclass(frozen=True, slots=True)
class _Change:
    """A request that changes the cluster's members or leader.

    ``what``: a verb phrase for error messages, such as "promote node 3".
    ``done``: tests whether a view of the cluster shows that the change was made.
    ``already``: the rejection text that means that the change had already been made.
    ``repeat``: SnakeTron's own nodes retry this change after any rejection, so an unrecognized
    rejection counts as temporary.
    """

    what: str
    call: Call
    done: Callable[[RaftView], bool]
    already: str = ""
    repeat: bool = False


@dataclass(slots=True)
class _Attempts:
    """The results of the requests sent so far for one change.

    ``failures``: each failed request, described for the error message.
    ``may_have_applied``: the change may have been made, although no node confirmed it.
    ``reached_follower``: a node replied that it isn't the leader.
    ``unimplemented_at``: the addresses of the nodes that don't implement the call.
    """

    failures: list[str] = field(default_factory=list)
    may_have_applied: bool = False
    reached_follower: bool = False
    unimplemented_at: set[str] = field(default_factory=set)


class SnaketronRaft:
    """A cluster of SnakeTron nodes (implements :class:`~quorumshift.ports.raft.RaftControl`).

    ``port``: the gRPC port, which is the same on every node.
    ``timeout``: seconds for one call to one node. :meth:`observe` takes at most that long, however
    many nodes are down, plus the time to read the registry.
    ``registry``: the ``servers`` table. It supplies the IDs of nodes that don't report theirs, and
    its live nodes are queried too. Without it, every node must implement the extension.
    """

    dialect: Capabilities = KIND.full_capabilities
    abilities = KIND.abilities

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
        action = f"add {address} as a learner"
        node_id = _fetch_raft_id(nodes, address, action)
        change = _Change(
            what=action,
            call=relay.build_join_call(node_id, f"{url_host(address)}:{nodes.port}"),
            done=build_membership_test(
                lambda members: node_id in {member.raft_id for member in members}
            ),
            repeat=True,
        )
        _apply_change(nodes, change, nodes.via)

    def promote(self, raft_id: str, via: Sequence[str]) -> None:
        """Make a learner a voter. Raises ``Transient`` while it is catching up."""
        nodes = self._nodes(via)
        change = _Change(
            what=f"promote node {raft_id}",
            call=relay.build_promotion_call(raft_id),
            done=build_membership_test(lambda members: raft_id in voters_of(members)),
            repeat=True,
        )
        _apply_change(nodes, change, nodes.via)

    def remove(self, raft_id: str, via: Sequence[str]) -> None:
        """Remove a member, unless it leads."""
        nodes = self._nodes(via)
        change = _Change(
            what=f"remove node {raft_id}",
            call=relay.build_removal_call(raft_id),
            done=build_membership_test(
                lambda members: raft_id not in {member.raft_id for member in members}
            ),
            already=NO_SUCH_MEMBER,
        )
        refuse_if_leader(change.what, raft_id, nodes.observe())
        _apply_change(nodes, change, nodes.via)

    def transfer(self, raft_id: str, via: Sequence[str]) -> None:
        """Move leadership to this voter, and check that it leads.

        The request goes to the leader. If that has only the first contract, it goes to the voter
        itself, which then stands for election.
        """
        nodes = self._nodes(via)
        view = nodes.observe()
        if leader_of(view) == raft_id:
            return
        action = f"transfer leadership to node {raft_id}"
        leader, recipient = locate_member(leader_of(view), view)
        if leader is None:
            raise Transient(f"Cannot {action}: {explain_missing_leader(view)} {RETRY_ADVICE}")
        report, target_address = locate_member(raft_id, view)
        if raft_id in voters_of(view.members):
            if report is None:
                _require_reachable(nodes, target_address, action)
            if leader.capabilities is NodeCapabilities.LIMITED:  # the first contract
                recipient = target_address
        change = _Change(
            action, relay.build_transfer_call(raft_id), lambda view: leader_of(view) == raft_id
        )
        _apply_change(nodes, change, [recipient], decides=recipient)
        _wait_for_transfer(nodes, change, recipient)

    def _nodes(self, via: Sequence[str]) -> SnaketronNodes:
        return SnaketronNodes(via, self._port, self._timeout, self._registry)


def _wait_for_transfer(nodes: SnaketronNodes, change: _Change, recipient: str) -> None:
    """Wait up to one call's timeout for the election that completes a transfer, or raise
    ``Transient``. ``recipient`` is the node that accepted the request."""
    deadline = time.monotonic() + nodes.timeout
    while not change.done(view := nodes.observe()):
        if time.monotonic() > deadline:
            leader = leader_of(view)
            leader_text = f"node {leader} is the leader" if leader else "there is no leader"
            raise Transient(
                f"Cannot {change.what}: {recipient} reported success, but {leader_text}. "
                f"{RETRY_ADVICE}"
            )
        time.sleep(_LEADER_POLL_SECONDS)


def _require_reachable(nodes: SnaketronNodes, address: str, action: str) -> None:
    """Raise ``Transient`` if the intended leader doesn't return a status."""
    if isinstance(status := nodes.fetch_status(address), str):
        raise Transient(explain_unreachable_transferee(action, status))


def _fetch_raft_id(nodes: SnaketronNodes, address: str, action: str) -> str:
    """Return the ID that the node reports, or else its ID in the ``servers`` table. Raises
    ``Transient`` if neither is available."""
    status = nodes.fetch_status(address)
    if isinstance(status, NodeStatus) and status.raft_id:
        return status.raft_id
    if raft_id := nodes.table.raft_id(address):
        return raft_id
    reason = status if isinstance(status, str) else f"{address} did not report one"
    raise Transient(
        f"Cannot {action}: the node's Raft ID is unknown ({reason}; "
        f"{nodes.describe_rows(address)}). Wait "
        "for the node to register, then retry"
    )


def _apply_change(
    nodes: SnaketronNodes, change: _Change, addresses: Sequence[str], decides: str | None = None
) -> None:
    """Send the change to ``addresses``, and then to the leader if it wasn't among them.

    ``decides`` is the address of the only node that can make the change, by default the leader. A
    failure is ignored if the change took effect anyway, and becomes ``ChangeRefused`` if that node
    doesn't implement the call.
    """
    attempts = _Attempts()
    try:
        if _send_until_confirmed(nodes, change, addresses, attempts):
            return
        if attempts.reached_follower and decides is None:
            view = nodes.observe()
            _, leader = locate_member(leader_of(view), view)
            if leader not in ("", *addresses) and _send_until_confirmed(
                nodes, change, [leader], attempts
            ):
                return
        details = "; ".join(attempts.failures) or "no node addresses are known"
        raise Transient(f"Cannot {change.what}: {details}. {RETRY_ADVICE}")
    except QuorumshiftError:
        if not (attempts.may_have_applied or attempts.unimplemented_at):
            raise
        view = nodes.observe()
        if attempts.may_have_applied and change.done(view):
            return
        deciding_address = decides
        if not deciding_address:
            _, deciding_address = locate_member(leader_of(view), view)
        if deciding_address in attempts.unimplemented_at:
            raise ChangeRefused(
                f"Cannot {change.what}: {deciding_address} does not implement "
                f"{change.call.method}. Deploy a SnakeTron version that does "
                "(docs/servers/snaketron.md), then try again"
            ) from None
        raise


def _send_until_confirmed(
    nodes: SnaketronNodes, change: _Change, addresses: Sequence[str], attempts: _Attempts
) -> bool:
    """Send the change to each address, and return ``True`` as soon as a node confirms it.

    Records failures in ``attempts``. Raises on any rejection other than "not the leader".
    """
    for address in addresses:
        try:
            reply = nodes.change(address, change.call)
        except (NotSent, NoReply) as error:
            attempts.failures.append(f"{address}: {error}")
            attempts.may_have_applied = attempts.may_have_applied or isinstance(error, NoReply)
            continue
        except Declined as error:
            attempts.failures.append(describe_grpc_error(address, error))
            if error.code == UNIMPLEMENTED:
                attempts.unimplemented_at.add(address)
            else:
                attempts.may_have_applied = True
            continue
        outcome = classify_reply(change.what, address, reply, already=change.already)
        if outcome is ReplyOutcome.DONE:
            return True
        if outcome is ReplyOutcome.UNKNOWN:
            attempts.may_have_applied = True
            raise build_unknown_rejection_error(change.what, address, reply, repeat=change.repeat)
        attempts.failures.append(f"{address} returned {reply}")
        attempts.reached_follower = True
    return False


class ReplyOutcome(Enum):
    """What an answer means.

    ``DONE``: the change is made.
    ``ELSEWHERE``: this node cannot make it; ask another one.
    ``UNKNOWN``: observe the cluster to see whether it was made.
    """

    DONE = auto()
    ELSEWHERE = auto()
    UNKNOWN = auto()


def classify_reply(
    action: str, address: str, reply: ChangeReply, *, already: str = ""
) -> ReplyOutcome:
    """Classify a node's reply to a change. A rejection that contains ``already`` counts as done.

    Raises ``ChangeRefused`` for a permanent rejection, and ``Transient`` for a temporary one.
    """
    if reply.made:
        return ReplyOutcome.DONE
    reason = reply.reason.strip().casefold()
    if reason.startswith(NOT_THE_LEADER.casefold()):
        return ReplyOutcome.ELSEWHERE
    if reason.startswith(NOT_YET.strip().casefold()):
        raise Transient(f"{_describe_rejection(action, address, reply)}. {_WAIT_ADVICE}")
    if already and already.casefold() in reason:
        return ReplyOutcome.DONE
    for text, advice in _PERMANENT_ERROR_ADVICE.items():
        if text.casefold() in reason:
            raise ChangeRefused(f"{_describe_rejection(action, address, reply)}. {advice}")
    return ReplyOutcome.UNKNOWN


def build_unknown_rejection_error(
    action: str, address: str, reply: ChangeReply, *, repeat: bool
) -> ChangeRefused | Transient:
    """Build the error for an unrecognized rejection. It's temporary if ``repeat`` is set, which
    means that SnakeTron's own nodes would retry this change."""
    if repeat:
        return Transient(f"{_describe_rejection(action, address, reply)}. {_WAIT_ADVICE}")
    return ChangeRefused(f"{_describe_rejection(action, address, reply)}. {CHECK_LOG_ADVICE}")


def _describe_rejection(action: str, address: str, reply: ChangeReply) -> str:
    return f"Cannot {action}: {address} returned {reply}"
