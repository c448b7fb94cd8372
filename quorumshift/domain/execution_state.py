"""The data that the state machines ``deploy`` and ``handover`` pass from state to state.

Another release may have written it, and Step Functions may have truncated it. So ``read`` never
raises: an unknown key is ignored, and a missing or malformed one gets its default. A state that
cannot work without a section (a top-level key) uses ``read_section``, which does raise.
"""

import json
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Self

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.budgets import MAX_FAILED_POLLS
from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.serialization import from_json, from_partial_json, get_mapping, stored_as

if TYPE_CHECKING:
    from quorumshift.domain.request.request import Request


@dataclass(frozen=True, slots=True)
class CaughtError:
    """An error as Step Functions passes it to a ``Catch``."""

    name: str = field(default="Unknown", metadata=stored_as("Error"))
    cause: str = field(default="", metadata=stored_as("Cause"))

    @property
    def message(self) -> str:
        """The cause, without the JSON in which Lambda wraps it. A timeout has no cause."""
        try:
            wrapped = json.loads(self.cause)
        except ValueError:
            wrapped = None
        if isinstance(wrapped, dict) and wrapped.get("errorMessage"):
            return str(wrapped["errorMessage"])
        timeout = self.name in ("States.Timeout", "States.HeartbeatTimeout")
        return self.cause or ("a Lambda function timed out" if timeout else "the cause is unknown")


@dataclass(frozen=True, slots=True)
class ExecutionRef:
    """Identifies the execution. ``id``: its ARN. ``start_time``: ISO 8601."""

    id: str = ""
    name: str = ""
    start_time: str = ""


@dataclass(frozen=True, slots=True)
class Timing:
    """The poll intervals and deadlines that ``ValidateRequest`` chose."""

    poll_seconds: int = 0
    deadline_seconds: int = 0
    build_poll_seconds: int = 0
    build_deadline_seconds: int = 0


@dataclass(frozen=True, slots=True)
class Wait:
    """The last wait. ``seconds``: how long it lasted, if an event ended it early."""

    seconds: int | None = None


@dataclass(frozen=True, slots=True)
class FailedPolls:
    """Counts the polls whose function did not run, or crashed. ``last``: the latest error."""

    count: int = field(default=0, metadata=stored_as("looks"))
    last: CaughtError = CaughtError()


@dataclass(frozen=True, slots=True)
class Build:
    """The build of the requested commit, with the seconds ``waited`` and a link to its ``log``."""

    id: str = ""
    waited: int = 0
    log: str = ""
    image: str | None = None


@dataclass(frozen=True, slots=True)
class RevisionChange:
    """The task definitions (ARNs) before and after; see
    ``usecases.deployment.revisions.RevisionChoice``."""

    old: str = field(default="", metadata=stored_as("from"))
    new: str = field(default="", metadata=stored_as("to"))
    image: str = ""
    serves: str = ""
    """The digest that was running before the deployment, if the old revision uses a tag."""
    moved: Any = None
    """Set if the serving revision is redeployed, but its tag now points to another image."""
    keeps_image: bool = False
    """The image is the serving one. Only checked if pre-deploy steps run or are skipped."""
    unfit: str = ""
    """Why ECS can't replace one node at a time in a rolling deployment that has already begun."""
    other_revisions: Mapping[str, str] = field(default_factory=dict, metadata=stored_as("beside"))
    """The revision ARN for each other service, in a rollback or with ``everyNode``."""
    setups: Mapping[str, str] = field(default_factory=dict)
    """In a rollback, the fingerprint of the service settings for each service that must change."""
    copies: tuple[str, ...] = ()
    """The revisions that the guard has registered in place of the team's."""


@dataclass(frozen=True, slots=True)
class Claim:
    """The result of ``ClaimService``. ``owns``: the execution became the service's owner.
    ``waits_for``: the name of another execution whose pre-deploy steps may still be running, or
    empty. ``task``: the ARN of its unfinished ECS task, if it has one. ``until``: when the wait
    ends, in epoch seconds."""

    owns: bool = False
    waits_for: str = ""
    until: float = 0.0
    task: str = ""


