"""Detects equivalent runs, so that the crash matrix can end them early.

After a fault in an API call, the rest of the run depends on what the Lambda function returned or
raised, what it changed, and how long it ran. A run stops at that point if an earlier run had the
same outcome there and violated no invariant.
"""

import json
import math
from typing import Any

from tests.crash.faults import Schedule, tell
from tests.crash.recording import Call, Invocation, reads

PASSING = ("refused", "slow", "lost", "throttled", "twice", "stale", "strange", "ignored", "killed")
"""The transient call faults, which must not make a deployment fail."""
_MESSAGE_APIS = ("logs", "sns")
"""APIs whose arguments aren't compared, because their messages mention the call that failed."""


def passes(kind: str, api: str) -> bool:
    """Return whether a deployment must succeed despite this call fault. Probes are exempt, because
    green shouldn't fail even one user request."""
    return kind in PASSING and api != "probe"


def outcome(schedule: Schedule, number: int, invocation: Invocation) -> str:
    """Return a key that is equal for runs that continue in the same way after this invocation.

    ``number`` is the invocation's index in the run. The key is empty if no fault hit its calls.
    """
    calls = [action for action in invocation.deeds if isinstance(action, tuple)]
    faulted_call = next((call for call, _ in calls if call.fault), None)
    if faulted_call is None:
        return ""
    changes = [
        _describe_write(call, arguments) for call, arguments in calls if not reads(call.operation)
    ]
    lasted = round(
        (faulted_call.at if invocation.ended == math.inf else invocation.ended) - calls[0][0].at
    )
    result = (
        type(invocation.error).__name__ if invocation.error else _round_floats(invocation.value)
    )
    result = "killed" if invocation.ended == math.inf else result
    verdict_inputs = (
        passes(faulted_call.fault, faulted_call.api),
        faulted_call.operation == "publish",
    )
    key = (tell(schedule[:-1]), number, invocation.state, result, lasted, changes, verdict_inputs)
    return json.dumps(key, default=str, sort_keys=True)


def _describe_write(call: Call, arguments: Any) -> tuple[str, str, str, str]:
    return call.api, call.operation, call.fault, "" if call.api in _MESSAGE_APIS else str(arguments)


def _round_floats(value: Any) -> Any:
    """Round times to whole seconds, because the position of a fault shifts them by milliseconds."""
    if isinstance(value, float):
        return round(value)
    if isinstance(value, dict):
        return {key: _round_floats(item) for key, item in value.items()}
    if isinstance(value, (list, tuple)):
        return [_round_floats(item) for item in value]
    return value
