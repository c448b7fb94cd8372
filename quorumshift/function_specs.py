"""Lists what each Lambda function requires: time, memory, network access and IAM actions.

Where the actions depend on the engine, a function lists a :class:`Need`, which ``EngineFunctions``
maps to that engine's actions. A suffix such as ``#task`` distinguishes grants of the same action on
different resources. ``quorumshift/states.py`` describes what each state's function does.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum, auto
from types import MappingProxyType
from typing import TYPE_CHECKING, NamedTuple, Protocol

from quorumshift.config import choices
from quorumshift.names import (
    HOOKS,
    KEEP,
    RECONCILE,
    RECOVER,
    RELEASE_LOCKS,
    SLACK,
    WAKE,
    WATCHDOG,
    Names,
    get_handler_module,
)
from quorumshift.states import (
    OBSERVE,
    REPAIR,
    RUN_COMMAND_STEP,
    RUN_PRE_DEPLOY,
    SAVE_SNAPSHOT,
    STATES,
)

if TYPE_CHECKING:
    from quorumshift.config import Configuration


class Need(StrEnum):
    """An operation whose IAM actions depend on the engine."""

    READ_TASK_SETS = auto()
    """Find out which deployment started a task, beyond what DescribeServices returns."""
    READ_DEPLOYMENT = auto()
    LIST_DEPLOYMENTS = auto()
    START_DEPLOYMENT = auto()
    STOP_DEPLOYMENT = auto()
    ANSWER_HOOK = auto()
    LIST_ALARMS = auto()
    """Find out which alarms watch deployments."""
    READ_ROUTES = auto()
    """Find out which target groups get the production and the test traffic."""


@dataclass(frozen=True, slots=True)
class FunctionSpec:
    """The requirements of one Lambda function.

    ``name``: the function's name, which matches its state or hook if it has one.
    ``actions``: IAM actions and needs. ``infra/permissions`` chooses their resources.
    ``description``: shown in the AWS console. A state's function uses the state's comment.
    ``reaches_nodes``: the function connects to the service's nodes, so it runs in the VPC.
    ``settles``: the function waits for the cluster to settle, so the policy's waiting times are
    added to its timeout.
    ``timeout_seconds``: the Lambda timeout. The state's timeout is a little longer, so that the
    error comes from Lambda and names the function.
    ``memory``: in megabytes, and at most 512, which is all that some new accounts allow. The
    functions that save, test and restore snapshots get ``functions.snapshot_memory`` instead.
    ``reserved``: the reserved concurrency, or 0 for none. It only keeps room in a busy account.
    Nothing may depend on it, because a new account can't reserve any.
    ``role``: functions with the same value share an IAM role and a log group. If it's empty, the
    function has its own.
    ``module``: the module that defines ``handler``, by default the function's file in ``tasks/``.
    """

    name: str
    actions: tuple[str, ...] = ()
    description: str = ""
    reaches_nodes: bool = False
    settles: bool = False
    timeout_seconds: int = 50
    memory: int = 256
    reserved: int = 0
    role: str = ""
    module: str = ""

    def __post_init__(self) -> None:
        object.__setattr__(self, "module", self.module or get_handler_module(self.name))

    def log_group(self, names: Names) -> str:
        """Return the name of the function's log group.

        Functions that share a role also share a log group, except for those that the CLI invokes,
        because its errors point to the failed function's own log group.
        """
        if self.role and self.name not in (OBSERVE, RECOVER, SAVE_SNAPSHOT):
            return names.shared_logs
        return f"/aws/lambda/{names.function(self.name)}"


TAG_A_TASK = "ecs:TagResource#task"
"""``ecs:TagResource`` on a running task. Without ``#task``, it applies to a new revision."""


def strip_grant_suffix(grant: str) -> str:
    """Return the plain IAM action, without a suffix such as ``#task``."""
    return grant.partition("#")[0]