class CommandStatus(StrEnum):
    """The progress of the command steps. ``PASSED`` refers to one step, and others may follow."""

    PENDING = "pending"
    RUNNING = "running"
    PASSED = "passed"
    ALL_PASSED = "allPassed"


@dataclass(frozen=True, slots=True)
class CommandStep:
    """The result of ``RunCommandStep``: the pre-deploy step with this ``name`` runs as ``task`` (an
    ARN). It times out ``seconds`` after ``started``, which is in epoch seconds."""

    status: CommandStatus = CommandStatus.PENDING
    name: str = ""
    task: str = ""
    started: float = 0.0
    seconds: int = 0


@dataclass(frozen=True, slots=True)
class Preempted:
    """The result of ``MakeRoom``, which stops a running ``deployment`` (an ID) in favour of this
    one. ``stopped``: this execution stopped it. See
    ``usecases.deployment.make_room.Preemption``."""

    decision: str = ""
    deployment: str = ""
    stopped: bool = False


@dataclass(frozen=True, slots=True)
class Verification:
    """The health verdict of ``VerifyRaft``. It doesn't stop a deployment that has already begun."""

    reasons: tuple[str, ...] = ()
    decision: str = "proceed"
    copies: Any = None
    """The comparison of the members' copies, if there was one; the last reason describes it."""
    ignored_alarms: tuple[str, ...] = ()
    supersedes_handover: bool = False
    """The request has ``allowDegraded``, and no vote has to move back to the serving tasks."""
    starts_empty: bool = False
    """The request has ``allowDegraded``, and no task has any Raft data."""


@dataclass(frozen=True, slots=True)
class SavedSnapshot:
    """Where ``SaveSnapshot`` stored the cluster's data. If a rolling deployment is still waiting
    for the snapshot, ``error`` and ``at`` record why and when the attempt failed."""

    location: str = ""
    error: str = ""
    at: float = 0.0


@dataclass(frozen=True, slots=True)
class DeploymentRef:
    """Identifies the deployment. Only a rolling deployment sets the fields other than ``id``.

    ``services``: the services being updated.
    ``reverts``: it brings back the revisions from before an unfinished deployment.
    ``undoes_hold``: it follows the guard's own rollback of a held deployment.
    ``held_if_bad``: on failure, it's held instead of being rolled back.
    ``bake_seconds``: how long the first new node must stay healthy.
    ``converts``: starting the new version changes a node's volume irreversibly.
    """

    id: str = ""
    services: tuple[str, ...] = ()
    reverts: bool = field(default=False, metadata=stored_as("restores"))
    undoes_hold: bool = False
    held_if_bad: bool = False
    bake_seconds: int = 0
    converts: bool = False
    paused_by: str = ""
    adopts_leftovers: bool = False
    """False for a guard up to 0.5.0, under which a deployment tool could supersede itself."""
    ignored_alarms: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class Stop:
    """The result of ``StopDeployment``. ``unstoppable``: the engine refused to stop it."""

    was_running: bool = False
    unstoppable: bool = False
    nothing_to_undo: bool = False
    """A rolling deployment has failed in the version that ran before."""
    no_rollback: bool = False
    """A blue/green deployment had already ended, and the engine started no rollback."""


@dataclass(frozen=True, slots=True)
class Rollback:
    """The last poll of the rollback. ``undo``: the id of the deployment that rolls back."""

    undo: str = ""


@dataclass(frozen=True, slots=True)
class Assessment:
    """What the last poll concluded. ``cause``: why the deployment must end, or empty."""

    cause: str = ""
    error: str = ""


@dataclass(frozen=True, slots=True)
class RemainingProblem:
    """Why the service can't accept writes, although its deployment or rollback has finished.

    ``summary``: a clause for a heading.
    ``text``: the problem and what to do about it, as sentences.
    ``command``: what to run next.
    """

    summary: str = ""
    text: str = ""
    command: str = ""


