"""An operator's override of the guard's locks, which ``status`` and ``unlock`` report."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.serialization import KeepsUnknownKeys
from quorumshift.domain.text import and_list

_MAX_TAG_VALUE_LENGTH = 256

WHO_TAG = "quorumshift:unlocked-by"

TAG = "quorumshift:unlocked"


@dataclass(frozen=True, slots=True)
class Unlock(KeepsUnknownKeys):
    """Nodes that the operator has released.

    ``since``, ``until``: when the unlock begins and ends, in epoch seconds.
    ``tasks``: service → the ID prefixes of its unlocked tasks. An empty list means all of them.
    ``by``: who unlocked the nodes.
    ``reason``: the reason that they gave.
    """

    since: float
    until: float
    tasks: Mapping[str, tuple[str, ...]]
    by: str = ""
    reason: str = ""

    def is_active(self, now: float) -> bool:
        return now < self.until

    def covers(self, service: str, task: str) -> bool:
        """Whether the unlock applies to this task (an ARN). No prefixes means every task."""
        return service in self.tasks and arn_suffix(task).startswith(self.tasks[service] or "")

    def merge_with(self, earlier: Unlock) -> Unlock:
        """Return a copy that also covers the nodes of an earlier, still active unlock. If either
        covers a whole service (an empty tuple), so does the result."""
        tasks = {**earlier.tasks, **self.tasks}
        for name in earlier.tasks.keys() & self.tasks.keys():
            old = earlier.tasks[name]
            new = self.tasks[name]
            tasks[name] = tuple(sorted({*old, *new})) if old and new else ()
        return replace(self, tasks=tasks)

    def build_tags(self, service: str) -> dict[str, str]:
        """Build the tags that record the unlock on a service, replacing characters that ECS
        rejects."""
        task_ids = "+".join(self.tasks[service]) or "all"
        who = re.sub(r"[^\w +=.:/@-]", " ", self._author_and_reason)[:_MAX_TAG_VALUE_LENGTH].strip()
        return {TAG: f"until:{self.until:.0f} tasks:{task_ids}", WHO_TAG: who}

    @property
    def nodes(self) -> str:
        """The unlocked nodes as text: their task IDs, or the name of a fully unlocked service."""
        return and_list([node for name, ids in self.tasks.items() for node in ids or (name,)])

    @property
    def text(self) -> str:
        """Who has unlocked which nodes, for how long, and why."""
        until = f"{datetime.fromtimestamp(self.until, UTC):%Y-%m-%d %H:%M} UTC"
        why = f": {self.reason.rstrip('. ')}" if self.reason else ""
        return f"{self.by or 'Someone'} unlocked {self.nodes} until {until}{why}."

    @property
    def _author_and_reason(self) -> str:
        return f"{self.by}: {self.reason}" if self.reason else self.by
