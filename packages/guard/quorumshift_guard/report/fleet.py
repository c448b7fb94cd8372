"""Observes a guarded cluster and predicts its rolling deployments, for several commands.

The *fleet* is the set of ECS services that run the cluster's nodes.
"""

import math
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace
from typing import TYPE_CHECKING

from quorumshift.adapters.aws.table import NoTable, TableDenied
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.naming import build_node_names, match_absent_members_to_services
from quorumshift.domain.cluster.observation import ClusterObservation, Node, RaftRole
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.identity import Identity
from quorumshift.domain.reconciler.gaps import ProtectionGap, apply_deployed_lock_minutes
from quorumshift.report.model.forecast import TASK_MINUTES, DurationEstimate, PlanPreview
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.read.live_service import LiveService
from quorumshift_guard.aws.alerts import build_gap_for_error
from quorumshift_guard.aws.store import STATE
from quorumshift_guard.decisions.identity import find_unguarded_voters
from quorumshift_guard.decisions.problem_nodes import find_hung_nodes
from quorumshift_guard.model.observation import GuardSettings, Observation
from quorumshift_guard.model.services import ServiceTasks
from quorumshift_guard.model.unlocking import mark_unlocked
from quorumshift_guard.report.access import get_deployments, get_reader
from quorumshift_guard.report.rolling_simulation import (
    preview_rolling_deployment,
    simulate_deployment,
)
from quorumshift_guard.service_requirements import build_guard_settings

if TYPE_CHECKING:
    from quorumshift_guard.deployments import RollingDeployments

_MAX_OBSERVATION_ATTEMPTS = 3


@dataclass(frozen=True, slots=True)
class FleetState:
    """An observation of the cluster, and the ECS services that run its tasks."""

    cluster: ClusterObservation
    services: tuple[ServiceTasks, ...]
    busy: str
    """The ID of the deployment in progress, or an empty string."""
    policy: Policy
    """The policy, with the lock duration that the deployed Lambda functions use."""

    @property
    def tasks(self) -> dict[str, Collection[str]]:
        """The tasks of each ECS service, by service name."""
        return {service.name: service.tasks for service in self.services}


def observe_fleet(service: LiveService) -> FleetState:
    """Observe the nodes through the guard's Lambda function, and list their tasks in ECS.

    Tasks can start or stop between the two reads, so both are repeated until they agree. Raises
    ``ObservationFailed``.
    """
    for _ in range(_MAX_OBSERVATION_ATTEMPTS):
        state = service.look()
        services = get_reader(service).services()
        tasks = {node.task for node in state.cluster.nodes if node.task}
        if tasks == {task for ecs_service in services for task in ecs_service.tasks}:
            return FleetState(
                state.cluster,
                services,
                state.busy,
                apply_deployed_lock_minutes(service.wiring.policy, state),
            )
    raise ObservationFailed("tasks started or stopped during the cluster check; try again")


def build_guard_inputs(
    service: LiveService, cluster: ClusterObservation, service_tasks: Sequence[ServiceTasks]
) -> tuple[Observation, GuardSettings]:
    """Build the observation and settings that the guard's decision functions take.

    This adds the ECS services, the guard's stored state and any ``quorumshift unlock`` to
    ``cluster``, so that a command reaches the same conclusions as the guard.
    """
    deployments = get_deployments(service)
    settings = service.settings
    services = deployments.fleet.read_services_with_tasks()
    state = deployments.read_full_state(services).with_unlock_tags(services, cluster.at)
    if unlock := state.get_active_unlock(cluster.at):
        service_tasks = mark_unlocked(unlock, service_tasks)
    # These voters run outside the guarded services. An empty `Identity` expects no known members.
    unguarded_voters = find_unguarded_voters(
        cluster, Identity(), services, managed=settings.manages_members
    )
    analysis = analyse_cluster(cluster, service.wiring.dialect, service.wiring.policy)
    observation = Observation(
        analysis, services, tuple(service_tasks), state, outsiders=unguarded_voters
    )
    return observation, build_guard_settings(settings)


