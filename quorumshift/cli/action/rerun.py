"""Finds the execution that a workflow run has already started for a request, or starts one.

An *attempt* is one try of a run: each "Re-run job" increases its number. A job's first request
gets the name ``github-RUN-JOB``. Calls of a reusable workflow and the jobs of a matrix share the
job's ID, so any other request adds its fingerprint to that name.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.cli.action.aws_cli import CallFailed, register_task_definition
from quorumshift.cli.action.history import History
from quorumshift.cli.action.request import LONGEST_NAME, Asked
from quorumshift.domain.messages.execution import Execution, ExecutionResult

RETRYABLE_RESULTS = (ExecutionResult.REFUSED, ExecutionResult.SKIPPED)
"""The endings of executions that created no deployment, for example because another was running."""
_LONGEST_INITIATOR = 256


@dataclass(frozen=True, slots=True)
class Attempt:
    """What to do for a request: reattach to ``execution``, or else start one that's named after
    attempt ``number``. That number is 1 unless an earlier attempt is being retried."""

    number: int = 1
    execution: Execution | None = None


def choose_attempt(inputs: Asked, current: int, history: History) -> Attempt:
    """Find the run's latest execution for this request. If it ended without a deployment, the
    ``current`` attempt tries again. Raises ``CallFailed``."""
    wanted = _identify(inputs, json.loads(inputs.input))
    for number in range(current, 0, -1):
        for name in list_names(inputs, number):
            if not (execution := history.describe(name)):
                break  # the second name is used only if the first is taken
            if _identify(inputs, execution.request) != wanted:
                continue
            is_retry = (
                number < current
                and history.read(name, execution.status).result in RETRYABLE_RESULTS
            )
            return Attempt(current) if is_retry else Attempt(number, execution)
    return Attempt()


def start_execution(inputs: Asked, attempt: int, history: History) -> str:
    """Register any task definition file, start the execution, and return its name. Raises
    ``CallFailed``."""
    request = inputs.input
    if inputs.definition:
        request = inputs.naming(register_task_definition(inputs.definition)).input
    for name in list_names(inputs, attempt):
        try:
            history.call(
                "start-execution", state_machine_arn=inputs.machine, name=name, input=request
            )
        except CallFailed as error:
            if error.code != "ExecutionAlreadyExists":
                raise
            # If a response was lost, the execution that has this name is our own.
            existing = history.describe(name)
            if not existing or existing.request != json.loads(request):
                continue
        return name
    raise CallFailed("ExecutionAlreadyExists", f"another job has just started the execution {name}")


def add_note(inputs: Asked, note: str) -> Asked:
    """Add a note to the request's ``initiator``, to tell it from an otherwise identical request."""
    request = json.loads(inputs.input)
    suffix = f" ({note})"
    request["initiator"] = request["initiator"][: _LONGEST_INITIATOR - len(suffix)] + suffix
    return replace(inputs, input=json.dumps(request, sort_keys=True))


def compute_fingerprint(document: Mapping[str, Any]) -> str:
    return hashlib.sha256(json.dumps(document, sort_keys=True).encode()).hexdigest()[:8]


def list_executions_of_run(inputs: Asked, history: History) -> list[str]:
    """Return the names of the run's executions, newest first. Raises ``CallFailed``."""
    prefix, run, _ = inputs.name.split("-", 2)
    return [name for name in history.statuses if name.startswith(f"{prefix}-{run}-")]


def list_names(inputs: Asked, attempt: int) -> tuple[str, str]:
    """Return the two names that the request's execution can have in this attempt."""
    prefix, run, job = inputs.name.split("-", 2)
    # A job's ID can't begin with a digit, so this can't be the name of another job's execution.
    name = inputs.name if attempt == 1 else f"{prefix}-{run}-{attempt}-{job}"
    suffix = f"-{compute_fingerprint(_identify(inputs, json.loads(inputs.input)))}"
    return name[:LONGEST_NAME], name[: LONGEST_NAME - len(suffix)] + suffix


def _identify(inputs: Asked, request: Mapping[str, Any]) -> dict[str, Any]:
    """Return the keys that distinguish a run's requests. A file gets a new revision each time that
    it's registered, so a note with its fingerprint stands in for ``taskDefinition``."""
    ignored = ("requireSafeguards", "taskSettings", "taskDefinition" if inputs.definition else "")
    return {key: value for key, value in request.items() if key not in ignored}
