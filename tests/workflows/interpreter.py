"""A small interpreter for the parts of Amazon States Language that the workflows use.

It's fast enough to run hundreds of executions. Rehearsals use a complete interpreter instead.
Unsupported features raise an error.
"""

import json
import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

Call = Callable[[str, dict[str, Any]], Any]
Sleep = Callable[[float], None]
Entered = Callable[[str, Any], None]
Copied = Callable[[Any], Any]
Listen = Callable[[int], Any]
MOST_STATES = 20_000


@dataclass
class Ended:
    """The result of an execution.

    ``at``: the name of the last state.
    ``state``: the execution's final data.
    ``error``, ``cause``: set if the execution failed.
    ``states``: every state that the execution entered, in order.
    """

    at: str
    state: Any
    error: str = ""
    cause: str = ""
    states: list[str] = field(default_factory=list)


class _Uncaught(Exception):
    """An error and its cause, which fail the execution."""


def through_json(data: Any) -> Any:
    """Copy ``data`` by serializing it, as Step Functions does between states."""
    return json.loads(json.dumps(data))


def run(
    definition: dict[str, Any],
    execution_input: Any,
    call: Call,
    context: dict[str, Any],
    sleep: Sleep = lambda seconds: None,
    begin: str = "",
    told: Entered = lambda name, state: None,
    copied: Copied = through_json,
    listen: Listen | None = None,
) -> Ended:
    """Run an execution to its end.

    ``call(name, payload)``: runs a Task's function. Retry and Catch match its exceptions by class
    name.
    ``sleep(seconds)``: called for each pause. A pause with jitter takes its average length.
    ``begin``: the state to start at, for a redrive.
    ``told(name, input)``: called on entering each state.
    ``copied(data)``: copies data as it passes between states.
    ``listen(seconds)``: waits for a task token, and returns its output, or ``None`` after a
    timeout. By default, every wait times out.
    """
    name, state, entered = begin or definition["StartAt"], execution_input, []
    for _ in range(MOST_STATES):
        entered.append(name)
        told(name, state)
        fields = definition["States"][name]
        kind = fields["Type"]
        if kind == "Succeed":
            return Ended(name, state, states=entered)
        if kind == "Fail":
            error, cause = (
                read_path(state, fields["ErrorPath"]),
                read_path(state, fields["CausePath"]),
            )
            assert isinstance(error, str)
            assert isinstance(cause, str)
            return Ended(name, state, error, cause, entered)
        if kind == "Choice":
            name = _choose_next_state(fields, state)
            continue
        if kind == "Wait":
            seconds = (
                fields["Seconds"]
                if "Seconds" in fields
                else read_path(state, fields["SecondsPath"])
            )
            assert isinstance(seconds, int)
            sleep(seconds)
        elif kind == "Pass":
            state_input = read_path(state, fields.get("InputPath", "$"))
            output = (
                _fill_parameters(fields["Parameters"], state_input, context)
                if "Parameters" in fields
                else state_input
            )
            state = write_path(state, fields.get("ResultPath", "$"), output)
        elif waits_for_token(fields):
            name, state = _task(
                name, fields, state, _make_token_waiter(fields, listen or sleep), sleep, copied
            )
            continue
        elif kind == "Task":
            try:
                name, state = _task(name, fields, state, call, sleep, copied)
            except _Uncaught as error:
                return Ended(name, state, *error.args, entered)
            continue
        else:
            raise NotImplementedError(kind)
        name = fields["Next"]
    raise AssertionError(f"no end after {MOST_STATES} states: {entered[-12:]}")


def waits_for_token(state: dict[str, Any]) -> bool:
    """Whether the state is a Task that waits for a task token instead of running a function."""
    return state.get("Resource") == "${SendToken}"


def get_state_type(state: dict[str, Any]) -> str:
    """Return the type as ``quorumshift/states.py`` lists it, where a token wait is a Wait."""
    return "Wait" if waits_for_token(state) else str(state["Type"])


