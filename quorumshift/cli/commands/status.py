"""The read-only commands ``status`` and ``verify``."""

from __future__ import annotations

import argparse
import contextlib
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any

from quorumshift.cli.errors import ExitCode
from quorumshift.cli.service import (
    Service,
    add_options,
    put,
    tell,
    with_service,
)
from quorumshift.domain.errors import ObservationFailed, Transient
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.wrapping import get_page_width

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.domain.deployment.progress import Deployment
    from quorumshift.domain.maintenance.plan import DuePlan
    from quorumshift.report.nodes import NodeRow


_ECR_SECONDS = 3


def add_status(command: Any) -> None:
    """Define ``quorumshift status``."""
    command.description = (
        "Show whether the cluster has a quorum, how many more nodes can fail, and what to do next. "
        "The output also lists each node's vote and lock (ECS task scale-in protection), the "
        "version that is serving, and the state of the deployment. This command is read-only."
    )
    command.epilog = (
        "exit codes: 0 status shown, even if the cluster is unhealthy; 1 some of the status "
        "couldn't be read; 2 bad usage."
    )
    add_options(command)
    command.set_defaults(run=with_service("status", _status))


def _status(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.cli.status_problems import check_formation, check_recipients
    from quorumshift.domain.serialization import to_json
    from quorumshift.report.pages import format_status_page
    from quorumshift.report.status_summary import summarize_status

    hold = service.views.find_hold()
    deployment = _under_way(service)
    cluster, nodes, busy = look_at_cluster(service, deployment)
    if busy:  # a deployment started after we queried the engine
        deployment = service.deployments.describe(busy)
    last = service.executions.latest()
    record = _record(service, last)
    running = record if last is not None and last.running else None
    serving = service.serving(_healthy_tasks(cluster, nodes))
    tags = _tags(service, serving["image"])
    found: dict[str, Any] = {
        "service": service.names.service,
        "environment": service.installed_environment,
        "serving": {**serving, "imageTags": tags or []},
        "deployment": _deployment(service, deployment),
        "execution": running,
        "last": None if running else record,
        "due": to_json(_due(service, nodes)),
        **cluster,
    }
    if tags is None:
        found["missingImage"] = serving["image"]
    if not (deployment or running) and (pending := service.describe_pending_settings()):
        found["pendingSettings"] = pending
    found, nodes = service.views.complete_status(found, nodes, hold)
    found |= summarize_status(found)
    found |= check_formation(service, found, nodes)
    found |= check_recipients(service, found)
    put(
        options.output,
        found,
        lambda: format_status_page(_without_old_advice(found), nodes, get_page_width()),
    )
    return ExitCode.BROKEN if found["trouble"] else ExitCode.OK


def _without_old_advice(status: dict[str, Any]) -> dict[str, Any]:
    """Drop the last execution's advice, which may contradict the advice for the current state."""
    if not (last := status["last"]):
        return status
    return {**status, "last": {**last, "cause": last["cause"].partition(" Next: ")[0]}}


def _tags(service: Service, image: str) -> list[str] | None:
    """Return the tags of an image that only a digest names, or ``None`` if the image is missing.
    The rest of the status must show without ECR."""
    from quorumshift.adapters.aws.account import readable_errors
    from quorumshift.adapters.aws.ecr import fetch_image_tags

    try:
        with readable_errors(service.names):
            return fetch_image_tags(
                service.client("ecr", _ECR_SECONDS), service.account.region, image
            )
    except ObservationFailed as error:
        tell(f"Could not look up the image tags: {error}")
        return []


def _healthy_tasks(found: dict[str, Any], nodes: Sequence[NodeRow]) -> set[str] | None:
    """The tasks of the healthy voters; ``None``: the cluster was not observed."""
    healthy = get_mapping(get_mapping(found, "cluster"), "evidence").get("healthy") or ()
    return {str(one.task) for one in nodes if one.address in healthy} if found["cluster"] else None


def _due(service: Service, nodes: Sequence[NodeRow]) -> DuePlan | None:
    """Return the reconciler's last plan, without the nodes that are gone. The rest of the status
    must show while the guard's table is down."""
    from dataclasses import replace

    from quorumshift.domain.maintenance.plan import MAX_PLAN_AGE_SECONDS

    plan = None
    with contextlib.suppress(Transient):
        plan = next(service.due_plans.newest_first(time.time() - MAX_PLAN_AGE_SECONDS), None)
    if plan is None or not plan.is_recent(time.time()):
        return None
    left = tuple(one for one in plan.nodes if any(row.task == one.task for row in nodes))
    return replace(plan, nodes=left) if left else None


def _under_way(service: Service) -> Deployment | None:
    active = service.deployments.active()
    return service.deployments.describe(active) if active else None


def _record(service: Service, last: Any) -> dict[str, Any] | None:
    from quorumshift.report.record import build_execution_record

    if last is None:
        return None
    return build_execution_record(last, service.executions.read_position(last.id), time.time())


def _deployment(service: Service, deployment: Deployment | None) -> dict[str, Any] | None:
    from quorumshift.domain.deployment.progress import StageStatus
    from quorumshift.domain.serialization import to_json

    if deployment is None:
        return None
    began = [one.name for one in deployment.stages if one.status is not StageStatus.PENDING]
    waits = service.approver.find_pending_pause(deployment.id) if deployment.approve else ""
    return {**to_json(deployment), "stage": began[-1] if began else None, "waits": waits}


def look_at_cluster(
    service: Service, deployment: Deployment | None
) -> tuple[dict[str, Any], tuple[NodeRow, ...], str]:
    """Return the cluster's state, its nodes, and a deployment that has started since the last
    call."""
    from quorumshift.cli.service import Cluster
    from quorumshift.domain.reconciler.gaps import (
        RESTORE_UNFINISHED,
        apply_deployed_lock_minutes,
        find_gaps,
    )
    from quorumshift.domain.serialization import to_json

    try:
        cluster = Cluster(service)
        look = cluster.look((deployment.undoes or deployment.id) if deployment else None)
    except ObservationFailed as error:
        unknown: dict[str, Any] = {"cluster": None, "tasks": "", "nodes": None, "gaps": []}
        return {**unknown, "trouble": str(error)}, (), ""
    seen = look.cluster
    nodes, tasks = service.views.build_node_rows(
        seen, cluster.policy, deploying=bool(deployment or look.busy)
    )
    gaps = find_gaps(seen, apply_deployed_lock_minutes(cluster.policy, look), look.unguarded)
    found: dict[str, Any] = {
        "cluster": to_json(cluster.verdict(seen)),
        "tasks": tasks,
        "nodes": to_json(nodes),
        **service.views.describe_health(seen, gaps),
        "trouble": "",
    }
    if look.warnings:
        found["warnings"] = to_json(look.warnings)
    if not (deployment or look.busy):
        found |= service.views.diagnose(seen)
    if seen.restore:  # any other advice would be about what the restore does on purpose
        found["cluster"]["reasons"] = [f"{seen.restore.cause}."]
        found.pop("nextCommand", None)
        found["next"] = seen.restore.advice
        for gap in found["gaps"]:
            if gap["code"] == RESTORE_UNFINISHED:
                gap["fix"] = seen.restore.advice
        if seen.restore.blocks_writes:
            found["quorum"] = False
    return found, nodes, look.busy


def add_verify(command: Any) -> None:
    """Define ``quorumshift verify``."""
    command.description = (
        "Check whether the cluster is healthy enough to deploy, using the same rules as a "
        "deployment. The cluster must be healthy in two polls, raft.stabilisation_seconds apart, "
        "and able to tolerate as many node failures as your configuration requires. The command "
        "waits if a leader election is in progress, and changes nothing."
    )
    command.epilog = (
        "exit codes: 0 healthy; 1 couldn't determine the cluster's health; 2 bad usage; 4 "
        "unhealthy, so a deployment would be refused; 130 interrupted."
    )
    add_options(command)
    command.set_defaults(run=with_service("verify", _verify))


def _verify(service: Service, options: argparse.Namespace) -> int:
    from quorumshift.adapters.clock import SystemClock
    from quorumshift.cli.service import Cluster
    from quorumshift.domain.cluster.health import Decision
    from quorumshift.domain.serialization import to_json
    from quorumshift.report.pages import format_verdict
    from quorumshift.usecases.observer import HealthWait

    cluster = Cluster(service)
    seconds = cluster.policy.stabilisation_seconds
    polls = []

    def look(deployment: str | None) -> ClusterObservation:
        polls.append(cluster.look(deployment))
        if len(polls) == 1:
            tell(f"Checking the cluster twice, {seconds:g} s apart...")
        return polls[-1].cluster

    settling = HealthWait(look, cluster.dialect.limited_contract, SystemClock(), cluster.policy)
    verdict = settling.wait_until_whole(
        None, lambda _: service.observe.observe(None, compare=True).copies
    ).verdict
    busy = polls[-1].busy
    document = {**to_json(verdict), "busy": busy}
    held = bool(busy and service.views.find_hold())
    names = _names(service, polls[-1].cluster) if options.output == "text" else {}
    repair = service.views.recommend_repair(polls[-1].cluster)
    put(
        options.output,
        document,
        lambda: format_verdict(verdict, busy, held=held, names=names, repair=repair),
    )
    return ExitCode.OK if verdict.decision is Decision.PROCEED else ExitCode.REFUSED


def _names(service: Service, seen: ClusterObservation) -> dict[str, str]:
    """Return address → name. The verdict needs only Lambda, so it must show without ECS."""
    from quorumshift.adapters.aws.account import readable_errors

    try:
        with readable_errors(service.names):
            return service.views.read_node_names(seen)
    except ObservationFailed as error:
        tell(f"Could not look up the node names: {error}")
        return {}
