"""Decides after each poll whether a deployment continues, has succeeded, has failed, or must be
stopped. Also builds the metrics that each poll publishes.

A hook result is ``refused`` if it failed, and not merely because the deployment had already been
stopped. A *preemption*, recorded as the hook result ``CONTINUE``, means that another execution has
stopped this deployment in order to start its own.
"""

import math
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import Any, ClassVar

from quorumshift.domain.cluster.degraded import suggest_override
from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.server_problems import explain_failed_green_server
from quorumshift.domain.deployment.alarm_versions import add_version_clause, list_triggered_alarms
from quorumshift.domain.deployment.analysis import METRICS, Analysis
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_APPROVAL_MINUTES,
    TRAFFIC,
    find_approval,
    is_unsafe_to_stop,
)
from quorumshift.domain.deployment.appspec import HANDOVER_STAGE
from quorumshift.domain.deployment.checks import (
    AS_LEADER,
    BETWEEN_STEPS,
    CLIENTS,
    is_custom_check_failure,
)
from quorumshift.domain.deployment.empty_start import list_old_members
from quorumshift.domain.deployment.progress import (
    Alarm,
    Deployment,
    DeploymentStatus,
    EndedBy,
    HookResult,
    MeasuredVersion,
    StageStatus,
    TargetGroups,
    TaskFailure,
)
from quorumshift.domain.deployment.stop_records import CONTINUE, find_stop
from quorumshift.domain.deployment.traffic_shift import CHECK_RULES, UNSHIFTED
from quorumshift.domain.serialization import stored_as
from quorumshift.domain.text import and_list

REPLACED = "ReplacedByAnother"
"""The error of a deployment that another one has superseded."""
AWS_UNAVAILABLE = "Deploy again when AWS has recovered (see https://health.aws.amazon.com)."
GRACE_SECONDS = 60
"""Seconds that the engine gets to act on an alarm or a failed hook by itself."""
ALARM_OVERRIDE = (
    "--ignore-firing-alarms (ignore-firing-alarms in the GitHub action, ignoreFiringAlarms in a "
    "request)"
)
_ADVICE_BY_HOOK = {
    "BeforeInstall": "No new tasks were started, so you can deploy the same image again.",
    HANDOVER_STAGE: "Check the logs of the Raft leader and the green tasks to see why the "
    "handover failed, then deploy again.",
}


@dataclass(frozen=True, slots=True)
class OngoingProblem:
    """A problem that every poll has observed since it first appeared.

    ``key``: identifies the failed hook, the alarm, the cluster, or the pending approval.
    ``waited``: the seconds that the state machine had waited when the problem first appeared.
    ``at``: when the problem first appeared, in epoch seconds.
    """

    key: str = field(metadata=stored_as("what"))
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
    """Everything that one poll knows about a deployment. Rolling deployments use a subclass.

    ``at``: the time of the poll, in epoch seconds.
    ``waited``: the seconds that the state machine has spent in its waits. They're counted instead
    of reading a clock, so that a slow function doesn't use up the deadline.
    ``deadline``: the value of ``waited`` at which the deployment times out.
    ``alarms``: the deployment group's alarms.
    ``failures``: the green tasks that have stopped.
    ``checks``: the hook results so far.
    ``cluster``, ``verdict``: the Raft cluster and its health, if the cluster was observed.
    ``aws_error``: why AWS was unreachable during this poll. If it's set, everything except ``at``
    and ``waited`` is from the previous poll.
    ``missed``: how many polls have failed so far (see ``budgets.py``).
    ``early``: how many polls an event has triggered ahead of time.
    ``renewed``: the value of ``waited`` when the vote locks were last renewed.
    ``analysis``: the state of the canary analysis, if there are metric checks.
    ``target_groups``: where each version runs, as far as the polls have found out.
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
    target_groups: TargetGroups | None = None
    new_tasks: ClassVar[str] = "green"
    """The word for the tasks of the new version."""
    suggests_degraded: ClassVar[bool] = True
    """Whether a failure's advice may recommend ``allowDegraded``."""
    about_alarms: ClassVar[str] = (
        " An alarm's name identifies the target group, not the version: either version can run in "
        "either group."
    )
    """The advice for an alarm whose version is unknown."""

    def find_special_failure(self) -> DeploymentAssessment | None:
        """Return a failure that's specific to this type of deployment, if there is one. For
        blue/green, that means being superseded by a deployment started outside quorumshift."""
        if not self.deployment.replaced_by:
            return None
        return DeploymentAssessment(
            DeploymentDecision.FAILED,
            REPLACED,
            f"deployment {self.deployment.replaced_by}, which quorumshift did not start, "
            f"superseded this one ({describe_progress(self)})",
            "Find out who started that deployment. Deploy again when `quorumshift status` shows "
            "that it has finished.",
        )


