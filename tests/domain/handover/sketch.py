"""Parses a one-line description of a handover, such as ``voters b1 b2 g1; silent g1; to blue``.

An empty line describes an etcd cluster with the default policy, blue tasks b1 to b3 and green tasks
g1 to g3. Blue votes, b1 leads, nothing is locked, and the handover is to green.

Each clause is a keyword and its value. If a keyword is repeated, the last value wins. A keyword is:

- an argument of ``fleet``, as in ``blue 5`` or ``locked b1 b2``
- a field of ``Policy`` or ``Capabilities`` with a JSON value (default: true), as in ``tolerance 0``
- a key of one of the tables below
"""

import inspect
import json
from dataclasses import fields, replace
from typing import Any

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
)
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.handover.steps import Step, StepKind
from tests.domain.strategies import ETCD, LAST, LATER, NOW, TERM, fleet

_ENDED = {"task": None, "colour": Colour.NONE, "ready": False, "locked_until": None}
NODE_KEYWORDS: dict[str, dict[str, Any]] = {
    "expiring": {"locked_until": NOW + 60},
    "pinned": {"locked_until": LATER, "foreign_until": LATER},
    "shared": {"locked_until": LATER, "foreign_until": NOW + 600},
    "unlisted": _ENDED,
    "stopping": {**_ENDED, "stopping": True},
    "leaving": {"leaving": True},
    "reused": {"task": "task/next", "locked_until": LATER},
    "founder": {"other_cluster": "founded its own cluster"},
    "used": {"connections": 5},
    "north": {"zone": "north"},
    "south": {"zone": "south"},
}
"""Keywords that change the nodes whose addresses follow them.

- ``pinned``: the task was protected outside quorumshift.
- ``shared``: the task has both external protection and our lock.
- ``unlisted``: the node responds, but ECS lists no task for it.
- ``reused``: another task has the address, and is locked.
"""

REPORT_KEYWORDS: dict[str, dict[str, Any]] = {
    "stale": {"term": TERM - 1},
    "leaderless": {"leader": None},
    "applying": {"applied_index": LAST - 251},
    "misinformed": {"voters": frozenset({"id-b1"})},
    "ringing": {"alarms": ("NOSPACE",)},
}
"""Keywords that change the status reported by the nodes whose addresses follow them."""

OTHER_KEYWORDS = {
    "to": "the colour that should vote",
    "refused": "steps to avoid: `admit g1, lock b1`",
    "without": "addresses that are left out of the goal",
    "membership": "how the member list was learnt",
    "reversed": "the nodes are listed in the opposite order",
    "at": "seconds since the beginning",
    "answer": "what came of the step of the turn before: `done`, or why not",
    "stopped": "the deployment has stopped",
    "busy": "the deployment that is under way",
    "overtaken": "why the votes no longer belong to this deployment",
    "between_deployments": "as for next_iteration",
    "rolling_back": "as for next_iteration",
}
_FLEET = set(inspect.signature(fleet).parameters)
_POLICY = {field.name for field in fields(Policy)} - _FLEET
_DIALECT = {field.name for field in fields(Capabilities)}


class Sketch:
    """A parsed line. ``seen`` is the observation, ``to`` is the colour that should vote, and
    ``words`` maps each keyword to its unparsed value."""

    def __init__(self, line: str) -> None:
        parts = (part.strip().partition(" ") for part in line.split(";"))
        self.words = {word: rest for word, _, rest in parts if word}
        assert self.words.keys() <= {
            *_FLEET,
            *_POLICY,
            *_DIALECT,
            *NODE_KEYWORDS,
            *REPORT_KEYWORDS,
            *OTHER_KEYWORDS,
        }
        self.to = Colour(self.words.get("to", "green"))
        self.policy = Policy(**self._values(_POLICY))
        self.dialect = replace(ETCD, **self._values(_DIALECT))
        steps = (step.split() for step in self.words.get("refused", "").split(",") if step)
        self.refused = frozenset((StepKind(kind), address) for kind, address in steps)
        self.seen = self._observation()

    def addresses(self, word: str) -> frozenset[str]:
        """Return the addresses that follow this keyword."""
        return frozenset(self.words.get(word, "").split())

    def _values(self, words: set[str]) -> dict[str, Any]:
        return {word: json.loads(self.words[word] or "true") for word in words & self.words.keys()}

    def _observation(self) -> ClusterObservation:
        fleet_arguments: dict[str, Any] = {"blue": 3, "green": 3}
        fleet_arguments |= {word: rest for word, rest in self.words.items() if word in _FLEET}
        observation = fleet(**fleet_arguments | self._values({"blue", "green", "desired"}))
        nodes = tuple(self._changed(node) for node in observation.nodes)
        return replace(
            observation,
            at=NOW + float(self.words.get("at", 0)),
            nodes=nodes[::-1] if "reversed" in self.words else nodes,
            membership=MemberListSource(self.words.get("membership", observation.membership)),
        )

    def _changed(self, node: Node) -> Node:
        for word, change in NODE_KEYWORDS.items():
            if node.address in self.addresses(word):
                node = replace(node, **change)
        for word, change in REPORT_KEYWORDS.items():
            if node.report and node.address in self.addresses(word):
                node = replace(node, report=replace(node.report, **change))
        return node


def format_step(step: Step | None) -> str:
    """Return the step's kind and targets, such as ``lock b1 b2``."""
    if step is None:
        return "nothing"
    targets = [task.removeprefix("task/") for task in step.tasks] or [step.address]
    return f"{step.kind} {' '.join(targets)}"
