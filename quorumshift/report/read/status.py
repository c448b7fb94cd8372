"""Reads the document of ``status``. An optional detail that can't be read never hides the rest."""

import contextlib
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import NamedTuple

from quorumshift.adapters.aws.account import readable_errors
from quorumshift.adapters.aws.alarms import AlarmConfiguration, read_alarm_states
from quorumshift.adapters.aws.ecr import fetch_image_tags
from quorumshift.adapters.aws.formation import Unformed, find_unformed, has_cluster_run
from quorumshift.adapters.aws.sns import count_subscriptions
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.cluster.warnings import HALTED
from quorumshift.domain.deployment.progress import Deployment, StageStatus
from quorumshift.domain.errors import ObservationFailed, QuorumshiftError, Transient
from quorumshift.domain.maintenance.plan import MAX_PLAN_AGE_SECONDS, DuePlan
from quorumshift.domain.reconciler.bootstrap import ALL_MEMBERS_LOST
from quorumshift.domain.reconciler.gaps import (
    MEMBERSHIP_UNKNOWN,
    QUORUM_LOST,
    RESTORE_UNFINISHED,
    ProtectionGap,
    apply_deployed_lock_minutes,
    find_gaps,
)
from quorumshift.report.model.nodes import NodeRow
from quorumshift.report.model.status import ActiveDeployment, Advice, ClusterHealth, Serving, Status
from quorumshift.report.read.advice import NOTHING, advise_on_alarms, choose_advice
from quorumshift.report.read.live_service import LiveService
from quorumshift.report.read.modes import choose_status_reader
from quorumshift.report.read.record import fetch_record
from quorumshift.usecases.deployment.stack_settings import MAX_REVISIONS_FOR_ADVICE, StackSettings
from quorumshift.wiring.deployment import DeploymentWiring
from quorumshift.wiring.repairs import RepairWiring

_READ_SECONDS = 3
"""The rest of the status must not wait for an AWS service that is down."""


class ClusterReading(NamedTuple):
    """``busy`` is the ID of a running deployment that the caller didn't know about, or empty."""

    health: ClusterHealth
    advice: Advice
    busy: str


def read_status(service: LiveService) -> Status:
    reader = choose_status_reader(service)
    active = service.wiring.deployments.active()
    deployment = service.wiring.deployments.describe(active) if active else None
    health, advice, busy = read_cluster(service, deployment)
    if busy:  # a deployment started after we queried the engine
        deployment = service.wiring.deployments.describe(busy)
    running = last = None
    if latest := service.wiring.executions.latest():
        record = fetch_record(service.wiring.executions, latest)
        running, last = (record, None) if latest.running else (None, record)
    revision, users = reader.describe_serving(service, _list_healthy_tasks(health))
    if any(warning.code.startswith(HALTED) for warning in health.warnings):
        users = f"{users.rstrip('.')}, but the cluster has halted, so every request is refused"
    image = revision and service.wiring.definitions.image(revision)
    tags = _read_image_tags(service, image)
    status = Status(
        service=service.names.service,
        environment=service.installed_environment,
        address=service.configuration.https_address,
        serving=Serving(revision, image, users, tuple(tags or ())),
        deployment=_read_stage(service, deployment) if deployment else None,
        execution=running,
        last=last,
        due=_read_due_plan(service, health.nodes or ()),
        health=health,
        advice=advice,
        missing_image=image if tags is None else "",
        pending_settings="" if deployment or running else describe_pending_settings(service),
    )
    status = reader.complete_status(service, status)
    if not status.advice.text:
        status = replace(status, advice=Advice.of(choose_advice(status)))
    for check in (check_total_loss, check_formation, check_alarms, check_recipients):
        status = check(service, status)
    return status