def add_assessment(
    observation: DeploymentObservation, previous: DeploymentObservation | None, policy: Policy
) -> DeploymentObservation:
    """Return the observation with its ongoing problems and its assessment filled in. A problem that
    the previous poll also saw keeps its start time."""
    earlier_problems = (
        {problem.key: problem for problem in previous.ongoing_problems} if previous else {}
    )
    problems = tuple(
        earlier_problems.get(key, OngoingProblem(key, observation.waited, observation.at))
        for key in _list_problem_keys(observation)
    )
    updated = replace(observation, ongoing_problems=problems)
    return replace(updated, assessment=assess_deployment(updated, policy))


def assess_deployment(observation: DeploymentObservation, policy: Policy) -> DeploymentAssessment:
    """Decide whether the deployment continues, has ended, or must be stopped. Never raises.

    Only the deadline can stop a deployment if the observation is stale because AWS didn't respond,
    or if blue is stopping or can't take its votes back.
    """
    if observation.aws_error:
        return _check_deadline(observation) or DeploymentAssessment(DeploymentDecision.WAIT)
    if observation.deployment.progress is DeploymentStatus.SUCCEEDED:
        return DeploymentAssessment(DeploymentDecision.SUCCEEDED)
    if observation.deployment.progress is DeploymentStatus.RUNNING:
        if danger := _check_empty_start(observation):
            return danger
        must_continue = is_unsafe_to_stop(observation.deployment, observation.cluster)
        stop_reason = (
            _check_deadline(observation)
            if must_continue
            else _find_reason_to_stop(observation, policy)
        )
        return stop_reason or DeploymentAssessment(DeploymentDecision.WAIT)
    if observation.deployment.ended_by is EndedBy.ALARM:
        return _add_degraded_advice(_diagnose_ended_deployment(observation), observation, policy)
    return _diagnose_ended_deployment(observation)


def _check_empty_start(observation: DeploymentObservation) -> DeploymentAssessment | None:
    """Return a decision to stop a deployment that started empty, if an old task is a member now."""
    deployment, cluster = observation.deployment, observation.cluster
    if not deployment.starts_empty or deployment.unstoppable or cluster is None:
        return None
    if not (members := list_old_members(cluster)):
        return None
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "ClusterInDanger",
        f"the deployment started without a Raft cluster, but one is now running on "
        f"{and_list(members)}, and its data would be lost without a handover",
        "Deploy again when `quorumshift verify` passes.",
    )


def _add_degraded_advice(
    assessment: DeploymentAssessment, observation: DeploymentObservation, policy: Policy
) -> DeploymentAssessment:
    """Recommend ``allowDegraded`` if the old nodes are degraded, and this deployment lacked it."""
    if observation.deployment.allows_degraded or not observation.suggests_degraded:
        return assessment
    return replace(
        assessment, advice=suggest_override(assessment.advice, observation.cluster, policy)
    )


