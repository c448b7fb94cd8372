"""Joins our tags with a team's.

CloudFormation copies a stack's tags to its roles, and IAM refuses two keys that differ only in
case (aws/aws-cdk, issue 26253). So ours give way, and nothing may depend on them.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

_MOST = 50
"""Of a stack (CloudFormation's API reference, CreateStack)."""


def other_spelling(key: str, keys: Iterable[str]) -> str:
    """Return the one of ``keys`` that differs from ``key`` only in case; empty: there is none."""
    return next((other for other in keys if other != key and other.lower() == key.lower()), "")


def stack_tags(configuration: Configuration) -> dict[str, str]:
    """Return the tags of each stack."""
    ours = {"service": configuration.service.name, "environment": configuration.environment.name}
    theirs = dict(configuration.environment.tags)
    return {key: value for key, value in ours.items() if not other_spelling(key, theirs)} | theirs


def check_tags(configuration: Configuration, origin: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` for tags with which no stack could be created."""
    tags = stack_tags(configuration)
    if len(tags) > _MOST:
        origin.refuse(
            "environment.tags",
            f"would put {len(tags)} tags on a stack, including quorumshift's own, but AWS allows "
            f"only {_MOST}. Remove some tags",
        )
    for key in tags:
        if other := other_spelling(key, tags):
            origin.refuse(
                "environment.tags",
                f"contains both {key} and {other}, but IAM tag keys are case-insensitive. Remove "
                "one of them",
            )
