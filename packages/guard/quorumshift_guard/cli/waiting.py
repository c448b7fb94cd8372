"""Waits for the guard's verdict on a deployment that another *tool*, such as Terraform, started.

An execution is *overtaken* if the tool deployed without waiting for it to end.

``quorumshift wait`` and the GitHub action share this module, so it uses only the standard library.
"""

import math
import time
from dataclasses import dataclass, replace
from datetime import datetime
from typing import Protocol

from quorumshift.cli.errors import ExitCode, exit_code_for
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.text import quote_argument
from quorumshift.report.model.execution import ExecutionRecord

PAUSE_SECONDS = 3.0
MAX_EXECUTIONS = 50
"""How many executions one run of a tool may cause."""
UNCHANGED = "Unchanged: no ECS deployment was started."
NO_QUEUE_IN_OUTAGE = (
    "The cluster is down or rejecting writes, so your deployment will start without waiting."
)
_ECS_VISIBILITY_SECONDS = 9.0
"""How long ECS may take to show a deployment."""


class Guard(Protocol):
    """The queries that waiting makes to a guard. Executions are identified by their ARNs."""

    def active(self) -> str:
        """Return the ID of the running, held or not yet tracked deployment, or an empty string."""

    def executions_after(self, last: str) -> list[str]:
        """Return the executions that have started after ``last``, newest first."""

    def follow(self, execution: str) -> ExecutionRecord:
        """Show an execution until it ends or the time is up, and return its record."""

    def is_held(self) -> bool:
        """Whether the active deployment is held."""

    def given_up_since(self, at: float) -> str:
        """Return why ECS abandoned a deployment since the time ``at``, or an empty string."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """The guard's state before the tool ran.

    ``at``: when the state was read, in epoch seconds.
    ``execution``: the newest execution, or an empty string.
    ``active``: the unfinished deployment, or an empty string.
    """

    at: float
    execution: str
    active: str
    was_held: bool = False
    overtaken: str = ""
    """The execution that was still running, if the tool didn't queue behind it."""
    initiator: str = ""
    """Who a ``quorumshift`` command would record as its initiator if the tool ran one."""

    @classmethod
    def capture(cls, guard: Guard, execution: str, overtaken: str = "") -> Baseline:
        """Read the guard's current state. ``execution`` is its newest execution."""
        at = time.time()
        active = guard.active()
        return cls(at, execution, active, bool(active) and guard.is_held(), overtaken)


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of waiting for the tool's deployment."""

    code: ExitCode
    record: ExecutionRecord | None = None
    """The record of the execution that determined the result."""
    errors: tuple[str, ...] = ()
    """What has gone wrong, beyond what that record says."""
    unchanged: bool = False


def wait_for_outcome(
    guard: Guard, baseline: Baseline, tool_error: str, deadline: float = math.inf
) -> Outcome:
    """Wait for the guard's verdict, and combine it with the tool's own result.

    ``tool_error`` describes the tool's failure, and is empty if it succeeded. ``deadline`` is a
    ``time.monotonic`` value.
    """
    outcome = _wait_for_verdict(guard, baseline, deadline, tool_failed=bool(tool_error))
    if outcome.code is ExitCode.ROLLED_BACK and (active := guard.active()):
        # A script may have gone on to deploy the bad version to its next service.
        message = f"deployment {active} is still in progress or held; see `quorumshift status`"
        outcome = replace(outcome, errors=(*outcome.errors, message))
    if not tool_error:
        return outcome
    if outcome.record and outcome.code is ExitCode.DEPLOYED:
        tool_error += (
            ", but the deployment that it started succeeded. Some services may not have been "
            "updated, so check its error output and run it again. If it timed out waiting for "
            "ECS, see `quorumshift manual pipelines`"
        )
    code = outcome.code if outcome.code is ExitCode.ROLLED_BACK else ExitCode.BROKEN
    return replace(outcome, code=code, errors=(*outcome.errors, tool_error))