def have_new_tasks_started(observation: DeploymentObservation) -> bool:
    """Whether the deployment has run a green task, even if a rollback has stopped it since."""
    nodes = observation.cluster.nodes if observation.cluster else ()
    return (
        any(node.colour is Colour.GREEN for node in nodes)
        or observation.deployment.stage("Install") is StageStatus.DONE
        # ECS forgets its stages in a rollback, but the hooks' results remain.
        or any(check.name == "AfterInstall" for check in observation.checks)
    )


def failure_limit(desired: int) -> int:
    """How many green tasks may stop before the deployment is stopped: half of them, but at least
    three. The circuit breaker of Amazon ECS counts the same way. CodeDeploy itself would wait an
    hour."""
    return max(3, math.ceil(desired / 2))


def find_version_fault(observation: DeploymentObservation) -> DeploymentAssessment | None:
    """Return the first sign of a bad version: failing tasks, a failed check or a firing alarm. This
    is for an engine that doesn't react to those itself, so there's no grace period."""
    if len(observation.failures) >= failure_limit(
        observation.cluster.desired if observation.cluster else 0
    ):
        return _describe_task_failures(observation)
    if refused := [check for check in observation.checks if check.refused]:
        return _describe_failed_check(refused[0])
    return (
        _describe_firing_alarms(observation)
        if any(alarm.firing for alarm in observation.alarms)
        else None
    )


def explain_server_fault(deployment: Deployment, cluster: ClusterObservation | None) -> str:
    """Return why a green server that has crashed, halted or filled up fails the deployment, or an
    empty string. It never fails a rollback, which may be the only way out of a worse version."""
    # The metadata doesn't mark a rollback that accepts data loss as one.
    may_be_rollback = deployment.is_urgent and deployment.accepts_data_loss
    if cluster is None or deployment.is_rollback or deployment.ignores_alarms or may_be_rollback:
        return ""
    return explain_failed_green_server(cluster)


def describe_failed_server(cause: str) -> DeploymentAssessment:
    """Build the decision to stop for a new server that has crashed, halted or filled up."""
    advice = "Read that task's logs, then fix the cause and deploy again."
    return DeploymentAssessment(DeploymentDecision.DANGER, "VoterCrashed", cause, advice)


def _find_reason_to_stop(
    observation: DeploymentObservation, policy: Policy
) -> DeploymentAssessment | None:
    """Return the first reason to stop a running deployment, or ``None`` if it can continue.

    A failed check, an alarm or an unhealthy cluster counts only after its grace period.
    """
    desired = observation.cluster.desired if observation.cluster else 0
    if len(observation.failures) >= failure_limit(desired):
        return _describe_task_failures(observation)
    if why := explain_server_fault(observation.deployment, observation.cluster):
        return describe_failed_server(why)
    problems = {problem.key: problem for problem in observation.ongoing_problems}
    for check in observation.checks:
        problem = problems.get(f"check {check.name}")
        # The poll runs these checks itself, so the engine will never act on them.
        grace = 0 if check.name in (BETWEEN_STEPS, AS_LEADER, CLIENTS, METRICS) else GRACE_SECONDS
        if problem and observation.waited - problem.waited >= grace:
            return _describe_failed_check(check)
    # In these two cases the engine isn't watching the alarms, so don't wait for it. For the second,
    # see ``DeploymentMetadata.leave_alarms_to_poll``.
    only_we_watch_alarms = (
        observation.deployment.irreversible or observation.deployment.ignored_alarm_ids
    )
    grace = 0 if only_we_watch_alarms else GRACE_SECONDS
    for alarm in observation.alarms:
        problem = problems.get(f"alarm {alarm.name}")
        if problem and observation.waited - problem.waited >= grace:
            return _add_degraded_advice(_describe_firing_alarms(observation), observation, policy)
    if problem := problems.get("cluster"):
        unhealthy_seconds = observation.at - problem.at
        if unhealthy_seconds >= _choose_cluster_grace_seconds(observation, policy):
            assessment = _describe_unhealthy_cluster(observation, problem)
            return _add_degraded_advice(assessment, observation, policy)
    problem = problems.get(HANDOVER.name)  # the handover is waiting for approval
    if problem and (
        observation.waited - problem.waited >= HANDOVER_APPROVAL_MINUTES * 60
        or find_approval(observation.checks).is_late(observation.at)
    ):
        return _describe_approval_timeout(observation)
    return _check_deadline(observation)


