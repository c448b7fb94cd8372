"""Every call with which a deployment that goes well changes something, for ``quorumshift plan``.

Tests compare this with what the functions of a rehearsal called, with both engines.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from quorumshift.domain.handover.steps import OF_ECS, PathRow, StepKind

COMMIT, NEW_IMAGE, SCALES = "a commit is deployed", "the image is new", "the service scales"
"""What ``plan`` does not know."""


@dataclass(frozen=True, slots=True)
class Change:
    """One thing that a deployment does.

    ``does``: in a few words.
    ``calls``: IAM actions; ``raft:admit`` and the like for what the nodes are asked.
    ``only_if``: when; empty: always.
    """

    does: str
    calls: tuple[str, ...]
    only_if: str = ""


class EngineCalls(Protocol):
    """What the list depends on; see ``engines.base.Engine``."""

    title: str
    start_calls: tuple[str, ...]
    has_async_hooks: bool


_BUILD = Change("builds the image", ("codebuild:StartBuild",), COMMIT)
_REGISTER = Change("registers a revision", ("ecs:RegisterTaskDefinition",), NEW_IMAGE)
_SNAPSHOT = Change("saves a snapshot", ("s3:PutObject",))
_SCALING = Change(
    "suspends scaling until the end",
    (
        "application-autoscaling:RegisterScalableTarget",
        "application-autoscaling:TagResource",
        "application-autoscaling:UntagResource",
    ),
    SCALES,
)
_ASK = Change("asks your own functions", ("lambda:InvokeFunction",))
_LOCKS = Change(
    "locks and releases tasks", ("ecs:UpdateTaskProtection", "ecs:TagResource", "ecs:UntagResource")
)
_END = Change("ends the task of the old leader", ("ecs:StopTask",))
_WAKE = ("sqs:ReceiveMessage", "states:SendTaskSuccess")
_TELL = Change(
    "keeps evidence and tells people", ("logs:CreateLogStream", "logs:PutLogEvents", "sns:Publish")
)


def changes(
    path: tuple[PathRow, ...], engine: EngineCalls, *, builds: bool, saves: bool, asks: bool
) -> tuple[Change, ...]:
    """Of a whole deployment whose votes take this path. The flags: whether the service has a
    build project, saves snapshots, and has checks that are functions."""
    kinds = dict.fromkeys(row.step.kind for row in path if row.step)
    raft = (f"raft:{kind}" for kind in kinds if kind not in OF_ECS)
    return (
        *[_BUILD] * builds,
        _REGISTER,
        *[_SNAPSHOT] * saves,
        _SCALING,
        Change(
            f"has {engine.title} start green, move the traffic and end blue", engine.start_calls
        ),
        *[_ASK] * asks,
        _LOCKS,
        Change("moves the votes", ("states:StartExecution", *raft)),
        *[_END] * (StepKind.END in kinds),
        Change(
            "wakes itself for news", (*["lambda:InvokeFunction"] * engine.has_async_hooks, *_WAKE)
        ),
        _TELL,
    )
