"""Parses the AWS Health notices that announce the retirement of Fargate tasks.

Notices are stored, because fetching one again requires a support plan. AWS's sample and its text
disagree on which field lists services and which lists tasks (ECS Developer Guide, "Prepare for AWS
Fargate task retirement"), so every form is accepted in both fields.
"""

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
NOTICES, MAX_NOTICES = "notices", 200
"""The name of the journal that stores the notices, and how many it must keep."""
NOTICE_RETENTION_SECONDS = 60 * 86_400
"""How long a notice stays relevant. AWS announces a retirement at most 14 days ahead."""
_CLUSTER = re.compile(r"arn:[^/|]*:cluster/[^/|]*")
_TASK_ID = re.compile(r"[0-9a-f]{32}|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")


@dataclass(frozen=True, slots=True)
class Retirement:
    """The part of one notice that may concern the cluster. Times are epoch seconds."""

    at: float
    """When the notice arrived."""
    deadline: float | None
    """When AWS starts stopping the tasks, or ``None`` if the date couldn't be parsed."""
    services: tuple[str, ...] = ()
    tasks: tuple[str, ...] = ()
    """The task IDs. Some may belong to other services in the ECS cluster."""
    itemised: tuple[str, ...] = ()
    """The services for which the notice lists individual tasks. Their other tasks aren't
    retired."""


@dataclass(frozen=True, slots=True)
class ClusterLocation:
    """Where the nodes run."""

    region: str
    account: str
    cluster: str
    services: Collection[str]


def parse_retirement(
    event: Mapping[str, Any], location: ClusterLocation, now: float
) -> Retirement | None:
    """Parse an open retirement notice, or return ``None`` if the event doesn't concern our nodes.

    The origin is checked because two regions also receive the other regions' events, and an
    organization's account receives its members'. A resource may be an ARN, ``cluster|name``,
    ``cluster/name`` or a bare name.
    """
    detail = get_mapping(event, "detail")
    if event.get("source") != HEALTH or detail.get("eventTypeCode") != RETIREMENT:
        return None
    origin = (
        detail.get("eventRegion", location.region),
        detail.get("affectedAccount", location.account),
    )
    if origin != (location.region, location.account) or detail.get("statusCode") == "closed":
        return None
    entities = (entity.get("entityValue") for entity in detail.get("affectedEntities") or ())
    names = set()
    for resource in (*(event.get("resources") or ()), *entities):
        if _CLUSTER.fullmatch(str(resource)):  # it may have the name of a service
            continue
        *path, name = re.split(r"[|/]", re.sub(r"arn:[^/|]*/", "", str(resource).strip()))
        if {*path} <= {location.cluster}:  # an older ARN names no cluster
            names.add(name)
    services = tuple(sorted(names & {*location.services}))
    tasks = tuple(sorted(filter(_TASK_ID.fullmatch, names)))
    if not (services or tasks):
        return None
    return Retirement(now, _parse_timestamp(str(detail.get("startTime"))), services, tasks)


def _parse_timestamp(text: str) -> float | None:
    """Convert an email-style or ISO 8601 date (UTC by default) to epoch seconds, if it's valid."""
    from email.utils import parsedate_to_datetime  # few invocations read a notice

    for parse in (parsedate_to_datetime, datetime.fromisoformat):
        try:
            moment = parse(text)
        except ValueError:
            continue
        return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    return None


def find_task_retirements(
    notices: Iterable[Retirement], task: str, service: str, created: float
) -> list[Retirement]:
    """Return the notices that apply to a task: those that list its ID, and those for its whole
    service that arrived after the task was ``created``.

    A task created after a notice gets the newest platform revision. So if a service has several
    notices with the same deadline, only the earliest counts.
    """
    newest_first = sorted(notices, key=lambda notice: notice.at, reverse=True)
    earliest_by_deadline = {
        notice.deadline: notice for notice in newest_first if service in notice.services
    }
    return [
        *(notice for notice in newest_first if task in notice.tasks),
        *(
            notice
            for notice in earliest_by_deadline.values()
            if created < notice.at and service not in notice.itemised
        ),
    ]
