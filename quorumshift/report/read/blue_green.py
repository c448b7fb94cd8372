"""The ``StatusReader`` for a blue/green pipeline."""

from collections.abc import Collection
from dataclasses import replace

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.ecs.service import list_tasks
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover import bad_copies
from quorumshift.domain.reconciler import repair
from quorumshift.domain.reconciler.gaps import ProtectionGap
from quorumshift.domain.recovery.overwrite import STOPPED_BY_RECOVER
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.model.status import Advice, Backups, ClusterHealth, Status
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.nodes import build_node_rows, format_task_counts
from quorumshift.report.read.snapshots import read_snapshot_status
from quorumshift.wiring.deployment import DeploymentWiring


def read_nodes(
    service: LiveService, observation: ClusterObservation, *, deploying: bool
) -> tuple[tuple[NodeRow, ...], str]:
    rows = build_node_rows(observation, service.wiring.policy, deploying=deploying)
    return rows, format_task_counts(observation)


def diagnose(
    service: LiveService, health: ClusterHealth, observation: ClusterObservation, *, deploying: bool
) -> tuple[ClusterHealth, Advice]:
    """Between deployments, check where the traffic goes and whether a node needs repair."""
    if not deploying:
        problem, check_error = check_traffic(service, observation)
        advice = recommend_repair(service, observation)
        health = replace(health, misrouted=problem, traffic_unchecked=check_error, repair=advice)
    learner = bad_copies.find_refusing_learner(observation)
    if learner and learner.colour is Colour.BLUE and observation.has_proven_quorum:
        advice = bad_copies.choose_advice(observation)
        return health, Advice.of(f"{learner.address} refused the leader's snapshot, so {advice}")
    return health, Advice.of("")


def check_traffic(
    service: LiveService, observation: ClusterObservation
) -> tuple[ProtectionGap | None, str]:
    """Return the routing problem between deployments, if any, or why it couldn't be checked."""
    try:
        with readable_errors(service.names):
            return service.wiring.job(DeploymentWiring).routing_check.find_problem(observation), ""
    except ObservationFailed as error:
        return None, f"traffic was not checked: {error}"


def recommend_repair(service: LiveService, observation: ClusterObservation) -> str:
    advice = repair.recommend_repair(observation, service.wiring.dialect, service.wiring.policy)
    return advice or repair.recommend_hotfix(
        observation, service.wiring.policy, lambda: _follows_restore(service)
    )


def _follows_restore(service: LiveService) -> bool:
    """Return whether a restore stopped the last task that has stopped, as far as ECS says."""
    names = service.names
    try:
        with readable_errors(names):
            ecs = service.client("ecs")
            (tasks,) = list_tasks(ecs, names.cluster, [names.service], with_locks=False)
    except ObservationFailed:
        return False
    stopped = (task for task in tasks.stopped if task.get("stoppingAt"))
    last = max(stopped, key=lambda task: task["stoppingAt"], default=None)
    return last is not None and last.get("stoppedReason", "").startswith(STOPPED_BY_RECOVER)


def describe_serving(service: LiveService, healthy: Collection[str] | None) -> tuple[str, str]:
    users = service.wiring.job(DeploymentWiring).traffic_meter.describe(
        has_healthy_voter=healthy is None or bool(healthy)
    )
    return service.wiring.definitions.live(), users


def complete_status(service: LiveService, status: Status) -> Status:
    if not service.configuration.raft.snapshot_days:
        return status
    return replace(status, backups=Backups(read_snapshot_status(service)))
