"""Tracks the replacement of a node, which the operator starts with ``quorumshift replace``.

A tag of the ECS service records which task leaves, and how many tasks the service wants afterwards.
So any function can finish the replacement if the command dies.
"""

from __future__ import annotations

import math
from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import membership_problems
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    Node,
    RaftRole,
    Replacement,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.serialization import read_fields

TAG = "quorumshift:replace"
"""The name of the tags that hold the record (see ``tags``)."""
LONGEST_SECONDS = 1800.0
"""How long a replacement may take. Then the service gets its desired count back, and the node
stays."""


class ReplacementProgress(StrEnum):
    """A replacement's progress.

    ``MOVING``: the new task or the votes are on their way. ``LEFT``: the node has no vote and no
    lock any more, or its task has stopped. ``LATE``: it took too long.
    """

    MOVING = "moving"
    LEFT = "left"
    LATE = "late"


def record_text(found: Replacement) -> str:
    """The value of the tag: ``task:0123abcd tasks:3 since:1790000000``."""
    return f"task:{found.task} tasks:{found.tasks} since:{math.floor(found.since)}"


def read_record(text: str | None) -> Replacement | None:
    """The record in a tag's value; ``None``: it cannot be read."""
    found = read_fields(text, task=r"\S{1,64}", tasks=r"\d{1,3}", since=r"\d{1,12}")
    return Replacement(found["task"], int(found["tasks"]), float(found["since"])) if found else None


def mark_leaving(tasks: Iterable[Task], found: Replacement | None) -> tuple[Task, ...]:
    """Return the tasks, with ``leaving`` set on the one that should give up its vote.

    It keeps its vote until as many other tasks are ready as the service wants afterwards.
    """
    known = tuple(tasks)
    if found is None:
        return known
    others = [task for task in known if arn_suffix(task.arn) != found.task]
    ready = sum(task.ready and task.colour is Colour.BLUE for task in others)
    return tuple(
        replace(task, leaving=task not in others and ready >= found.tasks) for task in known
    )


def leaving_node(seen: ClusterObservation) -> Node | None:
    """The node that is replaced; ``None``: none is, or its task has stopped."""
    found = seen.replacement
    if found is None:
        return None
    return next((node for node in seen.nodes if arn_suffix(node.task) == found.task), None)


def progress_of(
    found: Replacement, seen: ClusterObservation, policy: Policy
) -> ReplacementProgress:
    """Return the replacement's progress. A node has left only if the member list confirms it."""
    node = leaving_node(seen)
    if node is None:
        return ReplacementProgress.LEFT
    known = not membership_problems(seen, policy)
    unlocked = node.locked_until == node.foreign_until
    if known and node.leaving and node.role is RaftRole.NON_MEMBER and unlocked:
        return ReplacementProgress.LEFT
    return (
        ReplacementProgress.LATE
        if seen.at - found.since > LONGEST_SECONDS
        else ReplacementProgress.MOVING
    )