def read_cluster(service: LiveService, deployment: Deployment | None = None) -> ClusterReading:
    """Observe the cluster, and report a failure to do so in the result's ``error``."""
    try:
        state = service.look((deployment.undoes or deployment.id) if deployment else None)
    except ObservationFailed as error:
        health = ClusterHealth(
            quorum=None,
            tolerance=None,
            verdict=None,
            tasks="",
            nodes=None,
            gaps=(),
            error=str(error),
        )
        return ClusterReading(health, Advice.of(""), "")
    reader, observation = choose_status_reader(service), state.cluster
    deploying = bool(deployment or state.busy)
    nodes, tasks = reader.read_nodes(service, observation, deploying=deploying)
    verdict = service.verdict(observation)
    tolerance = verdict.evidence.tolerance
    has_quorum = verdict.evidence.leader and tolerance is not None and tolerance >= 0
    policy = apply_deployed_lock_minutes(service.wiring.policy, state)
    health = ClusterHealth(
        quorum=True if has_quorum else None,
        tolerance=tolerance if has_quorum else None,
        verdict=verdict,
        tasks=tasks,
        nodes=nodes,
        gaps=tuple(find_gaps(observation, policy, state.unguarded)),
        error="",
        warnings=state.warnings,
        no_data=state.no_data,
    )
    health, advice = reader.diagnose(service, health, observation, deploying=deploying)
    restore = observation.restore
    if (restore and restore.blocks_writes) or any(gap.code == QUORUM_LOST for gap in health.gaps):
        health = health.without_quorum()
    if restore:  # any other advice would be about what the restore does on purpose
        advice = Advice.of(restore.advice)
        gaps = tuple(
            replace(gap, fix=restore.advice) if gap.code == RESTORE_UNFINISHED else gap
            for gap in health.gaps
        )
        verdict = replace(verdict, reasons=(f"{restore.cause}.",))
        health = replace(health, verdict=verdict, gaps=gaps)
    return ClusterReading(health, advice, state.busy)


def _list_healthy_tasks(health: ClusterHealth) -> set[str] | None:
    """Return the tasks of the healthy voters, or ``None`` if the cluster wasn't observed."""
    if health.verdict is None:
        return None
    healthy = health.verdict.evidence.healthy
    return {str(row.task) for row in health.nodes or () if row.address in healthy}


def _read_image_tags(service: LiveService, image: str) -> list[str] | None:
    """Return the tags of an image that only a digest names, or ``None`` if the image is missing."""
    try:
        with readable_errors(service.names):
            ecr = service.client("ecr", _READ_SECONDS)
            return fetch_image_tags(ecr, service.account.region, image)
    except ObservationFailed as error:
        service.warn(f"Could not look up the image tags: {error}")
        return []


def _read_stage(service: LiveService, deployment: Deployment) -> ActiveDeployment:
    begun = [stage.name for stage in deployment.stages if stage.status is not StageStatus.PENDING]
    deploying = service.wiring.job(DeploymentWiring)
    waits = deploying.approver.find_pending_pause(deployment.id) if deployment.approve else ""
    return ActiveDeployment(deployment, begun[-1] if begun else None, waits)


def _read_due_plan(service: LiveService, nodes: Sequence[NodeRow]) -> DuePlan | None:
    """Return the reconciler's last plan, without the nodes that are gone."""
    plan = None
    with contextlib.suppress(Transient):
        plans = service.wiring.job(RepairWiring).due_plans
        plan = next(plans.newest_first(time.time() - MAX_PLAN_AGE_SECONDS), None)
    if plan is None or not plan.is_recent(time.time()):
        return None
    remaining = tuple(due for due in plan.nodes if any(row.task == due.task for row in nodes))
    return replace(plan, nodes=remaining) if remaining else None


def describe_pending_settings(service: LiveService) -> str:
    """Describe the task settings that a stack update left pending. A failure is only a warning."""
    if service.configuration.adopt.service:
        return ""
    try:
        with readable_errors(service.names):
            live = service.wiring.definitions.live()
            stack = StackSettings(service.wiring.definitions, live, MAX_REVISIONS_FOR_ADVICE)
            return stack.describe_pending()
    except QuorumshiftError as error:
        service.warn(f"Could not check for pending settings: {error}")
        return ""


