"""Models an *unlock*: the operator suspends some nodes' locks, and all rollbacks, for a while.

An unlock is stored in tags on each ECS service, so that it works without the Lambda functions, the
DynamoDB table or the nodes. The guard copies it into its state, because Terraform removes tags that
it doesn't manage, and would do so just as it deploys the fix.

The tags are ``quorumshift:unlocked`` (which tasks, and until when) and ``quorumshift:unlocked-by``
(who, and why). They have no effect once the unlock expires. If an operator sets one manually, the
guard copies it within ten minutes.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.serialization import KeepsUnknownKeys, read_fields
from quorumshift.domain.text import and_list
from quorumshift.guard.model.services import Services, ServiceState, ServiceTasks

TAG = "quorumshift:unlocked"
WHO_TAG = "quorumshift:unlocked-by"
ENDED = "until:0 tasks:all"
"""The value of ``TAG`` that ends an unlock early."""
ID_LENGTH = 8
"""The length of a task ID prefix. A tag's value has room for 25 such prefixes."""
_MAX_TAG_VALUE_LENGTH = 256
_RETENTION_SECONDS = 24 * 3600
"""How long an unlock stays stored after it ends, so that its end is announced."""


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

    def annotate_tasks(self, service_tasks: Sequence[ServiceTasks]) -> tuple[ServiceTasks, ...]:
        """Return each service's tasks with ``unlocked`` set to those that this unlock covers."""
        return tuple(
            replace(
                service,
                unlocked=frozenset(
                    task for task in service.tasks if self.covers(service.name, task)
                ),
            )
            for service in service_tasks
        )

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


def resolve_unlock(stored: Unlock | None, services: Services, now: float) -> Unlock | None:
    """Combine the services' tags and the stored unlock into the latest unlock, which may have
    ended.

    Active tags take precedence. Without any, the stored unlock applies until it expires or a tag
    with ``until:0`` ends it.
    """
    by_service = {
        service.name: from_tags
        for service in services
        if (from_tags := _parse_unlock_tags(service, now))
    }
    if active := [unlock for unlock in by_service.values() if unlock.is_active(now)]:
        latest = max(active, key=lambda unlock: unlock.until)
        if stored and stored.until == latest.until:  # a tool may have removed some of the tags
            latest = stored
        untagged = {name: ids for name, ids in latest.tasks.items() if name not in by_service}
        tagged = {name: ids for unlock in active for name, ids in unlock.tasks.items()}
        return replace(latest, tasks=dict(sorted({**untagged, **tagged}.items())))
    if stored is None or now - stored.until >= _RETENTION_SECONDS:
        return None
    is_ended = any(by_service[name].until == 0 for name in by_service.keys() & stored.tasks.keys())
    return replace(stored, until=min(stored.until, now)) if is_ended else stored


def tags_of(service: ServiceState) -> dict[str, str]:
    """Return a service's tags by key."""
    return {tag["key"]: tag.get("value", "") for tag in service.described.get("tags") or ()}


def _parse_unlock_tags(service: ServiceState, now: float) -> Unlock | None:
    """Parse a service's unlock tags, or return ``None`` if they're missing or malformed. The tags
    have no start time, so ``now`` is used."""
    tags = tags_of(service)
    # For example, ``until:1767225600 tasks:1a2b3c4d+5e6f7a8b``.
    fields = read_fields(tags.get(TAG), until=r"\d{1,10}", tasks=r"[\w.:-]+(\+[\w.:-]+)*")
    if not fields:
        return None
    ids = () if fields["tasks"] == "all" else tuple(fields["tasks"].split("+"))
    by, _, reason = tags.get(WHO_TAG, "").partition(": ")
    return Unlock(now, float(fields["until"]), {service.name: ids}, by, reason)
