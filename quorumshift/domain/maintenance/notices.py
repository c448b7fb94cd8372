"""Reads the notices with which AWS Health announces the retirement of Fargate tasks.

No API repeats a notice without a support plan, so it is stored. The guide's sample and its text
differ on which field names services and which names tasks (ECS Developer Guide, "Prepare for AWS
Fargate task retirement"). So every form is accepted in both.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from quorumshift.domain.serialization import get_mapping

HEALTH, RETIREMENT = "aws.health", "AWS_ECS_TASK_PATCHING_RETIREMENT"
"""The source of the event, and its ``eventTypeCode``."""
INSTANCE_CHANGED, DRAINING = "ECS Container Instance State Change", "DRAINING"
"""The ``detail-type`` of an instance's event, and the status of one that is drained."""
NOTICES, MOST_NOTICES = "notices", 200
"""The name of their journal, and how many it must keep."""
KEPT_SECONDS = 60 * 86_400
"""For so long a notice counts. AWS announces a retirement 14 days ahead at most."""
_CLUSTER = re.compile(r"arn:[^/|]*:cluster/[^/|]*")
_TASK_ID = re.compile(r"[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class Retirement:
    """The part of one notice that may concern the cluster. Times are epoch seconds."""

    at: float
    """When it arrived."""
    deadline: float | None
    """From when AWS stops the tasks; ``None``: its date could not be read."""
    services: tuple[str, ...] = ()
    tasks: tuple[str, ...] = ()
    """Their ids. Some may belong to other services of the ECS cluster."""
    itemised: tuple[str, ...] = ()
    """The services of which it names tasks. Their other tasks stay."""


@dataclass(frozen=True, slots=True)
class Home:
    """Where the nodes run."""

    region: str
    account: str
    cluster: str
    services: Collection[str]


def read_retirement(event: Mapping[str, Any], home: Home, now: float) -> Retirement | None:
    """Return what an event says about these services; ``None``: nothing. Two regions also get the
    events of the others, and an organization's account those of its members."""
    detail = get_mapping(event, "detail")
    if event.get("source") != HEALTH or detail.get("eventTypeCode") != RETIREMENT:
        return None
    where = detail.get("eventRegion", home.region), detail.get("affectedAccount", home.account)
    if where != (home.region, home.account) or detail.get("statusCode") == "closed":
        return None
    entities = (one.get("entityValue") for one in detail.get("affectedEntities") or ())
    names = set()
    for text in (*(event.get("resources") or ()), *entities):
        if _CLUSTER.fullmatch(str(text)):  # it may have the name of a service
            continue
        *path, name = re.split(r"[|/]", re.sub(r"arn:[^/|]*/", "", str(text).strip()))
        if {*path} <= {home.cluster}:  # an older ARN names no cluster
            names.add(name)
    services = tuple(sorted(names & {*home.services}))
    tasks = tuple(sorted(filter(_TASK_ID.fullmatch, names)))
    if not (services or tasks):
        return None
    return Retirement(now, _time(str(detail.get("startTime"))), services, tasks)


def _time(text: str) -> float | None:
    from email.utils import parsedate_to_datetime  # few invocations read a notice

    for parse in (parsedate_to_datetime, datetime.fromisoformat):
        try:
            found = parse(text)
        except ValueError:
            continue
        return found.replace(tzinfo=found.tzinfo or UTC).timestamp()
    return None


def retirements_of(
    notices: Iterable[Retirement], task: str, service: str, created: float
) -> list[Retirement]:
    """Return the notices that concern a task (its id): those that name it, and those that named its
    service after it was created. A task that is created later gets the newest platform revision, so
    of several notices with one date only the first counts for a service."""
    known = sorted(notices, key=lambda one: one.at, reverse=True)
    first = {one.deadline: one for one in known if service in one.services}
    return [
        *(one for one in known if task in one.tasks),
        *(one for one in first.values() if created < one.at and service not in one.itemised),
    ]