def _wait_for_verdict(
    guard: Guard, baseline: Baseline, deadline: float, *, tool_failed: bool
) -> Outcome:
    """Follow each new execution, oldest first, until one fails or no deployment is active.

    A tool that updates one service after another may cause several executions. The wait also fails
    at the deadline, if an earlier deployment is still held, or if no execution tracks the active
    deployment.
    """
    last_success = None
    others_rollback = None
    last_followed = baseline.execution
    tool_ended_at = time.monotonic()
    # A running execution may adopt the tool's deployments. Its result stands if no other follows.
    overtaken = guard.follow(baseline.overtaken) if baseline.overtaken else None
    unfollowed_since = time.monotonic()
    while True:
        has_ecs_caught_up = time.monotonic() - tool_ended_at >= _ECS_VISIBILITY_SECONDS
        # Read this before the executions, or a deployment could begin and end between the reads.
        active = guard.active()
        if new_executions := guard.executions_after(last_followed):
            last_followed = new_executions[-1]
            record = guard.follow(last_followed)
            unfollowed_since = time.monotonic()
            if _is_others_rollback(record, baseline):
                if record.ending in (ExecutionResult.REFUSED, ExecutionResult.SKIPPED):
                    continue
                if not last_success:  # the tool may still deploy after it
                    others_rollback = record
                    # ECS reports the deployment that this rollback undid as abandoned.
                    started = datetime.fromisoformat(record.started).timestamp()
                    baseline = replace(baseline, at=started + record.seconds)
                    continue
            # During a hold, the tool may deploy the good version on purpose, which is no failure.
            was_unfinished = baseline.was_held or baseline.overtaken
            is_revert = (
                was_unfinished
                and _has_reverted_to_good_version(record)
                and not (last_success or tool_failed)
            )
            if not is_revert and (failure := _find_failure(record)):
                return failure
            if record.ending == ExecutionResult.DEPLOYED:
                if last_success and record.is_rollback:
                    message = (
                        f"your deployment ({last_success.execution}) succeeded, but execution "
                        f"{record.execution} then rolled it back"
                    )
                    return Outcome(ExitCode.ROLLED_BACK, record, (message,))
                last_success = record
            continue
        earlier = None if last_success else others_rollback or overtaken
        if earlier and has_ecs_caught_up and (not active or guard.is_held()):
            if others_rollback:
                return _build_others_rollback_outcome(others_rollback)
            return _build_overtaken_outcome(earlier, guard.given_up_since(baseline.at))
        if has_ecs_caught_up and not active:
            return _build_idle_outcome(last_success, guard.given_up_since(baseline.at))
        if active and time.monotonic() >= deadline:
            return Outcome(ExitCode.BROKEN, errors=(_format_timeout("status"),))
        started_nothing = has_ecs_caught_up and active == baseline.active
        if started_nothing and guard.is_held():
            message = (
                f"nothing new was deployed, and deployment {active} is still held. Run "
                "`quorumshift status` for the cause and next steps"
            )
            return Outcome(ExitCode.BROKEN, errors=(message,))
        # By now, the periodic reconciler has had two runs in which to start an execution.
        is_overdue = time.monotonic() - unfollowed_since >= 2 * RECONCILER_INTERVAL_SECONDS
        if is_overdue or (started_nothing and tool_failed):
            message = (
                f"no Step Functions execution is tracking deployment {active}. Run "
                "`quorumshift status` to check whether it is held"
            )
            return Outcome(ExitCode.BROKEN, errors=(message,))
        time.sleep(PAUSE_SECONDS)


def _find_failure(record: ExecutionRecord) -> Outcome | None:
    """Return the failed outcome if this execution rules out a success, or else ``None``.

    An execution is still running only if the wait has timed out. One that reverted to the good
    version succeeded itself, but the tool's version was rolled back.
    """
    ending = record.ending
    if ending is ExecutionResult.RUNNING:
        command = f"watch {quote_argument(record.execution)}"
        return Outcome(ExitCode.BROKEN, record, (_format_timeout(command),))
    if _has_reverted_to_good_version(record):
        return Outcome(ExitCode.ROLLED_BACK, record)
    if ending in (ExecutionResult.DEPLOYED, ExecutionResult.SKIPPED):
        return None
    gave_way = ending is ExecutionResult.REFUSED or record.is_superseded
    if gave_way and record.execution.startswith(f"{DUE}-"):
        return None  # the guard's own node maintenance says nothing about the tool's version
    return Outcome(exit_code_for(ending), record)


def _build_overtaken_outcome(record: ExecutionRecord, ecs_rollback_reason: str) -> Outcome:
    """Return the overtaken execution's outcome, when the tool's deployment got no execution of its
    own."""
    if not (failure := _find_failure(record)):
        return _build_idle_outcome(record, ecs_rollback_reason)
    message = (
        f"this is the result of {record.execution}, which was running when your deployment "
        "began. If you deployed a revert, a rollback is the expected result"
    )
    return replace(failure, errors=(*failure.errors, message))


def _build_others_rollback_outcome(record: ExecutionRecord) -> Outcome:
    """Return the outcome when someone else has rolled back, and the tool deployed nothing after."""
    message = (
        f"execution {record.execution} is a rollback that your deployment tool didn't start, so "
        "your version may not be running. Check with `quorumshift status`"
    )
    failure = _find_failure(record) or Outcome(ExitCode.ROLLED_BACK, record)
    return replace(failure, errors=(*failure.errors, message))


def _is_others_rollback(record: ExecutionRecord, baseline: Baseline) -> bool:
    """Whether this execution has ended, and was the rollback of a hold that someone stopped, or
    another user's ``quorumshift rollback``."""
    if record.ending == ExecutionResult.RUNNING:
        return False
    if record.is_rollback:
        return not record.initiator or record.initiator != baseline.initiator
    return record.rolling is not None and record.rolling.undoes_hold


def _has_reverted_to_good_version(record: ExecutionRecord) -> bool:
    """Whether this execution has brought the good version back after an unfinished deployment."""
    return record.reverts and record.ending is ExecutionResult.DEPLOYED


def _build_idle_outcome(last_success: ExecutionRecord | None, ecs_rollback_reason: str) -> Outcome:
    """Return the outcome when no execution has failed: a success, unless ECS itself rolled back."""
    if ecs_rollback_reason:
        message = f"ECS rolled back the deployment automatically: {ecs_rollback_reason}"
        return Outcome(ExitCode.ROLLED_BACK, errors=(message,))
    return Outcome(ExitCode.DEPLOYED, last_success, unchanged=last_success is None)


def _format_timeout(command: str) -> str:
    return (
        "timed out (--timeout), but the deployment is still running. Check it with "
        f"`quorumshift {command}`"
    )
