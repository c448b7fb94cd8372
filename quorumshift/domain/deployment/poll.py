"""Decides after each poll whether a deployment continues, has succeeded, has failed, or must be
stopped. Also builds the metrics that each poll publishes."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, ClassVar

from quorumshift.domain.cluster.degraded import suggest_override
from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.analysis import METRICS, Analysis
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_MINUTES,
    TRAFFIC,
    approval_of,
    is_unsafe_to_stop,
)
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.checks import BETWEEN_STEPS, refused_by_own
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    DeploymentStatus,
    EndedBy,
    HookResult,
    StageStatus,
    TaskFailure,
)
from quorumshift.domain.deployment.stop_records import CONTINUE, find_stop
from quorumshift.domain.deployment.traffic_shift import CHECK_RULES, UNSHIFTED
from quorumshift.domain.serialization import stored_as

REPLACED = "ReplacedByAnother"
"""The error of a deployment that another one has superseded."""
AWS_UNAVAILABLE = "Deploy again when AWS has recovered (see https://health.aws.amazon.com)."
GRACE_SECONDS = 60
"""Seconds that the engine gets to act on an alarm or a failed hook by itself."""
ALARM_OVERRIDE = (
    "--ignore-firing-alarms (ignore-firing-alarms in the GitHub action, ignoreFiringAlarms in a "
    "request)"
)
_AFTER_HOOK = {
    "BeforeInstall": "No new tasks were started, so you can deploy the same image again.",
    HANDOVER_STAGE: "Check the logs of the Raft leader and the green tasks to see why the "
    "handover failed, then deploy again.",
}


@dataclass(frozen=True, slots=True)
class OngoingProblem:
    """A problem that every poll has observed since it first appeared.

    ``what``: the failed hook, the alarm, the cluster, or the pending approval.
    ``waited``: the seconds that the state machine had waited when it first appeared.
    ``at``: when it first appeared, in epoch seconds.
    """

    what: str
    waited: int
    at: float


class DeploymentDecision(StrEnum):
    """What follows a poll. ``DANGER``: the deployment still runs, and must be stopped. ``FAILED``:
    it has ended by itself."""

    WAIT = "wait"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    DANGER = "danger"


@dataclass(frozen=True, slots=True)
class DeploymentAssessment:
    """The conclusion from one poll.

    ``decision``: what happens next.
    ``error``: the error name, which workflows and programs read.
    ``cause``: what was observed.
    ``advice``: what the operator should do.
    """

    decision: DeploymentDecision
    error: str = ""
    cause: str = ""
    advice: str = ""


@dataclass(frozen=True, slots=True)
class DeploymentObservation:
    """Everything known of a deployment at one time.

    ``at``: epoch seconds.
    ``waited``: seconds that the state machine has spent in its waits. They are counted instead of
    reading a clock, so a slow function does not use up the deadline.
    ``deadline``: the most that ``waited`` may become.
    ``deployment``: as the engine reports it.
    ``alarms``: those of the deployment group.
    ``failures``: green tasks that stopped.
    ``checks``: the results of the hooks so far.
    ``cluster``: the Raft cluster, ``None`` if it was not observed.
    ``verdict``: whether that cluster is healthy.
    ``ongoing_problems``: problems that persist.
    ``assessment``: the assessment.
    ``aws_error``: why AWS was unreachable this time. If it is not empty, everything except ``at`` and
    ``waited`` is from the poll before.
    ``missed``: how many polls have failed so far (``domain/deployment/budgets.py``).
    ``early``: how many polls came before their time, because of an event.
    ``renewed``: ``waited`` when the vote locks were last renewed.
    ``analysis``: of the metrics, while the team's checks compare some.
    """

    at: float
    waited: int
    deadline: int
    deployment: Deployment = field(metadata=stored_as("rollout"))
    alarms: tuple[Alarm, ...] = ()
    failures: tuple[TaskFailure, ...] = ()
    checks: tuple[HookResult, ...] = ()
    cluster: ClusterObservation | None = None
    verdict: Verdict | None = None
    ongoing_problems: tuple[OngoingProblem, ...] = field(default=(), metadata=stored_as("worries"))
    assessment: DeploymentAssessment | None = field(default=None, metadata=stored_as("meaning"))
    aws_error: str = field(default="", metadata=stored_as("unseen"))
    missed: int = 0
    renewed: int = 0
    analysis: Analysis | None = None
    early: int = 0
    new_tasks: ClassVar[str] = "green"
    """The word for the tasks of the new version."""
    about_alarms: ClassVar[str] = (
        " An alarm's name identifies the target group, not the version: either version can run in "
        "either group."
    )

    def special_ending(self) -> DeploymentAssessment | None:
        """Return why the deployment has ended, if only this sort of deployment ends that way."""
        if not self.deployment.replaced_by:
            return None
        return DeploymentAssessment(
            DeploymentDecision.FAILED,
            REPLACED,
            f"deployment {self.deployment.replaced_by}, which quorumshift did not start, "
            f"superseded this one ({where_it_is(self)})",
            "Find out who started that deployment. Deploy again when `quorumshift status` shows "
            "that it has finished.",
        )


def interpret(
    fresh: DeploymentObservation, previous: DeploymentObservation | None, policy: Policy
) -> DeploymentObservation:
    """Add to ``fresh`` the problems that persist since the previous poll, and the assessment."""
    before = {problem.what: problem for problem in previous.ongoing_problems} if previous else {}
    worries = tuple(
        before.get(what, OngoingProblem(what, fresh.waited, fresh.at)) for what in _worries(fresh)
    )
    carried = replace(fresh, ongoing_problems=worries)
    return replace(carried, assessment=assess_deployment(carried, policy))


def assess_deployment(seen: DeploymentObservation, policy: Policy) -> DeploymentAssessment:
    """Decide what follows from an observation. Never raises.

    If AWS did not respond, the decision is to wait: a stale observation decides nothing. Once blue
    is stopping, or cannot take its votes back, only the deadline stops the deployment.
    """
    if seen.aws_error:
        return _late(seen) or DeploymentAssessment(DeploymentDecision.WAIT)
    if seen.deployment.progress is DeploymentStatus.SUCCEEDED:
        return DeploymentAssessment(DeploymentDecision.SUCCEEDED)
    if seen.deployment.progress is DeploymentStatus.RUNNING:
        final = is_unsafe_to_stop(seen.deployment, seen.cluster)
        found = _late(seen) if final else _danger(seen, policy)
        return found or DeploymentAssessment(DeploymentDecision.WAIT)
    if seen.deployment.ended_by is EndedBy.ALARM:
        return _with_override(_ending(seen), seen, policy)
    return _ending(seen)


def _with_override(
    found: DeploymentAssessment, seen: DeploymentObservation, policy: Policy
) -> DeploymentAssessment:
    """Recommend ``allowDegraded`` if the old nodes are degraded, and this deployment lacked it."""
    is_blue_green = type(seen) is DeploymentObservation
    if seen.deployment.allows_degraded or not is_blue_green:
        return found
    return replace(found, advice=suggest_override(found.advice, seen.cluster, policy))


def failure_limit(desired: int) -> int:
    """How many green tasks may stop before the deployment is stopped: half of them, but at least
    three. The circuit breaker of Amazon ECS counts the same way. CodeDeploy itself would wait an
    hour."""
    return max(3, math.ceil(desired / 2))


def first_fault(seen: DeploymentObservation) -> DeploymentAssessment | None:
    """Why the new version is bad, for an engine that leaves all judgement to the poll."""
    if len(seen.failures) >= failure_limit(seen.cluster.desired if seen.cluster else 0):
        return _tasks_do_not_start(seen)
    if refused := [check for check in seen.checks if check.refused]:
        return _check_failed(refused[0])
    return _alarm(seen) if any(alarm.firing for alarm in seen.alarms) else None


def _danger(seen: DeploymentObservation, policy: Policy) -> DeploymentAssessment | None:
    desired = seen.cluster.desired if seen.cluster else 0
    if len(seen.failures) >= failure_limit(desired):
        return _tasks_do_not_start(seen)
    worries = {problem.what: problem for problem in seen.ongoing_problems}
    for check in seen.checks:
        problem = worries.get(f"check {check.name}")
        # The engine knows nothing of what a poll found.
        grace = 0 if check.name in (BETWEEN_STEPS, METRICS) else GRACE_SECONDS
        if problem and seen.waited - problem.waited >= grace:
            return _check_failed(check)
    # In these two cases the engine may not be watching the alarms, so don't wait for it.
    # The second includes allowDegraded (see ``mark_for``).
    is_up_to_us = seen.deployment.irreversible or seen.deployment.ignored_alarm_ids
    grace = 0 if is_up_to_us else GRACE_SECONDS
    for alarm in seen.alarms:
        problem = worries.get(f"alarm {alarm.name}")
        if problem and seen.waited - problem.waited >= grace:
            return _with_override(_alarm(seen), seen, policy)
    if (problem := worries.get("cluster")) and seen.at - problem.at >= _cluster_grace(seen, policy):
        return _with_override(_cluster(seen, problem), seen, policy)
    if (problem := worries.get(HANDOVER.name)) and (
        seen.waited - problem.waited >= HANDOVER_MINUTES * 60
        or approval_of(seen.checks).is_late(seen.at)
    ):
        return _not_approved(seen)
    return _late(seen)


def _late(seen: DeploymentObservation) -> DeploymentAssessment | None:
    if seen.waited < seen.deadline:
        return None
    where = where_it_is(seen)
    if seen.aws_error:
        where = f"last seen {where}, before AWS stopped responding: {seen.aws_error}"
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "DeadlinePassed",
        f"the deployment timed out after {seen.deadline // 60} minutes ({where})",
        "Find out why that stage was slow. If it just needs more time, increase "
        "deployment.deadline_minutes.",
    )


def _ending(seen: DeploymentObservation) -> DeploymentAssessment:
    if found := seen.special_ending():
        return found
    failed = [check for check in seen.checks if check.refused]
    if seen.deployment.ended_by is EndedBy.ALARM:
        return replace(_alarm(seen), decision=DeploymentDecision.FAILED)
    if failed and seen.deployment.ended_by is not EndedBy.REQUEST:
        return replace(_check_failed(failed[0]), decision=DeploymentDecision.FAILED)
    if seen.deployment.ended_by is EndedBy.REQUEST:
        for check in failed:
            if check.name == CONTINUE:
                return replace(_check_failed(check), decision=DeploymentDecision.FAILED)
        return stopped_by_request(seen)
    if seen.deployment.ended_by is EndedBy.CHECK and approval_of(seen.checks).is_open:
        return replace(_not_approved(seen), decision=DeploymentDecision.FAILED)
    if seen.failures:
        return replace(_tasks_do_not_start(seen), decision=DeploymentDecision.FAILED)
    return _engine_failed(seen.deployment)


def _engine_failed(deployment: Deployment) -> DeploymentAssessment:
    broken = [stage for stage in deployment.stages if stage.status is StageStatus.FAILED]
    what = f"stage {', '.join(stage.name for stage in broken)}" if broken else "the deployment"
    messages = dict.fromkeys((*(stage.message for stage in broken), deployment.message))
    why = "; ".join(filter(None, messages)) or "AWS reported no reason"
    advice = "Check whether the image caused the failure, fix it if so, and deploy again."
    if deployment.ended_by is EndedBy.CHECK:
        advice = (
            "The hook did not record a result. Check its Lambda function's logs in CloudWatch Logs."
        )
    if "must be behind listener" in why:
        advice = (
            "Run `quorumshift status` for the command that fixes the listener, then deploy again."
        )
    cause = f"{what} failed: {why}"
    return DeploymentAssessment(DeploymentDecision.FAILED, "RolloutFailed", cause, advice)


def stopped_by_request(seen: DeploymentObservation) -> DeploymentAssessment:
    """Say who has stopped the deployment, as far as that is known."""
    if request := find_stop(seen.checks):
        cause = f"the deployment was {request.text(f' ({where_it_is(seen)})')}"
        advice = "Resolve the issue that led to the stop, then deploy again."
    else:
        cause = f"the deployment was stopped manually ({where_it_is(seen)})"
        advice = (
            "Check CloudTrail to see who stopped the deployment, and ask them why before you "
            "deploy again."
        )
    return DeploymentAssessment(DeploymentDecision.FAILED, "StoppedByRequest", cause, advice)


def _not_approved(seen: DeploymentObservation) -> DeploymentAssessment:
    if approval_of(seen.checks).pause is HANDOVER:
        cause = f"the handover was not approved within {HANDOVER_MINUTES} minutes"
        look = "checked how green handles production traffic"
    else:
        cause = (
            "the deployment was not approved in time, so the new version received no production "
            "traffic"
        )
        look = "tested green through the test listener"
    advice = f"Deploy again, and approve the deployment once you have {look}."
    return DeploymentAssessment(DeploymentDecision.DANGER, "NotApproved", cause, advice)


def _tasks_do_not_start(seen: DeploymentObservation) -> DeploymentAssessment:
    last = seen.failures[-1]
    code = f", exit code {last.exit_code}" if last.exit_code is not None else ""
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "TasksDoNotStart",
        f"{len(seen.failures)} {seen.new_tasks} tasks stopped (most recent reason: "
        f"{last.reason}{code})",
        "Run `quorumshift report` to see the task logs, then fix the image and deploy again.",
    )


def _check_failed(check: HookResult) -> DeploymentAssessment:
    if check.name in (TRAFFIC.answer, HANDOVER.answer):
        return DeploymentAssessment(
            DeploymentDecision.DANGER,
            "Rejected",
            f"the deployment was {check.reason}",
            "Ask the reviewer why they rejected the deployment, fix the problem, and deploy again.",
        )
    if check.name == CONTINUE:
        return DeploymentAssessment(
            DeploymentDecision.DANGER,
            "StoppedForAnother",
            f"the deployment was preempted: {check.reason}",
            "Follow that execution with `quorumshift watch`.",
        )
    if check.could_not_run:
        return DeploymentAssessment(
            DeploymentDecision.DANGER,
            "CheckNotMade",
            f"{check.name} could not run its checks: {check.reason}",
            f"{AWS_UNAVAILABLE} No problem was found with the new version.",
        )
    if refused_by_own(check):
        return DeploymentAssessment(
            DeploymentDecision.DANGER,
            "OwnCheckFailed",
            check.reason,
            "Fix the problem that the check reported (or the check itself), then deploy again.",
        )
    advice = _AFTER_HOOK.get(check.name, "Fix the problem, then deploy again.")
    if check.reason.startswith(UNSHIFTED):
        advice = CHECK_RULES
    cause = f"{check.name} failed: {check.reason}"
    return DeploymentAssessment(DeploymentDecision.DANGER, "CheckFailed", cause, advice)


def _alarm(seen: DeploymentObservation) -> DeploymentAssessment:
    firing = [one for one in seen.alarms if one.firing and not seen.deployment.ignores(one.name)]
    names = "; ".join(f"{alarm.name} ({alarm.reason})" for alarm in firing)
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "AlarmRang",
        f"an alarm fired: {names or seen.deployment.message}",
        "Compare the alarm's metric for the old and the new version, then fix the image or the "
        f"threshold.{seen.about_alarms} If the alarm was firing before the deployment started, "
        f"deploy again with {ALARM_OVERRIDE}.",
    )


def _cluster(seen: DeploymentObservation, problem: OngoingProblem) -> DeploymentAssessment:
    reasons = seen.verdict.sentence if seen.verdict else ""
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "ClusterInDanger",
        f"the Raft cluster has been unhealthy for {seen.at - problem.at:.0f} s: {reasons}",
        "Restore the voters, and deploy again when `quorumshift verify` passes.",
    )


def _cluster_grace(seen: DeploymentObservation, policy: Policy) -> float:
    """How many seconds the cluster may be unhealthy. A handover changes votes and leader on purpose
    and checks every step itself, so it gets as long as an election may take."""
    handing_over = seen.deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    known_bad = seen.verdict is not None and seen.verdict.decision is Decision.ABORT
    if known_bad and not handing_over:
        return policy.stabilisation_seconds
    return policy.settle_deadline_seconds


def _worries(seen: DeploymentObservation) -> Iterator[str]:
    for check in seen.checks:
        if check.refused:
            yield f"check {check.name}"
    for alarm in seen.alarms:
        if alarm.firing and not seen.deployment.ignores(alarm.name):
            yield f"alarm {alarm.name}"
    if seen.verdict is not None and seen.verdict.decision is not Decision.PROCEED:
        yield "cluster"
    if approval_of(seen.checks, HANDOVER).is_open:
        yield HANDOVER.name


def where_it_is(seen: DeploymentObservation) -> str:
    running = [one.name for one in seen.deployment.stages if one.status is StageStatus.RUNNING]
    done = [one.name for one in seen.deployment.stages if one.status is StageStatus.DONE]
    done = done or [check.name for check in seen.checks if check.passed]  # ECS forgets its stages
    place = (
        f"during {running[0]}"
        if running
        else f"after {done[-1]}"
        if done
        else "before the first stage"
    )
    if seen.deployment.traffic is None:
        return place
    return f"{place}, with {seen.deployment.traffic.green:g}% of traffic on green"


NAMESPACE = "quorumshift"
DIMENSION = "Service"
VOTERS, LEADER_CHANGES, LAG, GREEN_TRAFFIC = "Voters", "LeaderChanges", "Lag", "GreenTraffic"
TOLERANCE = "Tolerance"
_UNITS = {GREEN_TRAFFIC: "Percent"}


def poll_metrics(
    service: str, seen: DeploymentObservation, previous: DeploymentObservation | None
) -> dict[str, Any]:
    """Build the dashboard's metrics from one poll. What was not observed is left out.

    ``LeaderChanges``: by how much the term has grown since the poll before, because a term has at
    most one leader (Raft dissertation, section 3.4). ``Lag``: how many log entries the slowest
    healthy voter is behind the leader.
    """
    values: dict[str, float] = {}
    if seen.cluster is not None:
        values[VOTERS] = len(seen.cluster.voters)
        term = _term(seen.cluster)
        before = _term(previous.cluster) if previous and previous.cluster else None
        if term is not None and before is not None:
            values[LEADER_CHANGES] = max(0, term - before)
    if seen.verdict is not None and seen.verdict.evidence.lag is not None:
        values[LAG] = seen.verdict.evidence.lag
    if seen.deployment.traffic is not None:
        values[GREEN_TRAFFIC] = seen.deployment.traffic.green
    return {**embedded(service, seen.at, values), "Deployment": seen.deployment.id}


def embedded(service: str, at: float, values: Mapping[str, float]) -> dict[str, Any]:
    """Build a log line in CloudWatch's embedded metric format, from which CloudWatch extracts the
    metrics. ``at``: epoch seconds."""
    described = {
        "Namespace": NAMESPACE,
        "Dimensions": [[DIMENSION]],
        "Metrics": [{"Name": name, "Unit": _UNITS.get(name, "Count")} for name in values],
    }
    return {
        "_aws": {"Timestamp": round(at * 1000), "CloudWatchMetrics": [described]},
        DIMENSION: service,
        **values,
    }


def _term(cluster: ClusterObservation) -> int | None:
    return max((node.report.term for node in cluster.nodes if node.report), default=None)
