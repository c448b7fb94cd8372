"""Refuses the names and tags that AWS refuses in a stack, and that moto would take."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION

ROLE = "AWS::IAM::Role"


def _backend(service: Any, region: str = REGION) -> Any:
    """Return moto's records of a service."""
    from moto.backends import get_backend

    return get_backend(service)[ACCOUNT][region]


def _topics() -> list[str]:
    return [topic.name for topic in _backend("sns").topics.values()]


_NAMED: dict[str, tuple[str, Callable[[], Iterable[str]]]] = {
    "AWS::CloudWatch::Alarm": ("AlarmName", lambda: _backend("cloudwatch").alarms),
    "AWS::CloudWatch::Dashboard": ("DashboardName", lambda: _backend("cloudwatch").dashboards),
    "AWS::Events::Rule": ("Name", lambda: _backend("events").event_buses["default"].rules),
    "AWS::SNS::Topic": ("TopicName", _topics),
    "AWS::SQS::Queue": ("QueueName", lambda: _backend("sqs").queues),
}
"""Type → the property with its name, and the names that exist. The calls that create these would
overwrite or return what exists, so CloudFormation looks first."""


def check_name(resource: Mapping[str, Any], resources: Any) -> None:
    """Raise ``ValueError`` if a new resource's name is taken. ``resources``: moto's map of the
    stack."""
    if resource["Type"] in _NAMED:
        key, existing = _NAMED[resource["Type"]]
        if (name := _resolved(resource, key, resources)) in existing():
            raise ValueError(f"{name} already exists")


def check_tags(resource: Mapping[str, Any], resources: Any) -> None:
    """Raise IAM's error if a role cannot have its own tags together with those of its stack."""
    if resource["Type"] == ROLE:
        tags = {key: value for key, value in resources.tags.items() if not key.startswith("aws:")}
        tags |= {tag["Key"]: tag["Value"] for tag in _resolved(resource, "Tags", resources) or ()}
        listed = [{"Key": key, "Value": value} for key, value in tags.items()]
        _backend("iam", "aws")._tag_verification(listed)


def _resolved(resource: Mapping[str, Any], key: str, resources: Any) -> Any:
    from moto.cloudformation import parsing

    return parsing.clean_json(resource.get("Properties", {}).get(key), resources)
