"""``quorumshift wait``: runs the team's own deployment, and ends with the guard's verdict."""

from __future__ import annotations

import argparse
import math
import subprocess
import sys
import time
from itertools import takewhile
from typing import TYPE_CHECKING, Any

from quorumshift.cli.commands.watch import add_timeout, conclude, show_to_the_end
from quorumshift.cli.errors import ExitCode, say
from quorumshift.cli.service import CODES, Service, add_options, put, tell, with_service
from quorumshift.domain.data import table
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.recovery.periodic import EVERY_SECONDS

if TYPE_CHECKING:
    from quorumshift.domain.messages.execution import Execution

_PAUSE_SECONDS = 3.0
_SHOWS_SECONDS = 9.0
"""How long ECS may take to show a deployment."""
_MOST_EXECUTIONS = 50


def add_to(command: Any) -> None:
    """Define the command's description and options."""
    command.description = (
        "Run your own deployment, such as `terraform apply`, and wait for the guard's verdict on "
        "it. The exit code is 0 only if every node has the new version, or nothing was deployed."
    )
    command.epilog = CODES
    add_timeout(command)
    add_options(command)
    command.add_argument(
        "program",
        nargs="+",
        metavar="COMMAND",
        help="after --: what deploys. Its output goes to standard error",
    )
    command.set_defaults(run=with_service("wait", _run))


def _run(service: Service, options: argparse.Namespace) -> int:
    if not service.node_by_node:
        raise InvalidRequest(
            'only the engine "rolling" guards what another tool deploys; run `quorumshift deploy`'
        )
    deadline = time.monotonic() + (options.timeout or math.inf)
    if (last := service.executions.latest()) and last.running:
        tell(f"{last.name} is under way, and must end first")
        if show_to_the_end(service, last, options, _left(deadline)).running:
            why = f"--timeout has passed, and {options.program[0]} was not run: {last.name} goes on"
            return say("wait", why, ExitCode.BROKEN)
    last = next(service.executions.newest(1), None)
    began = time.time()
    try:
        code = subprocess.run(options.program, stdout=sys.__stderr__, check=False).returncode
    except OSError as error:
        raise InvalidRequest(f"{options.program[0]} cannot be run: {error.strerror}") from None
    if code:
        why = f"{options.program[0]} ended with {code}; `quorumshift status` shows what it began"
        return say("wait", why, ExitCode.BROKEN)
    return _verdict(service, options, last, began, deadline)


def _left(deadline: float) -> float:
    return max(_PAUSE_SECONDS, deadline - time.monotonic())


def _verdict(
    service: Service,
    options: argparse.Namespace,
    last: Execution | None,
    began: float,
    deadline: float,
) -> int:
    """Follow each execution after ``last``, until one has not deployed or ECS is at rest. A tool
    that updates one service after the other may cause several."""
    from quorumshift.report.record import record

    verdict, since = None, time.monotonic()
    while True:
        # In this order, or a deployment could begin and end between the two.
        active = service.deployments.active()
        if execution := _first_after(service, last):
            last = show_to_the_end(service, execution, options, _left(deadline))
            if last.running:
                conclude(service, last, options.output)
                return _timed_out(f"watch {last.name}")
            document = record(last, service.executions.place(last.id), time.time())
            ended, since = ExecutionResult(document["ending"]), time.monotonic()
            if ended is ExecutionResult.DEPLOYED and table(document, "nodeByNode").get("restores"):
                conclude(service, last, options.output)
                return ExitCode.ROLLED_BACK
            if ended not in (ExecutionResult.DEPLOYED, ExecutionResult.SKIPPED):
                return conclude(service, last, options.output)
            verdict = last if ended is ExecutionResult.DEPLOYED else verdict
            continue
        waited = time.monotonic() - since
        if not active and (verdict or waited >= _SHOWS_SECONDS):
            break
        if active and time.monotonic() >= deadline:
            return _timed_out("status")
        if waited >= 2 * EVERY_SECONDS:
            why = f"no execution follows {active}; `quorumshift status` says whether it is held"
            return say("wait", why, ExitCode.BROKEN)
        time.sleep(_PAUSE_SECONDS)
    if verdict:
        return conclude(service, verdict, options.output)
    if why := service.node_by_node and service.node_by_node.given_up_since(began):
        return say("wait", f"ECS has rolled it back by itself: {why}", ExitCode.ROLLED_BACK)
    put(options.output, {"unchanged": True}, lambda: "Unchanged: ECS has deployed nothing.")
    return ExitCode.DEPLOYED


def _timed_out(command: str) -> int:
    why = f"--timeout has passed; the deployment goes on, and `quorumshift {command}` shows it"
    return say("wait", why, ExitCode.BROKEN)


def _first_after(service: Service, last: Execution | None) -> Execution | None:
    newest = service.executions.newest(_MOST_EXECUTIONS)
    later = list(takewhile(lambda one: not last or one.id != last.id, newest))
    return later[-1] if later else None