class _TimedOut(Exception):
    asl = "States.Timeout"


def _make_token_waiter(fields: dict[str, Any], listen: Listen) -> Call:
    def wait(name: str, state: dict[str, Any]) -> Any:
        if (output := listen(read_path(state, fields["TimeoutSecondsPath"]))) is None:
            raise _TimedOut
        return output

    return wait


def _task(
    name: str, fields: dict[str, Any], state: Any, call: Call, sleep: Sleep, copied: Copied
) -> tuple[str, Any]:
    """Run a Task with its Retry and Catch rules. Return the next state's name and input."""
    attempts: Counter[int] = Counter()
    while True:
        try:
            result = call(fields["Resource"].strip("${}"), copied(state))
        except Exception as error:  # as Lambda, which reports whatever it was
            kind = getattr(error, "asl", type(error).__name__)
            retries = fields.get("Retry", ())
            index = next(
                (i for i, retry in enumerate(retries) if _matches_error(retry, kind)), None
            )
            if index is not None and attempts[index] < retries[index]["MaxAttempts"]:
                retry = retries[index]
                pause = retry["IntervalSeconds"] * retry["BackoffRate"] ** min(attempts[index], 30)
                sleep(min(pause, retry["MaxDelaySeconds"]) / 2)
                attempts[index] += 1
                continue
            if "Catch" not in fields:
                raise _Uncaught(kind, str(error)) from error
            catch = next(rule for rule in fields["Catch"] if _matches_error(rule, kind))
            wrapped = {"errorMessage": str(error), "errorType": kind}
            caught = {"Error": kind, "Cause": json.dumps(wrapped)}
            return catch["Next"], write_path(state, catch["ResultPath"], caught)
        return fields["Next"], write_path(state, fields["ResultPath"], copied(result))


def _matches_error(retry_or_catch: dict[str, Any], kind: str) -> bool:
    return bool({kind, "States.ALL"} & set(retry_or_catch["ErrorEquals"]))


def read_path(state: Any, path: str) -> Any:
    """Return the value at a path like ``$.a.b``. Raise ``KeyError`` if it's missing, because Step
    Functions would fail the execution."""
    for key in path.removeprefix("$").split(".")[1:]:
        state = state[key]
    return state


def write_path(state: Any, path: str, value: Any) -> Any:
    """Return a copy of ``state`` with ``value`` at a path like ``$`` or ``$.a``."""
    if path == "$":
        return value
    _, key = path.split(".")
    return {**state, key: value}


def _fill_parameters(template: Any, state: Any, context: dict[str, Any]) -> Any:
    filled = {}
    for key, value in template.items():
        if key.endswith(".$"):
            filled[key[:-2]] = _evaluate_expression(value, state, context)
        else:
            filled[key] = _fill_parameters(value, state, context)
    return filled


def _evaluate_expression(text: str, state: Any, context: dict[str, Any]) -> Any:
    """Evaluate a path, or a call like ``States.MathAdd($.a, 1)``."""
    if added := re.fullmatch(r"States\.MathAdd\((\$[\w.]+), (\d+)\)", text):
        return read_path(state, added[1]) + int(added[2])
    assert text.startswith("$"), text
    return read_path(context if text.startswith("$$") else state, text.replace("$$", "$"))


def _choose_next_state(fields: dict[str, Any], state: Any) -> str:
    for rule in fields["Choices"]:
        try:
            value = read_path(state, rule["Variable"])
        except KeyError:
            if "IsPresent" in rule:
                continue
            raise
        if (
            rule.get("IsPresent") is True
            or ("StringEquals" in rule and value == rule["StringEquals"])
            or ("BooleanEquals" in rule and value is rule["BooleanEquals"])
            or (
                "NumericLessThanPath" in rule
                and value < read_path(state, rule["NumericLessThanPath"])
            )
        ):
            return str(rule["Next"])
    return str(fields["Default"])
