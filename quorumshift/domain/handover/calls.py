"""Every call with which a deployment that goes well changes something, for ``quorumshift plan``.

Tests compare this with what the functions of a rehearsal called, with both engines.
"""

from __future__ import annotations

from dataclasses import dataclass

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
_BY_ECS = Change("has ECS start green, move the traffic and end blue", ("ecs:UpdateService",))
_BY_CODEDEPLOY = Change(
    "has CodeDeploy start green, move the traffic and end blue",
    ("codedeploy:CreateDeployment", "codedeploy:PutLifecycleEventHookExecutionStatus"),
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
    path: tuple[PathRow, ...], *, by_ecs: bool, builds: bool, saves: bool, asks: bool
) -> tuple[Change, ...]:
    """Of a whole deployment whose votes take this path. The flags: whether the service is deployed
    by ECS itself, has a build project, saves snapshots, and has checks that are functions."""
    kinds = dict.fromkeys(row.step.kind for row in path if row.step)
    raft = (f"raft:{kind}" for kind in kinds if kind not in OF_ECS)
    return (
        *[_BUILD] * builds,
        _REGISTER,
        *[_SNAPSHOT] * saves,
        _SCALING,
        _BY_ECS if by_ecs else _BY_CODEDEPLOY,
        *[_ASK] * asks,
        _LOCKS,
        Change("moves the votes", ("states:StartExecution", *raft)),
        *[_END] * (StepKind.END in kinds),
        Change("wakes itself for news", _WAKE if by_ecs else ("lambda:InvokeFunction", *_WAKE)),
        _TELL,
    )