# IAM actions, grouped by purpose so that functions don't have to list them one by one.
READ_TASKS = (
    "ecs:DescribeServices",
    "ecs:DescribeTaskDefinition",
    "ecs:DescribeTasks",
    "ecs:GetTaskProtection",
    "ecs:ListTasks",
    Need.READ_TASK_SETS,
)
READ_INSTANCES = "ecs:DescribeContainerInstances"
PASS_TO_ECS = "iam:PassRole#ecs"
"""``iam:PassRole`` for the roles with which ECS shifts traffic and invokes the hooks."""
LOCK_TASKS = (
    "ecs:DescribeTasks",
    "ecs:GetTaskProtection",
    "ecs:UpdateTaskProtection",
    # A tag on the task remembers how it was protected before.
    TAG_A_TASK,
    "ecs:UntagResource",
)
_DEPLOYMENTS = (Need.READ_DEPLOYMENT, Need.LIST_DEPLOYMENTS)
_SCALE = (
    "application-autoscaling:DescribeScalableTargets",
    "application-autoscaling:ListTagsForResource",
    "application-autoscaling:RegisterScalableTarget",
    # Whoever registers a scalable target must be allowed to do what the target will do (Application
    # Auto Scaling User Guide, "Identity-based policy examples", "ECS services").
    "ecs:DescribeServices",
    "ecs:UpdateService",
)
RESUME_SCALING = (*_SCALE, "application-autoscaling:UntagResource")
_SUSPEND_SCALING = (*RESUME_SCALING, "application-autoscaling:TagResource")
_READ_EVIDENCE = ("logs:GetLogEvents",)
_READ_ALARMS = ("cloudwatch:DescribeAlarms", Need.LIST_ALARMS)
_START_HANDOVER = ("states:DescribeExecution", "states:StartExecution")
_RESUME_HANDOVER = ("states:RedriveExecution",)
READ_BUILD_LOG = "logs:GetLogEvents#build"
READ_DEPLOY = "states:DescribeExecution#deploy"
LIST_DEPLOYS = "states:ListExecutions#deploy"
READ_DEPLOY_HISTORY = "states:GetExecutionHistory#deploy"
READ_EARLIER_DEPLOYS = (LIST_DEPLOYS, READ_DEPLOY, READ_DEPLOY_HISTORY)
READ_OWNER, WRITE_OWNER = _UPDATE_OWNER = ("dynamodb:GetItem#owner", "dynamodb:PutItem#owner")
"""The owner table also holds the recovery's lock."""
_NOTIFY = ("sns:Publish",)
_MEASURE_TRAFFIC = (Need.READ_ROUTES, "elasticloadbalancing:DescribeTargetHealth")
_LIST_ROUTES = ("elasticloadbalancing:DescribeListeners", "elasticloadbalancing:DescribeRules")
_CLEAN_UP = (*READ_TASKS, *LOCK_TASKS, *_DEPLOYMENTS, *RESUME_SCALING)
_STOP_AND_CLEAN_UP = (
    *_CLEAN_UP,
    Need.STOP_DEPLOYMENT,
    "codebuild:BatchGetBuilds",
    "codebuild:ListBuildsForProject",
    "codebuild:StopBuild",
)
WRITE_EVIDENCE = ("logs:CreateLogStream", "logs:PutLogEvents")
_ANSWER_HOOK = (Need.ANSWER_HOOK, *WRITE_EVIDENCE)
READ_SECRET = ("secretsmanager:GetSecretValue",)
"""The actions of functions that reach nodes, if the node ids are kept in a database."""

NOTIFY_SECONDS = 10
"""The timeout for sending a notification that the deployment waits for."""
MAX_LAMBDA_TIMEOUT_SECONDS = 900
"""Lambda's maximum timeout, for functions that keep retrying while AWS is unreachable
(``quorumshift/usecases/retries.py``)."""
AFTER_INSTALL = "AfterInstall"
MIN_UNRESERVED_CONCURRENCY = 100
"""Concurrent executions that nobody may reserve (AWS Lambda Developer Guide, "Configuring reserved
concurrency for a function")."""
_RESERVED_CONCURRENCY = 2
"""For functions that can't wait: CodeDeploy gives a hook an hour, and the watchdog acts when other
functions have failed. It covers the current deployment and an earlier one that hasn't ended."""

