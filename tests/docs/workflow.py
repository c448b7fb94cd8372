"""Draws the README's diagram from the rendered state machine of the blue/green pipeline."""

import json
import re
from collections.abc import Iterator

from tests.docs.blocks import ROOT
from workflows.rendered import GOLDEN

DIAGRAM_STATES = (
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


def _find_successors(states: dict, name: str) -> Iterator[str]:
    """Yield the diagram states that follow ``name``, skipping over the states that aren't drawn.
    ``Catch`` transitions are ignored."""
    visited, queue = set(), [name]
    while queue:
        state = states[queue.pop(0)]
        targets = (state.get("Next"), *(choice["Next"] for choice in state.get("Choices", ())))
        for target in filter(None, (*targets, state.get("Default"))):
            if target in visited:
                continue
            visited.add(target)
            if target in DIAGRAM_STATES:
                yield target
            else:
                queue.append(target)


def render_diagram() -> str:
    """Return the Mermaid flowchart, in which ``Task`` states are boxes."""
    states = json.loads((GOLDEN / "deploy.asl.json").read_text(encoding="utf-8"))["States"]

    def node(name: str) -> str:
        return name if states[name]["Type"] == "Task" else f"{name}([{name}])"

    lines = ["flowchart TD"]
    for name in DIAGRAM_STATES:
        targets = list(_find_successors(states, name))
        for target in targets:
            label = f"|{BRANCHES[name][target]}|" if len(targets) > 1 else ""
            lines.append(f"    {name} -->{label} {node(target)}")
    return "\n".join(lines)


def render_readme() -> str:
    """Return the text of README.md with an up-to-date diagram."""
    text = (ROOT / "README.md").read_text(encoding="utf-8")
    before, _, after = re.split(r"(?<=```mermaid\n)(.*?)(?=\n```)", text, flags=re.S)
    return before + render_diagram() + after
