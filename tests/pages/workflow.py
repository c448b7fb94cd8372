"""Draws the README's diagram from the rendered state machine of the blue/green pipeline."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator

from tests.pages.blocks import ROOT
from workflows.rendered import GOLDEN

SHOWN = (
    *("ValidateRequest", "StartBuild", "RegisterTaskDefinition", "VerifyRaft", "CreateDeployment"),
    *("PollDeployment", "VerifyOutcome", "Deployed"),
    *("StopDeployment", "PollRollback", "VerifyRollback", "RolledBack"),
)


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

    ways = {name: " & ".join(map(node, _after(states, name))) for name in SHOWN}
    return "\n".join(("flowchart TD", *(f"    {name} --> {to}" for name, to in ways.items() if to)))


def readme() -> str:
    """README.md, with today's diagram."""
    text = (ROOT / "README.md").read_text(encoding="utf-8")
    before, _, after = re.split(r"(?<=```mermaid\n)(.*?)(?=\n```)", text, flags=re.S)
    return before + diagram() + after
