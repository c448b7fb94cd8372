"""A deployment as its engine reports it: progress, hook results, alarms and traffic steps.

A deployment replaces blue with green. It passes named stages, shifts the traffic by weights, and
can be stopped and rolled back.
"""

import zlib
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

from quorumshift.domain.serialization import stored_as

WAS_STOPPED = "the rollout was stopped"
"""The start of the reason if a handover was reversed because its deployment was stopped."""
_GREEN_PERCENT_KEY = "greenPercent"
"""The key of the evidence that holds the traffic step at which a result was returned."""
UNSENT = "unsent"
"""The key of the evidence that marks a pass which ECS only receives if the handover succeeds."""
REQUEST_DETAILS_KEY = "asked"
"""The evidence key under which the first hook saves the deployment's metadata, because ECS may not
show the metadata again."""


class DeploymentStatus(StrEnum):
    """The status of a deployment."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    STOPPED = "stopped"


class StageStatus(StrEnum):
    """The status of a stage."""

    PENDING = "pending"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    SKIPPED = "skipped"


class EndedBy(StrEnum):
    """What ended a deployment that did not succeed."""

    NOTHING = ""
    ALARM = "alarm"
    REQUEST = "request"
    CHECK = "check"
    ENGINE = "engine"


@dataclass(frozen=True, slots=True)
class DeploymentStage:
    """One stage, under the name of CodeDeploy's lifecycle event, whatever the engine.

    ``name``: such as ``BeforeInstall``.
    ``status``: its progress.
    ``message``: why it failed, as the engine reports it.
    """

    name: str
    status: StageStatus
    message: str = ""


@dataclass(frozen=True, slots=True)
class Traffic:
    """How the production traffic is split.

    ``blue``, ``green``: the share of each, in percent.
    """

    blue: float
    green: float


@dataclass(frozen=True, slots=True)
class Deployment:
    """One deployment, as the engine reports it.

    ``id``: its ID.
    ``progress``: whether it is running, or how it ended.
    ``stages``: the lifecycle stages, in order.
    ``traffic``: the split between blue and green, if it's known.
    ``ended_by``: what ended it, if it did not succeed.
    ``message``: the engine's explanation.
    ``undone_by``: the id of the deployment that rolls this one back.
    ``undoes``: the id of the deployment that this one rolls back.
    ``revision``: the number of the task definition, if it is known.
    ``ignores_alarms``: no alarm stops it, as its request asked for.
    ``irreversible``: the old version cannot read what the new one stores.
    ``approve``: the names of the points at which it waits for an approval.
    ``creates_service``: the service is new, so there is no blue.
    ``unstoppable``: it runs, blue is stopping, and the engine refuses to stop it.
    ``replaced_by``: the id of the deployment that took its place before it had ended. Then nobody
    rolls it back.
    ``unread``: the options in its metadata that this release doesn't recognize.
    ``ignored_alarm_ids``: hashes of the alarm names that the request overrides.
    ``allows_degraded``: the old nodes need only a quorum, as its request asked for.
    ``starts_empty``: no task had any Raft data when it started, so it has no handover.
    ``is_urgent``: it's a rollback or a fix during an outage.
    ``is_rollback``: it was requested as a rollback, or names an earlier revision.
    ``accepts_data_loss``: the new nodes need not have the same data as the old ones.
    """

    id: str
    progress: DeploymentStatus
    stages: tuple[DeploymentStage, ...] = ()
    traffic: Traffic | None = None
    ended_by: EndedBy = EndedBy.NOTHING
    message: str = ""
    undone_by: str | None = None
    undoes: str | None = None
    revision: int | None = None
    ignores_alarms: bool = False
    irreversible: bool = False
    approve: tuple[str, ...] = ()
    creates_service: bool = field(default=False, metadata=stored_as("founds"))
    unstoppable: bool = False
    replaced_by: str | None = None
    unread: tuple[str, ...] = ()
    ignored_alarm_ids: tuple[str, ...] = ()
    allows_degraded: bool = False
    starts_empty: bool = False
    is_urgent: bool = False
    is_rollback: bool = False
    accepts_data_loss: bool = False

    def ignores(self, alarm: str) -> bool:
        """Whether the request has overridden the alarm with this name."""
        return self.ignores_alarms or alarm_id(alarm) in self.ignored_alarm_ids

    def is_stopped_by(self, alarms: Iterable[Alarm]) -> bool:
        """Whether one of the alarms is firing, and the request hasn't overridden it."""
        return any(alarm.firing and not self.ignores(alarm.name) for alarm in alarms)

    def stage(self, name: str) -> StageStatus:
        """The status of one stage. A stage that the engine does not list is pending."""
        statuses = (stage.status for stage in self.stages if stage.name == name)
        return next(statuses, StageStatus.PENDING)


