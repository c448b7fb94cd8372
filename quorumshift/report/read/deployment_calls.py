"""Lists the API calls of a blue/green deployment, for ``quorumshift plan``."""

from typing import TYPE_CHECKING

from quorumshift.domain.handover.steps import OF_ECS, PathRow, StepKind
from quorumshift.report.model.forecast import Change

if TYPE_CHECKING:
    from quorumshift.config import Configuration
    from quorumshift.engines.blue_green import BlueGreen

# Conditions that ``quorumshift plan`` can't evaluate in advance.
COMMIT = "a commit is deployed"
NEW_IMAGE = "the image is new"
SCALES = "the service uses auto scaling"


_CLAIM = Change("keeps other executions out", ("dynamodb:PutItem",))
_BUILD = Change("builds the image", ("codebuild:StartBuild",), COMMIT)
_REGISTER = Change("registers a revision", ("ecs:RegisterTaskDefinition",), NEW_IMAGE)
_SNAPSHOT = Change("saves a snapshot", ("s3:PutObject",))
_SCALING = Change(
    "suspends auto scaling during the deployment",
    (
        "application-autoscaling:RegisterScalableTarget",
        "application-autoscaling:TagResource",
        "application-autoscaling:UntagResource",
    ),
    SCALES,
)
_INVOKE_CHECKS = Change("invokes your Lambda checks", ("lambda:InvokeFunction",))
_RUN_COMMANDS = Change(
    "runs your pre-deploy commands", ("ecs:RegisterTaskDefinition", "ecs:RunTask")
)
_LOCKS = Change(
    "locks and unlocks tasks", ("ecs:UpdateTaskProtection", "ecs:TagResource", "ecs:UntagResource")
)
_STOP_LEADER = Change("stops the old leader's task", ("ecs:StopTask",))
_WAKE_CALLS = ("sqs:ReceiveMessage", "states:SendTaskSuccess")
_LOG_AND_NOTIFY = Change(
    "writes logs and sends notifications",
    ("logs:CreateLogStream", "logs:PutLogEvents", "sns:Publish"),
)


def list_deployment_changes(
    path: tuple[PathRow, ...], engine: BlueGreen, configuration: Configuration
) -> tuple[Change, ...]:
    """List every mutating call of a successful deployment whose handover follows ``path``.

    Tests compare the list with a rehearsal's calls, for both blue/green engines.
    """
    step_kinds = dict.fromkeys(row.step.kind for row in path if row.step)
    # `OF_ECS` has the steps that call ECS instead of a node.
    raft_calls = (f"raft:{kind}" for kind in step_kinds if kind not in OF_ECS)
    hook_calls = ["lambda:InvokeFunction"] if engine.has_async_hooks else []
    return (
        _CLAIM,
        *([_BUILD] if configuration.build_project else []),
        _REGISTER,
        *([_SNAPSHOT] if configuration.raft.snapshot_days else []),
        *([_RUN_COMMANDS] if configuration.has_command_steps else []),
        _SCALING,
        Change(
            f"uses {engine.title} to start green, shift traffic and stop blue", engine.start_calls
        ),
        *([_INVOKE_CHECKS] if any(check.function for check in configuration.checks) else []),
        _LOCKS,
        Change("moves the votes", ("states:StartExecution", *raft_calls)),
        *([_STOP_LEADER] if StepKind.END in step_kinds else []),
        Change("resumes the execution when an event arrives", (*hook_calls, *_WAKE_CALLS)),
        _LOG_AND_NOTIFY,
    )
