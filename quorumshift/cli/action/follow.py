"""Follows an execution of ``deploy`` in a GitHub job's log, and reports its result.

``Asked`` holds the action's inputs: the ARNs ``machine`` and ``execution``, and the execution's
``name``, JSON ``input`` and ``console`` link.
"""

import contextlib
import json
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path

from quorumshift.adapters.aws.stepfunctions.history import read_execution
from quorumshift.cli.action.aws_cli import (
    MAX_RETRIES,
    CallFailed,
    HistoryReader,
    call_aws,
)
from quorumshift.cli.action.configuration import FileSafeguards
from quorumshift.cli.action.images import build_image_outputs, explain_refusal
from quorumshift.cli.action.job import add_to_summary, set_output
from quorumshift.cli.action.request import Asked
from quorumshift.cli.action.rerun import RETRYABLE_RESULTS
from quorumshift.cli.errors import ExitCode, exit_code_for
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.rollback import list_handover_names
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.messages.commands import address_command
from quorumshift.domain.messages.execution import Event, Execution, ExecutionResult
from quorumshift.domain.releases import explain_old_stacks
from quorumshift.domain.text import escape_markdown, quote_argument
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.progress import Progress
from quorumshift.report.read.record import read_record
from quorumshift.report.read.timeline import Timeline
from quorumshift.report.render.github import JobLog, format_job_summary
from quorumshift.report.render.record import format_full_title
from quorumshift.report.web.page import PageModel, render_html
from quorumshift.report.web.sharing import shared


def read_poll_seconds(environment: Mapping[str, str]) -> float:
    """Return the pause between two polls."""
    return float(environment.get("QUORUMSHIFT_EVERY_SECONDS") or 10)