@dataclass(frozen=True, slots=True)
class HookResult:
    """The result of a hook, or of the handover.

    ``name``: the hook.
    ``passed``: whether the deployment may continue.
    ``reason``: why, in words.
    ``evidence``: what was observed, for the log.
    ``consequence``: it failed only because the deployment had already been stopped.
    ``could_not_run``: the checks could not run, for example because AWS did not respond.
    """

    name: str
    passed: bool
    reason: str
    evidence: dict[str, Any] = field(default_factory=dict)
    consequence: bool = False
    could_not_run: bool = field(default=False, metadata=stored_as("unmade"))

    @property
    def refused(self) -> bool:
        """Whether this result is a reason to stop the deployment, and not just an effect of a
        stop."""
        return not self.passed and not self.consequence


@dataclass(frozen=True, slots=True)
class TaskFailure:
    """A green task that stopped by itself.

    ``task``: its ARN.
    ``reason``: as ECS gives it.
    ``exit_code``: of its container, if there is one.
    """

    task: str
    reason: str
    exit_code: int | None = None


def alarm_id(name: str) -> str:
    """Hash an alarm's name, so that ten alarms fit into a CodeDeploy deployment's description."""
    return f"{zlib.crc32(name.encode()):08x}"[:7]


class MeasuredVersion(StrEnum):
    """The version whose tasks an alarm measures."""

    UNKNOWN = ""
    OLD = "old"
    NEW = "new"


@dataclass(frozen=True, slots=True)
class TargetGroups:
    """The name of each version's target group in one deployment, or an empty string if it's
    unknown."""

    old: str = ""
    new: str = ""


@dataclass(frozen=True, slots=True)
class Alarm:
    """One alarm of the deployment group.

    ``name``: in CloudWatch.
    ``firing``: whether it is in ALARM state.
    ``reason``: why, as CloudWatch gives it.
    ``off``: it is switched off in the deployment group, so it stops nothing and never counts as
    firing.
    ``missing``: deployments should watch it, but CloudWatch has no alarm with this name.
    ``target_group``: the name of the target group that all its metrics are about, if there is one.
    ``measures``: the version that runs in that target group. Only a poll fills this in.
    """

    name: str
    firing: bool = field(metadata=stored_as("ringing"))
    reason: str = ""
    off: bool = False
    missing: bool = False
    target_group: str = ""
    measures: MeasuredVersion = MeasuredVersion.UNKNOWN


def build_step_evidence(green: float) -> dict[str, Any]:
    """Build the evidence entry that ties a hook result to green's percentage of traffic, if any."""
    return {_GREEN_PERCENT_KEY: green} if green else {}


def is_from_step(result: HookResult, green: float) -> bool:
    """Whether the hook result was recorded while green had this percentage of the traffic."""
    return result.evidence.get(_GREEN_PERCENT_KEY) == green


def select_effective_results(results: Iterable[HookResult]) -> tuple[HookResult, ...]:
    """Select the result that counts for each hook. ``results`` are ordered oldest first.

    The engine takes a hook's first result. But ECS invokes the same hook again before each further
    traffic step, and then the latest step's result counts. A failure is final, and also replaces a
    pass that hasn't been sent to ECS yet.
    """
    effective: dict[str, HookResult] = {}
    for result in results:
        earlier = effective.get(result.name)
        fails_unsent_pass = earlier is not None and UNSENT in earlier.evidence and not result.passed
        if (
            earlier is None
            or fails_unsent_pass
            or (earlier.passed and _GREEN_PERCENT_KEY in result.evidence)
        ):
            effective[result.name] = result
    return tuple(effective.values())


@dataclass(frozen=True, slots=True)
class TrafficStep:
    """One step of the traffic.

    ``green``: percent of the traffic that green gets from then on.
    ``minute``: when, counted from the first step.
    """

    green: int
    minute: int


def build_linear_steps(percent: int, interval: int) -> tuple[TrafficStep, ...]:
    """Return the steps that add ``percent`` every ``interval`` minutes, the first at once."""
    indexes = range(-(-100 // percent))  # rounded up
    return tuple(TrafficStep(min(100, percent * (n + 1)), interval * n) for n in indexes)


def build_canary_steps(percent: int, interval: int) -> tuple[TrafficStep, ...]:
    """Return the steps that shift ``percent`` at once, and the rest after ``interval`` minutes."""
    return TrafficStep(percent, 0), TrafficStep(100, interval)


def build_all_at_once_steps() -> tuple[TrafficStep, ...]:
    """Return the single step that shifts all traffic."""
    return (TrafficStep(100, 0),)


def explain_lost_control(deployment: Deployment, other_deployment: str) -> str:
    """Explain why a deployment may no longer change votes and locks, or return an empty string.

    A deployment has control while it runs, and after a failure or a stop until the votes are back
    with blue. It loses control when it succeeds, or if it has ended and ``other_deployment`` (an
    ID, never that of its own rollback) is in progress.
    """
    if deployment.progress is DeploymentStatus.RUNNING:
        return ""
    if other_deployment:
        return (
            f"Deployment {other_deployment} is in progress and has taken over control of the "
            "voters and their locks."
        )
    if deployment.progress is DeploymentStatus.SUCCEEDED:
        return f"Deployment {deployment.id} has already succeeded and can no longer be reversed."
    return ""
