"""Splits a policy into parts that IAM takes as managed policies."""

from __future__ import annotations

import json
from typing import Any

Json = dict[str, Any]
MANAGED, INLINE = 6144, 10240
"""The most characters of a managed policy, and of a role's inline policies (IAM's quotas)."""


def size(policy: Json) -> int:
    """Count characters as IAM does: without white space."""
    return len(json.dumps(policy, separators=(",", ":")))


def parts_of(policy: Json) -> list[Json]:
    """Return policies that together allow the same."""
    parts: list[list[Json]] = [[]]
    waiting = list(policy["Statement"])
    while waiting:
        statement = waiting.pop(0)
        resources = statement["Resource"]
        half = len(resources) // 2
        if size(policy | {"Statement": [*parts[-1], statement]}) <= MANAGED:
            parts[-1].append(statement)
        elif half and size(policy | {"Statement": [statement]}) > MANAGED:
            halves = (resources[:half], resources[half:])
            waiting = [statement | {"Resource": some} for some in halves] + waiting
        else:
            parts.append([statement])
    return [policy | {"Statement": statements} for statements in parts]
