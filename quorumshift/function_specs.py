"""What each function needs: time, memory, the network, and which actions of AWS.

What a state's function does stands in ``quorumshift/states.py``.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from quorumshift.names import HOOKS, KEEP, RECONCILE, RECOVER, SLACK, WAKE, WATCHDOG
from quorumshift.states import SAVE_SNAPSHOT, STATES


@dataclass(frozen=True, slots=True)
class FunctionSpec:
    """One function of Lambda.

    ``name``: of its state or hook, or its own.
    ``actions``: the IAM actions that it uses; ``infra/permissions`` says on which resources.
    ``description``: what the AWS console shows; a state's function has its state's comment.
    ``reaches_nodes``: it talks to the service's nodes, so it runs in the VPC.
    ``settles``: it waits for the cluster, so the times of the policy are added to its timeout.
    ``timeout_seconds``: a state's own timeout is a little longer, so that Lambda reports a function
    that takes too long, by name.
    ``memory``: megabytes.
    ``reserved``: its reserved concurrency: how many may run at once, however busy the account is,
    and no more. 0: none is reserved.
    """

    name: str
    actions: tuple[str, ...] = ()
    description: str = ""
    reaches_nodes: bool = False
    settles: bool = False
    timeout_seconds: int = 50
    memory: int = 256
    reserved: int = 0


TAG_A_TASK = "ecs:TagResource#task"
"""``ecs:TagResource`` on a running task. Without ``#task``: on a revision that is registered."""


def action_of(granted: str) -> str:
    """The IAM action itself, without the part that tells two grants of it apart."""
    return granted.partition("#")[0]


# What the actions are for, so that functions can be granted a purpose rather than single actions.
_OBSERVE = (
    "ecs:DescribeServices",
    "ecs:DescribeTaskDefinition",
    "ecs:DescribeTasks",
    "ecs:GetTaskProtection",
    "ecs:ListTasks",
)
_LOCK = (
    "ecs:DescribeTasks",
    "ecs:GetTaskProtection",
    "ecs:UpdateTaskProtection",
    # A tag on the task remembers how it was protected before.
    TAG_A_TASK,
    "ecs:UntagResource",
)
_READ_DEPLOYMENT = ("codedeploy:GetDeployment", "codedeploy:GetDeploymentTarget")
_LIST_DEPLOYMENTS = ("codedeploy:BatchGetDeployments", "codedeploy:ListDeployments")
_SCALE = (
    "application-autoscaling:DescribeScalableTargets",
    "application-autoscaling:ListTagsForResource",
    "application-autoscaling:RegisterScalableTarget",
    # Whoever registers a scalable target must be allowed to do what the target will do (Application
    # Auto Scaling User Guide, "Identity-based policy examples", "ECS services").
    "ecs:DescribeServices",
    "ecs:UpdateService",
)
_RESUME_SCALING = (*_SCALE, "application-autoscaling:UntagResource")
_SUSPEND_SCALING = (*_RESUME_SCALING, "application-autoscaling:TagResource")
_READ_EVIDENCE = ("logs:GetLogEvents",)
_START_HANDOVER = ("states:DescribeExecution", "states:StartExecution")
_RESUME_HANDOVER = ("states:RedriveExecution",)
_NOTIFY = ("sns:Publish",)
_MEASURE_TRAFFIC = (
    "elasticloadbalancing:DescribeListeners",
    "elasticloadbalancing:DescribeTargetHealth",
)
_CLEAN_UP = (*_OBSERVE, *_LOCK, *_LIST_DEPLOYMENTS, *_READ_DEPLOYMENT, *_RESUME_SCALING)
_STOP_AND_CLEAN_UP = (
    *_CLEAN_UP,
    "codedeploy:StopDeployment",
    "codebuild:BatchGetBuilds",
    "codebuild:ListBuildsForProject",
    "codebuild:StopBuild",
)
WRITE_EVIDENCE = ("logs:CreateLogStream", "logs:PutLogEvents")
_ANSWER_HOOK = ("codedeploy:PutLifecycleEventHookExecutionStatus", *WRITE_EVIDENCE)
ASK_OWN_CHECKS = ("AfterAllowTestTraffic", "PollDeployment")
"""The functions that ask the team's own checks, if it has any. CodeDeploy asks no hook between two
steps of the traffic, so the function that polls does it."""
ASK_OWN_CHECKS_BY_ECS = ("AfterAllowTestTraffic", "BeforeAllowTraffic")
"""The same for a service that ECS itself deploys."""
READ_SECRET = ("secretsmanager:GetSecretValue",)
"""For functions that reach nodes, if the service keeps the nodes' ids in a database."""