def check_alarms(service: LiveService, status: Status) -> Status:
    """Add the alarms, including any that a deployment ignores or that are off in the engine."""
    configuration = service.configuration
    ours = service.names.alarms if configuration.is_blue_green else ()
    context = service.wiring.context._replace(
        client=lambda name: service.client(name, _READ_SECONDS)
    )
    try:
        with readable_errors(service.names):
            alarms = service.wiring.engine.alarms(context).describe()
            names = {*ours, *configuration.alarms.own, *(alarm.name for alarm in alarms)}
            if names != {alarm.name for alarm in alarms if not alarm.off}:
                everything = AlarmConfiguration(tuple(sorted(names)), off=False)
                alarms = read_alarm_states(context.client("cloudwatch"), everything)
        status = replace(status, alarms=tuple(alarms))
    except ObservationFailed as error:
        status = replace(status, alarms_unchecked=str(error))
    return replace(status, advice=advise_on_alarms(status))


def check_total_loss(service: LiveService, status: Status) -> Status:
    """Report the loss of every member as the alert does, instead of suspecting the network."""
    health = status.health
    if not health.no_data or not has_cluster_run(
        lambda name: service.client(name, _READ_SECONDS), service.configuration
    ):
        return status
    fix = "run `quorumshift recover`, which asks before making changes"
    doubts = [gap for gap in health.gaps if gap.code == MEMBERSHIP_UNKNOWN]
    gaps = (
        ProtectionGap(QUORUM_LOST, ALL_MEMBERS_LOST, fix),
        *(gap for gap in health.gaps if gap not in doubts),
    )
    verdict = health.verdict and replace(health.verdict, reasons=(f"{ALL_MEMBERS_LOST}.",))
    # Other advice stays, because `recover` can't work until the tasks start, for example.
    advice = Advice.of(fix) if doubts and not status.execution else status.advice
    health = replace(health.without_quorum(), gaps=gaps, verdict=verdict)
    return replace(status, health=health, advice=advice)


def check_recipients(service: LiveService, status: Status) -> Status:
    """Report a topic without a confirmed subscriber. The advice for any other problem comes first.

    Outside production, that is a problem only if someone is meant to be subscribed.
    """
    configuration, topic = service.configuration, service.names.topic
    notifications = configuration.notifications
    try:
        with readable_errors(service.names):
            sns = service.client("sns", _READ_SECONDS)
            confirmed, pending, left = count_subscriptions(sns, service.account.arn("sns", topic))
    except ObservationFailed as error:
        return replace(status, alerts=f"cannot tell whether anyone receives them: {error}")
    is_wanted = pending or left or notifications.email or notifications.slack_secret
    if confirmed or not (is_wanted or configuration.environment.is_kept):
        return status
    if pending:
        fix = f"follow the link that SNS sent to {notifications.email or 'the subscriber'}"
    elif left:
        fix = f"subscribe to the SNS topic {topic} again (its recipient has unsubscribed)"
    elif is_wanted or notifications.topic:  # SNS deletes a subscription that nobody confirms
        fix = f"subscribe to the SNS topic {topic}"
    else:
        fix = "set notifications.email, and update the stacks"
    if status.advice.text == NOTHING:
        status = replace(status, advice=Advice(f"{fix}, so that alerts reach someone", None))
    alerts = f"NO ONE receives them: the topic {topic} has no confirmed subscriber"
    return replace(status, alerts=alerts)


def check_formation(service: LiveService, status: Status) -> Status:
    """Add the logs of tasks that have no cluster. If they never had one, the usual advice about the
    network and about ``recover`` would be misleading, so replace it."""
    if (unformed := read_unformed(service, status.health.nodes or ())) is None:
        return status
    status = replace(status, task_logs=unformed.log)
    if not unformed.is_new:
        return status
    advice = "read the tasks' logs (see below). If they show no error, run `quorumshift doctor`"
    cause = unformed.cause.capitalize()
    gaps = tuple(
        replace(gap, cause=cause, fix=advice) if gap.code == MEMBERSHIP_UNKNOWN else gap
        for gap in status.health.gaps
    )
    return replace(status, health=replace(status.health, gaps=gaps), advice=Advice.of(advice))


def read_unformed(service: LiveService, nodes: Sequence[NodeRow]) -> Unformed | None:
    """Read the tasks' logs, if none of these nodes is a member of a cluster."""
    if any(node.standing is not RaftRole.NON_MEMBER for node in nodes):
        return None
    tasks = [node.task for node in nodes if node.task]
    return find_unformed(
        lambda name: service.client(name, _READ_SECONDS), service.configuration, tasks
    )