def list_hung_nodes(service: LiveService, state: FleetState) -> Sequence[Node]:
    """Return the nodes that are hung and can be stopped at once."""
    if all(node.report and node.report.leader for node in state.cluster.nodes):
        return ()
    return find_hung_nodes(*build_guard_inputs(service, state.cluster, state.services))


def find_table_gap(deployments: RollingDeployments) -> ProtectionGap | None:
    """Return the problem to report if the guard's DynamoDB table is missing or unavailable.

    Denied access isn't reported, because the caller's permissions say nothing about the guard's.
    """
    try:
        deployments.store.table.get(STATE)  # only tests whether the table can be read
    except TableDenied:
        return None
    except NoTable as error:
        return build_gap_for_error(error, deployments.settings)
    except Transient as error:
        if deployments.settings.observe_only:  # this mode never blocks a deployment
            return build_gap_for_error(error, deployments.settings)
        return replace(
            build_gap_for_error(error, deployments.settings),
            cause=f"New deployments are blocked because {error}",
        )
    return None


def predict_deployment(
    service: LiveService,
    state: FleetState,
    deployed_services: Collection[str],
    *,
    bakes: bool = False,
) -> PlanPreview:
    """Predict the node replacements that would follow if these ECS services were deployed now."""
    return preview_rolling_deployment(
        state.cluster,
        simulate_deployment(state.services, deployed_services),
        service.wiring.dialect,
        state.policy,
        managed=service.settings.manages_members,
        under_way=bool(state.busy),
        bake_seconds=service.settings.node_bake_seconds if bakes else 0,
    )


def estimate_deployment_time(service: LiveService) -> DurationEstimate:
    """Estimate how long the next deployment will take. This queries only ECS, not the nodes.

    With managed membership, new tasks start in batches as large as ``maximumPercent`` allows. With
    static membership a replacement can't start early, so they start one at a time.
    """
    settings, services = service.settings, get_deployments(service).fleet.read_services()
    node_count = sum(int(each.described["desiredCount"]) for each in services)
    spare_tasks = sum(each.spare_tasks for each in services) if settings.manages_members else 0
    wait_minutes = (
        settings.node_bake_seconds + node_count * settings.policy.stabilisation_seconds
    ) / 60
    start_batches = math.ceil(node_count / max(1, spare_tasks))
    return DurationEstimate(
        minutes=math.ceil(wait_minutes + start_batches * TASK_MINUTES),
        timeout_minutes=2 * math.ceil(wait_minutes + node_count * TASK_MINUTES),
        needs_approval=bool(settings.approve),
    )


def add_service_details(
    service: LiveService, services: Sequence[ServiceTasks], rows: Sequence[NodeRow]
) -> tuple[NodeRow, ...]:
    """Return the rows with each node's ECS service, revision and display name filled in.

    A node that has its own service is named after that service, and any other after its task ID.
    """
    service_by_task = {
        task: ecs_service.name for ecs_service in services for task in ecs_service.tasks
    }
    revisions = service.wiring.service.revisions()
    task_by_address = {row.address: row.task for row in rows}
    own_service_by_task = {
        task: ecs_service.name
        for ecs_service in services
        if service.settings.services and ecs_service.desired <= 1
        for task in ecs_service.tasks
    }
    names = build_node_names(task_by_address, own_service_by_task)
    # With static membership, a voter without a task belongs to a service that has no voting task.
    voters = [row for row in rows if row.standing is RaftRole.VOTER]
    voters_without_task = [row.address for row in voters if not row.task]
    services_with_voter = {service_by_task.get(str(row.task)) for row in voters}
    services_without_voter = {*service.settings.services} - services_with_voter
    inferred_services = (
        {}
        if service.settings.manages_members
        else match_absent_members_to_services(voters_without_task, services_without_voter)
    )
    names |= inferred_services
    # A service that has a task is shown in that task's row instead.
    inferred_services = {
        address: name
        for address, name in inferred_services.items()
        if name not in service_by_task.values()
    }
    named_rows = (
        replace(row, stable_name=names[row.address], service=inferred_services.get(row.address, ""))
        for row in rows
    )
    return tuple(
        replace(
            row, service=service_by_task[row.task], revision=arn_suffix(revisions.get(row.address))
        )
        if row.task in service_by_task
        else row
        for row in named_rows
    )