@dataclass(frozen=True, slots=True)
class PollFindings:
    """What a poll or the final verification found.

    ``failures``: the green tasks that stopped.
    ``serving``: a sentence about which revision is serving.
    ``touched``: a deployment was started.
    ``held``: the deployment is left unfinished, with all its locks.
    ``left_out``: the services that the deployment hasn't reached.
    ``problem``: what the operator still has to fix.
    """

    checks: tuple[HookResult, ...] | None = None
    failures: tuple[Any, ...] = ()
    assessment: Assessment = field(default=Assessment(), metadata=stored_as("meaning"))
    serving: str = ""
    touched: bool = False
    held: bool = False
    left_out: tuple[str, ...] = ()
    reverts: bool = field(default=False, metadata=stored_as("restores"))
    problem: RemainingProblem | None = None


@dataclass(frozen=True)
class _State:
    """An execution's raw JSON ``data``, and the error that a ``Catch`` recorded, if any."""

    data: Mapping[str, Any] = field(default_factory=dict)
    failure: CaughtError | None = None

    @classmethod
    def read(cls, data: Mapping[str, Any]) -> Self:
        """Parse a state's input, using defaults for missing or malformed keys. Never raises."""
        return replace(from_partial_json(cls, data), data=data)

    def read_section[T](self, kind: type[T], key: str) -> T:
        """Parse the value at ``key`` strictly. Raises ``ValueError`` if it's missing or
        malformed."""
        return from_json(kind, self.data.get(key))

    def read_optional_section[T](self, kind: type[T], key: str) -> T | None:
        """Like :meth:`read_section`, but return ``None`` if no state has written the section
        yet."""
        return self.read_section(kind, key) if self.data.get(key) else None


