"""Calls Step Functions, ECS and Lambda through the AWS CLI, which GitHub's runners include."""

import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.messages.execution import Event

MAX_RETRIES = 12
"""How many calls in a row may fail, after the AWS CLI's own retries."""
_AWS_ERROR_CODE = re.compile(r"An error occurred \((\w+)\)")
_REQUIRED_KEYS = {
    "start-execution": ("executionArn",),
    "describe-execution": ("executionArn", "name", "status", "startDate", "input"),
    "get-execution-history": ("events",),
    "list-executions": ("executions",),
    "invoke": ("StatusCode",),
    "register-task-definition": ("taskDefinition",),
}
"""The keys that a valid response to each operation has."""
_THROTTLING_CODES = ("ThrottlingException", "TooManyRequestsException")
"""Step Functions' and Lambda's codes. The whole account shares the quotas."""
_LOCAL_CLI_ERROR = re.compile(r"credentials|region|profile|usage:", re.IGNORECASE)
"""The AWS CLI's own errors, raised before it calls AWS. In version 1 their exit status is the same
as that of a lost response."""


class CallFailed(Exception):
    """An AWS CLI call failed.

    ``code``: AWS's error code, or an empty string if AWS didn't respond.
    ``passing``: the failure is transient. The call may have taken effect, and is safe to repeat.
    """

    def __init__(self, code: str, message: str, passing: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.passing = passing

    @property
    def lacks_permission(self) -> bool:
        """Whether granting an IAM permission would help. It can't override a service control
        policy, which AWS's message names."""
        return self.code.startswith("AccessDenied") and "service control policy" not in str(self)


def call_aws(
    operation: str, service: str = "stepfunctions", /, *arguments: str, **parameters: str
) -> dict[str, Any]:
    """Run the AWS CLI once, and return its JSON response.

    Each of ``parameters`` becomes an option, or a bare flag if its value is empty. Raises
    ``CallFailed``, even for an incomplete response: the AWS CLI prints nothing and exits with 0 if
    a proxy returns its own page.
    """
    command = ["aws", service, operation, *arguments, "--output", "json"]
    for name, value in parameters.items():
        option = f"--{name.replace('_', '-')}"
        command += [option, value] if value else [option]
    try:
        process = subprocess.run(
            command,
            capture_output=True,
            text=True,
            check=False,
            stdin=subprocess.DEVNULL,
            env={**os.environ, "AWS_PAGER": ""},
        )
    except FileNotFoundError:
        raise CallFailed(
            "", "the AWS CLI is not installed on this runner; install it in an earlier step"
        ) from None
    if process.returncode:
        code_match = _AWS_ERROR_CODE.search(process.stderr)
        message = (
            " ".join(process.stderr.split()) or f"the AWS CLI exited with code {process.returncode}"
        )
        name = code_match[1] if code_match else ""
        raise CallFailed(name, message, passing=_is_transient(name, message))
    return _parse_response(operation, process.stdout)


def retry_transient_failures[T](attempt: Callable[[], T], pause_seconds: float) -> T:
    """Return the result of ``attempt``, retrying transient failures up to ``MAX_RETRIES`` times."""
    for _ in range(MAX_RETRIES):
        try:
            return attempt()
        except CallFailed as error:
            if not error.passing:
                raise
        time.sleep(pause_seconds)
    return attempt()


def invoke_function(function: str, event: dict[str, Any]) -> dict[str, Any]:
    """Invoke a read-only Lambda function, and return its result. Raises ``CallFailed``."""
    with tempfile.TemporaryDirectory() as folder:
        event_file, result_file = Path(folder, "event.json"), Path(folder, "result.json")
        event_file.write_text(json.dumps(event), encoding="utf-8")
        # Version 2 of the AWS CLI would decode plain text as base64.
        payload = f"fileb://{event_file}"
        response = call_aws(
            "invoke", "lambda", str(result_file), function_name=function, payload=payload
        )
        text = result_file.read_text(encoding="utf-8", errors="replace")
    if "FunctionError" not in response:
        with contextlib.suppress(ValueError, TypeError):
            return dict(json.loads(text))
    raise CallFailed(
        "",
        f"Lambda function {function} returned an unexpected response: {text[:300]}",
        passing=True,
    )


def register_task_definition(definition: dict[str, Any]) -> str:
    """Register a task definition and return its ARN. Raises ``CallFailed``, without the values that
    the AWS CLI quotes: they might be secrets."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "task-definition.json")
        file.write_text(json.dumps(definition), encoding="utf-8")
        try:
            response = call_aws("register-task-definition", "ecs", cli_input_json=f"file://{file}")
        except CallFailed as error:
            # A validation error reads "Invalid type for parameter X, value: V, type: <class ...>".
            message = re.sub(r", value: .*?(?=, type: <class)", "", str(error))
            if error.lacks_permission:
                message += (
                    "; to grant the stack's role this permission, set github.register = true and "
                    "redeploy the stack"
                )
            raise CallFailed(
                error.code, f"task-definition: registration failed: {message}"
            ) from None
    return str(response["taskDefinition"]["taskDefinitionArn"])


def _is_transient(code: str, message: str) -> bool:
    """Return whether a failed call was throttled, or was sent but has an unknown effect.

    The effect is unknown if the error code is a bare HTTP status, or if there is no code and the
    error isn't one of the AWS CLI's own.
    """
    if code in _THROTTLING_CODES or code.isdigit():
        return True
    return not code and not _LOCAL_CLI_ERROR.search(message)


def _parse_response(operation: str, text: str) -> dict[str, Any]:
    """Parse the AWS CLI's output. Raises ``CallFailed`` if it isn't a complete AWS response."""
    try:
        response = json.loads(text or "null")
    except ValueError:
        response = None
    if not isinstance(response, dict) or any(
        key not in response for key in _REQUIRED_KEYS[operation]
    ):
        output_description = (
            f"printed {' '.join(text.split())[:80]!r}" if text.strip() else "printed nothing"
        )
        raise CallFailed(
            "",
            f"the AWS CLI reported success for {operation} but {output_description}, which is "
            "not a valid AWS response. Check the runner's proxy and endpoint settings",
            passing=True,
        )
    return response


class HistoryReader:
    """Reads the events of one execution incrementally."""

    INITIAL_EVENT_COUNT = 100
    """How many events a read requests at first."""

    def __init__(self, execution: str) -> None:
        self._execution = execution
        self._last_event_id = 0

    def read_end(self) -> list[Event]:
        """Return enough of the last events, oldest first, to include the execution's latest data.
        Raises ``CallFailed``."""
        response = call_aws(
            "get-execution-history", execution_arn=self._execution, reverse_order="", max_items="20"
        )
        events = [event for event in map(read_event, reversed(response["events"])) if event]
        return events if any(event.document for event in events) else self.read()

    def read(self) -> list[Event]:
        """Return the new events, oldest first. Raises ``CallFailed``.

        The API cannot list the events after a given one. So this reads the newest ones backwards,
        more each time, until it reaches the last known event.
        """
        max_items = self.INITIAL_EVENT_COUNT
        while True:
            response = call_aws(
                "get-execution-history",
                execution_arn=self._execution,
                reverse_order="",
                max_items=str(max_items),
            )
            events = response["events"]
            if not events:  # reads are eventually consistent, and the execution is new
                return []
            if not response.get("NextToken") or events[-1]["id"] <= self._last_event_id + 1:
                break
            max_items *= 4
        new_events = [event for event in reversed(events) if event["id"] > self._last_event_id]
        self._last_event_id = events[0]["id"]
        return [parsed for event in new_events if (parsed := read_event(event))]