NOTIFY_SECONDS = 10
"""For a message that the deployment waits for."""
LONGEST_SECONDS = 900
"""The longest that Lambda allows: for functions that wait for AWS while AWS does not answer
(``quorumshift/usecases/retries.py``)."""
_SNAPSHOT_MEMORY = 1769
"""MB for what saves or restores a snapshot. With this much a function has a whole processor (Lambda
Developer Guide, "Configure Lambda function memory")."""
_RESERVED = 2
"""For functions that cannot wait for free concurrency: CodeDeploy gives a hook an hour, and the
watchdog acts when others have failed. One for the deployment that runs, one for an earlier
deployment that has not ended."""

_DEPLOY = (
    FunctionSpec("ValidateRequest", _LIST_DEPLOYMENTS),
    FunctionSpec(
        "MakeRoom",
        (
            *_OBSERVE,
            *_LOCK,
            *_LIST_DEPLOYMENTS,
            *_READ_DEPLOYMENT,
            *_START_HANDOVER,
            *_RESUME_HANDOVER,
            *_READ_EVIDENCE,
            *WRITE_EVIDENCE,
            "codedeploy:StopDeployment",
        ),
        reaches_nodes=True,
        timeout_seconds=110,
    ),
    FunctionSpec("StartBuild", ("codebuild:BatchGetProjects", "codebuild:StartBuild")),
    FunctionSpec("PollBuild", ("codebuild:BatchGetBuilds",)),
    FunctionSpec(
        "RegisterTaskDefinition",
        (
            *_LIST_DEPLOYMENTS,
            "ecr:BatchGetImage",
            "ecr:DescribeImages",
            "ecr:DescribeRepositories",
            "ecs:DescribeServices",
            "ecs:DescribeTaskDefinition",
            "ecs:DescribeTasks",
            "ecs:ListTaskDefinitions",
            "ecs:ListTasks",
            "ecs:RegisterTaskDefinition",
            "ecs:TagResource",
            "iam:PassRole",
        ),
    ),
    FunctionSpec("VerifyRaft", (*_OBSERVE, *_LIST_DEPLOYMENTS), reaches_nodes=True, settles=True),
    FunctionSpec(
        # It may also write into the bucket for snapshots, if there is one.
        SAVE_SNAPSHOT,
        _OBSERVE,
        reaches_nodes=True,
        timeout_seconds=890,
        memory=_SNAPSHOT_MEMORY,
    ),
    FunctionSpec(
        "CreateDeployment",
        (
            *_LIST_DEPLOYMENTS,
            *_SUSPEND_SCALING,
            "states:ListExecutions",
            "codedeploy:CreateDeployment",
            # CreateDeployment needs these three because the call itself contains the revision,
            "codedeploy:GetApplicationRevision",
            "codedeploy:GetDeploymentConfig",
            "codedeploy:RegisterApplicationRevision",
            # and this one if no alarm may stop the deployment.
            "codedeploy:UpdateDeploymentGroup",
        ),
    ),
    FunctionSpec("NotifyStarted", _NOTIFY, timeout_seconds=NOTIFY_SECONDS),
    FunctionSpec(
        "PollDeployment",
        (
            *_OBSERVE,
            *_LOCK,
            *_READ_DEPLOYMENT,
            *_READ_EVIDENCE,
            "cloudwatch:DescribeAlarms",
            "codedeploy:GetDeploymentGroup",
        ),
        reaches_nodes=True,
        timeout_seconds=110,
    ),
    FunctionSpec(
        "VerifyOutcome",
        (*_CLEAN_UP, *_READ_EVIDENCE, *_MEASURE_TRAFFIC),
        reaches_nodes=True,
        settles=True,
    ),
    FunctionSpec("NotifySucceeded", _NOTIFY),
    FunctionSpec("StopDeployment", (*_READ_DEPLOYMENT, "codedeploy:StopDeployment")),
    FunctionSpec("NotifyRollingBack", _NOTIFY, timeout_seconds=NOTIFY_SECONDS),
    FunctionSpec(
        "PollRollback",
        (*_OBSERVE, *_READ_DEPLOYMENT, *_LIST_DEPLOYMENTS, *_START_HANDOVER, *_RESUME_HANDOVER),
        reaches_nodes=True,
        timeout_seconds=110,
    ),
    FunctionSpec(
        "VerifyRollback",
        (*_CLEAN_UP, *_READ_EVIDENCE, *_MEASURE_TRAFFIC),
        reaches_nodes=True,
        settles=True,
    ),
    FunctionSpec("NotifyRolledBack", _NOTIFY),
    FunctionSpec(
        "NotifyFailed",
        (*_STOP_AND_CLEAN_UP, *_NOTIFY, *_MEASURE_TRAFFIC),
        reaches_nodes=True,
        timeout_seconds=110,
    ),
)

