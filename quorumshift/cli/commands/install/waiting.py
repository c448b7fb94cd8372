"""Waits for the cluster to be ready after ``install``."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass

from quorumshift.adapters import clock
from quorumshift.adapters.aws.functions import invoke_function
from quorumshift.cli.commands.status import look_at_cluster
from quorumshift.cli.service import Service, tell
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.reconciler.routing import MISROUTED, may_be_temporary
from quorumshift.domain.serialization import from_json, get_mapping
from quorumshift.names import KEEP
from quorumshift.report.nodes import NodeRow

_POLL_SECONDS = 2.0


@dataclass(frozen=True, slots=True)
class ClusterStatus:
    """The cluster's votes and locks in one poll."""

    nodes: Sequence[NodeRow]
    healthy_voters: Collection[str]
    """The addresses of the healthy voters."""
    is_deploying: bool = False
    error: str = ""
    """Why the cluster couldn't be read."""
    misrouting: ProtectionGap | None = None
    """How a listener of a blue/green service misroutes traffic."""
    routing_error: str = ""
    """Why the listeners couldn't be read."""

    @property
    def traffic_problem(self) -> str:
        """Why production traffic isn't known to reach the right tasks, or an empty string."""
        if self.misrouting and self.misrouting.code == MISROUTED:
            return "production traffic is misrouted"
        return self.routing_error

    @property
    def needs_rerouting(self) -> bool:
        """Whether production traffic stays misrouted until someone changes a listener."""
        problem = self.misrouting
        return bool(problem and problem.code == MISROUTED and not may_be_temporary(problem))

    @property
    def voters(self) -> list[NodeRow]:
        """The nodes that vote, whether or not they're healthy."""
        return [node for node in self.nodes if node.standing is RaftRole.VOTER]

    @property
    def has_quorum(self) -> bool:
        """Whether a majority of the voters is known to be healthy."""
        return len(self.healthy_voters) >= quorum(len(self.voters))

    @property
    def all_locked(self) -> bool:
        """Whether there are voters, and each of them has a lock."""
        return bool(self.voters) and all(node.locked_until is not None for node in self.voters)

    def describe_locks(self) -> str:
        """Return a clause such as ``3 of 3 voters are locked``."""
        locked = sum(node.locked_until is not None for node in self.voters)
        return f"{locked} of {len(self.voters)} voters are locked"


def wait_for_cluster(
    service: Service, is_ready: Callable[[ClusterStatus], bool], seconds: float, goal: str
) -> ClusterStatus:
    """Poll until the cluster is ready or ``seconds`` have passed, and return the last status.

    If the cluster isn't ready at first, this invokes the periodic reconciler (``KEEP``) once to
    lock the voters. ``goal`` completes the progress message "Waiting for".
    """
    time = clock.SystemClock()
    deadline = time.now() + seconds
    has_reconciled = False
    while True:
        status = _read_status(service)
        if is_ready(status) or time.now() > deadline:
            return status
        if not has_reconciled:  # the reconciler's next scheduled run may be ten minutes away
            tell(f"Waiting for {goal}...")
            with contextlib.suppress(ObservationFailed):
                invoke_function(service.client("lambda"), service.names, KEEP, "{}")
            has_reconciled = True
        time.sleep(_POLL_SECONDS)


def _read_status(service: Service) -> ClusterStatus:
    """Read the cluster as ``quorumshift status`` does. Its ``trouble`` key holds any read error."""
    status, nodes, deployment = look_at_cluster(service, None)  # not for a specific deployment
    healthy = get_mapping(get_mapping(status, "cluster"), "evidence").get("healthy") or ()
    misrouted = status.get("misrouted")
    return ClusterStatus(
        nodes,
        healthy,
        is_deploying=bool(deployment),
        error=status["trouble"],
        misrouting=from_json(ProtectionGap, misrouted) if misrouted else None,
        routing_error=status.get("trafficUnchecked", ""),
    )
