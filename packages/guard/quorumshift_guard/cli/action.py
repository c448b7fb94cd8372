"""Implements the action's ``wait`` input: one step before another tool deploys, and one after.

They are the two halves of ``quorumshift wait``. The first step saves the guard's state (the
*baseline*) to a file. The second reports the result of whatever was deployed since then.
"""

import json
import time
from collections.abc import Mapping
from dataclasses import asdict, replace
from itertools import takewhile
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import order_by_start
from quorumshift.cli.action.aws_cli import (
    CallFailed,
    call_aws,
    invoke_function,
    retry_transient_failures,
)
from quorumshift.cli.action.follow import ExecutionFollower, read_poll_seconds
from quorumshift.cli.action.images import build_image_outputs
from quorumshift.cli.action.job import add_to_summary, set_output
from quorumshift.cli.action.request import BEFORE, SUCCESS, Asked, BadInput
from quorumshift.cli.errors import ExitCode
from quorumshift.domain.cluster.state import ACTIVITY_SINCE
from quorumshift.domain.messages.console import link_to_execution
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import escape_markdown
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.render.github import JobLog
from quorumshift.report.render.record import format_full_title
from quorumshift_guard.cli.waiting import (
    MAX_EXECUTIONS,
    NO_QUEUE_IN_OUTAGE,
    UNCHANGED,
    Baseline,
    Outcome,
    wait_for_outcome,
)

_DEPLOYMENT_CONTINUES = (
    "Any deployment in progress will continue. Check it with `quorumshift status`."
)
_PERMISSIONS_ADVICE = "See `quorumshift manual pipelines` for the required permissions."


def wait(inputs: Asked, environment: Mapping[str, str], log: JobLog) -> int:
    """Run one of the two steps, and return its exit code. Raises ``BadInput``."""
    step = _WaitingStep(inputs, environment, log)
    try:
        return step.run_before() if inputs.wait == BEFORE else step.run_after()
    except CallFailed as error:
        advice = (
            f"{_PERMISSIONS_ADVICE} {_DEPLOYMENT_CONTINUES}"
            if error.lacks_permission
            else _DEPLOYMENT_CONTINUES
        )
        log.error("Deployment result unknown", f"{error}. {advice}")
        return ExitCode.BROKEN
    except KeyboardInterrupt:
        log.error("Deployment result unknown", f"The job was cancelled. {_DEPLOYMENT_CONTINUES}")
        return ExitCode.INTERRUPTED


