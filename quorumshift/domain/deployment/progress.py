"""A deployment as its engine reports it: progress, hooks, alarms and traffic steps.

A *rollout* replaces blue by green once. It passes named stages, moves the traffic by weights, and
can be stopped and rolled back. The engine is CodeDeploy, or ECS itself.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any

WAS_STOPPED = "the rollout was stopped"
"""How the reason begins if a handover turned back because its rollout was stopped."""
_PERCENT = "greenPercent"
"""The key of the evidence that says at which step of the traffic an answer was given."""
UNSENT = "unsent"
"""The key of the evidence of a yes that ECS only hears if the handover then ends well."""
ASKED = "asked"
"""The key of the first hook's evidence with the deployment's mark: ECS may not show that again."""


class Progress(StrEnum):
    """How far a rollout has got."""

    RUNNING = "running"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    STOPPED = "stopped"


class StageStatus(StrEnum):
    """How far a stage has got."""

    PENDING = "pending"
    RUNNING = "running"
    DONE = "done"
    FAILED = "failed"
    SKIPPED = "skipped"


class EndedBy(StrEnum):
    """What ended a rollout that did not succeed."""

    NOTHING = ""
    ALARM = "alarm"
    REQUEST = "request"
    CHECK = "check"
    ENGINE = "engine"


@dataclass(frozen=True, slots=True)
class DeploymentStage:
    """One stage, under the name of CodeDeploy's lifecycle event, whatever the engine.

    ``name``: such as ``BeforeInstall``.
    ``status``: how far it has got.
    ``message``: why it failed, as the engine says it.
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
    """One rollout, as the engine reports it.

    ``id``: the deployment's id.
    ``progress``: how far it has got.
    ``stages``: in their order.
    ``traffic``: ``None`` if it is not known.
    ``ended_by``: what ended it, if it did not succeed.
    ``message``: what the engine says about that.
    ``undone_by``: the id of the rollout that rolls this one back.
    ``undoes``: the id of the rollout that this one rolls back.
    ``revision``: the number of the task definition, if it is known.
    ``ignores_alarms``: no alarm stops it, as its request asked for.
    ``irreversible``: the old version cannot read what the new one stores (``way_back``). The engine
    does not watch the alarms of such a rollout; we do.
    ``approve``: where it waits for a person (``approval``).
    ``founds``: the service is new, so there is no blue.
    ``unstoppable``: it runs, blue is ending, and the engine refuses to stop it.
    ``replaced_by``: the id of the rollout that took its place before it had ended. Then nobody
    rolls it back.
    ``unread``: the words of its mark that this version does not know.
    """

    id: str
    progress: Progress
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
    founds: bool = False
    unstoppable: bool = False
    replaced_by: str | None = None
    unread: tuple[str, ...] = ()

    def stage(self, name: str) -> StageStatus:
        """The status of one stage. A stage that the engine does not list is pending."""
        found = (stage.status for stage in self.stages if stage.name == name)
        return next(found, StageStatus.PENDING)


@dataclass(frozen=True, slots=True)
class HookResult:
    """What a hook, or the handover, found.

    ``name``: the hook.
    ``passed``: whether the rollout may go on.
    ``reason``: in words.
    ``evidence``: what was seen, for the log.
    ``consequence``: it did not pass because the rollout had been stopped before. So it is not why
    the rollout ended.
    ``unmade``: nothing could be checked, for example because AWS did not answer.
    """

    name: str
    passed: bool
    reason: str
    evidence: dict[str, Any] = field(default_factory=dict)
    consequence: bool = False
    unmade: bool = False

    @property
    def refused(self) -> bool:
        """Whether it gives a reason to end the rollout."""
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


@dataclass(frozen=True, slots=True)
class Alarm:
    """One alarm of the deployment group.

    ``name``: in CloudWatch.
    ``ringing``: whether it is in ALARM state.
    ``reason``: why, as CloudWatch gives it.
    ``off``: it is switched off in the deployment group, so it stops nothing and never counts as
    ringing.
    """

    name: str
    ringing: bool
    reason: str = ""
    off: bool = False


# Which answer counts if a hook has given several.
#
# CodeDeploy asks each hook once and takes the first answer. Before users reach green, that is so
# with ECS too. But ECS asks the same hook again before each further step of the traffic.


def at_step(green: float) -> dict[str, Any]:
    """The evidence of an answer that is given while green has this share of the users, in
    percent."""
    return {_PERCENT: green} if green else {}


def given_at(answer: HookResult, green: float) -> bool:
    """Whether it was given at this share."""
    return answer.evidence.get(_PERCENT) == green


def answers_that_count(answers: Iterable[HookResult]) -> tuple[HookResult, ...]:
    """One answer for each hook. ``answers``: all, oldest first.

    It is the first one, or the one of the latest step; but a no stays, and replaces an unsent yes.
    """
    found: dict[str, HookResult] = {}
    for answer in answers:
        known = found.get(answer.name)
        withdrawn = known is not None and UNSENT in known.evidence and not answer.passed
        if known is None or withdrawn or (known.passed and _PERCENT in answer.evidence):
            found[answer.name] = answer
    return tuple(found.values())


# How the traffic moves from blue to green, step by step.


@dataclass(frozen=True, slots=True)
class TrafficStep:
    """One step of the traffic.

    ``green``: percent of the traffic that green gets from then on.
    ``minute``: when, counted from the first step.
    """

    green: int
    minute: int


def linear(percent: int, interval: int) -> tuple[TrafficStep, ...]:
    """``percent`` more every ``interval`` minutes, the first at once."""
    at = range(-(-100 // percent))
    return tuple(TrafficStep(min(100, percent * (n + 1)), interval * n) for n in at)


def canary(percent: int, interval: int) -> tuple[TrafficStep, ...]:
    """``percent`` at once, the rest after ``interval`` minutes."""
    return TrafficStep(percent, 0), TrafficStep(100, interval)


def at_once() -> tuple[TrafficStep, ...]:
    """All of it."""
    return (TrafficStep(100, 0),)


# Whether a rollout may still change the votes and locks of its service.
#
# It may while it runs. After it has failed or was stopped, it may until the votes are back with
# blue. After it has succeeded it may not: what it replaced is gone. And as soon as another rollout
# is under way, votes and locks belong to that one.


def overtaken(rollout: Deployment, another: str) -> str:
    """Why ``rollout`` may not change anything any more, as a sentence. Empty if it still may.

    ``another``: id of a rollout that is under way, and is neither this one nor its rollback.
    """
    if rollout.progress is Progress.RUNNING:
        return ""
    if another:
        return f"{another} is under way: votes and locks belong to it."
    if rollout.progress is Progress.SUCCEEDED:
        return f"{rollout.id} has succeeded: there is nothing to go back to."
    return ""
