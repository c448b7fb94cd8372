"""``quorumshift wait``: runs the team's own deployment, and ends with the guard's verdict."""

import argparse
import math
import subprocess
import sys
import time
from dataclasses import dataclass, field, replace
from itertools import takewhile
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.watch import add_timeout, show_progress
from quorumshift.cli.errors import ExitCode, report_exit
from quorumshift.cli.options import CODES, add_options, somebody
from quorumshift.cli.output import put, tell
from quorumshift.cli.running import with_service
from quorumshift.cli.service import Service
from quorumshift.domain.errors import InvalidRequest
from quorumshift_guard.cli import waiting
from quorumshift_guard.report.access import get_reader

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution
    from quorumshift.report.model.execution import ExecutionRecord


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Run your own deployment command, such as `terraform apply`, and wait for the guard to "
        "report the deployment's result, even if your command fails. The exit code is 0 only if "
        "your command and every deployment that it started succeed."
    )
    command.epilog = CODES
    command.add_argument(
        "--skip-queue",
        action="store_true",
        help="run your command immediately, even if another deployment is running. If the cluster "
        "is down, your command runs immediately even without this option",
    )
    add_timeout(command)
    add_options(command)
    command.add_argument(
        "program",
        nargs="+",
        metavar="COMMAND",
        help="your deployment command and its arguments, after --. Its output is redirected to "
        "standard error",
    )
    command.set_defaults(run=with_service("wait", _run))


def _run(service: Service, options: argparse.Namespace) -> int:
    if service.configuration.is_blue_green:
        raise InvalidRequest(
            'this command requires the "rolling" engine. For blue/green, run `quorumshift deploy`'
        )
    deadline = time.monotonic() + (options.timeout or math.inf)
    overtaken = ""
    if (last := service.wiring.executions.latest()) and last.running:
        if not options.skip_queue and not _queue(service, last, options, deadline):
            why = (
                f"timed out (--timeout) waiting for execution {last.name} to finish, so "
                f"{options.program[0]} was not run"
            )
            return report_exit("wait", why, ExitCode.BROKEN)
        overtaken = last.id if service.wiring.executions.describe(last.id).running else ""
    guard = _Guard(service, options, deadline)
    last = next(service.wiring.executions.newest(1), None)
    before = waiting.Baseline.capture(guard, last.id if last else "", overtaken)
    before = replace(before, initiator=somebody())
    try:
        code = subprocess.run(options.program, stdout=sys.__stderr__, check=False).returncode
    except OSError as error:
        raise InvalidRequest(f"cannot run {options.program[0]}: {error.strerror}") from None
    tool_error = f"{options.program[0]} exited with code {code}" if code else ""
    if tool_error:
        tell(f"{tool_error}. Waiting for the result of any deployment that it started.")
    outcome = waiting.wait_for_outcome(guard, before, tool_error, deadline)
    _print_others(guard.unreported, outcome)
    _print(outcome, code, options.output)
    return outcome.code


def _queue(
    service: Service, running: Execution, options: argparse.Namespace, deadline: float
) -> bool:
    """Wait until the running execution ends or reports an outage. Return false on a timeout."""
    tell(
        f"Waiting for an earlier deployment ({running.name}) to finish. For an urgent fix or "
        "revert, cancel this command and run it again with --skip-queue."
    )
    running = show_progress(service, running, options, _left(deadline), lambda seen: seen.outage)
    if not running.running:
        return True
    if time.monotonic() >= deadline:
        return False
    tell(waiting.NO_QUEUE_IN_OUTAGE)
    return True


def _print_others(records: list[ExecutionRecord], outcome: waiting.Outcome) -> None:
    """Report the executions that were followed but don't decide the outcome."""
    from quorumshift.report.render.record import format_full_title

    for other in records:
        if other != outcome.record:
            tell(f"{format_full_title(other)}, execution {other.execution}. {other.cause}".strip())


def _print(outcome: waiting.Outcome, tool_code: int, form: str) -> None:
    from quorumshift.report.model.execution import FollowedExecution, WaitResult
    from quorumshift.report.model.results import Unchanged
    from quorumshift.report.render.record import format_record

    if record := outcome.record:
        document = WaitResult(FollowedExecution(record), tool_code)
        put(form, document, lambda: format_record(record))
    elif outcome.unchanged:
        put(form, Unchanged(True, tool_code), lambda: waiting.UNCHANGED)
    for error in outcome.errors:
        report_exit("wait", error, outcome.code)


def _left(deadline: float) -> float:
    return max(waiting.PAUSE_SECONDS, deadline - time.monotonic())


@dataclass(frozen=True, slots=True)
class _Guard:
    """Implements ``waiting.Guard`` for the terminal."""

    service: Service
    options: argparse.Namespace
    deadline: float
    unreported: list[ExecutionRecord] = field(default_factory=list)
    """The records of the executions whose progress was shown without their result."""

    def active(self) -> str:
        return self.service.wiring.deployments.active() or ""

    def executions_after(self, last: str) -> list[str]:
        newest = self.service.wiring.executions.newest(waiting.MAX_EXECUTIONS)
        return list(takewhile(lambda arn: arn != last, (execution.id for execution in newest)))

    def follow(self, execution: str) -> ExecutionRecord:
        from quorumshift.report.read.record import fetch_record

        executions = self.service.wiring.executions
        described = executions.describe(execution)
        is_json = self.options.output == "json"  # then no text summary follows the progress
        described = show_progress(
            self.service, described, self.options, _left(self.deadline), show_result=is_json
        )
        record = fetch_record(executions, described)
        if not is_json:
            self.unreported.append(record)
        return record

    def is_held(self) -> bool:
        return bool(self.service.live.find_hold())

    def given_up_since(self, at: float) -> str:
        return get_reader(self.service.live).given_up_since(at)
