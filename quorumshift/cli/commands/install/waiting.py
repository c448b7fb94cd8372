"""Waits for the cluster to be ready after ``install``."""

import contextlib
from collections.abc import Callable, Collection, Sequence
from dataclasses import dataclass, replace

from quorumshift.adapters import clock
from quorumshift.adapters.aws.functions import invoke_function
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.commands.install.task_watcher import explain_how_to_start_over
from quorumshift.cli.options import command_line
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.domain.cluster.observation import RaftRole, quorum
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.reconciler.gaps import RESTORE_UNFINISHED, ProtectionGap
from quorumshift.domain.reconciler.routing import MISROUTED, may_be_temporary
from quorumshift.names import KEEP
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.read.status import read_cluster, read_unformed

_POLL_SECONDS = 2.0
_FORMATION_SECONDS = 60.0
"""How long to wait for a cluster before showing its tasks' logs. Bootstrap takes seconds."""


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
    has_never_formed: bool = False
    """Whether the wait ended with tasks that are known never to have formed a cluster."""
    needs_recovery: bool = False
    """Whether an unfinished restore or uninstall keeps the cluster down until ``recover`` runs."""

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
        if not self.voters:
            return "no node is known to be a voter"
        locked = sum(node.locked_until is not None for node in self.voters)
        return f"{locked} of {len(self.voters)} voters are locked"


def wait_for_cluster(
    service: Service, is_ready: Callable[[ClusterStatus], bool], seconds: float, goal: str
) -> ClusterStatus:
    """Poll until the cluster is ready or ``seconds`` have passed, and return the last status.

    If the cluster isn't ready at first, this invokes the periodic reconciler (``KEEP``) once to
    lock the voters. ``goal`` completes the progress message "Waiting for". If the tasks form no
    cluster, their logs are printed after a minute, and again at the end.
    """
    time = clock.SystemClock()
    start = time.now()
    has_reconciled = has_checked_logs = False
    while True:
        status = _read_status(service)
        if is_ready(status):
            return status
        if time.now() > start + seconds:
            return replace(status, has_never_formed=_show_logs(service, status))
        if not has_checked_logs and time.now() > start + _FORMATION_SECONDS:
            _show_logs(service, status)
            has_checked_logs = True
        if not has_reconciled:  # the reconciler's next scheduled run may be ten minutes away
            tell(f"Waiting for {goal}...")
            with contextlib.suppress(ObservationFailed):
                invoke_function(service.client("lambda"), service.names, KEEP, "{}")
            has_reconciled = True
        time.sleep(_POLL_SECONDS)


def advise(installer: Installer, cluster: ClusterStatus) -> str:
    """Return what to do about a cluster that didn't become ready."""
    service, watcher = installer.service, installer.new_service
    if watcher and (advice := watcher.explain_failure()):
        return advice
    if cluster.has_never_formed:
        return f"The tasks' logs may show why (see above). {explain_how_to_start_over(service)}"
    return f"Run `{command_line('status', service.options, with_file=True)}` for details."


def _show_logs(service: Service, status: ClusterStatus) -> bool:
    """Print the tasks' logs if they have no cluster, and return whether they never had one."""
    if (unformed := read_unformed(service.live, status.nodes)) is None:
        return False
    tell("\n".join((f"So far, {unformed.cause}.", *unformed.log)))
    return unformed.is_new


def _read_status(service: Service) -> ClusterStatus:
    """Read the cluster as ``quorumshift status`` does."""
    health, _, deployment = read_cluster(service.live)
    gaps = {gap.code for gap in health.gaps}
    return ClusterStatus(
        health.nodes or (),
        health.verdict.evidence.healthy if health.verdict else (),
        is_deploying=bool(deployment),
        error=health.error,
        misrouting=health.misrouted,
        routing_error=health.traffic_unchecked,
        needs_recovery=health.quorum is False and RESTORE_UNFINISHED in gaps,
    )