_HANDOVER = (
    FunctionSpec(
        "Observe",
        (*_OBSERVE, *_READ_DEPLOYMENT, *_LIST_DEPLOYMENTS, *_READ_EVIDENCE),
        reaches_nodes=True,
    ),
    FunctionSpec("Plan", _NOTIFY, memory=512),
    FunctionSpec(
        "Act",
        (*_LOCK, *_READ_DEPLOYMENT, *_LIST_DEPLOYMENTS),
        reaches_nodes=True,
        timeout_seconds=290,
    ),
    FunctionSpec(
        "AnswerSucceeded",
        (*_OBSERVE, *_READ_DEPLOYMENT, *_LIST_DEPLOYMENTS, *_ANSWER_HOOK),
        reaches_nodes=True,
    ),
    FunctionSpec(
        "Conclude",
        (
            *_OBSERVE,
            *_LOCK,
            *_READ_DEPLOYMENT,
            *_LIST_DEPLOYMENTS,
            *_ANSWER_HOOK,
            *_READ_EVIDENCE,
            *_NOTIFY,
        ),
        reaches_nodes=True,
    ),
)

_HOOKS = tuple(
    replace(spec, timeout_seconds=LONGEST_SECONDS, reserved=_RESERVED)
    for spec in (
        FunctionSpec(
            "BeforeInstall",
            (*_OBSERVE, *_LOCK, *_READ_DEPLOYMENT, *_ANSWER_HOOK),
            "Checks the Raft cluster and locks a quorum of its votes",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "AfterInstall",
            (*_OBSERVE, *_LOCK, *_READ_DEPLOYMENT, *_ANSWER_HOOK),
            "Checks that every green task runs, is healthy and has no vote",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "AfterAllowTestTraffic",
            (
                *_OBSERVE,
                *_READ_DEPLOYMENT,
                *_ANSWER_HOOK,
                *_MEASURE_TRAFFIC,
                *_READ_EVIDENCE,
                *_NOTIFY,
            ),
            "Sends real requests through the test listener, and may wait for a person's approval",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "BeforeAllowTraffic",
            (
                *_OBSERVE,
                *_READ_DEPLOYMENT,
                *_ANSWER_HOOK,
                "ecr:BatchGetImage",
                "ecr:DescribeImages",
            ),
            "Checks the Raft cluster, and that green runs the revision that was asked for",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "AfterAllowTraffic",
            (*_READ_DEPLOYMENT, *_ANSWER_HOOK, *_START_HANDOVER, *_READ_EVIDENCE, *_NOTIFY),
            "Starts the handover, which answers CodeDeploy, or asks a person to approve it",
        ),
    )
)