@dataclass(frozen=True)
class DeployState(_State):
    """The data of ``deploy``. A section is ``None`` or empty until its state has run.

    ``preemption``: the preemption of another deployment. ``snapshot``: whether one must be saved.
    ``missed``, ``missed_of_rollback``: the failed polls of the deployment and of its rollback.
    """

    execution: ExecutionRef = field(default_factory=ExecutionRef)
    timing: Timing = field(default_factory=Timing)
    claim: Claim = field(default_factory=Claim)
    preemption: Preempted | None = field(default=None, metadata=stored_as("room"))
    build: Build = field(default_factory=Build)
    revision: RevisionChange = field(default_factory=RevisionChange)
    verification: Verification | None = None
    snapshot: bool = False
    saved: SavedSnapshot | None = None
    pre_deploy: bool = False
    pre_deploy_results: Mapping[str, str] | None = None
    command_step: CommandStep | None = None
    deployment: DeploymentRef = field(default_factory=DeploymentRef)
    last_wait: Wait = field(default_factory=Wait, metadata=stored_as("woken"))
    observation: PollFindings = field(default_factory=PollFindings)
    missed: FailedPolls = field(default_factory=FailedPolls)
    stop: Stop | None = None
    rollback: Rollback = field(default_factory=Rollback)
    missed_of_rollback: FailedPolls = field(default_factory=FailedPolls)
    outcome: PollFindings = field(default_factory=PollFindings)

    @property
    def request(self) -> Request:
        """The validated request. Raises ``ValueError`` if there is none."""
        from quorumshift.domain.request.request import Request  # the polls do not need it

        return self.read_section(Request, "request")

    @property
    def known_request(self) -> Request | None:
        """The validated request, or ``None`` if there is none or it cannot be read."""
        try:
            return self.request
        except ValueError:
            return None

    @property
    def reverts(self) -> bool:
        """Whether this deployment undoes an unfinished one. If the services are reverted one at a
        time, that isn't known at the start, so the outcome is checked too."""
        return self.deployment.reverts or self.outcome.reverts

    @property
    def commit(self) -> str:
        """The commit that the request asks to build, or empty."""
        return str(get_mapping(get_mapping(self.data, "request"), "source").get("commit") or "")

    @property
    def irreversible(self) -> bool:
        """Whether the deployment can't be rolled back after the handover. Redeploying the serving
        revision with the same image doesn't change the stored data, so that's always reversible."""
        request, revision = self.known_request, self.revision
        changes_version = revision.old != revision.new or revision.moved is not None
        return request is not None and request.irreversible and changes_version

    @property
    def allows_degraded(self) -> bool:
        """Whether the request has ``allowDegraded``."""
        request = self.known_request
        return bool(request and request.allow_degraded)

    @property
    def starts_empty(self) -> bool:
        """Whether there is no cluster to protect, to save or to hand over."""
        return self.verification is not None and self.verification.starts_empty

    @property
    def supersedes_handover(self) -> bool:
        """Whether the deployment may start even though a handover is running."""
        return self.verification is not None and self.verification.supersedes_handover

    @property
    def ignored_alarms(self) -> tuple[str, ...]:
        """The names of the alarms that ``ignoreFiringAlarms`` or ``allowDegraded`` overrides."""
        verification = self.verification or Verification()
        # Only a rolling deployment stores them in ``deployment``.
        return self.deployment.ignored_alarms or verification.ignored_alarms

    @property
    def preempted(self) -> str:
        """The id of the deployment that was stopped in favour of this one, or empty."""
        return self.preemption.deployment if self.preemption and self.preemption.stopped else ""

    @property
    def checks(self) -> tuple[HookResult, ...]:
        """The results of the hooks, as they were last read."""
        final = self.outcome.checks
        return (self.observation.checks or ()) if final is None else final

    @property
    def saving_snapshot(self) -> bool:
        """Whether the execution has reached ``SaveSnapshot``, and has not passed it."""
        return self.verification is not None and self.snapshot and self.saved is None

    @property
    def awaits_pre_deploy(self) -> bool:
        """Whether there are pre-deploy steps that haven't all passed yet."""
        if self.command_step:
            return self.command_step.status is not CommandStatus.ALL_PASSED
        return self.pre_deploy and self.pre_deploy_results is None

    @property
    def passed_steps(self) -> dict[str, str]:
        """The message of each pre-deploy step that has passed, by name."""
        passed = dict(self.pre_deploy_results or {})
        step = self.command_step
        # The command step that has just passed is recorded in its own section.
        if step and step.status is CommandStatus.PASSED:
            passed[step.name] = f"task {arn_suffix(step.task)} exited with code 0"
        return passed

    @property
    def running_step_task(self) -> str:
        """The ARN of the pre-deploy task that was running at the last poll, or empty."""
        step = self.command_step
        return step.task if step and step.status is CommandStatus.RUNNING else ""

    @property
    def may_have_run_pre_deploy(self) -> bool:
        """Whether a pre-deploy step may have changed something, even without a deployment.

        If no result was recorded, steps may still have run once the execution got past verification
        and the snapshot, unless its error shows that it was refused before they started.
        """
        if not self.awaits_pre_deploy:
            return bool(self.pre_deploy_results)
        if self.pre_deploy_results is not None:  # the execution has reached RunCommandStep
            return True
        # The function that runs the steps raises ``Transient`` only before the first one.
        refusals = ("DeploymentActive", "DeploymentRefused", "StoppedForAnother", "Transient")
        refused = self.failure is not None and self.failure.name in refusals
        return self.verification is not None and not self.saving_snapshot and not refused

    @property
    def seconds_saved(self) -> int:
        """By how much an event shortened the last wait."""
        waited = self.last_wait.seconds
        return 0 if waited is None else max(0, self.timing.poll_seconds - waited)

    @property
    def error(self) -> CaughtError | None:
        """The error that ended the deployment: a state's failure, or else the last poll's error if
        too many polls have failed."""
        counters = (self.missed_of_rollback, self.missed)
        return self.failure or next(
            (counter.last for counter in counters if counter.count >= MAX_FAILED_POLLS), None
        )


@dataclass(frozen=True, slots=True)
class HandoverStep:
    """The result of ``Observe``, ``Plan`` or ``Act``, as far as the handlers themselves need it.

    ``stopped``: the deployment was stopped. ``turned``: why the goal changed. ``error``: set by a
    ``Catch`` if the state failed. ``Iteration`` describes the last three fields.
    """

    stopped: bool = False
    decision: str = ""
    reason: str = ""
    goal: str | None = None
    turned: str = ""
    error: str | None = field(default=None, metadata=stored_as("Error"))
    bad_copy: str = ""
    uncompared: str = ""
    rollback_test: str | None = None


@dataclass(frozen=True)
class HandoverState(_State):
    """The data of ``handover``, apart from its input (``HandoverInput``)."""

    observation: HandoverStep = field(default_factory=HandoverStep)
    plan: HandoverStep = field(default_factory=HandoverStep)
    act: HandoverStep = field(default_factory=HandoverStep)
