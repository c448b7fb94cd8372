"""The action with the input ``wait``: two steps around another step's deployment.

They are the two halves of ``quorumshift wait``. The first leaves its baseline in a file.
"""

from __future__ import annotations

import json
import time
from collections.abc import Mapping
from dataclasses import asdict, replace
from itertools import takewhile
from pathlib import Path
from typing import Any

from quorumshift.cli.action.aws_cli import CallFailed, call, invoke, patiently
from quorumshift.cli.action.follow import ExecutionFollower, poll_seconds
from quorumshift.cli.action.images import read_pinned_image
from quorumshift.cli.action.job import add_to_summary, set_output
from quorumshift.cli.action.request import BEFORE, SUCCESS, Asked, BadInput
from quorumshift.cli.errors import ExitCode
from quorumshift.cli.waiting import (
    MOST_EXECUTIONS,
    NO_QUEUE_IN_OUTAGE,
    UNCHANGED,
    Baseline,
    Outcome,
    wait_for_outcome,
)
from quorumshift.domain.cluster.state import ACTIVITY_SINCE
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import markdown
from quorumshift.report.execution_data import Document
from quorumshift.report.github import JobLog
from quorumshift.report.guard_view import is_outage
from quorumshift.report.record import titled

_GOES_ON = "Any deployment in progress will continue. Check it with `quorumshift status`."
_RIGHTS = "See `quorumshift manual pipelines` for the required permissions."


def wait(inputs: Asked, environment: Mapping[str, str], log: JobLog) -> int:
    """Run one of the two steps, and return its exit code. Raises ``BadInput``."""
    step = _WaitingStep(inputs, environment, log)
    try:
        return step.before() if inputs.wait == BEFORE else step.after()
    except CallFailed as error:
        advice = f"{_RIGHTS} {_GOES_ON}" if error.code.startswith("AccessDenied") else _GOES_ON
        log.error("Deployment result unknown", f"{error}. {advice}")
        return ExitCode.BROKEN
    except KeyboardInterrupt:
        log.error("Deployment result unknown", f"The job was cancelled. {_GOES_ON}")
        return ExitCode.INTERRUPTED


class _WaitingStep:
    """Also implements ``waiting.Guard``, through the AWS CLI."""

    def __init__(self, inputs: Asked, environment: Mapping[str, str], log: JobLog) -> None:
        self._inputs = inputs
        self._environment = environment
        self._log = log
        self._every = poll_seconds(environment)
        self._followers: dict[str, ExecutionFollower] = {}
        # The runner empties this folder for each job. One job may wait for several guards.
        name = f"quorumshift-{inputs.machine.replace(':', '-')}.json"
        self._baseline = Path(environment.get("RUNNER_TEMP", "."), name)

    def before(self) -> int:
        """Let an earlier deployment end, and store the baseline."""
        overtaken = ""
        for execution in self._newest(status_filter="RUNNING"):
            if self._inputs.skip_queue or not self._queue_behind(execution):
                overtaken = execution
        baseline = Baseline.of(self, next(iter(self._newest()), ""), overtaken)
        self._baseline.write_text(json.dumps(asdict(baseline)), encoding="utf-8")
        self._log.say("Ready to deploy. The 'wait: after' step will report the result.")
        return ExitCode.OK

    def _queue_behind(self, execution: str) -> bool:
        """Wait until an execution ends or reports an outage, and return whether it has ended."""
        self._log.say(
            "Waiting for an earlier deployment to finish. For an urgent fix or revert, cancel "
            "this job and set skip-queue: true on this step."
        )
        if self._follower(execution).follow(until=is_outage)["ending"] != ExecutionResult.RUNNING:
            return True
        self._log.say(NO_QUEUE_IN_OUTAGE)
        return False

    def after(self) -> int:
        """Wait for the verdict on what was deployed since the baseline, and report it."""
        if not self._baseline.exists():
            raise BadInput(
                "'wait: after' requires a successful 'wait: before' step for the same state "
                "machine in this job. Add one before your deployment step"
            )
        baseline = Baseline(**json.loads(self._baseline.read_text(encoding="utf-8")))
        ended = self._inputs.outcome
        tool_error = (
            "" if ended == SUCCESS else f"your deployment step did not succeed (outcome: {ended})"
        )
        outcome = wait_for_outcome(self, baseline, tool_error)
        self._report(outcome)
        return outcome.code

    def _report(self, outcome: Outcome) -> None:
        ending = ExecutionResult.FAILED
        if record := outcome.record:
            ending = ExecutionResult(record["ending"])
            set_output(self._environment, "execution-arn", record["executionArn"])
            self._followers[record["executionArn"]].report(record, "")
        elif outcome.unchanged:
            ending = ExecutionResult.SKIPPED
            self._log.notice("quorumshift", UNCHANGED)
            add_to_summary(self._environment, UNCHANGED)
        if outcome.code is ExitCode.ROLLED_BACK:  # also by ECS, or as a deployment that restores
            ending = ExecutionResult.ROLLED_BACK
        set_output(self._environment, "ending", ending)
        if record and outcome.code is ExitCode.OK and ending is ExecutionResult.DEPLOYED:
            set_output(self._environment, "image", read_pinned_image(record))
        if record and ending is ExecutionResult.DEPLOYED:
            self._log.notice("quorumshift", titled(record))
        elif record:
            self._log.error(titled(record), record["cause"] or "The previous version was restored.")
        for error in outcome.errors:
            self._log.error("quorumshift", error)
            add_to_summary(self._environment, f"{markdown(error)}\n")

    def active(self) -> str:
        return str(self._activity(time.time())["active"])

    def is_held(self) -> bool:
        return bool(self._activity(time.time()).get("held"))

    def given_up_since(self, at: float) -> str:
        return str(self._activity(at)["givenUp"])

    def executions_after(self, last: str) -> list[str]:
        return list(takewhile(lambda arn: arn != last, self._newest()))

    def follow(self, execution: str) -> Document:
        return self._follower(execution).follow()

    def _follower(self, execution: str) -> ExecutionFollower:
        name = execution.rpartition(":")[2]
        inputs = replace(self._inputs, name=name, console=execution_page(execution))
        self._log.say(f"execution: {execution}")
        self._followers[execution] = ExecutionFollower(inputs, self._environment, self._log)
        return self._followers[execution]

    def _newest(self, **which: str) -> list[str]:
        which |= {"state_machine_arn": self._inputs.machine, "max_items": str(MOST_EXECUTIONS)}
        listed = patiently(lambda: call("list-executions", **which), self._every)
        return [execution["executionArn"] for execution in listed["executions"]]

    def _activity(self, since: float) -> dict[str, Any]:
        function = self._inputs.observer
        answer = patiently(lambda: invoke(function, {ACTIVITY_SINCE: since}), self._every)
        if "refusal" in answer:
            raise BadInput(f"wait: {answer['refusal']}")
        if "active" not in answer:
            raise BadInput(
                f"wait: Lambda function {function} did not report the ECS deployment status. The "
                "wait input requires a guard (rolling deployments) at least as new as this "
                "action. Upgrade the guard with `quorumshift install`"
            )
        return answer