_WATCHDOG = FunctionSpec(
    WATCHDOG,
    (
        *_STOP_AND_CLEAN_UP,
        *_ANSWER_HOOK,
        *_START_HANDOVER,
        *_RESUME_HANDOVER,
        *_NOTIFY,
        *_MEASURE_TRAFFIC,
    ),
    "Resumes an execution that was stopped, or cleans up after it; answers for a hook that died",
    reaches_nodes=True,
    timeout_seconds=LONGEST_SECONDS,
    reserved=_RESERVED,
)
_RECONCILE = FunctionSpec(
    RECONCILE,
    (
        *_OBSERVE,
        *_LIST_DEPLOYMENTS,
        "states:ListExecutions",
        "states:StartExecution",
        *_NOTIFY,
    ),
    "Moves votes to where the tasks are, between deployments",
    reaches_nodes=True,
    timeout_seconds=LONGEST_SECONDS,
)
_KEEP = FunctionSpec(
    KEEP,
    (
        *_CLEAN_UP,
        *_ANSWER_HOOK,
        *_START_HANDOVER,
        *_RESUME_HANDOVER,
        *_READ_EVIDENCE,
        *_NOTIFY,
        "codedeploy:StopDeployment",
        "ecs:StopTask",
        "states:ListExecutions",
    ),
    "Guards locks, votes, scaling and a deployment that no execution looks after any more",
    reaches_nodes=True,
    timeout_seconds=290,  # less than the time between two calls
)
_RECOVER = FunctionSpec(
    RECOVER,
    (*_OBSERVE, *_LIST_DEPLOYMENTS, "states:ListExecutions", "states:StartExecution"),
    "Plans the way back after a lost quorum, and goes it when a person has said yes twice",
    reaches_nodes=True,
    timeout_seconds=LONGEST_SECONDS,
    memory=_SNAPSHOT_MEMORY,
    reserved=1,  # as a mutex: two recoveries could each start a cluster, on different tasks
)
_WAKE = FunctionSpec(
    WAKE,
    ("sqs:ReceiveMessage", "states:SendTaskSuccess"),
    "Has a deployment looked at at once when a hook has answered or the deployment has ended",
)

SPECS = tuple(
    spec if spec.description else replace(spec, description=STATES[spec.name].comment)
    for spec in (*_DEPLOY, *_HANDOVER, *_HOOKS, _WATCHDOG, _RECONCILE, _KEEP, _RECOVER, _WAKE)
)
"""The functions that every service has."""
FUNCTIONS = tuple(spec.name for spec in SPECS)

