"""Starts an execution of ``deploy``, or takes one that exists, and follows it in a job's log."""

from __future__ import annotations

import contextlib
import json
import time
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import read_execution
from quorumshift.cli.action.aws_cli import PATIENCE, CallFailed, History, call, patiently, register
from quorumshift.cli.action.configuration import FileSafeguards, explain_old_stacks, read_safeguards
from quorumshift.cli.action.images import explain_refusal, read_pinned_image
from quorumshift.cli.action.job import add_to_summary, set_output
from quorumshift.cli.action.request import Asked, BadInput
from quorumshift.cli.action.rerun import RETRIED, attempt_to_follow
from quorumshift.cli.errors import ExitCode, code_of
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, Execution, ExecutionResult
from quorumshift.domain.recovery.rollback import names_of_handovers
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import markdown
from quorumshift.report.execution_data import Document, texts
from quorumshift.report.github import JobLog, as_markdown
from quorumshift.report.record import record, titled
from quorumshift.report.timeline import Timeline
from quorumshift.report.views import view_of
from quorumshift.report.web.page import PageModel, as_html

_AGAIN = (
    "This workflow run already started an execution. Instead of deploying again, this re-run "
    "follows that execution"
)
_NOTHING_NAMED = (
    "The image, source and task-definition inputs are all empty, so the current revision will be "
    "redeployed. If you intended that, set task-definition: current. If the image comes from an "
    "earlier job, pass only the tag or digest, because GitHub drops job outputs that contain a "
    "secret, such as a masked account ID."
)


def poll_seconds(environment: Mapping[str, str]) -> float:
    """Return the pause between two polls."""
    return float(environment.get("QUORUMSHIFT_EVERY_SECONDS") or 10)


