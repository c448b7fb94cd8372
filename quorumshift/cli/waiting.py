"""Waits for the guard's verdict on what another tool has deployed.

``quorumshift wait`` and the GitHub action share it, so it needs only the standard library.
"""

from __future__ import annotations

import math
import time
from dataclasses import dataclass, replace
from typing import Protocol

from quorumshift.cli.errors import ExitCode, code_of
from quorumshift.domain.deployment.poll import REPLACED
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.recovery.periodic import EVERY_SECONDS
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.domain.serialization import get_mapping
from quorumshift.report.execution_data import Document

PAUSE_SECONDS = 3.0
MOST_EXECUTIONS = 50
"""How many executions one run of a tool may cause."""
UNCHANGED = "Unchanged: no ECS deployment was started."
NO_QUEUE_IN_OUTAGE = (
    "The cluster is down or rejecting writes, so your deployment will start without waiting."
)
_SHOWS_SECONDS = 9.0
"""How long ECS may take to show a deployment."""
_NOTICES_SECONDS = 45.0
"""How long an execution may take to end once it is superseded."""


class Guard(Protocol):
    """What waiting needs to know of a guard. Executions are named by their ARNs."""

    def active(self) -> str:
        """Return the deployment that is open, held, or not followed yet; empty: there is none."""

    def executions_after(self, last: str) -> list[str]:
        """Return the executions that have started after ``last``, newest first."""

    def follow(self, execution: str) -> Document:
        """Show an execution until it ends or the time is up, and return its record."""

    def is_held(self) -> bool:
        """Whether the active deployment is held."""

    def given_up_since(self, at: float) -> str:
        """Return why ECS has given a deployment up since then; empty: it has not."""


@dataclass(frozen=True, slots=True)
class Baseline:
    """How the guard was before the tool ran, ``at`` these epoch seconds. ``execution``: its newest
    one. ``active``: the deployment that was unfinished. Each may be empty."""

    at: float
    execution: str
    active: str
    was_held: bool = False
    overtaken: str = ""
    """The execution that was still running, if the tool didn't queue behind it."""

    @classmethod
    def of(cls, guard: Guard, execution: str, overtaken: str = "") -> Baseline:
        """Return the baseline of this moment."""
        at = time.time()
        active = guard.active()
        return cls(at, execution, active, bool(active) and guard.is_held(), overtaken)


@dataclass(frozen=True, slots=True)
class Outcome:
    """How the waiting has ended."""

    code: ExitCode
    record: Document | None = None
    """Of the execution that decides."""
    errors: tuple[str, ...] = ()
    """What has gone wrong, beyond what that record says."""
    unchanged: bool = False


def wait_for_outcome(
    guard: Guard, before: Baseline, tool_error: str, deadline: float = math.inf
) -> Outcome:
    """Wait for the verdict, and join it with the tool's own result. ``tool_error``: how the tool
    has failed; empty: it has not. ``deadline``: in the time of ``time.monotonic``."""
    outcome = _verdict(guard, before, deadline, tool_failed=bool(tool_error))
    if outcome.code is ExitCode.ROLLED_BACK and (later := guard.active()):
        # A script may have taken the bad version on to its next service.
        why = f"deployment {later} is still in progress or held; see `quorumshift status`"
        outcome = replace(outcome, errors=(*outcome.errors, why))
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