READ_THE_GROUP = ("codedeploy:GetDeploymentGroup",)
"""For what starts deployments of an adopted deployment group, whose alarms it keeps."""
FIND_RULES = ("elasticloadbalancing:DescribeRules",)
"""For what starts deployments of a service that gets our hooks from no stack."""
PASS_TO_ECS = "iam:PassRole#ecs"
"""``iam:PassRole`` for the roles with which ECS itself moves traffic and calls the hooks."""
_WITH_ECS: Mapping[str, tuple[str, ...]] = {
    "codedeploy:BatchGetDeployments": ("ecs:DescribeServiceDeployments", *_READ_EVIDENCE),
    "codedeploy:CreateDeployment": (
        "ecs:DescribeServices",
        "ecs:UpdateService",
        PASS_TO_ECS,
        # Whoever names a task definition in UpdateService passes its roles (keidarcy/e1s, issue
        # 429). With CodeDeploy, its own role does that.
        "iam:PassRole",
    ),
    "codedeploy:GetApplicationRevision": (),
    "codedeploy:GetDeployment": (
        "ecs:DescribeServiceDeployments",
        "ecs:DescribeServices",
        "ecs:ListServiceDeployments",
        *_READ_EVIDENCE,
    ),
    "codedeploy:GetDeploymentConfig": (),
    "codedeploy:GetDeploymentGroup": ("ecs:DescribeServices",),
    "codedeploy:GetDeploymentTarget": (),
    "codedeploy:ListDeployments": ("ecs:ListServiceDeployments",),
    "codedeploy:PutLifecycleEventHookExecutionStatus": (),
    "codedeploy:RegisterApplicationRevision": (),
    "codedeploy:StopDeployment": ("ecs:StopServiceDeployment",),
    "codedeploy:UpdateDeploymentGroup": (),
    "ecs:DescribeServices": (
        "ecs:DescribeServiceDeployments",
        "ecs:DescribeServices",
        "ecs:ListServiceDeployments",
    ),
    "elasticloadbalancing:DescribeListeners": (
        "ecs:DescribeServices",
        "elasticloadbalancing:DescribeRules",
    ),
}
"""Action for a service that CodeDeploy deploys → those for one that ECS itself deploys."""


def _translated(actions: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(dict.fromkeys(each for one in actions for each in _WITH_ECS.get(one, (one,))))


def _with_ecs(spec: FunctionSpec) -> FunctionSpec:
    """ECS waits for what a hook returns. So its last hook also looks whether the votes have moved,
    and whether an alarm rings. In a rollback it has the votes moved back."""
    waits = spec.name == HOOKS[-1]
    more = (*_OBSERVE, *_RESUME_HANDOVER, "cloudwatch:DescribeAlarms")
    actions = (*spec.actions, *(more if waits else ()))
    return replace(spec, actions=_translated(actions), reaches_nodes=spec.reaches_nodes or waits)


SPECS_BY_ECS = tuple(map(_with_ecs, SPECS))
"""The same functions for a service that ECS itself deploys."""
_ANALYSE = ("cloudwatch:GetMetricData", *_MEASURE_TRAFFIC, *WRITE_EVIDENCE)
COMPARE_METRICS = {"PollDeployment": _ANALYSE}
"""Function → its further actions if the team's checks compare metrics."""
COMPARE_METRICS_BY_ECS = {name: _translated(more) for name, more in COMPARE_METRICS.items()}
"""The same for a service that ECS itself deploys."""
READ_THE_LISTENER = dict.fromkeys(
    ("VerifyRollback", "NotifyFailed", WATCHDOG), ("elasticloadbalancing:DescribeListeners",)
)
"""Function → its further actions if the service moves from CodeDeploy to ECS. After a move that
failed it may name no rule, and then the listener says who serves."""
_BOOTSTRAP = ("dynamodb:GetItem", "dynamodb:PutItem")
_NOTIFY_ONCE = ("logs:CreateLogStream", "logs:GetLogEvents")
BOOTSTRAP = {
    RECONCILE: (*_BOOTSTRAP, *_NOTIFY_ONCE),
    KEEP: _BOOTSTRAP,
    RECOVER: _BOOTSTRAP,
}
"""Function → its further actions if the functions bootstrap the cluster."""
END_THE_LEADER = {"Act": ("ecs:StopTask",)}
"""Function → its further actions if the Raft cannot move leadership."""
SLACK_SPEC = FunctionSpec(
    # It runs outside the VPC, because it must reach the internet. Its secret is not the one that
    # READ_SECRET is for, so infra/deployment/functions.py grants it.
    SLACK,
    description="Posts each message of the topic to a Slack channel",
    timeout_seconds=80,
)
"""Only for a service whose configuration names a webhook."""
PACKAGES = (*FUNCTIONS, SLACK)
"""All functions that are packaged."""
PINGED = tuple(name for name in PACKAGES if name != KEEP)
"""Those that may be idle for weeks, so that a schedule must keep them active."""