class ExecutionFollower:
    """Follows one execution from its start to the job summary."""

    def __init__(self, request: Asked, environment: Mapping[str, str], log: JobLog) -> None:
        self._asked = request
        self._environment = environment
        self._log = log
        self._every = poll_seconds(environment)
        self._chronicle = Timeline()
        self._events: list[Event] = []
        self._execution: Execution | None = None
        self._file_to_compare: FileSafeguards | None = None

    def start(self) -> None:
        """Start the execution, or find the one that this run has started already.

        Raises ``CallFailed``, and ``BadInput`` if the configuration file is invalid or the existing
        execution has a different input.
        """
        if self._asked.names_nothing:
            self._log.warning("Redeploying the current revision", _NOTHING_NAMED)
        for warning in self._asked.warnings:
            self._log.warning("Check the task definition", warning)
        self._file_to_compare = read_safeguards(self._asked)
        if self._file_to_compare:
            self._asked = self._file_to_compare.add_to_request(self._asked)
        current = int(self._environment.get("GITHUB_RUN_ATTEMPT") or 1)
        attempt = attempt_to_follow(self._asked, current, self._every)
        self._asked = self._asked.for_attempt(attempt)
        if attempt == current > 1:
            self._log.say("The previous attempt created no deployment, so this re-run tries again.")
        if definition := self._asked.definition:
            self._asked = self._asked.naming(
                self._registered_before(attempt) or register(definition)
            )
        try:
            self._patiently(
                "start-execution",  # the same name and input twice is one execution
                state_machine_arn=self._asked.machine,
                name=self._asked.name,
                input=self._asked.input,
            )
        except CallFailed as error:
            if error.code != "ExecutionAlreadyExists":
                raise
            found = self._patiently("describe-execution", execution_arn=self._asked.execution)
            if found["input"] != self._asked.input:
                raise BadInput(
                    f"this job already started execution {self._asked.name} with different input: "
                    f"{found['input']}. A job can deploy only once, so move this step to another "
                    "job"
                ) from None
            self._log.say(f"{_AGAIN}, whose status is {found['status']}.")
        self._put_out("execution-arn", self._asked.execution)
        self._log.say(f"execution: {self._asked.execution}")
        if self._asked.console:
            self._log.say(f"console: {self._asked.console}")

    def _registered_before(self, attempt: int) -> str:
        """The revision that an earlier attempt of this run has registered and started, if any."""
        try:
            found = self._patiently("describe-execution", execution_arn=self._asked.execution)
        except CallFailed as error:
            if error.code != "ExecutionDoesNotExist":
                raise
            return ""
        if self._environment.get("GITHUB_RUN_ATTEMPT") == str(attempt):
            raise BadInput(
                f"this job has already started the execution {self._asked.name}; a job can "
                "deploy only once, so move this step to another job"
            )
        return str(json.loads(found["input"]).get("taskDefinition") or "current")

    def _patiently(self, operation: str, **parameters: str) -> dict[str, Any]:
        return patiently(lambda: call(operation, **parameters), self._every)

    def follow(self, until: Callable[[Document], bool] = lambda _: False) -> Document:
        """Log the execution until it ends or its data satisfies ``until``, and return its record.
        Raises ``CallFailed`` if AWS stays unreachable."""
        history = History(self._asked.execution)
        failures = 0
        while True:
            try:
                described = call("describe-execution", execution_arn=self._asked.execution)
                # Read after the status, so that a finished execution's history is complete.
                events = history.read()
                failures = 0
            except CallFailed as error:
                failures += 1
                if failures > PATIENCE or error.code.startswith(("ExpiredToken", "AccessDenied")):
                    raise
            else:
                self._execution = read_execution(described)
                self._events += events
                news = [one for event in events for one in self._chronicle.take(event)]
                self._log.show(news, self._chronicle.chapter)
                self._warn_of_missing_safeguards()
                if not self._execution.running or until(self._chronicle.place.document):
                    return self._record(self._execution)
            time.sleep(self._every)

    def _warn_of_missing_safeguards(self) -> None:
        """Compare the configuration file once, as soon as the request has been validated."""
        data = self._chronicle.place.document
        if self._file_to_compare and "request" in data:
            if warning := self._file_to_compare.describe_difference(data):
                self._log.warning("Check the stacks", warning)
            self._file_to_compare = None

    def finish(self, found: Document) -> int:
        """Write the summary and the outputs, and return the exit code."""
        ending = ExecutionResult(found["ending"])
        again = (
            "To try again, start a new workflow run. Re-running this job only reports the same "
            "result."
        )
        if ending in RETRIED:
            again = "No deployment was created. To try again, re-run this job."
        self._put_out("ending", ending)
        self.report(found, "" if ending is ExecutionResult.DEPLOYED else again)
        if ending is ExecutionResult.DEPLOYED:
            self._put_out("image", read_pinned_image(found))
            self._log.notice("quorumshift", titled(found))
        elif ending is ExecutionResult.SKIPPED:
            self._log.warning(titled(found), found["cause"])
            return ExitCode.DEPLOYED  # `when-busy: skip` asks for a job that passes
        else:
            self._log.error(titled(found), found["cause"])
            commit = self._environment.get("GITHUB_SHA", "")
            request, cause = json.loads(self._asked.input), str(found["cause"])
            if advice := explain_old_stacks(cause) or explain_refusal(request, cause, commit):
                self._log.error("quorumshift", advice)
            self._log.say(again)
        return code_of(ending)

    def report(self, found: Document, footer: str) -> None:
        """Write the summary, the warnings, and the outputs that describe the deployment."""
        self._summarise(footer)
        self._put_out("task-definition", get_mapping(found, "revision").get("to") or "")
        self._put_out("deployment-id", found["deployment"] or "")
        self._keep_report(str(found["deployment"] or ""))
        for text in texts(get_mapping(found, "revision"), "warnings"):
            self._log.warning("quorumshift", text)

    def _keep_report(self, deployment: str) -> None:
        """Write the deployment's HTML report to a file that a later step can upload."""
        folder = self._environment.get("RUNNER_TEMP")
        if not folder or not self._execution:
            return
        model = PageModel(Policy())
        hands_over = deployment and view_of(self._chronicle.document).handovers_of()
        model.take_all(self._events, self._votes_moved(deployment) if hands_over else ())
        file = Path(folder) / f"{self._asked.name}.html"
        html = as_html(model.whole(self._execution, time.time()))
        file.write_text(html, encoding="utf-8")
        self._put_out("report", str(file))

    def _votes_moved(self, deployment: str) -> list[Event]:
        """Read the events of the handovers. Those that do not exist or may not be read are
        skipped."""
        found: list[Event] = []
        names = names_of_handovers(deployment)
        for name in names if "rollback" in self._chronicle.document else names[:1]:
            with contextlib.suppress(CallFailed):
                found += History(f"{self._asked.handovers}:{name}").read()
        return sorted(found, key=lambda event: event.at)

    def leave(self, why: str) -> None:
        """Report that the job stops following while the deployment continues, and how to stop
        it."""
        text = f"{why} {self.how_it_is_left()}"
        self._log.error("Stopped following the deployment", text)
        self._summarise(markdown(text))

    def how_it_is_left(self) -> str:
        """Describe what continues, and name the command that stops it safely."""
        known = self._execution is not None
        goes_on = (
            "The deployment is still running"
            if known
            else "If the execution started, it is still running"
        )
        back = f"quorumshift stop {self._asked.name}"
        return (
            f"{goes_on}. To stop it and {view_of(self._chronicle.document).stop_does}, run: {back}"
        )

    def _summarise(self, footer: str) -> None:
        page = footer
        if self._execution:
            found = self._record(self._execution)
            page = as_markdown(found, self._chronicle, self._asked.console, footer)
        add_to_summary(self._environment, page)

    def _record(self, execution: Execution) -> Document:
        return record(execution, self._chronicle.place, time.time())

    def _put_out(self, name: str, value: str) -> None:
        set_output(self._environment, name, value)


def deploy(inputs: Asked, environment: Mapping[str, str], log: JobLog) -> int:
    """Deploy and follow; return the exit code. Raises ``BadInput``."""
    following = ExecutionFollower(inputs, environment, log)
    try:
        following.start()
    except CallFailed as error:
        if error.passing:
            following.leave(f"{error}. Could not confirm whether the execution started.")
        else:
            log.error("Deployment not started", str(error))
        return ExitCode.BROKEN
    except KeyboardInterrupt:
        following.leave("The job was cancelled.")
        return ExitCode.INTERRUPTED
    try:
        return following.finish(following.follow())
    except CallFailed as error:
        following.leave(f"{error}.")
        return ExitCode.BROKEN
    except KeyboardInterrupt:
        following.leave("The job was cancelled.")
        return ExitCode.INTERRUPTED
