"""Lists the guard's Lambda functions, and the IAM roles that they share.

The guard has no hooks, so it needs no function to answer for a crashed hook, and no event wakes an
execution.

A ``#suffix`` on an IAM action selects the resource on which the action is granted.

``RECONCILE`` is the reconciler that events trigger, and ``KEEP`` is the periodic one.
"""

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import replace
from typing import TYPE_CHECKING, Any, NamedTuple

from quorumshift.config.keys import MANAGED
from quorumshift.function_specs import (
    LIST_DEPLOYS,
    LOCK_TASKS,
    READ_BUILD_LOG,
    READ_EARLIER_DEPLOYS,
    READ_INSTANCES,
    READ_TASKS,
    RESUME_SCALING,
    WRITE_EVIDENCE,
    FunctionSpec,
)
from quorumshift.names import KEEP, RECONCILE, RECOVER, RELEASE_LOCKS, to_snake_case
from quorumshift.states import (
    OBSERVE,
    REPAIR,
    ROLLING_COMMENTS,
    SAVE_SNAPSHOT,
    STATES,
)

if TYPE_CHECKING:
    from quorumshift.config import Configuration

START_DEPLOY = "states:StartExecution#deploy"
"""This is on the state machine ``deploy``. Without ``#deploy``: on ``handover``."""
STOP_A_DEPLOYMENT = "ecs:StopServiceDeployment#deployment"
"""Without ``#deployment``: on the services. The two are separate so that a policy lists the
services only once."""
READ_STACK = "cloudformation:DescribeStacks"
ASK_OBSERVE, ASK_RECONCILE = "lambda:InvokeFunction#observe", "lambda:InvokeFunction#reconcile"
READ_STATE, WRITE_STATE = "dynamodb:GetItem#guard", "dynamodb:PutItem#guard"
"""These two are on the guard's table. Without ``#guard``: on the bootstrap's."""
FIND_IMAGES = "ecr:DescribeImages#any"
"""On every repository of the account: a sidecar's image must be there for a rollback too."""

_READ_DEPLOYMENT = ("ecs:DescribeServices", READ_STATE, "logs:GetLogEvents")
_WRITE_STATE = (WRITE_STATE, *WRITE_EVIDENCE)
_OBSERVE = (*_READ_DEPLOYMENT, *READ_TASKS)
_LOCK = (*_OBSERVE, *LOCK_TASKS, *_WRITE_STATE, "sns:Publish")
_REGISTER = (
    "ecs:DescribeTaskDefinition",
    "ecs:ListTaskDefinitions",
    "ecs:RegisterTaskDefinition",
    "ecs:TagResource",
    "iam:PassRole",
    FIND_IMAGES,
)
_UPDATE = (
    "ecs:UpdateService",
    # A rollback registers a copy of a revision that is deregistered, or whose tag has moved.
    *_REGISTER,
    # ECS's own rollback keeps the tasks that have not changed.
    "ecs:ListServiceDeployments",
    "ecs:StopServiceDeployment",
    STOP_A_DEPLOYMENT,
)
_LIST_TASKS = ("ecs:DescribeTasks", "ecs:ListTasks")
_START_REPAIR = ("states:ListExecutions", "states:StartExecution")
_BUILDS = ("StartBuild", "PollBuild")


class _Role(NamedTuple):
    """An IAM role: the Lambda functions that share it, and the actions that it allows."""

    functions: tuple[str, ...]
    actions: tuple[str, ...]


_ROLES = {
    "Notifier": _Role(
        ("NotifyStarted", "NotifySucceeded", "NotifyRollingBack", "NotifyRolledBack"),
        (*_READ_DEPLOYMENT, *WRITE_EVIDENCE, "sns:Publish"),
    ),
    "Observer": _Role(
        ("ValidateRequest", "VerifyRaft", "VerifyOutcome", "VerifyRollback", OBSERVE),
        (*_OBSERVE, *READ_EARLIER_DEPLOYS),
    ),
    "Registrar": _Role(
        (*_BUILDS, "RegisterTaskDefinition"),
        (
            *_READ_DEPLOYMENT,
            *_REGISTER,
            "ecr:BatchGetImage",
            "ecr:DescribeRepositories",
            *_LIST_TASKS,
        ),
    ),
    "Locker": _Role(("PollDeployment", "PollRollback"), (*_LOCK, *_UPDATE)),
    "Deployer": _Role(
        ("MakeRoom", "CreateDeployment", "StopDeployment", "NotifyFailed"),
        (*_READ_DEPLOYMENT, *_LIST_TASKS, *_UPDATE, *_WRITE_STATE, "sns:Publish", LIST_DEPLOYS),
    ),
    "Follower": _Role(
        (RECONCILE, KEEP, REPAIR),
        (*_LOCK, *_UPDATE, START_DEPLOY, LIST_DEPLOYS, *_START_REPAIR, READ_INSTANCES),
    ),
    SAVE_SNAPSHOT: _Role((SAVE_SNAPSHOT,), (*_OBSERVE, *WRITE_EVIDENCE)),
    RECOVER: _Role((RECOVER,), (*_OBSERVE, *_WRITE_STATE, *_START_REPAIR)),
}
_POLL_RESOURCES: dict[str, Any] = {"timeout_seconds": 290, "memory": 512}
"""A poll plans and acts, so it gets the memory of blue/green's ``Plan`` and the time of ``Act``."""
_SPEC_OVERRIDES: Mapping[str, Mapping[str, Any]] = {
    "PollDeployment": _POLL_RESOURCES,
    "PollRollback": _POLL_RESOURCES | {"description": STATES["RollingBack"].comment},
    "MakeRoom": {"reaches_nodes": False},
    "NotifyFailed": {"reaches_nodes": False},
    RECONCILE: {"description": "Locks the voters and tracks deployments started by any tool"},
    KEEP: {
        "description": "Periodically renews locks and detects deployments whose events were missed"
    },
}
_OWN_HANDLERS = (
    *("ValidateRequest", "MakeRoom", "RegisterTaskDefinition", "VerifyRaft", SAVE_SNAPSHOT),
    *("CreateDeployment", "PollDeployment", "StopDeployment", "PollRollback"),
    *("VerifyOutcome", "VerifyRollback", "NotifyFailed", RECONCILE, KEEP, REPAIR, OBSERVE, RECOVER),
)
"""The functions whose handler is in ``packages/guard/quorumshift_guard/tasks/``."""
_RELEASE_LOCKS = FunctionSpec(
    # It has its own role, and stays outside the VPC: it runs when all else has been deleted.
    RELEASE_LOCKS,
    (*LOCK_TASKS, "ecs:ListTasks", READ_STACK, ASK_RECONCILE),
    "Verifies the installation, and releases all locks when this stack is deleted",
    timeout_seconds=290,
    module="quorumshift_guard.tasks.release_locks",
)


