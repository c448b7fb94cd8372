"""An execution's *record*: the summary of what it deploys and how far it got."""

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.progress import HookResult, Traffic
from quorumshift.domain.deployment.stop_records import StopRequest, find_stop
from quorumshift.domain.execution_state import RemainingProblem
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.request import FOLLOWS, PREVIOUS
from quorumshift.domain.rules import DueNode, Phase, Rule
from quorumshift.domain.serialization import INLINE, OPTIONAL, stored_as
from quorumshift.report.model.timeline import TimelineEntry

RESULT_NAMES = {
    ExecutionResult.RUNNING: "In progress",
    ExecutionResult.DEPLOYED: "Deployed",
    ExecutionResult.ROLLED_BACK: "Rolled back",
    ExecutionResult.REFUSED: "Refused",
    ExecutionResult.SKIPPED: "Skipped",
    ExecutionResult.FAILED: "Failed",
    ExecutionResult.STOPPED: "Stopped",
    ExecutionResult.TIMED_OUT: "Timed out",
}


@dataclass(frozen=True, slots=True)
class Revision:
    """The revisions of the task definition.

    ``old``: the ARN of the one before.
    ``new``: the ARN of the new one.
    ``image``: its image.
    ``registered``: whether it was registered for this deployment.
    ``serves``: the digest that served before, if that revision names its image by a tag.
    ``moved``: the same revision is deployed again, but its tag names another image by now.
    ``keeps_image``: the image is the serving one, so the pre-deploy steps may be skipped.
    ``warnings``: where it may differ from what was meant.
    ``unfit``: why ECS cannot make a rolling deployment that has begun one node at a time.
    ``beside``: in a rollback, the ARN of the revision that each other service gets.
    ``setups``: in a rollback, a fingerprint of the own settings of each service that changes.
    ``copies``: the ARNs of the revisions that the guard has registered in place of yours.
    """

    old: str = field(metadata=stored_as("from"))
    new: str = field(metadata=stored_as("to"))
    image: str
    registered: bool
    serves: str = field(default="", metadata=OPTIONAL)
    moved: bool = field(default=False, metadata=OPTIONAL)
    keeps_image: bool = field(default=False, metadata=OPTIONAL)
    warnings: tuple[str, ...] = field(default=(), metadata=OPTIONAL)
    unfit: str = field(default="", metadata=OPTIONAL)
    beside: Mapping[str, str] | None = field(default=None, metadata=OPTIONAL)
    setups: Mapping[str, str] | None = field(default=None, metadata=OPTIONAL)
    copies: tuple[str, ...] = field(default=(), metadata=OPTIONAL)


@dataclass(frozen=True, slots=True)
class NodeProgress:
    """How far a rolling deployment is.

    ``services``: the ECS services that it updates.
    ``nodes``: how many nodes it replaces.
    ``replaced``: how many new ones vote and have been checked.
    ``waits_for``: what must happen before its next step, or empty.
    ``restores``: it brings back the revisions from before an unfinished deployment.
    ``undoes_hold``: it follows the guard's own rollback of a held deployment, as after ``stop``.
    ``adopts_leftovers``: false for a guard up to 0.5.0, where a tool could supersede itself.
    ``superseded``: a later deployment took its place. Its ``ending`` is ``rolledBack``.
    ``held``: it was left unfinished, with all locks. Its ``ending`` is ``failed``.
    ``phase``: what it is doing, or how it has ended.
    ``rule``: the rule that holds the next node (docs/guard/rules.md).
    ``due``: the nodes that are due, in the order of their turns.
    ``unblock``: how to end the wait if the cluster rejects writes meanwhile, or empty.
    """

    services: tuple[str, ...]
    nodes: int
    replaced: int
    waits_for: str
    restores: bool
    undoes_hold: bool
    adopts_leftovers: bool
    superseded: bool
    held: bool
    phase: Phase
    rule: Rule | None
    due: tuple[DueNode, ...]
    unblock: str


