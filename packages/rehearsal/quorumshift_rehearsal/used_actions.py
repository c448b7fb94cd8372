"""Records the IAM actions that each Lambda function used, which its role must therefore allow."""

import json
from collections.abc import Iterable
from pathlib import Path

from awsstage.core.calls import Call
from quorumshift.function_specs import FUNCTIONS
from quorumshift.names import Names

FILE = "used-actions.json"
"""The name of the output file in the rehearsal's folder."""


def collect_used_actions(calls: Iterable[Call], names: Names) -> dict[str, list[str]]:
    """Return the IAM actions that each Lambda function called, by the name of its state or hook.
    Denied calls are included, and a function that made no calls has an empty list."""
    by_caller: dict[str, set[str]] = {}
    for call in calls:
        by_caller.setdefault(call.caller, set()).add(call.action)
    return {state: sorted(by_caller.get(names.function(state), ())) for state in FUNCTIONS}


def write_used_actions(folder: Path, used: dict[str, list[str]]) -> Path:
    """Save the actions in the rehearsal's folder, for ``python -m benchmarks.grants``."""
    file = folder / FILE
    file.write_text(json.dumps(used, indent=2) + "\n", encoding="utf-8")
    return file
