"""Draws the README's diagram from the rendered state machine of the blue/green pipeline."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from tests.docs.blocks import ROOT
from workflows.rendered import GOLDEN

SHOWN = (
    *("ValidateRequest", "StartBuild", "RegisterTaskDefinition", "VerifyRaft", "CreateDeployment"),
    *("PollDeployment", "VerifyOutcome", "Deployed"),
    *("StopDeployment", "PollRollback", "VerifyRollback", "RolledBack"),
)
BRANCHES = {
    "ValidateRequest": {"StartBuild": "a commit", "RegisterTaskDefinition": "an image or revision"},
    "PollDeployment": {
        "VerifyOutcome": "succeeded",
        "StopDeployment": "alarm, failure or timeout",
        "PollDeployment": "wait",
    },
    "StopDeployment": {"VerifyOutcome": "had already succeeded", "PollRollback": "stopped"},
    "PollRollback": {
        "VerifyRollback": "done",
        "VerifyOutcome": "too late to stop",
        "PollRollback": "wait",
    },
}
"""The label of each arrow that leaves a state with several successors."""


def _after(states: dict, name: str) -> Iterator[str]:
    """Yield the shown states that follow this one, past those that are not shown. It leaves out
    what a state does when its function fails."""
    seen, waiting = set(), [name]
    while waiting:
        state = states[waiting.pop(0)]
        ways = (state.get("Next"), *(one["Next"] for one in state.get("Choices", ())))
        for target in filter(None, (*ways, state.get("Default"))):
            if target in seen:
                continue
            seen.add(target)
            if target in SHOWN:
                yield target
            else:
                waiting.append(target)


def diagram() -> str:
    """In Mermaid's language. A state with a function is a box."""
    states = json.loads((GOLDEN / "deploy.asl.json").read_text(encoding="utf-8"))["States"]

    def node(name: str) -> str:
        return name if states[name]["Type"] == "Task" else f"{name}([{name}])"

    lines = ["flowchart TD"]
    for name in SHOWN:
        targets = list(_after(states, name))
        for target in targets:
            label = f"|{BRANCHES[name][target]}|" if len(targets) > 1 else ""
            lines.append(f"    {name} -->{label} {node(target)}")
    return "\n".join(lines)


def readme() -> str:
    """README.md, with today's diagram."""
    text = (ROOT / "README.md").read_text(encoding="utf-8")
    before, _, after = re.split(r"(?<=```mermaid\n)(.*?)(?=\n```)", text, flags=re.S)
    return before + diagram() + after