def _check_deadline(observation: DeploymentObservation) -> DeploymentAssessment | None:
    """Return a decision to stop the deployment if it has timed out, or else ``None``."""
    if observation.waited < observation.deadline:
        return None
    position = describe_progress(observation)
    if observation.aws_error:
        position = f"last seen {position}, before AWS stopped responding: {observation.aws_error}"
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "DeadlinePassed",
        f"the deployment timed out after {observation.deadline // 60} minutes ({position})",
        "Find out why that stage was slow. If it just needs more time, increase "
        "deployment.deadline_minutes.",
    )


def _diagnose_ended_deployment(observation: DeploymentObservation) -> DeploymentAssessment:
    """Return a ``FAILED`` assessment with the most specific known reason why the deployment ended.

    A failed check explains a requested stop only if it records a preemption (``CONTINUE``).
    """
    if special_failure := observation.find_special_failure():
        return special_failure
    failed = [check for check in observation.checks if check.refused]
    if observation.deployment.ended_by is EndedBy.ALARM:
        return replace(_describe_firing_alarms(observation), decision=DeploymentDecision.FAILED)
    if failed and observation.deployment.ended_by is not EndedBy.REQUEST:
        return replace(_describe_failed_check(failed[0]), decision=DeploymentDecision.FAILED)
    if observation.deployment.ended_by is EndedBy.REQUEST:
        for check in failed:
            if check.name == CONTINUE:
                return replace(_describe_failed_check(check), decision=DeploymentDecision.FAILED)
        return describe_requested_stop(observation)
    # The engine gave up on a hook that was still waiting for its approval.
    if (
        observation.deployment.ended_by is EndedBy.CHECK
        and find_approval(observation.checks).is_open
    ):
        return replace(_describe_approval_timeout(observation), decision=DeploymentDecision.FAILED)
    if observation.failures:
        return replace(_describe_task_failures(observation), decision=DeploymentDecision.FAILED)
    return _describe_engine_failure(observation.deployment)


def _describe_engine_failure(deployment: Deployment) -> DeploymentAssessment:
    """Build the assessment from the engine's own messages, when no better cause is known."""
    failed_stages = [stage for stage in deployment.stages if stage.status is StageStatus.FAILED]
    subject = (
        f"stage {', '.join(stage.name for stage in failed_stages)}"
        if failed_stages
        else "the deployment"
    )
    messages = dict.fromkeys((*(stage.message for stage in failed_stages), deployment.message))
    reason = "; ".join(filter(None, messages)) or "AWS reported no reason"
    advice = "Check whether the image caused the failure, fix it if so, and deploy again."
    if deployment.ended_by is EndedBy.CHECK:
        advice = (
            "The hook did not record a result. Check its Lambda function's logs in CloudWatch Logs."
        )
    # This is CodeDeploy's error for a listener that doesn't forward to the serving target group.
    if "must be behind listener" in reason:
        advice = (
            "Run `quorumshift status` for the command that fixes the listener, then deploy again."
        )
    cause = f"{subject} failed: {reason}"
    return DeploymentAssessment(DeploymentDecision.FAILED, "RolloutFailed", cause, advice)


def describe_requested_stop(observation: DeploymentObservation) -> DeploymentAssessment:
    """Build the assessment of a manually stopped deployment, naming who stopped it if known."""
    if request := find_stop(observation.checks):
        cause = f"the deployment was {request.describe(f' ({describe_progress(observation)})')}"
        advice = "Resolve the issue that led to the stop, then deploy again."
    else:
        cause = f"the deployment was stopped manually ({describe_progress(observation)})"
        advice = (
            "Check CloudTrail to see who stopped the deployment, and ask them why before you "
            "deploy again."
        )
    return DeploymentAssessment(DeploymentDecision.FAILED, "StoppedByRequest", cause, advice)