class _WaitingStep:
    """Runs either step, and implements the ``waiting.Guard`` protocol through the AWS CLI."""

    def __init__(self, inputs: Asked, environment: Mapping[str, str], log: JobLog) -> None:
        self._inputs = inputs
        self._environment = environment
        self._log = log
        self._poll_seconds = read_poll_seconds(environment)
        self._followers: dict[str, ExecutionFollower] = {}
        # The runner empties this folder for each job. One job may wait for several guards.
        name = f"quorumshift-{inputs.machine.replace(':', '-')}.json"
        self._baseline_file = Path(environment.get("RUNNER_TEMP", "."), name)

    def run_before(self) -> int:
        """Wait for any earlier deployment to end, and save the baseline.

        With ``skip-queue`` or during an outage, this doesn't wait, and records the running
        execution as ``overtaken``.
        """
        overtaken = ""
        for execution in self._list_recent_executions(status_filter="RUNNING"):
            if self._inputs.skip_queue or not self._queue_behind(execution):
                overtaken = execution
        baseline = Baseline.capture(self, next(iter(self._list_recent_executions()), ""), overtaken)
        self._baseline_file.write_text(json.dumps(asdict(baseline)), encoding="utf-8")
        self._log.write_line("Ready to deploy. The 'wait: after' step will report the result.")
        return ExitCode.OK

    def _queue_behind(self, execution: str) -> bool:
        """Wait until an execution ends or reports an outage, and return whether it has ended."""
        self._log.write_line(
            "Waiting for an earlier deployment to finish. For an urgent fix or revert, cancel "
            "this job and set skip-queue: true on this step."
        )
        record = self._create_follower(execution).follow(until=lambda progress: progress.outage)
        if record.ending is not ExecutionResult.RUNNING:
            return True
        self._log.write_line(NO_QUEUE_IN_OUTAGE)
        return False

    def run_after(self) -> int:
        """Wait for the verdict on what was deployed since the baseline, and report it."""
        if not self._baseline_file.exists():
            raise BadInput(
                "'wait: after' requires a successful 'wait: before' step for the same state "
                "machine in this job. Add one before your deployment step"
            )
        baseline = Baseline(**json.loads(self._baseline_file.read_text(encoding="utf-8")))
        step_outcome = self._inputs.outcome
        tool_error = (
            ""
            if step_outcome == SUCCESS
            else f"your deployment step did not succeed (outcome: {step_outcome})"
        )
        outcome = wait_for_outcome(self, baseline, tool_error)
        self._report_outcome(outcome)
        return outcome.code

    def _report_outcome(self, outcome: Outcome) -> None:
        """Write the outcome to the step's outputs, the job's log and its summary."""
        ending = ExecutionResult.FAILED
        if record := outcome.record:
            ending = record.ending
            set_output(self._environment, "execution-arn", record.execution_arn)
            self._followers[record.execution_arn].report(record, footer="")
        elif outcome.unchanged:
            ending = ExecutionResult.SKIPPED
            self._log.notice("quorumshift", UNCHANGED)
            add_to_summary(self._environment, UNCHANGED)
        # This includes a rollback by ECS, and a successful deployment of the previous version.
        if outcome.code is ExitCode.ROLLED_BACK:
            ending = ExecutionResult.ROLLED_BACK
        set_output(self._environment, "ending", ending)
        if record and outcome.code is ExitCode.OK and ending is ExecutionResult.DEPLOYED:
            for name, value in build_image_outputs(record).items():
                set_output(self._environment, name, value)
        if record and ending is ExecutionResult.DEPLOYED:
            self._log.notice("quorumshift", format_full_title(record))
        elif record:
            self._log.error(
                format_full_title(record), record.cause or "Rolled back to the previous version."
            )
        for error in outcome.errors:
            self._log.error("quorumshift", error)
            add_to_summary(self._environment, f"{escape_markdown(error)}\n")

    def active(self) -> str:
        """Return the ID of the unfinished deployment, or an empty string."""
        return str(self._fetch_activity(time.time())["active"])

    def is_held(self) -> bool:
        return bool(self._fetch_activity(time.time()).get("held"))

    def given_up_since(self, at: float) -> str:
        """Return why ECS abandoned a deployment since the time ``at``, or an empty string."""
        return str(self._fetch_activity(at)["givenUp"])

    def executions_after(self, last: str) -> list[str]:
        """Return the ARNs of the executions that started after ``last``, newest first."""
        return list(takewhile(lambda arn: arn != last, self._list_recent_executions()))

    def follow(self, execution: str) -> ExecutionRecord:
        return self._create_follower(execution).follow()

    def _create_follower(self, execution: str) -> ExecutionFollower:
        """Create the follower for an execution's ARN, and keep it for the final report."""
        name = execution.rpartition(":")[2]
        inputs = replace(self._inputs, name=name, console=link_to_execution(execution))
        self._log.write_line(f"execution: {execution}")
        self._followers[execution] = ExecutionFollower(inputs, self._environment, self._log)
        return self._followers[execution]

    def _list_recent_executions(self, **parameters: str) -> list[str]:
        """Return the ARNs of the latest executions, newest start first."""
        parameters |= {"state_machine_arn": self._inputs.machine, "max_items": str(MAX_EXECUTIONS)}
        response = retry_transient_failures(
            lambda: call_aws("list-executions", **parameters), self._poll_seconds
        )
        return [execution["executionArn"] for execution in order_by_start(response["executions"])]

    def _fetch_activity(self, since: float) -> dict[str, Any]:
        """Ask the guard's Lambda function for the active deployment, whether it's held, and whether
        ECS abandoned a deployment after ``since``. Raises ``BadInput`` if it can't report that."""
        function = self._inputs.observer
        response = retry_transient_failures(
            lambda: invoke_function(function, {ACTIVITY_SINCE: since}), self._poll_seconds
        )
        if "refusal" in response:
            raise BadInput(f"wait: {response['refusal']}")
        if "active" not in response:
            raise BadInput(
                f"wait: Lambda function {function} did not report the ECS deployment status. The "
                "wait input requires a guard (rolling deployments). If the service has one, check "
                "it with `quorumshift status`"
            )
        return response
