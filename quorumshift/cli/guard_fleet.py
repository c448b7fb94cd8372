"""What several commands need of a service that is deployed one node at a time."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING, cast

from quorumshift.adapters.aws.table import NoTable, TableDenied
from quorumshift.cli.service import Cluster, Service
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import services_of_absent, stable_names
from quorumshift.domain.cluster.observation import ClusterObservation, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.handover.cluster_analysis import derive_facts
from quorumshift.domain.recovery.gaps import ProtectionGap, as_deployed
from quorumshift.guard.aws.alerts import gap_of_error
from quorumshift.guard.aws.store import STATE
from quorumshift.guard.decisions.identity import outsiders
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.observation import GuardSettings, Observation
from quorumshift.guard.model.services import ServiceTasks
from quorumshift.guard.service_requirements import limits_of
from quorumshift.ports.deployments import NodeByNode
from quorumshift.report.duration import Estimate, estimate
from quorumshift.report.forecast import PlanPreview
from quorumshift.report.guard_plan import outdating, preview_nodes
from quorumshift.report.nodes import NodeRow

if TYPE_CHECKING:
    from quorumshift.guard.deployments import RollingDeployments

_TRIES = 3


@dataclass(frozen=True, slots=True)
class FleetState:
    """The cluster, and the services of its tasks. ``busy``: the deployment under way, or empty."""

    seen: ClusterObservation
    services: tuple[ServiceTasks, ...]
    busy: str
    policy: Policy
    """As the deployed functions have it."""

    @property
    def tasks(self) -> dict[str, Collection[str]]:
        """The name of each service → its tasks."""
        return {service.name: service.tasks for service in self.services}


def reader_of(service: Service) -> NodeByNode:
    """Return what reads the guard's state. The service's engine must be the guard's."""
    return cast("NodeByNode", service.node_by_node)


def observe_fleet(service: Service) -> FleetState:
    """A function observes the nodes, and this machine lists the tasks. Both are repeated until
    they agree. Raises ``ObservationFailed``."""
    cluster = Cluster(service)
    for _ in range(_TRIES):
        look, services = cluster.look(None), reader_of(service).services()
        tasks = {node.task for node in look.cluster.nodes if node.task}
        if tasks == {task for one in services for task in one.tasks}:
            return FleetState(look.cluster, services, look.busy, as_deployed(cluster.policy, look))
    raise ObservationFailed("tasks started or stopped during the cluster check; try again")


def as_the_guard_sees(
    service: Service, cluster: ClusterObservation, each: Sequence[ServiceTasks]
) -> tuple[Observation, GuardSettings]:
    """Complete an observation of the nodes, so that a command can ask the guard's decisions."""
    deployments, settings = cast("RollingDeployments", service.deployments), service.settings
    services, judge = deployments.fleet.survey(), Cluster(service)
    state = deployments.known(services).with_unlock_tags(services, cluster.at)
    if unlock := state.unlocked(cluster.at):
        each = unlock.mark_tasks(each)
    outside = outsiders(cluster, Identity(), services, managed=settings.manages_members)
    facts = derive_facts(cluster, judge.dialect, judge.policy)
    seen = Observation(facts, services, tuple(each), state, outsiders=outside)
    return seen, limits_of(settings)


def gap_of_table(deployments: RollingDeployments) -> ProtectionGap | None:
    """Return the gap of a guard whose table does not answer. That it denies this caller says
    nothing about the guard."""
    try:
        deployments.store.table.get(STATE)
    except TableDenied:
        return None
    except NoTable as error:
        return gap_of_error(error, deployments.settings)
    except Transient as error:
        if deployments.settings.observe_only:
            return gap_of_error(error, deployments.settings)
        return replace(
            gap_of_error(error, deployments.settings),
            cause=f"New deployments are blocked because {error}",
        )
    return None


def predict(
    service: Service, state: FleetState, deployed: Collection[str], *, bakes: bool = False
) -> PlanPreview:
    """Plan what follows if the services with these names are deployed now."""
    cluster, managed = Cluster(service), service.settings.manages_members
    services = outdating(state.services, deployed)
    dialect, policy, busy = cluster.dialect, state.policy, bool(state.busy)
    return preview_nodes(
        state.seen,
        services,
        dialect,
        policy,
        managed=managed,
        under_way=busy,
        bake_seconds=service.settings.node_bake_seconds if bakes else 0,
    )


def estimate_for(service: Service) -> Estimate:
    """Estimate how long the next deployment takes. Only ECS is asked."""
    deployments = cast("RollingDeployments", service.deployments)
    return estimate(service.settings, deployments.fleet.services())


def with_services(
    service: Service, services: Sequence[ServiceTasks], rows: Sequence[NodeRow]
) -> tuple[NodeRow, ...]:
    """Add to each node its service and its revision, and give it a name that stays its own."""
    owners = {task: one.name for one in services for task in one.tasks}
    revisions = service.service.revisions()
    tasks = {row.address: row.task for row in rows}
    own = (one for one in services if service.settings.services and one.desired <= 1)
    names = stable_names(tasks, {task: one.name for one in own for task in one.tasks})
    voters = [row for row in rows if row.standing is RaftRole.VOTER]
    absent = [row.address for row in voters if not row.task]
    others = {*service.settings.services} - {owners.get(str(row.task)) for row in voters}
    homes = {} if service.settings.manages_members else services_of_absent(absent, others)
    names |= homes
    homes = {at: one for at, one in homes.items() if one not in owners.values()}
    named = (
        replace(row, stable_name=names[row.address], service=homes.get(row.address, ""))
        for row in rows
    )
    return tuple(
        replace(row, service=owners[row.task], revision=arn_suffix(revisions.get(row.address)))
        if row.task in owners
        else row
        for row in named
    )
