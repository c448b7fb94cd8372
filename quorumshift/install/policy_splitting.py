"""Splits an IAM policy into parts that fit the size limit for managed policies."""

import json
from typing import Any

Json = dict[str, Any]
MAX_MANAGED_CHARACTERS = 6144
"""IAM's quota for one managed policy."""
MAX_INLINE_CHARACTERS = 10240
"""IAM's quota for all of a role's inline policies together."""


def count_policy_characters(policy: Json) -> int:
    """Count characters as IAM does: without white space."""
    return len(json.dumps(policy, separators=(",", ":")))


def split_policy(policy: Json) -> list[Json]:
    """Split a policy into managed policies that together grant the same permissions.

    A statement that is too large on its own is split by halving its list of resources.
    """
    parts: list[list[Json]] = [[]]
    pending = list(policy["Statement"])
    while pending:
        statement = pending.pop(0)
        resources = statement["Resource"]
        half = len(resources) // 2
        if (
            count_policy_characters(policy | {"Statement": [*parts[-1], statement]})
            <= MAX_MANAGED_CHARACTERS
        ):
            parts[-1].append(statement)
        elif (
            half
            and count_policy_characters(policy | {"Statement": [statement]})
            > MAX_MANAGED_CHARACTERS
        ):
            halves = (resources[:half], resources[half:])
            pending = [statement | {"Resource": subset} for subset in halves] + pending
        else:
            parts.append([statement])
    return [policy | {"Statement": statements} for statements in parts]
