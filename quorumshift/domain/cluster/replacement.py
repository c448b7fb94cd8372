"""Tracks the replacement of a node, which the operator starts with ``quorumshift replace``.

A tag of the ECS service records which task leaves, and how many tasks the service wants afterwards.
So any function can finish the replacement if the command dies.
"""

import math
from collections.abc import Iterable
from dataclasses import replace
from enum import StrEnum

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import list_membership_problems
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
"""The start of the record's tag key, to which ``build_timestamped_key`` adds the time."""
REPLACEMENT_TIMEOUT_SECONDS = 1800.0
"""After this time, the service's desired count is reset and the old node stays."""


class ReplacementProgress(StrEnum):
    """A replacement's progress.

    ``MOVING``: the new task or the votes are on their way. ``LEFT``: the node has no vote and no
    lock any more, or its task has stopped. ``LATE``: it took too long.
    """

    MOVING = "moving"
    LEFT = "left"
    LATE = "late"


def format_replacement_tag(replacement: Replacement) -> str:
    """Return the tag's value, such as ``task:0123abcd tasks:3 since:1790000000``."""
    return (
        f"task:{replacement.task} tasks:{replacement.tasks} since:{math.floor(replacement.since)}"
    )


def parse_replacement_tag(text: str | None) -> Replacement | None:
    """Parse the tag's value, or return ``None`` if it's missing or malformed."""
    fields = read_fields(text, task=r"\S{1,64}", tasks=r"\d{1,3}", since=r"\d{1,12}")
    return (
        Replacement(fields["task"], int(fields["tasks"]), float(fields["since"]))
        if fields
        else None
    )


def mark_leaving(tasks: Iterable[Task], replacement: Replacement | None) -> tuple[Task, ...]:
    """Return the tasks, with ``leaving`` set on the replaced task once it may give up its vote.

    That's when enough other blue tasks are ready to meet the service's original desired count.
    """
    all_tasks = tuple(tasks)
    if replacement is None:
        return all_tasks
    others = [task for task in all_tasks if arn_suffix(task.arn) != replacement.task]
    ready_count = sum(task.ready and task.colour is Colour.BLUE for task in others)
    return tuple(
        replace(task, leaving=task not in others and ready_count >= replacement.tasks)
        for task in all_tasks
    )


def find_leaving_node(cluster: ClusterObservation) -> Node | None:
    """Return the node that is being replaced, if there is one and its task is still running."""
    replacement = cluster.replacement
    if replacement is None:
        return None
    return next((node for node in cluster.nodes if arn_suffix(node.task) == replacement.task), None)


def assess_replacement(
    replacement: Replacement, cluster: ClusterObservation, policy: Policy
) -> ReplacementProgress:
    """Return the replacement's progress. A node has left only if the member list confirms it."""
    node = find_leaving_node(cluster)
    if node is None:
        return ReplacementProgress.LEFT
    is_list_trusted = not list_membership_problems(cluster, policy)
    is_unlocked = node.locked_until == node.foreign_until  # any protection isn't ours
    if is_list_trusted and node.leaving and node.role is RaftRole.NON_MEMBER and is_unlocked:
        return ReplacementProgress.LEFT
    return (
        ReplacementProgress.LATE
        if cluster.at - replacement.since > REPLACEMENT_TIMEOUT_SECONDS
        else ReplacementProgress.MOVING
    )
