"""Merges quorumshift's stack tags with the user's.

CloudFormation copies a stack's tags to its roles, and IAM rejects two keys that differ only in case
(aws/aws-cdk, issue 26253). Our tag is dropped in such a conflict, so nothing may depend on our
tags.
"""

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_MAX_STACK_TAGS = 50
"""From the CloudFormation API reference, CreateStack."""


def find_case_conflict(key: str, keys: Iterable[str]) -> str:
    """Return the item of ``keys`` that differs from ``key`` only in case, or an empty string."""
    return next((other for other in keys if other != key and other.lower() == key.lower()), "")


def build_stack_tags(configuration: Configuration) -> dict[str, str]:
    """Return the user's tags, plus those of ours that don't conflict with them."""
    our_tags = {
        "service": configuration.service.name,
        "environment": configuration.environment.name,
    }
    user_tags = dict(configuration.environment.tags)
    return {
        key: value for key, value in our_tags.items() if not find_case_conflict(key, user_tags)
    } | user_tags


def check_tags(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for tags with which no stack could be created."""
    tags = build_stack_tags(configuration)
    if len(tags) > _MAX_STACK_TAGS:
        source.refuse(
            "environment.tags",
            f"would put {len(tags)} tags on a stack, including quorumshift's own, but AWS allows "
            f"only {_MAX_STACK_TAGS}. Remove some tags",
        )
    for key in tags:
        if other := find_case_conflict(key, tags):
            source.refuse(
                "environment.tags",
                f"contains both {key} and {other}, but IAM tag keys are case-insensitive. Remove "
                "one of them",
            )