_DEPLOY = (
    FunctionSpec(
        "ValidateRequest",
        (
            Need.LIST_DEPLOYMENTS,
            Need.READ_TASK_SETS,
            "ecs:DescribeServices",
            "ecs:DescribeTaskDefinition",
            "ecs:DescribeTasks",
            "ecs:ListTasks",
            *READ_EARLIER_DEPLOYS,
        ),
    ),
    FunctionSpec(
        "ClaimService", (Need.LIST_DEPLOYMENTS, *_UPDATE_OWNER, READ_DEPLOY), timeout_seconds=110
    ),
    FunctionSpec(
        "MakeRoom",
        (
            *READ_TASKS,
            *LOCK_TASKS,
            *_DEPLOYMENTS,
            *_START_HANDOVER,
            *_RESUME_HANDOVER,
            *_READ_EVIDENCE,
            *WRITE_EVIDENCE,
            Need.STOP_DEPLOYMENT,
        ),
        reaches_nodes=True,
        timeout_seconds=110,
    ),
    FunctionSpec("StartBuild", ("codebuild:BatchGetProjects", "codebuild:StartBuild")),
    FunctionSpec("PollBuild", ("codebuild:BatchGetBuilds", READ_BUILD_LOG, READ_OWNER)),
    FunctionSpec(
        "RegisterTaskDefinition",
        (
            Need.LIST_DEPLOYMENTS,
            Need.READ_TASK_SETS,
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
    FunctionSpec(
        "VerifyRaft",
        (*READ_TASKS, Need.LIST_DEPLOYMENTS, *_READ_ALARMS, *_MEASURE_TRAFFIC, *_LIST_ROUTES),
        reaches_nodes=True,
        settles=True,
    ),
    FunctionSpec(
        # It may also write into the bucket for snapshots, if there is one.
        SAVE_SNAPSHOT,
        READ_TASKS,
        reaches_nodes=True,
        timeout_seconds=890,
    ),
    FunctionSpec(
        RUN_PRE_DEPLOY,
        (Need.LIST_DEPLOYMENTS, *_READ_ALARMS, *_UPDATE_OWNER, "states:ListExecutions"),
        timeout_seconds=890,
    ),
    FunctionSpec(RUN_COMMAND_STEP, timeout_seconds=110),  # its actions are in COMMAND_STEPS
    FunctionSpec(
        "CreateDeployment",
        (
            Need.LIST_DEPLOYMENTS,
            *_SUSPEND_SCALING,
            *_UPDATE_OWNER,
            "states:ListExecutions",
            Need.START_DEPLOYMENT,
        ),
    ),
    FunctionSpec("NotifyStarted", _NOTIFY, timeout_seconds=NOTIFY_SECONDS),
    FunctionSpec(
        "PollDeployment",
        (
            *READ_TASKS,
            *LOCK_TASKS,
            Need.READ_DEPLOYMENT,
            *_READ_EVIDENCE,
            *_READ_ALARMS,
            "states:DescribeExecution",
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
    FunctionSpec("StopDeployment", (Need.READ_DEPLOYMENT, Need.STOP_DEPLOYMENT)),
    FunctionSpec("NotifyRollingBack", _NOTIFY, timeout_seconds=NOTIFY_SECONDS),
    FunctionSpec(
        "PollRollback",
        (*READ_TASKS, *_DEPLOYMENTS, *_START_HANDOVER, *_RESUME_HANDOVER),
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
        (*READ_TASKS, *_DEPLOYMENTS, *_READ_EVIDENCE),
        reaches_nodes=True,
    ),
    FunctionSpec("Plan", _NOTIFY, memory=512),
    FunctionSpec(
        "Act",
        (*LOCK_TASKS, *_DEPLOYMENTS),
        reaches_nodes=True,
        timeout_seconds=290,
    ),
    FunctionSpec(
        "AnswerSucceeded",
        (*READ_TASKS, *_DEPLOYMENTS, *_ANSWER_HOOK),
        reaches_nodes=True,
    ),
    FunctionSpec(
        "Conclude",
        (
            *READ_TASKS,
            *LOCK_TASKS,
            *_DEPLOYMENTS,
            *_ANSWER_HOOK,
            *_READ_EVIDENCE,
            *_NOTIFY,
        ),
        reaches_nodes=True,
    ),
)

_HOOKS = tuple(
    replace(spec, timeout_seconds=MAX_LAMBDA_TIMEOUT_SECONDS, reserved=_RESERVED_CONCURRENCY)
    for spec in (
        FunctionSpec(
            "BeforeInstall",
            (*READ_TASKS, *LOCK_TASKS, Need.READ_DEPLOYMENT, *_ANSWER_HOOK),
            "Checks the Raft cluster's health and locks a quorum of voters",
            reaches_nodes=True,
        ),
        FunctionSpec(
            AFTER_INSTALL,
            (*READ_TASKS, *LOCK_TASKS, Need.READ_DEPLOYMENT, *_ANSWER_HOOK),
            "Checks that every green task is running, healthy and not yet a voter",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "AfterAllowTestTraffic",
            (
                *READ_TASKS,
                Need.READ_DEPLOYMENT,
                *_ANSWER_HOOK,
                *_MEASURE_TRAFFIC,
                *_READ_EVIDENCE,
                *_NOTIFY,
                "cloudwatch:GetMetricData",
            ),
            "Sends requests through the test listener, and waits for approval if required",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "BeforeAllowTraffic",
            (
                *READ_TASKS,
                Need.READ_DEPLOYMENT,
                *_ANSWER_HOOK,
                "ecr:BatchGetImage",
                "ecr:DescribeImages",
            ),
            "Checks the Raft cluster's health and verifies that green runs the requested revision",
            reaches_nodes=True,
        ),
        FunctionSpec(
            "AfterAllowTraffic",
            (
                Need.READ_DEPLOYMENT,
                *_ANSWER_HOOK,
                *_START_HANDOVER,
                *_READ_EVIDENCE,
                *_READ_ALARMS,
                *_NOTIFY,
            ),
            "Starts the handover that completes this hook, or waits for approval if required",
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
    "Resumes or cleans up stopped executions, and reports failure for crashed hooks",
    reaches_nodes=True,
    timeout_seconds=MAX_LAMBDA_TIMEOUT_SECONDS,
    reserved=_RESERVED_CONCURRENCY,
)
_RECONCILE = FunctionSpec(
    RECONCILE,
    (
        *READ_TASKS,
        Need.LIST_DEPLOYMENTS,
        "states:ListExecutions",
        "states:StartExecution",
        *_NOTIFY,
        READ_INSTANCES,
        *WRITE_EVIDENCE,
    ),
    "Keeps the Raft voters in sync with the running tasks between deployments",
    reaches_nodes=True,
    timeout_seconds=MAX_LAMBDA_TIMEOUT_SECONDS,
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
        *_MEASURE_TRAFFIC,
        Need.STOP_DEPLOYMENT,
        READ_INSTANCES,
        "ecs:StopTask",
        "states:ListExecutions",
    ),
    "Periodically reconciles locks, voters, auto scaling and orphaned deployments",
    reaches_nodes=True,
    timeout_seconds=290,  # less than the time between two calls
)
_RECOVER = FunctionSpec(
    RECOVER,
    (*READ_TASKS, *_DEPLOYMENTS, *_UPDATE_OWNER, "states:ListExecutions", "states:StartExecution"),
    "Plans a recovery or a restore, and runs the plan after the operator confirms twice",
    reaches_nodes=True,
    timeout_seconds=MAX_LAMBDA_TIMEOUT_SECONDS,
)
_WAKE = FunctionSpec(
    WAKE,
    (LIST_DEPLOYS, "sqs:ReceiveMessage", "states:SendTaskSuccess"),
    "Triggers a deployment poll when an alarm fires, or a hook or the deployment finishes",
)

SPECS = tuple(
    spec if spec.description else replace(spec, description=STATES[spec.name].comment)
    for spec in (*_DEPLOY, *_HANDOVER, *_HOOKS, _WATCHDOG, _RECONCILE, _KEEP, _RECOVER, _WAKE)
)
"""The functions that every service has, with their needs unresolved."""
FUNCTIONS = tuple(spec.name for spec in SPECS)

_ANALYSE = ("cloudwatch:GetMetricData", *_MEASURE_TRAFFIC, *WRITE_EVIDENCE)
POLL = "PollDeployment"
COMPARE_METRICS = {POLL: _ANALYSE}
"""Each function's additional actions if the user's ``[[checks]]`` compare metrics."""
COMMAND_STEPS = {
    "ClaimService": ("ecs:DescribeTasks", "ecs:ListTasks"),
    RUN_COMMAND_STEP: (
        *_UPDATE_OWNER,
        "ecs:DescribeServices",
        "ecs:DescribeTaskDefinition",
        "ecs:DescribeTasks",
        "ecs:ListTaskDefinitions",
        "ecs:RegisterTaskDefinition",
        "iam:PassRole",
    ),
}
"""Each function's additional actions if a pre-deploy step has a command. See also
``infra/permissions/command_steps.py``."""
_BOOTSTRAP = ("dynamodb:GetItem", "dynamodb:PutItem")
_NOTIFY_ONCE = ("logs:CreateLogStream", "logs:GetLogEvents")
BOOTSTRAP = {
    RECONCILE: (*_BOOTSTRAP, *_NOTIFY_ONCE),
    KEEP: _BOOTSTRAP,
    RECOVER: _BOOTSTRAP,
}
"""Each function's additional actions if quorumshift bootstraps the cluster."""
DAILY_SNAPSHOTS = {SAVE_SNAPSHOT: (Need.LIST_DEPLOYMENTS, *_READ_EVIDENCE, *WRITE_EVIDENCE)}
"""Each function's additional actions if a blue/green service saves daily snapshots."""
OVERWRITE = {RECOVER: ("ecs:StopTask", LIST_DEPLOYS, *_READ_EVIDENCE, *WRITE_EVIDENCE)}
"""Each function's additional actions if a snapshot can replace the data of a working cluster."""
STOP_LEADER = {"Act": ("ecs:StopTask",)}
"""Each function's additional actions if the server can't transfer leadership."""
SLACK_SPEC = FunctionSpec(
    # It runs outside the VPC, because it must reach the internet. Its secret is not the one that
    # READ_SECRET is for, so infra/deployment/functions.py grants it.
    SLACK,
    description="Forwards SNS notifications to a Slack channel",
    timeout_seconds=80,
)
"""Only for a service whose configuration names a webhook."""
PACKAGES = (*FUNCTIONS, SLACK, RELEASE_LOCKS, REPAIR)
"""All functions that are packaged."""
PINGED = tuple(name for name in PACKAGES if name != KEEP)
"""The functions that may be idle for weeks, so that a schedule must keep them active."""


class EngineFunctions(NamedTuple):
    """Describes how one engine uses the Lambda functions.

    ``run_checks``: the names of the functions that run the user's ``[[checks]]``.
    ``actions``: the IAM actions for each need. A need that isn't listed requires none.
    ``specs``: converts the default specs, which suit an engine with hooks, to this engine's. Both
    are keyed by name.
    ``unused``: returns the names of the functions that a configuration doesn't need.
    ``async_hooks``: the hooks that the engine invokes asynchronously.
    """

    run_checks: tuple[str, ...]
    actions: Mapping[Need, tuple[str, ...]] = MappingProxyType({})
    specs: Callable[[dict[str, FunctionSpec]], dict[str, FunctionSpec]] = lambda specs: specs
    unused: Callable[[Configuration], set[str]] = lambda _: set()
    async_hooks: tuple[str, ...] = ()

    def resolve(self, actions: Iterable[str]) -> tuple[str, ...]:
        """Replace each need with the engine's IAM actions, and remove duplicates."""
        groups = (
            self.actions.get(entry, ()) if isinstance(entry, Need) else (entry,)
            for entry in actions
        )
        return tuple(dict.fromkeys(action for group in groups for action in group))


class HasFunctions(Protocol):
    """The part of ``engines.base.Engine`` on which this module depends."""

    @property
    def functions(self) -> EngineFunctions: ...


def let_last_hook_poll_handover(specs: dict[str, FunctionSpec]) -> dict[str, FunctionSpec]:
    """Return the specs with extra permissions and access to the nodes for the last hook.

    This is for an engine that doesn't let the handover report that hook's result. The hook then
    polls the voters itself, and starts the reverse handover in a rollback.
    """
    last_hook = specs[HOOKS[-1]]
    actions = (*last_hook.actions, *READ_TASKS, *_RESUME_HANDOVER)
    return specs | {last_hook.name: replace(last_hook, actions=actions, reaches_nodes=True)}


def build_engine_specs(engine: HasFunctions) -> dict[str, FunctionSpec]:
    """Return the functions' specs by name, with each need resolved to IAM actions."""
    functions = engine.functions
    specs = functions.specs({spec.name: spec for spec in SPECS})
    return {
        name: replace(spec, actions=functions.resolve(spec.actions)) for name, spec in specs.items()
    }


def build_configured_specs(configuration: Configuration) -> dict[str, FunctionSpec]:
    """Return the functions that the stacks create for this configuration."""
    engine: HasFunctions = choices.engine_package(configuration.deployment.engine).ENGINE
    unused = engine.functions.unused(configuration)
    specs = {name: spec for name, spec in build_engine_specs(engine).items() if name not in unused}
    testers = [AFTER_INSTALL] if configuration.tests_restores else []
    for name in specs.keys() & {SAVE_SNAPSHOT, RECOVER, *testers}:
        specs[name] = replace(specs[name], memory=configuration.functions.snapshot_memory)
    if not configuration.reaches_nodes:
        specs = {name: replace(spec, reaches_nodes=False) for name, spec in specs.items()}
    return specs | ({SLACK: SLACK_SPEC} if configuration.notifications.slack_secret else {})


def filter_permitted_actions(configuration: Configuration, actions: Iterable[str]) -> list[str]:
    """Return the actions that a role may be granted.

    That's all of them, except that an observe-only guard may not change ECS or auto scaling, or
    pass a role.
    """

    def changes_ecs(action: str) -> bool:
        service, _, verb = action.partition(":")
        reads = verb.startswith(("Describe", "Get", "List"))
        return service in ("ecs", "application-autoscaling", "iam") and not reads

    observe_only = configuration.deployment.observe_only
    return [action for action in actions if not (observe_only and changes_ecs(action))]
