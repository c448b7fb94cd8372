"""Sends a membership change over HTTP to one node after another, until one gives a definite answer.

After a lost reply the change may have been made, so the cluster is observed before any error.
"""

from __future__ import annotations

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
    find,
    leader_of,
    voters_of,
)

LOOK_AGAIN = "Check the cluster's status and retry"
READ_THE_LOG = "Check that node's log before trying again"
_FAILED = 500
"""From this HTTP status on, a node may have begun the change before it failed."""


@dataclass(frozen=True, slots=True)
class Change:
    """One change of the cluster.

    ``what``: the change, as a verb.
    ``path``: of the request.
    ``body``: of the request, as JSON.
    ``done``: whether a view shows the change.
    ``already``: error texts that mean that it was made before.
    ``method``: of the request.
    """

    what: str
    path: str
    body: Mapping[str, object]
    done: Callable[[RaftView], bool]
    already: tuple[str, ...] = ()
    method: str = "POST"


class Changes(ABC):
    """The base of the clients that change members over HTTP."""

    @abstractmethod
    def observe(self, addresses: Sequence[str]) -> RaftView:
        """See ``ports.RaftControl``."""

    @abstractmethod
    def _ask(self, address: str) -> NodeStatus | UnreachableReason:
        """Return the node's own status, or why there is none."""

    def why_unreachable(self, address: str) -> str:
        """See ``ports.CheckedRaft``."""
        status = self._ask(address)
        return status.why if isinstance(status, UnreachableReason) else ""

    @abstractmethod
    def _send(self, change: Change, address: str) -> JsonResponse:
        """Ask the node to make the change. Raises ``NotSent`` and ``NoReply``."""

    @abstractmethod
    def _is_done(self, change: Change, address: str, response: JsonResponse) -> bool:
        """Whether the change is made. ``False``: this node cannot decide; try another. Raises
        ``ChangeRefused`` for a definite *no* and ``Transient`` for a definite *not yet*."""

    def _whom(self, via: Sequence[str]) -> Iterable[str]:
        """The addresses to ask, one after another."""
        return dict.fromkeys(via)

    def _make(
        self, change: Change, via: Sequence[str], observe_at: Sequence[str] | None = None
    ) -> None:
        """Ask one node after another until one gives a definite answer."""
        seen: list[str] = []
        unclear = False
        try:
            for address in self._whom(via):
                try:
                    response = self._send(change, address)
                except NotSent as error:
                    seen.append(f"{address}: {error}")
                    continue
                except NoReply as error:
                    seen.append(f"{address}: {error}")
                    unclear = True
                    continue
                if self._is_done(change, address, response):
                    return
                seen.append(f"{address} returned {response}")
                unclear = unclear or response.ok or response.status >= _FAILED
            tried = "; ".join(seen) or "no node addresses are known"
            raise Transient(f"Cannot {change.what}: {tried}. {LOOK_AGAIN}")
        except QuorumshiftError:
            if not (unclear and change.done(self.observe(observe_at or via))):
                raise

    def _move_leadership(
        self, raft_id: str, via: Sequence[str], path: str, body: Mapping[str, object]
    ) -> None:
        """Have the leader transfer leadership to this voter, and check that it leads. A node that
        does not answer gets no leadership: it would stop all writes."""
        view = self.observe(via)
        leader = leader_of(view)
        if leader == raft_id:
            return
        what = f"transfer leadership to member {raft_id}"
        _, leads_at = find(leader, view)
        if not leads_at:
            raise Transient(f"Cannot {what}: {no_leader(view)} {LOOK_AGAIN}")
        _, target = find(raft_id, view)
        votes = target and raft_id in voters_of(view.members)
        if votes and isinstance(silence := self._ask(target), UnreachableReason):
            raise Transient(stalls(what, silence.why))
        change = Change(what, path, body, lambda view: leader_of(view) == raft_id)
        self._make(change, [leads_at], observe_at=via)


def stalls(what: str, why: str) -> str:
    """Return why leadership is not moved to an unreachable node. ``what``: the change, as a verb;
    ``why``: what came instead of a response."""
    return (
        f"Cannot {what}: {why}. An unreachable leader would block all writes, so wait for the "
        "node or choose another one"
    )


def no_leader(view: RaftView) -> str:
    """Return why no leader can be reached."""
    _, address = find(leader_of(view), view)
    reason = f"The leader {address} did not respond." if address else "The cluster has no leader."
    return " ".join(view.unknown) or reason


def refuse_if_leader(what: str, raft_id: str, view: RaftView) -> None:
    """Refuse to remove a member that was elected after the removal was planned. Raises
    ``ChangeRefused`` if it leads, and ``Transient`` if only others report so: it may be gone."""
    if leader_of(view) != raft_id:
        return
    report, _ = find(raft_id, view)
    if report and report.leader == raft_id:
        raise ChangeRefused(
            f"Cannot {what}: that member is now the leader. Check the cluster's status first"
        )
    raise Transient(
        f"Cannot {what}: the other members still report it as their leader. {LOOK_AGAIN}"
    )


def shows(done: Callable[[tuple[RaftMember, ...]], bool]) -> Callable[[RaftView], bool]:
    """Return a test of whether a view proves a membership change. Only a confirmed list does: any
    other may be older than the change."""
    return lambda view: view.membership is MemberListSource.CONFIRMED and done(view.members)