def _verdict(guard: Guard, before: Baseline, deadline: float, *, tool_failed: bool) -> Outcome:
    """Follow each new execution, until one has not deployed or ECS is at rest. A tool that updates
    one service after the other may cause several."""
    good = None
    last = before.execution
    tool_ended = time.monotonic()
    # A running execution may adopt the tool's deployments. Its result stands if no other follows.
    overtaken = guard.follow(before.overtaken) if before.overtaken else None
    unfollowed_since = time.monotonic()
    while True:
        is_shown = time.monotonic() - tool_ended >= _SHOWS_SECONDS
        # In this order, or a deployment could begin and end between the two.
        active = guard.active()
        if later := guard.executions_after(last):
            last = later[-1]
            record = guard.follow(last)
            is_prompt = time.monotonic() - tool_ended < _NOTICES_SECONDS
            is_own_part = before.active and is_prompt and _may_have_superseded_itself(record)
            # During a hold, the good version may be just what the tool deploys.
            was_unfinished = before.was_held or before.overtaken
            is_revert = was_unfinished and _has_restored(record) and not (good or tool_failed)
            if not (is_own_part or is_revert) and (failure := _failure(record)):
                return failure
            if record["ending"] == ExecutionResult.DEPLOYED:
                if good and _is_rollback(record):
                    why = (
                        f"your deployment ({good['execution']}) succeeded, but execution "
                        f"{record['execution']} then rolled it back"
                    )
                    return Outcome(ExitCode.ROLLED_BACK, record, (why,))
                good = record
            unfollowed_since = time.monotonic()
            continue
        if overtaken and not good and is_shown and (not active or guard.is_held()):
            return _result_of_overtaken(overtaken, guard.given_up_since(before.at))
        if is_shown and not active:
            return _at_rest(good, guard.given_up_since(before.at))
        if active and time.monotonic() >= deadline:
            return Outcome(ExitCode.BROKEN, errors=(_timed_out("status"),))
        began_nothing = is_shown and active == before.active
        if began_nothing and guard.is_held():
            why = (
                f"nothing new was deployed, and deployment {active} is still held. Run "
                "`quorumshift status` for the cause and next steps"
            )
            return Outcome(ExitCode.BROKEN, errors=(why,))
        is_overdue = time.monotonic() - unfollowed_since >= 2 * EVERY_SECONDS
        if is_overdue or (began_nothing and tool_failed):
            why = (
                f"no Step Functions execution is tracking deployment {active}. Run "
                "`quorumshift status` to check whether it is held"
            )
            return Outcome(ExitCode.BROKEN, errors=(why,))
        time.sleep(PAUSE_SECONDS)


def _failure(record: Document) -> Outcome | None:
    """Return the outcome if this execution rules a success out."""
    ending = ExecutionResult(record["ending"])
    if ending is ExecutionResult.RUNNING:
        return Outcome(ExitCode.BROKEN, record, (_timed_out(f"watch {record['execution']}"),))
    if _has_restored(record):
        return Outcome(ExitCode.ROLLED_BACK, record)
    if ending in (ExecutionResult.DEPLOYED, ExecutionResult.SKIPPED):
        return None
    gave_way = ending is ExecutionResult.REFUSED or get_mapping(record, "nodeByNode").get(
        "superseded"
    )
    if gave_way and record["execution"].startswith(f"{DUE}-"):
        return None  # the guard's own replacement says nothing about the tool's version
    return Outcome(code_of(ending), record)


def _result_of_overtaken(record: Document, given_up: str) -> Outcome:
    """Return the outcome if the tool's deployment got no execution of its own."""
    if not (failure := _failure(record)):
        return _at_rest(record, given_up)
    why = (
        f"this is the result of {record['execution']}, which was running when your deployment "
        "began. If you deployed a revert, a rollback is the expected result"
    )
    return replace(failure, errors=(*failure.errors, why))


def _has_restored(record: Document) -> bool:
    """Whether this execution has brought the good version back after an unfinished deployment."""
    restores = get_mapping(record, "nodeByNode").get("restores")
    return bool(restores and record["ending"] == ExecutionResult.DEPLOYED)


def _may_have_superseded_itself(record: Document) -> bool:
    """Whether a guard up to 0.5.0 ended this execution as superseded. After a hold, it does that
    when the same tool run reaches its second service."""
    is_old_guard = not get_mapping(record, "nodeByNode").get("adoptsLeftovers")
    return is_old_guard and record.get("error") == REPLACED


def _is_rollback(record: Document) -> bool:
    """Whether this execution was asked to go back to an earlier version."""
    request = get_mapping(record, "request")
    return bool(request.get("asServed")) or request.get("taskDefinition") == PREVIOUS


def _at_rest(good: Document | None, given_up: str) -> Outcome:
    """Return the outcome if no execution has failed. ``good``: the last that has deployed."""
    if given_up:
        why = f"ECS rolled back the deployment automatically: {given_up}"
        return Outcome(ExitCode.ROLLED_BACK, errors=(why,))
    return Outcome(ExitCode.DEPLOYED, good, unchanged=good is None)


def _timed_out(command: str) -> str:
    return (
        "timed out (--timeout), but the deployment is still running. Check it with "
        f"`quorumshift {command}`"
    )
