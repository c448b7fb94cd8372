"""Calls Step Functions, ECS and Lambda through the AWS CLI, which GitHub's runners include."""

from __future__ import annotations

import contextlib
import json
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from quorumshift.adapters.aws.stepfunctions.history import read_event
from quorumshift.domain.messages.execution import Event

T = TypeVar("T")
PATIENCE = 12
"""How many calls in a row may fail, after the AWS CLI's own retries."""
_CODE = re.compile(r"An error occurred \((\w+)\)")
_ANSWERS = {
    "start-execution": ("executionArn",),
    "describe-execution": ("executionArn", "name", "status", "startDate", "input"),
    "get-execution-history": ("events",),
    "list-executions": ("executions",),
    "invoke": ("StatusCode",),
    "register-task-definition": ("taskDefinition",),
}
"""The key that a valid response of each operation has."""
_OURS = re.compile(r"credentials|region|profile|usage:", re.IGNORECASE)
"""The AWS CLI's own errors, raised before it calls AWS. In version 1 their exit status is the same
as that of a lost response."""


class CallFailed(Exception):
    """A call failed. ``code``: AWS's error code; empty if AWS did not respond. ``passing``: whether
    the call may have taken effect, and is safe to repeat."""

    def __init__(self, code: str, message: str, passing: bool = False) -> None:
        super().__init__(message)
        self.code = code
        self.passing = passing


def call(
    operation: str, service: str = "stepfunctions", /, *words: str, **parameters: str
) -> dict[str, Any]:
    """Make one call; ``words`` and ``parameters`` are the CLI's arguments and options. Raises
    ``CallFailed``, also for an incomplete response: the AWS CLI prints nothing and exits with 0 if
    a proxy returns its own page."""
    command = ["aws", service, operation, *words, "--output", "json"]
    for name, value in parameters.items():
        option = f"--{name.replace('_', '-')}"
        command += [option, value] if value else [option]
    try:
        done = subprocess.run(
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
    if done.returncode:
        code = _CODE.search(done.stderr)
        said = " ".join(done.stderr.split()) or f"the AWS CLI exited with code {done.returncode}"
        name = code[1] if code else ""
        raise CallFailed(name, said, passing=_is_passing(name, said))
    return _read(operation, done.stdout)


def patiently(attempt: Callable[[], T], pause: float) -> T:
    """Repeat a call while its failure may pass, ``pause`` seconds apart."""
    for _ in range(PATIENCE):
        try:
            return attempt()
        except CallFailed as error:
            if not error.passing:
                raise
        time.sleep(pause)
    return attempt()


def invoke(function: str, event: dict[str, Any]) -> dict[str, Any]:
    """Invoke a function that only reads, and return its result. Raises ``CallFailed``."""
    with tempfile.TemporaryDirectory() as folder:
        sent, received = Path(folder, "event.json"), Path(folder, "result.json")
        sent.write_text(json.dumps(event), encoding="utf-8")
        payload = f"fileb://{sent}"  # version 2 of the AWS CLI would take text for base64
        answer = call("invoke", "lambda", str(received), function_name=function, payload=payload)
        text = received.read_text(encoding="utf-8", errors="replace")
    if "FunctionError" not in answer:
        with contextlib.suppress(ValueError, TypeError):
            return dict(json.loads(text))
    raise CallFailed(
        "",
        f"Lambda function {function} returned an unexpected response: {text[:300]}",
        passing=True,
    )


def register(definition: dict[str, Any]) -> str:
    """Register a task definition and return its ARN. Raises ``CallFailed``, without the values that
    the AWS CLI quotes: they might be secrets."""
    with tempfile.TemporaryDirectory() as folder:
        file = Path(folder, "task-definition.json")
        file.write_text(json.dumps(definition), encoding="utf-8")
        try:
            answer = call("register-task-definition", "ecs", cli_input_json=f"file://{file}")
        except CallFailed as error:
            said = re.sub(r", value: .*?(?=, type: <class)", "", str(error))
            if error.code.startswith("AccessDenied"):
                said += (
                    "; to grant the stack's role this permission, set github.register = true and "
                    "redeploy the stack"
                )
            raise CallFailed(error.code, f"task-definition: registration failed: {said}") from None
    return str(answer["taskDefinition"]["taskDefinitionArn"])


def _is_passing(code: str, said: str) -> bool:
    """Whether the call reached AWS, and its effect is unknown."""
    return code.isdigit() or (not code and not _OURS.search(said))


def _read(operation: str, text: str) -> dict[str, Any]:
    try:
        answer = json.loads(text or "null")
    except ValueError:
        answer = None
    if not isinstance(answer, dict) or not answer.keys() >= set(_ANSWERS[operation]):
        said = f"printed {' '.join(text.split())[:80]!r}" if text.strip() else "printed nothing"
        raise CallFailed(
            "",
            f"the AWS CLI reported success for {operation} but {said}, which is not a valid AWS "
            "response. Check the runner's proxy and endpoint settings",
            passing=True,
        )
    return answer


class History:
    """Reads the events of one execution incrementally."""

    STEP = 100
    """How many events a read requests at first."""

    def __init__(self, execution: str) -> None:
        self._execution = execution
        self._known = 0

    def read(self) -> list[Event]:
        """Return the new events, oldest first. Raises ``CallFailed``.

        The API cannot list the events after a given one. So this reads the newest ones backwards,
        more each time, until it reaches the last known event.
        """
        wanted = self.STEP
        while True:
            answer = call(
                "get-execution-history",
                execution_arn=self._execution,
                reverse_order="",
                max_items=str(wanted),
            )
            events = answer["events"]
            if not events:  # reads are eventually consistent, and the execution is new
                return []
            if not answer.get("NextToken") or events[-1]["id"] <= self._known + 1:
                break
            wanted *= 4
        new = [event for event in reversed(events) if event["id"] > self._known]
        self._known = events[0]["id"]
        return [read for event in new if (read := read_event(event))]
