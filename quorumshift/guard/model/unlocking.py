"""The operator's last word: for a while some nodes get no lock, and nothing is rolled back.

It is a tag of each ECS service, because that needs none of our functions, no table and no node.
The guard copies it into its state: Terraform removes the tags that it does not know, and would do
that just when it deploys the fix.

The tags are ``quorumshift:unlocked`` (which tasks, and until when) and ``quorumshift:unlocked-by``
(who, and why). They have no effect once the unlock expires. If an operator sets one manually, the
guard copies it within ten minutes.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.serialization import KeepsUnknownKeys, read_fields
from quorumshift.domain.text import and_list
from quorumshift.guard.model.services import Services, ServiceState, ServiceTasks

TAG, WHO_TAG = "quorumshift:unlocked", "quorumshift:unlocked-by"
ENDED = "until:0 tasks:all"
"""The value of ``TAG`` that ends it early."""
ID_LENGTH = 8
"""So many characters of its id name a task. A tag's value has room for 25 of them."""
_LONGEST_VALUE = 256
_KEPT_SECONDS = 24 * 3600
"""For so long after its end it stays stored, so that the end is announced."""


@dataclass(frozen=True, slots=True)
class Unlock(KeepsUnknownKeys):
    """Nodes that the operator has released.

    ``since``, ``until``: from when to when, in epoch seconds.
    ``tasks``: service → the first characters of the ids of its tasks; empty: each task that it has.
    ``by``: who did it.
    ``reason``: why.
    """

    since: float
    until: float
    tasks: Mapping[str, tuple[str, ...]]
    by: str = ""
    reason: str = ""

    def is_on(self, now: float) -> bool:
        """Whether it still counts."""
        return now < self.until

    def covers(self, service: str, task: str) -> bool:
        """Whether this task (ARN) of that service must get no lock."""
        return service in self.tasks and arn_suffix(task).startswith(self.tasks[service] or "")

    def mark_tasks(self, service_tasks: Sequence[ServiceTasks]) -> tuple[ServiceTasks, ...]:
        """Add to the tasks of each service which of them it covers."""
        return tuple(
            replace(
                service,
                unlocked=frozenset(
                    task for task in service.tasks if self.covers(service.name, task)
                ),
            )
            for service in service_tasks
        )

    def after(self, earlier: Unlock) -> Unlock:
        """Return it with the nodes of one that is still on."""
        tasks = {**earlier.tasks, **self.tasks}
        for name in earlier.tasks.keys() & self.tasks.keys():
            old = earlier.tasks[name]
            new = self.tasks[name]
            tasks[name] = tuple(sorted({*old, *new})) if old and new else ()
        return replace(self, tasks=tasks)

    def tags(self, service: str) -> dict[str, str]:
        """Return the tags that say it of one service. ECS takes only some characters."""
        which = "+".join(self.tasks[service]) or "all"
        who = re.sub(r"[^\w +=.:/@-]", " ", self._who)[:_LONGEST_VALUE].strip()
        return {TAG: f"until:{self.until:.0f} tasks:{which}", WHO_TAG: who}

    @property
    def nodes(self) -> str:
        """Their names, in words."""
        return and_list([node for name, ids in self.tasks.items() for node in ids or (name,)])

    @property
    def text(self) -> str:
        """Who has unlocked which nodes, for how long, and why."""
        until = f"{datetime.fromtimestamp(self.until, UTC):%Y-%m-%d %H:%M} UTC"
        why = self.reason and f": {self.reason.rstrip('. ')}"
        return f"{self.by or 'Someone'} unlocked {self.nodes} until {until}{why}."

    @property
    def _who(self) -> str:
        return f"{self.by}: {self.reason}" if self.reason else self.by


def current(stored: Unlock | None, services: Services, now: float) -> Unlock | None:
    """Return what holds by the services' tags, or else by what is ``stored``. It may have ended."""
    by_service = {
        service.name: from_tags
        for service in services
        if (from_tags := _unlock_from_tags(service, now))
    }
    if active := [unlock for unlock in by_service.values() if unlock.is_on(now)]:
        latest = max(active, key=lambda unlock: unlock.until)
        if stored and stored.until == latest.until:  # a tool may have removed some of the tags
            latest = stored
        kept = {name: ids for name, ids in latest.tasks.items() if name not in by_service}
        tagged = {name: ids for unlock in active for name, ids in unlock.tasks.items()}
        return replace(latest, tasks=dict(sorted({**kept, **tagged}.items())))
    if stored is None or now - stored.until >= _KEPT_SECONDS:
        return None
    is_ended = any(by_service[name].until == 0 for name in by_service.keys() & stored.tasks.keys())
    return replace(stored, until=min(stored.until, now)) if is_ended else stored


def tags_of(service: ServiceState) -> dict[str, str]:
    """Return a service's tags by key."""
    return {tag["key"]: tag.get("value", "") for tag in service.described.get("tags") or ()}


def _unlock_from_tags(service: ServiceState, now: float) -> Unlock | None:
    """Read the unlock that a service's tags hold."""
    tags = tags_of(service)
    if not (
        fields := read_fields(tags.get(TAG), until=r"\d{1,10}", tasks=r"[\w.:-]+(\+[\w.:-]+)*")
    ):
        return None
    ids = () if fields["tasks"] == "all" else tuple(fields["tasks"].split("+"))
    by, _, reason = tags.get(WHO_TAG, "").partition(": ")
    return Unlock(now, float(fields["until"]), {service.name: ids}, by, reason)