def _describe_approval_timeout(observation: DeploymentObservation) -> DeploymentAssessment:
    if find_approval(observation.checks).pause is HANDOVER:
        cause = f"the handover was not approved within {HANDOVER_APPROVAL_MINUTES} minutes"
        review_step = "checked how green handles production traffic"
    else:
        cause = (
            "the deployment was not approved in time, so the new version received no production "
            "traffic"
        )
        review_step = "tested green through the test listener"
    advice = f"Deploy again, and approve the deployment once you have {review_step}."
    return DeploymentAssessment(DeploymentDecision.DANGER, "NotApproved", cause, advice)


def _describe_task_failures(observation: DeploymentObservation) -> DeploymentAssessment:
    last = observation.failures[-1]
    code = f", exit code {last.exit_code}" if last.exit_code is not None else ""
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "TasksDoNotStart",
        f"{len(observation.failures)} {observation.new_tasks} tasks stopped (most recent reason: "
        f"{last.reason}{code})",
        "Read the task logs, then fix the image and deploy again.",
    )


def _describe_failed_check(check: HookResult) -> DeploymentAssessment:
    """Build the decision to stop for a failed hook result. Besides a failed check, the result may
    record a rejected approval or a preemption."""
    if check.name in (TRAFFIC.decision_name, HANDOVER.decision_name):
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
    if is_custom_check_failure(check):
        return DeploymentAssessment(
            DeploymentDecision.DANGER,
            "OwnCheckFailed",
            check.reason,
            "Fix the problem that the check reported (or the check itself), then deploy again.",
        )
    advice = _ADVICE_BY_HOOK.get(check.name, "Fix the problem, then deploy again.")
    # The hook couldn't confirm that every listener rule forwards to green.
    if check.reason.startswith(UNSHIFTED):
        advice = CHECK_RULES
    cause = f"{check.name} failed: {check.reason}"
    return DeploymentAssessment(DeploymentDecision.DANGER, "CheckFailed", cause, advice)


def _describe_firing_alarms(observation: DeploymentObservation) -> DeploymentAssessment:
    alarms = list_triggered_alarms(observation.alarms, observation.deployment)
    names = "; ".join(map(_describe_alarm, alarms))
    versions = {alarm.measures for alarm in alarms}
    if versions == {MeasuredVersion.NEW}:
        advice = "Fix the new version or the alarm's threshold, then deploy again."
    else:
        are_versions_known = bool(versions) and MeasuredVersion.UNKNOWN not in versions
        advice = (
            "Compare the alarm's metric for the old and the new version, then fix the image or the "
            f"threshold.{'' if are_versions_known else observation.about_alarms} If the alarm was "
            f"firing before the deployment started, deploy again with {ALARM_OVERRIDE}."
        )
    cause = f"an alarm fired: {names or observation.deployment.message}"
    return DeploymentAssessment(DeploymentDecision.DANGER, "AlarmRang", cause, advice)


def _describe_alarm(alarm: Alarm) -> str:
    reason = alarm.reason if alarm.firing else "it has since cleared"
    return f"{add_version_clause(alarm.name, alarm.measures)} ({reason})"


def _describe_unhealthy_cluster(
    observation: DeploymentObservation, problem: OngoingProblem
) -> DeploymentAssessment:
    reasons = observation.verdict.sentence if observation.verdict else ""
    return DeploymentAssessment(
        DeploymentDecision.DANGER,
        "ClusterInDanger",
        f"the Raft cluster has been unhealthy for {observation.at - problem.at:.0f} s: {reasons}",
        "Fix the unhealthy voters, and deploy again when `quorumshift verify` passes.",
    )


