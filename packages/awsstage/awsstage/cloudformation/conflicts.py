"""Rejects resource names and tags that moto would accept in a stack, but AWS doesn't.

``resource`` is an entry of a template, and ``resources`` is moto's resource map for the stack.
"""

from collections.abc import Callable, Iterable, Mapping
from typing import Any

from awsstage.core.world import ACCOUNT, REGION

ROLE = "AWS::IAM::Role"


def _get_backend(service: Any, region: str = REGION) -> Any:
    """Return moto's records of a service."""
    from moto.backends import get_backend

    return get_backend(service)[ACCOUNT][region]


def _list_topic_names() -> list[str]:
    return [topic.name for topic in _get_backend("sns").topics.values()]


_UNIQUE_NAMES: dict[str, tuple[str, Callable[[], Iterable[str]]]] = {
    "AWS::CloudWatch::Alarm": ("AlarmName", lambda: _get_backend("cloudwatch").alarms),
    "AWS::CloudWatch::Dashboard": ("DashboardName", lambda: _get_backend("cloudwatch").dashboards),
    "AWS::Events::Rule": ("Name", lambda: _get_backend("events").event_buses["default"].rules),
    "AWS::SNS::Topic": ("TopicName", _list_topic_names),
    "AWS::SQS::Queue": ("QueueName", lambda: _get_backend("sqs").queues),
}
"""Resource type → its name property, and a function that lists the names in use. These types' APIs
would overwrite or return an existing resource, so CloudFormation checks the name first."""


def check_name(resource: Mapping[str, Any], resources: Any) -> None:
    """Raise ``ValueError`` if a new resource's name is already in use."""
    if resource["Type"] in _UNIQUE_NAMES:
        key, list_names = _UNIQUE_NAMES[resource["Type"]]
        if (name := _resolve_property(resource, key, resources)) in list_names():
            raise ValueError(f"{name} already exists")


def check_tags(resource: Mapping[str, Any], resources: Any) -> None:
    """Raise IAM's error if a role's tags, combined with its stack's tags, are invalid."""
    if resource["Type"] == ROLE:
        tags = {key: value for key, value in resources.tags.items() if not key.startswith("aws:")}
        tags |= {
            tag["Key"]: tag["Value"] for tag in _resolve_property(resource, "Tags", resources) or ()
        }
        tag_list = [{"Key": key, "Value": value} for key, value in tags.items()]
        _get_backend("iam", "aws")._tag_verification(tag_list)


def _resolve_property(resource: Mapping[str, Any], key: str, resources: Any) -> Any:
    """Return a property's value with its intrinsic functions, such as ``Ref``, evaluated."""
    from moto.cloudformation import parsing

    return parsing.clean_json(resource.get("Properties", {}).get(key), resources)
