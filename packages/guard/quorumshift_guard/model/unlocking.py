"""Models an *unlock*: the operator suspends some nodes' locks, and all rollbacks, for a while.

An unlock is stored in tags on each ECS service, so that it works without the Lambda functions, the
DynamoDB table or the nodes. The guard copies it into its state, because Terraform removes tags that
it doesn't manage, and would do so just as it deploys the fix.

The tags are ``quorumshift:unlocked`` (which tasks, and until when) and ``quorumshift:unlocked-by``
(who, and why). They have no effect once the unlock expires. If an operator sets one manually, the
guard copies it within ten minutes.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.serialization import read_fields
from quorumshift.domain.unlock import TAG, WHO_TAG, Unlock
from quorumshift_guard.model.services import Services, ServiceState, ServiceTasks

ENDED = "until:0 tasks:all"
"""The value of ``TAG`` that ends an unlock early."""
ID_LENGTH = 8
"""The length of a task ID prefix. A tag's value has room for 25 such prefixes."""
_RETENTION_SECONDS = 24 * 3600
"""How long an unlock stays stored after it ends, so that its end is announced."""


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


def mark_unlocked(
    unlock: Unlock, service_tasks: Sequence[ServiceTasks]
) -> tuple[ServiceTasks, ...]:
    """Return each service's tasks with ``unlocked`` set to those that the unlock covers."""
    return tuple(
        replace(
            service,
            unlocked=frozenset(task for task in service.tasks if unlock.covers(service.name, task)),
        )
        for service in service_tasks
    )