@dataclass(frozen=True, slots=True)
class ExecutionRecord:
    """One execution of the state machine ``deploy``, and what it deploys.

    ``execution``: its name.
    ``execution_arn``: its ARN.
    ``ending``: how it ended.
    ``status``: the same as named by Step Functions.
    ``state``: the last state that it entered.
    ``error``: the name of the error that ended it (docs/reference/troubleshooting.md), or empty.
    ``cause``: why it did not succeed, or empty.
    ``request``: what was asked for, with the keys of a request.
    ``revision``: the ARNs of the task definition before and after, and the image.
    ``replaces``: the id of the deployment that was preempted by this one.
    ``deployment``: the id of its deployment.
    ``rollback``: the id of the deployment that rolls it back.
    ``traffic``: how the traffic is split now, in percent; only while it runs.
    ``checks``: the results of the hooks and of approvals.
    ``started``: ISO 8601, in UTC.
    ``seconds``: how long it took, or has taken so far.
    ``next``: the command that the operator most likely needs now.
    ``environment``: the stacks' ``environment.name``, if the execution recorded it.
    ``ignored_alarms``: the alarms that ``ignoreFiringAlarms`` or ``allowDegraded`` applied to, and
    those that don't exist.
    ``problem``: present if the cluster still has no data, rejects writes or has differing copies.
    ``started_empty``: present if no task had any data when the deployment started.
    ``ran_pre_deploy``: present if a pre-deploy step has run, or may have.
    ``overrode_freeze``: only if the request has ``overrideFreeze``: whether there was a freeze.
    ``rolling``: only for a rolling deployment.
    ``summary``: a heading that names the versions involved, for example after a rollback.
    """

    execution: str
    execution_arn: str
    ending: ExecutionResult
    status: str
    state: str
    error: str
    cause: str
    request: Mapping[str, Any]
    revision: Revision | None
    replaces: str | None
    deployment: str | None
    rollback: str | None
    traffic: Traffic | None
    checks: tuple[HookResult, ...]
    started: str
    seconds: float
    next: str
    environment: str = field(default="", metadata=OPTIONAL)
    ignored_alarms: tuple[str, ...] = field(default=(), metadata=OPTIONAL)
    problem: RemainingProblem | None = field(default=None, metadata=OPTIONAL)
    started_empty: bool = field(default=False, metadata=OPTIONAL)
    ran_pre_deploy: bool = field(default=False, metadata=OPTIONAL)
    overrode_freeze: bool | None = field(default=None, metadata=OPTIONAL)
    rolling: NodeProgress | None = field(default=None, metadata=OPTIONAL | stored_as("nodeByNode"))
    summary: str = field(default="", metadata=OPTIONAL)

    @property
    def result_name(self) -> str:
        """The result in a word or two, such as ``Rolled back``."""
        if self.ending is ExecutionResult.DEPLOYED and self.reverts:
            return "Restored"
        if self.ending is ExecutionResult.DEPLOYED and self.is_rollback:
            return "Rollback deployed"
        if self.ending is ExecutionResult.ROLLED_BACK and self.is_superseded:
            return "Superseded"
        return "Held" if self.is_held else RESULT_NAMES[self.ending]

    @property
    def is_held(self) -> bool:
        return self.rolling is not None and self.rolling.held

    @property
    def is_superseded(self) -> bool:
        return self.rolling is not None and self.rolling.superseded

    @property
    def reverts(self) -> bool:
        """Whether it brings back the good version after an unfinished rolling deployment."""
        return self.rolling is not None and self.rolling.restores

    @property
    def is_rollback(self) -> bool:
        """Whether it was asked to go back to an earlier version. ``quorumshift rollback`` sets
        ``asServed``, which selects the images that ran before."""
        return bool(self.request.get("asServed")) or self.request.get("taskDefinition") == PREVIOUS

    @property
    def initiator(self) -> str:
        return str(self.request.get("initiator") or "")

    @property
    def description(self) -> str:
        return str(self.request.get("description") or "")

    @property
    def stop(self) -> StopRequest | None:
        """Who ran ``quorumshift stop``, and why."""
        return find_stop(self.checks, self.cause)

    @property
    def requested(self) -> str:
        """What the request deploys, in a few words. The request may have failed validation."""
        request = self.request
        if request.get("follow"):  # tracks a deployment that ECS is already running
            return FOLLOWS
        if request.get("restart"):
            return f"a new task for {request['restart']}"
        if isinstance(source := request.get("source"), Mapping) and source:
            return f"commit {source.get('commit')} of {source.get('repository')}"
        if request.get("image"):
            return f"image {request['image']}"
        if request.get("applySettings"):
            return "the pending settings"
        name = str(request.get("taskDefinition") or "current")
        return f"task definition {arn_suffix(name) or name}"


@dataclass(frozen=True, slots=True)
class FollowedExecution:
    """``timeline``: everything that happened, if the command has followed it."""

    record: ExecutionRecord = field(metadata=INLINE)
    timeline: tuple[TimelineEntry, ...] | None = field(default=None, metadata=OPTIONAL)


@dataclass(frozen=True, slots=True)
class WaitResult:
    """``tool_exit_code``: that of your own command, if it has failed."""

    execution: FollowedExecution = field(metadata=INLINE)
    tool_exit_code: int = field(default=0, metadata=OPTIONAL)


@dataclass(frozen=True, slots=True)
class Written:
    """The page that was written.

    ``file``: its path.
    ``execution``: the name of the execution that it shows.
    ``ending``: how that ended.
    """

    file: str
    execution: str
    ending: ExecutionResult
