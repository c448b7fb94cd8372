"""Sends a membership change over HTTP to one node after another, until one gives a definite answer.

After a lost reply the change may have been made, so the cluster is observed before any error.

``via`` has the addresses of the nodes to query. A view's ``unknown`` has sentences that say why its
member list isn't confirmed.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorumshift.adapters.connection import NoReply, NotSent
from quorumshift.adapters.http import JsonResponse
from quorumshift.domain.cluster.observation import (
    MemberListSource,
    RaftMember,
    RaftView,
)
from quorumshift.domain.errors import ChangeRefused, QuorumshiftError, Transient
from quorumshift.servers.statuses import (
    NodeStatus,
    UnreachableReason,
    leader_of,
    locate_member,
    voters_of,
)

RETRY_ADVICE = "Check the cluster's status and retry"
CHECK_LOG_ADVICE = "Check that node's log before trying again"
_MIN_SERVER_ERROR_STATUS = 500
"""From this HTTP status on, a node may have begun the change before it failed."""


@dataclass(frozen=True, slots=True)
class Change:
    """An HTTP request that changes the cluster's members or leader.

    ``what``: a verb phrase for error messages, such as "promote member 3".
    ``done``: tests whether a view of the cluster shows that the change was made.
    ``already``: error texts that mean that the change had already been made.
    """

    what: str
    path: str
    body: Mapping[str, object]
    done: Callable[[RaftView], bool]
    already: tuple[str, ...] = ()
    method: str = "POST"


class HttpMembershipClient(ABC):
    """The base of the clients that change members over HTTP."""

    @abstractmethod
    def observe(self, addresses: Sequence[str]) -> RaftView:
        """Query the nodes, and return their view of the cluster (see ``ports.RaftControl``)."""

    @abstractmethod
    def _fetch_status(self, address: str) -> NodeStatus | UnreachableReason:
        """Fetch the node's status, or return why the node is unreachable."""

    def why_unreachable(self, address: str) -> str:
        """Query the node, and return why it's unreachable, or an empty string if it has a
        status."""
        status = self._fetch_status(address)
        return status.why if isinstance(status, UnreachableReason) else ""

    @abstractmethod
    def _send(self, change: Change, address: str) -> JsonResponse:
        """Ask the node to make the change. Raises ``NotSent`` and ``NoReply``."""

    @abstractmethod
    def _is_change_confirmed(self, change: Change, address: str, response: JsonResponse) -> bool:
        """Return ``True`` if the response confirms the change, or ``False`` to try another node.

        Raises ``ChangeRefused`` for a permanent rejection, and ``Transient`` for a temporary one.
        """

    def _list_recipients(self, via: Sequence[str]) -> Iterable[str]:
        """Return the addresses to send a change to, in order. By default, that's ``via`` without
        duplicates."""
        return dict.fromkeys(via)

    def _apply_change(
        self, change: Change, via: Sequence[str], observe_at: Sequence[str] | None = None
    ) -> None:
        """Send the change to each node in ``via`` until one confirms or rejects it.

        If a request may have taken effect without confirmation, observe the cluster through
        ``observe_at`` (by default, ``via``), and raise only if the change isn't visible.
        """
        failures: list[str] = []
        may_have_applied = False
        try:
            for address in self._list_recipients(via):
                try:
                    response = self._send(change, address)
                except NotSent as error:
                    failures.append(f"{address}: {error}")
                    continue
                except NoReply as error:
                    failures.append(f"{address}: {error}")
                    may_have_applied = True
                    continue
                if self._is_change_confirmed(change, address, response):
                    return
                failures.append(f"{address} returned {response}")
                may_have_applied = (
                    may_have_applied or response.ok or response.status >= _MIN_SERVER_ERROR_STATUS
                )
            details = "; ".join(failures) or "no node addresses are known"
            raise Transient(f"Cannot {change.what}: {details}. {RETRY_ADVICE}")
        except QuorumshiftError:
            if not (may_have_applied and change.done(self.observe(observe_at or via))):
                raise

    def _move_leadership(
        self, raft_id: str, via: Sequence[str], path: str, body: Mapping[str, object]
    ) -> None:
        """Ask the leader to transfer leadership to the voter ``raft_id``, and check the result.

        Raises ``Transient`` if that voter is unreachable, because the transfer would block all
        writes.
        """
        view = self.observe(via)
        leader = leader_of(view)
        if leader == raft_id:
            return
        action = f"transfer leadership to member {raft_id}"
        _, leader_address = locate_member(leader, view)
        if not leader_address:
            raise Transient(f"Cannot {action}: {explain_missing_leader(view)} {RETRY_ADVICE}")
        _, target_address = locate_member(raft_id, view)
        is_voter = target_address and raft_id in voters_of(view.members)
        if is_voter and isinstance(status := self._fetch_status(target_address), UnreachableReason):
            raise Transient(explain_unreachable_transferee(action, status.why))
        change = Change(action, path, body, lambda view: leader_of(view) == raft_id)
        self._apply_change(change, [leader_address], observe_at=via)


def explain_unreachable_transferee(action: str, reason: str) -> str:
    """Build the error message for a leadership transfer to an unreachable node. ``action`` is a
    verb phrase for the transfer, and ``reason`` says why the node is unreachable."""
    return (
        f"Cannot {action}: {reason}. An unreachable leader would block all writes, so wait for the "
        "node or choose another one"
    )


def explain_missing_leader(view: RaftView) -> str:
    """Return why no leader can be reached."""
    _, address = locate_member(leader_of(view), view)
    reason = f"The leader {address} did not respond." if address else "The cluster has no leader."
    return " ".join(view.unknown) or reason


def refuse_if_leader(action: str, raft_id: str, view: RaftView) -> None:
    """Refuse to remove a member that became the leader after its removal was planned.

    Raises ``ChangeRefused`` if the member itself claims to lead. Raises ``Transient`` if only other
    nodes say so, since the member may have stopped.
    """
    if leader_of(view) != raft_id:
        return
    report, _ = locate_member(raft_id, view)
    if report and report.leader == raft_id:
        raise ChangeRefused(
            f"Cannot {action}: that member is now the leader. Check the cluster's status first"
        )
    raise Transient(
        f"Cannot {action}: the other members still report it as their leader. {RETRY_ADVICE}"
    )


def build_membership_test(
    is_applied: Callable[[tuple[RaftMember, ...]], bool],
) -> Callable[[RaftView], bool]:
    """Build a test that passes if a view's member list is confirmed and satisfies ``is_applied``.
    An unconfirmed list proves nothing, because it may predate the change."""
    return lambda view: view.membership is MemberListSource.CONFIRMED and is_applied(view.members)