def _choose_cluster_grace_seconds(observation: DeploymentObservation, policy: Policy) -> float:
    """Return how long the cluster may be unhealthy before the deployment is stopped.

    A definitely unsafe cluster gets only the stabilisation time, except during a handover. That
    changes the voters and the leader on purpose and checks every step itself, so it gets as long as
    an election may take.
    """
    handing_over = observation.deployment.stage(HANDOVER_STAGE) is StageStatus.RUNNING
    known_bad = observation.verdict is not None and observation.verdict.decision is Decision.ABORT
    if known_bad and not handing_over:
        return policy.stabilisation_seconds
    return policy.settle_deadline_seconds


def _list_problem_keys(observation: DeploymentObservation) -> Iterator[str]:
    """Yield an ``OngoingProblem`` key for each problem that this poll observed."""
    for check in observation.checks:
        if check.refused:
            yield f"check {check.name}"
    for alarm in observation.alarms:
        if alarm.firing and not observation.deployment.ignores(alarm.name):
            yield f"alarm {alarm.name}"
    if observation.verdict is not None and observation.verdict.decision is not Decision.PROCEED:
        yield "cluster"
    if find_approval(observation.checks, HANDOVER).is_open:
        yield HANDOVER.name


def describe_progress(observation: DeploymentObservation) -> str:
    """Return a phrase such as ``during AllowTraffic, with 10% of traffic on green``."""
    stages = observation.deployment.stages
    running = [stage.name for stage in stages if stage.status is StageStatus.RUNNING]
    done = [stage.name for stage in stages if stage.status is StageStatus.DONE]
    if not done:  # ECS forgets its stages, but the hooks have the same names
        done = [check.name for check in observation.checks if check.passed]
    if running:
        position = f"during {running[0]}"
    elif done:
        position = f"after {done[-1]}"
    else:
        position = "before the first stage"
    if observation.deployment.traffic is None:
        return position
    return f"{position}, with {observation.deployment.traffic.green:g}% of traffic on green"


NAMESPACE = "quorumshift"
DIMENSION = "Service"
VOTERS, LEADER_CHANGES, LAG, GREEN_TRAFFIC = "Voters", "LeaderChanges", "Lag", "GreenTraffic"
TOLERANCE = "Tolerance"
_UNITS = {GREEN_TRAFFIC: "Percent"}


def build_poll_metrics(
    service: str, observation: DeploymentObservation, previous: DeploymentObservation | None
) -> dict[str, Any]:
    """Build the dashboard's metrics from one poll. What was not observed is left out.

    ``LeaderChanges``: by how much the term has grown since the poll before, because a term has at
    most one leader (Raft dissertation, section 3.4). ``Lag``: how many log entries the slowest
    healthy voter is behind the leader.
    """
    values: dict[str, float] = {}
    if observation.cluster is not None:
        values[VOTERS] = len(observation.cluster.voters)
        term = _find_highest_term(observation.cluster)
        previous_term = (
            _find_highest_term(previous.cluster) if previous and previous.cluster else None
        )
        if term is not None and previous_term is not None:
            values[LEADER_CHANGES] = max(0, term - previous_term)
    if observation.verdict is not None and observation.verdict.evidence.lag is not None:
        values[LAG] = observation.verdict.evidence.lag
    if observation.deployment.traffic is not None:
        values[GREEN_TRAFFIC] = observation.deployment.traffic.green
    return {
        **build_embedded_metrics(service, observation.at, values),
        "Deployment": observation.deployment.id,
    }


def build_embedded_metrics(service: str, at: float, values: Mapping[str, float]) -> dict[str, Any]:
    """Build a log line in CloudWatch's embedded metric format, from which CloudWatch extracts the
    metrics. ``at``: epoch seconds."""
    directive = {
        "Namespace": NAMESPACE,
        "Dimensions": [[DIMENSION]],
        "Metrics": [{"Name": name, "Unit": _UNITS.get(name, "Count")} for name in values],
    }
    return {
        "_aws": {"Timestamp": round(at * 1000), "CloudWatchMetrics": [directive]},
        DIMENSION: service,
        **values,
    }


def _find_highest_term(cluster: ClusterObservation) -> int | None:
    return max((node.report.term for node in cluster.nodes if node.report), default=None)
