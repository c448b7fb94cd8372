"""Collects the cluster's warnings for ``status`` and the periodic reconciler, in both modes."""

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import cast

from quorumshift.domain.cluster.abilities import Ability
from quorumshift.domain.cluster.credentials import (
    warn_of_expiry,
    warn_of_replaced_ca,
    warn_of_task_access,
)
from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole
from quorumshift.domain.cluster.server_problems import warn_of_server_problems
from quorumshift.domain.cluster.warnings import (
    ClusterWarning,
    must_keep_copies,
    warn_of_low_space,
    warn_of_missing_checksums,
)
from quorumshift.domain.errors import MissingResource, Transient
from quorumshift.ports.raft import Certificates, HasQuota, RaftControl, TaskChecks


@dataclass(frozen=True, slots=True)
class ClusterWarnings:
    """``certificates`` is ``None`` without TLS, and ``tasks`` unless the nodes have credentials
    and a launcher that can check them. ``is_own_code`` is set for a team's own server, and
    so is ``wants_checksums``, unless it declines backups."""

    raft: RaftControl
    certificates: Certificates | None = None
    tasks: TaskChecks | None = None
    wants_checksums: bool = False
    is_own_code: bool = False

    def find(self, observe: Callable[[], ClusterObservation]) -> tuple[ClusterWarning, ...]:
        """Return the warnings, most urgent first. ``observe`` is only called if a check needs it.
        Raises ``Transient``."""
        has_quota = Ability.REPORT_USAGE in self.raft.abilities
        is_own_code = self.is_own_code or self.wants_checksums
        if not (has_quota or self.certificates or self.tasks or is_own_code):
            return ()
        cluster = observe()
        space = _check_space(cast(HasQuota, self.raft), cluster) if has_quota else ()
        warnings = [*warn_of_server_problems(cluster), *space, *self._check_credentials(cluster)]
        if must_keep_copies(cluster, declines_backups=not self.wants_checksums):
            warnings.append(warn_of_missing_checksums())
        return tuple(warnings)

    def _check_credentials(self, cluster: ClusterObservation) -> Iterator[ClusterWarning]:
        # A member that didn't respond would only delay the result.
        nodes = (node for node in cluster.nodes if node.report or node.role is RaftRole.NON_MEMBER)
        addresses = [node.address for node in nodes if node.task]
        try:
            if self.certificates:
                yield from warn_of_expiry(self.certificates.list_expiries(addresses), cluster.at)
                yield from warn_of_replaced_ca(
                    self.certificates.find_node_of_previous_ca(addresses)
                )
            if self.tasks and not cluster.restore:
                problem = self.tasks.find_access_problem(addresses, requires_reply=False)
                yield from warn_of_task_access(problem)
        except MissingResource, Transient:  # the observation reports an unreadable secret
            return


def _check_space(raft: HasQuota, cluster: ClusterObservation) -> list[ClusterWarning]:
    from quorumshift.domain.reconciler.repair import advise_on_full_database

    usages = raft.fetch_usage([node.address for node in cluster.nodes if node.report])
    return warn_of_low_space(usages, advise_on_full_database(cluster))