class ExecutionFollower:
    """Follows one execution from its start to the job summary. ``file`` is compared with the
    safeguards that the execution reports."""

    def __init__(
        self,
        inputs: Asked,
        environment: Mapping[str, str],
        log: JobLog,
        file: FileSafeguards | None = None,
    ) -> None:
        self._inputs = inputs
        self._environment = environment
        self._log = log
        self._poll_seconds = read_poll_seconds(environment)
        self.timeline = Timeline()
        self._events: list[Event] = []
        self._execution: Execution | None = None
        self._file_to_compare = file

    def follow(self, until: Callable[[Progress], bool] = lambda _: False) -> ExecutionRecord:
        """Log the execution until it ends or its progress satisfies ``until``, and return its
        record. Raises ``CallFailed`` if AWS stays unreachable."""
        history = HistoryReader(self._inputs.execution)
        failures = 0
        while True:
            try:
                response = call_aws("describe-execution", execution_arn=self._inputs.execution)
                # Read after the status, so that a finished execution's history is complete.
                events = history.read()
                failures = 0
            except CallFailed as error:
                failures += 1
                if failures > MAX_RETRIES or error.code.startswith(
                    ("ExpiredToken", "AccessDenied")
                ):
                    raise
            else:
                self._execution = read_execution(response)
                self._events += events
                new_entries = [
                    entry for event in events for entry in self.timeline.add_event(event)
                ]
                self._log.show(new_entries, self.timeline.chapter)
                self._warn_of_missing_safeguards()
                if not self._execution.running or until(self.timeline.progress):
                    return read_record(self._execution, self.timeline.position, time.time())
            time.sleep(self._poll_seconds)

    def _warn_of_missing_safeguards(self) -> None:
        """Compare the configuration file with the stacks once, as soon as the execution has
        validated its request."""
        data = self.timeline.position.document
        if self._file_to_compare and "request" in data:
            if warning := self._file_to_compare.describe_difference(data):
                self._log.warning("Check the stacks", warning)
            self._file_to_compare = None

    def finish(self, record: ExecutionRecord) -> int:
        """Write the summary and the outputs, and return the exit code."""
        ending = record.ending
        retry_advice = (
            "To try again, start a new workflow run. Re-running this job only reports the same "
            "result."
        )
        if ending in RETRYABLE_RESULTS:
            retry_advice = "No deployment was created. To try again, re-run this job."
        self._set_output("ending", ending)
        self.report(record, "" if ending is ExecutionResult.DEPLOYED else retry_advice)
        if ending is ExecutionResult.DEPLOYED:
            for name, value in build_image_outputs(record).items():
                self._set_output(name, value)
            if record.problem:
                self._log.warning(format_full_title(record), record.problem.text)
            else:
                self._log.notice("quorumshift", format_full_title(record))
        elif ending is ExecutionResult.SKIPPED:
            self._log.warning(format_full_title(record), record.cause)
            return ExitCode.DEPLOYED  # `when-busy: skip` asks for a job that passes
        else:
            self._log.error(format_full_title(record), record.cause)
            commit = self._environment.get("GITHUB_SHA", "")
            request = json.loads(self._inputs.input)
            # The action builds the request itself, so only an older release lacks one of its keys.
            if record.error == InvalidRequest.__name__ and ": unknown key" in record.cause:
                self._log.error("quorumshift", explain_old_stacks())
            elif advice := explain_refusal(request, record.cause, commit):
                self._log.error("quorumshift", advice)
            self._log.write_line(f"Next: {address_command(record.next, self._inputs.machine)}")
            self._log.write_line(retry_advice)
        return exit_code_for(ending)

    def report(self, record: ExecutionRecord, footer: str) -> None:
        """Write the summary, the warnings, and the outputs that describe the deployment."""
        self._write_summary(footer)
        self._set_output("task-definition", record.revision.new if record.revision else "")
        self._set_output("deployment-id", record.deployment or "")
        self._write_html_report()
        for warning in record.revision.warnings if record.revision else ():
            self._log.warning("quorumshift", warning)

    def _write_html_report(self) -> None:
        """Write the deployment's HTML report to a file that a later step can upload. It's the
        shareable form, because the repository may be public."""
        folder = self._environment.get("RUNNER_TEMP")
        if not folder or not self._execution:
            return
        model = PageModel(Policy())
        deployment = self.timeline.progress.handover_id
        handover_events = self._read_handover_events(deployment) if deployment else ()
        model.add_histories(self._events, handover_events)
        file = Path(folder) / f"{self._inputs.name}.html"
        html = render_html(shared(model.build_full_data(self._execution, time.time())))
        file.write_text(html, encoding="utf-8")
        self._set_output("report", str(file))

    def _read_handover_events(self, deployment: str) -> list[Event]:
        """Read the events of a deployment's handovers, oldest first, skipping any execution that is
        missing or unreadable."""
        events: list[Event] = []
        names = list_handover_names(deployment)  # the forward handover, then the reverse ones
        for name in names if "rollback" in self.timeline.position.document else names[:1]:
            with contextlib.suppress(CallFailed):
                events += HistoryReader(f"{self._inputs.handovers}:{name}").read()
        return sorted(events, key=lambda event: event.at)

    def report_detached(self, reason: str) -> None:
        """Report that the job stops following while the deployment continues, and how to stop
        it."""
        text = f"{reason} {self.explain_how_to_stop()}"
        self._log.error("Stopped following the deployment", text)
        self._write_summary(escape_markdown(text))

    def explain_how_to_stop(self) -> str:
        """Return a message that the deployment continues, with the command that stops it safely."""
        has_started = self._execution is not None
        status = (
            "The deployment is still running"
            if has_started
            else "If the execution started, it is still running"
        )
        name = quote_argument(self._inputs.name)
        return f"{status}. To stop it and roll it back, run `quorumshift stop {name}`."

    def _write_summary(self, footer: str) -> None:
        """Write the job summary, which is only ``footer`` if the execution was never read."""
        page = footer
        if self._execution:
            scene = self.timeline.read_scene(self._execution, time.time())
            command = address_command(scene.record.next, self._inputs.machine)
            scene = replace(scene, record=replace(scene.record, next=command))
            page = format_job_summary(scene, self._inputs.console, footer)
        add_to_summary(self._environment, page)

    def _set_output(self, name: str, value: str) -> None:
        set_output(self._environment, name, value)