def build_function_specs(default_specs: Mapping[str, FunctionSpec]) -> dict[str, FunctionSpec]:
    """Return every Lambda function that a guard can have, by applying the guard's roles,
    descriptions and handlers to the default specs."""
    guard_specs = {}
    repair = FunctionSpec(
        REPAIR,
        actions=(),
        description=STATES[REPAIR].comment,
        reaches_nodes=True,
        **_POLL_RESOURCES,
    )
    default_specs = {**default_specs, REPAIR: repair}
    for role, (functions, actions) in _ROLES.items():
        for name in functions:
            description = ROLLING_COMMENTS.get(name, default_specs[name].description)
            spec = replace(default_specs[name], role=role, actions=actions, description=description)
            guard_specs[name] = replace(spec, **_SPEC_OVERRIDES.get(name, {}))
    for name in _OWN_HANDLERS:
        guard_specs[name] = replace(
            guard_specs[name], module=f"quorumshift_guard.tasks.{to_snake_case(name)}"
        )
    return guard_specs | {RELEASE_LOCKS: _RELEASE_LOCKS}


def find_unused_functions(configuration: Configuration) -> set[str]:
    """Return the functions that this configuration would never invoke."""
    names = set[str]()
    if not configuration.build.repository:
        names |= {*_BUILDS}
    if not configuration.raft.snapshot_days:
        names |= {SAVE_SNAPSHOT}
    if configuration.membership != MANAGED or configuration.deployment.observe_only:
        # Such a guard never changes the member list, but commands still need to observe the nodes.
        names |= {RECOVER}
    return names


def list_extra_actions(configuration: Configuration) -> dict[str, tuple[str, ...]]:
    """Map functions to the IAM actions that only some configurations need."""
    extra: dict[str, tuple[str, ...]] = defaultdict(tuple)
    if configuration.build.repository:
        extra["StartBuild"] = ("codebuild:BatchGetProjects", "codebuild:StartBuild")
        extra["PollBuild"] = ("codebuild:BatchGetBuilds", READ_BUILD_LOG)
        verbs = ("BatchGetBuilds", "ListBuildsForProject", "StopBuild")
        extra["NotifyFailed"] = tuple(f"codebuild:{verb}" for verb in verbs)
    if configuration.adopt.service:  # with host or bridge networking, tasks use instance addresses
        for role in _ROLES.values():
            if "ecs:ListTasks" in role.actions and "RegisterTaskDefinition" not in role.functions:
                for name in role.functions:
                    extra[name] += (READ_INSTANCES, "ec2:DescribeInstances")
    if configuration.adopt.vpc:  # we don't control its routes, so test the connection
        extra[RELEASE_LOCKS] = (ASK_OBSERVE,)
    if configuration.raft.daily_snapshot_days:
        extra[SAVE_SNAPSHOT] += (WRITE_STATE,)
    if configuration.alarms.own:
        for name in ("CreateDeployment", "PollDeployment", "NotifyFailed"):
            extra[name] += ("cloudwatch:DescribeAlarms",)
    if configuration.membership == MANAGED and not configuration.cluster.services:
        extra[KEEP] += ("ecs:StopTask", *RESUME_SCALING)  # to finish an interrupted `replace`
        extra[REPAIR] += ("ecs:StopTask",)  # `replace` of a leader that cannot hand over
    if configuration.membership == MANAGED:  # a rollback may make a hung task current again
        for name in ("PollDeployment", "PollRollback"):
            extra[name] += ("ecs:StopTask",)
    return extra
