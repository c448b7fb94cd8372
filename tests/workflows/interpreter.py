"""A small interpreter for the parts of Amazon States Language that our two workflows use.

It makes hundreds of executions cheap; rehearsals use a complete interpreter. Anything that it does
not know is an error.
"""

from __future__ import annotations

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
    """How an execution ended.

    ``at``: the last state.
    ``state``: the execution's data.
    ``error``: of a failed execution.
    ``cause``: of a failed execution.
    ``states``: every state that it entered, in order.
    """

    at: str
    state: Any
    error: str = ""
    cause: str = ""
    states: list[str] = field(default_factory=list)


class _Uncaught(Exception):
    """An error and its cause, which fail the execution."""


def through_json(data: Any) -> Any:
    """``data`` as the next state gets it."""
    return json.loads(json.dumps(data))


def run(
    definition: dict[str, Any],
    given: Any,
    call: Call,
    context: dict[str, Any],
    sleep: Sleep = lambda seconds: None,
    begin: str = "",
    told: Entered = lambda name, state: None,
    copied: Copied = through_json,
    listen: Listen | None = None,
) -> Ended:
    """Run an execution to its end.

    ``call(name, payload)`` runs the function of a task. What it raises is retried and caught by the
    name of its class. ``sleep`` gets the seconds of each pause; with jitter, the average.
    ``begin``: the first state, for a redrive. ``told``: called with each state and its input.
    ``copied``: turns data into what the next state gets. ``listen(seconds)``: waits for a task
    token, and returns what came with it, or ``None``; by default nothing comes.
    """
    name, state, entered = begin or definition["StartAt"], given, []
    for _ in range(MOST_STATES):
        entered.append(name)
        told(name, state)
        here = definition["States"][name]
        kind = here["Type"]
        if kind == "Succeed":
            return Ended(name, state, states=entered)
        if kind == "Fail":
            error, cause = read(state, here["ErrorPath"]), read(state, here["CausePath"])
            assert isinstance(error, str)
            assert isinstance(cause, str)
            return Ended(name, state, error, cause, entered)
        if kind == "Choice":
            name = _choose(here, state)
            continue
        if kind == "Wait":
            seconds = here["Seconds"] if "Seconds" in here else read(state, here["SecondsPath"])
            assert isinstance(seconds, int)
            sleep(seconds)
        elif kind == "Pass":
            taken = read(state, here.get("InputPath", "$"))
            made = _fill(here["Parameters"], taken, context) if "Parameters" in here else taken
            state = place(state, here.get("ResultPath", "$"), made)
        elif waits_for_token(here):
            name, state = _task(name, here, state, _waiting(here, listen or sleep), sleep, copied)
            continue
        elif kind == "Task":
            try:
                name, state = _task(name, here, state, call, sleep, copied)
            except _Uncaught as error:
                return Ended(name, state, *error.args, entered)
            continue
        else:
            raise NotImplementedError(kind)
        name = here["Next"]
    raise AssertionError(f"no end after {MOST_STATES} states: {entered[-12:]}")


def waits_for_token(state: dict[str, Any]) -> bool:
    """Whether it is a Task that runs no function."""
    return state.get("Resource") == "${SendToken}"


def type_of(state: dict[str, Any]) -> str:
    """As ``quorumshift/states.py`` has it."""
    return "Wait" if waits_for_token(state) else str(state["Type"])


class _TimedOut(Exception):
    asl = "States.Timeout"


def _waiting(here: dict[str, Any], listen: Listen) -> Call:
    def wait(name: str, state: dict[str, Any]) -> Any:
        if (output := listen(read(state, here["TimeoutSecondsPath"]))) is None:
            raise _TimedOut
        return output

    return wait


def _task(
    name: str, here: dict[str, Any], state: Any, call: Call, sleep: Sleep, copied: Copied
) -> tuple[str, Any]:
    """The next state, and the data as the task or a Catch has left it."""
    tried: Counter[int] = Counter()
    while True:
        try:
            result = call(here["Resource"].strip("${}"), copied(state))
        except Exception as error:  # as Lambda, which reports whatever it was
            kind = getattr(error, "asl", type(error).__name__)
            retries = here.get("Retry", ())
            which = next((i for i, one in enumerate(retries) if _is_for(one, kind)), None)
            if which is not None and tried[which] < retries[which]["MaxAttempts"]:
                one = retries[which]
                pause = one["IntervalSeconds"] * one["BackoffRate"] ** min(tried[which], 30)
                sleep(min(pause, one["MaxDelaySeconds"]) / 2)
                tried[which] += 1
                continue
            if "Catch" not in here:
                raise _Uncaught(kind, str(error)) from error
            catch = next(one for one in here["Catch"] if _is_for(one, kind))
            wrapped = {"errorMessage": str(error), "errorType": kind}
            caught = {"Error": kind, "Cause": json.dumps(wrapped)}
            return catch["Next"], place(state, catch["ResultPath"], caught)
        return here["Next"], place(state, here["ResultPath"], copied(result))


def _is_for(retry_or_catch: dict[str, Any], kind: str) -> bool:
    return bool({kind, "States.ALL"} & set(retry_or_catch["ErrorEquals"]))


def read(state: Any, path: str) -> Any:
    """The value at ``$.a.b``. Raises ``KeyError`` as Step Functions fails the execution."""
    for key in path.removeprefix("$").split(".")[1:]:
        state = state[key]
    return state


def place(state: Any, path: str, value: Any) -> Any:
    """``state`` with ``value`` at ``$`` or ``$.a``."""
    if path == "$":
        return value
    _, key = path.split(".")
    return {**state, key: value}


def _fill(template: Any, state: Any, context: dict[str, Any]) -> Any:
    filled = {}
    for key, value in template.items():
        if key.endswith(".$"):
            filled[key[:-2]] = _value(value, state, context)
        else:
            filled[key] = _fill(value, state, context)
    return filled


def _value(text: str, state: Any, context: dict[str, Any]) -> Any:
    """What a path or ``States.MathAdd($.a, 1)`` stands for."""
    if added := re.fullmatch(r"States\.MathAdd\((\$[\w.]+), (\d+)\)", text):
        return read(state, added[1]) + int(added[2])
    assert text.startswith("$"), text
    return read(context if text.startswith("$$") else state, text.replace("$$", "$"))


def _choose(here: dict[str, Any], state: Any) -> str:
    for rule in here["Choices"]:
        try:
            value = read(state, rule["Variable"])
        except KeyError:
            if "IsPresent" in rule:
                continue
            raise
        if (
            rule.get("IsPresent") is True
            or ("StringEquals" in rule and value == rule["StringEquals"])
            or ("BooleanEquals" in rule and value is rule["BooleanEquals"])
            or ("NumericLessThanPath" in rule and value < read(state, rule["NumericLessThanPath"]))
        ):
            return str(rule["Next"])
    return str(here["Default"])
