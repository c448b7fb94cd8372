"""Lists the IAM actions that are granted although no recorded rehearsal used them, with reasons.

``test_grants.py`` checks that all other granted actions were used, and that none of these was.
"""

from collections.abc import Mapping

from infra.permissions.actions import NETWORK_INTERFACES, TRACING
from quorumshift.function_specs import READ_SECRET, strip_grant_suffix
from quorumshift.names import RECOVER
from quorumshift.states import SAVE_SNAPSHOT
from tests.sample import FUNCTIONS_OF

_LAMBDA = (
    "Lambda itself does this with the function's role; in a rehearsal, functions are processes"
)
_BUILD = "stops a build that its execution left running"
_REVISION = "CodeDeploy requires it if CreateDeployment contains the revision"
_PREVIOUS = "finds the previous revision, for a request that asks for it"
_SERVES = "measures which revision serves"
_BLOCKING_DEPLOYMENT = "finds out whether another deployment is why the cluster is not healthy"
_ALARM_OVERRIDE = "CodeDeploy requires it for a deployment that overrides the group's alarms"
_DEGRADED = "only with allowDegraded, as in tests/workflows/test_degraded.py"
_PRE_DEPLOY = "only with pre-deploy steps, as in tests/rehearsal/action/test_incident.py"
_REGISTER = "ECS requires it to register a revision with tags or roles"
_SCALES = "Application Auto Scaling requires it from whoever registers a scalable target"
_HEALTH_CHECK_LOOKUP = (
    "finds out whether a new task, which has no health status yet, has a health check"
)
_DEAD_LETTERS = "Lambda itself keeps the events there that the function failed to handle"
_QUORUM_LOSS_ALERT = "has people been told of this lost quorum today?"
_UNRECONCILED = "tells people that a vote cannot follow its task between deployments"
_BLOCKED_ROLLBACK = (
    "tells people that the way back is blocked; in no rehearsal that lasts long enough"
)
_HOOK_DETECTION = "finds out whether somebody else's deployment has our hooks"
_OTHER_DEPLOYMENTS = "finds deployments that should not be under way"
_STRAY_VOTE = "green voted too early: the existing votes are locked before green ends"
_STOPS = "stops a deployment whose creating state failed afterwards"
_RESUMES = "resumes a handover to blue that was stopped and that the watchdog did not resume"
_PLATFORMS = "for an image for several platforms, ECS may report the digest of one platform"
_LOCK_CLEANUP = "removes locks after an execution that had no running deployment"
_HANDOVER_START_FAILURE = "the hook itself says no if the handover cannot be started"

_SUSPENSION_TAG = (
    "a tag on the scalable target remembers what was suspended before; not recorded yet"
)
_LOCK_TAG = "a tag on the task remembers its protection before a lock; not recorded yet"
_OWNERSHIP = "finds out whether votes and locks still belong to this deployment; not recorded yet"

_DATABASE = "for a service that lists its nodes in a database; not recorded yet"
_APPROVAL = "for a deployment that a person must approve; no recorded rehearsal has one"
_INSTANCES = "finds draining instances; the recorded rehearsals run on Fargate"
_NOTICE = "stores a notice of AWS Health; no recorded rehearsal gets one"
_MANUAL_RECOVERY = "only `quorumshift recover` calls it, and no recorded rehearsal does"
_REPLACES = "for a request that stops another deployment first; no recorded rehearsal has one"
_SNAPSHOT = "finds the leader; no recorded rehearsal saves snapshots"
_IDLE_RECONCILER = (
    "in rehearsals the keeper found nothing to do; "
    "tests/workflows/test_periodic_cleanup.py shows each action"
)

COMMON_REASONS: Mapping[str, str] = dict.fromkeys(TRACING, _LAMBDA)
"""Granted to every function."""

VPC_REASONS: Mapping[str, str] = {
    **dict.fromkeys(NETWORK_INTERFACES, _LAMBDA),
    "kms:Decrypt": "Secrets Manager itself does this, if the secret has a key of the team's own",
}
"""Granted to functions that reach nodes."""

_HEALTH: Mapping[str, str] = {"ecs:DescribeTaskDefinition": _HEALTH_CHECK_LOOKUP}
_READ_DEPLOYMENT: Mapping[str, str] = dict.fromkeys(
    ("codedeploy:GetDeployment", "codedeploy:GetDeploymentTarget"), _OWNERSHIP
)
_LIST_DEPLOYMENTS: Mapping[str, str] = dict.fromkeys(
    ("codedeploy:BatchGetDeployments", "codedeploy:ListDeployments"), _OWNERSHIP
)
_LOCKS: Mapping[str, str] = dict.fromkeys(("ecs:TagResource", "ecs:UntagResource"), _LOCK_TAG)
_RESTORE_SCALING: Mapping[str, str] = dict.fromkeys(
    (
        "application-autoscaling:ListTagsForResource",
        "application-autoscaling:UntagResource",
    ),
    _SUSPENSION_TAG,
)
_READ_TRAFFIC: Mapping[str, str] = dict.fromkeys(
    ("elasticloadbalancing:DescribeListeners", "elasticloadbalancing:DescribeTargetHealth"), _SERVES
)
_CLEANS_UP: Mapping[str, str] = {
    **_HEALTH,
    **_READ_DEPLOYMENT,
    **_RESTORE_SCALING,
    "ecs:TagResource": _LOCK_TAG,
    "ecs:UpdateService": _SCALES,
    "codedeploy:BatchGetDeployments": _OTHER_DEPLOYMENTS,
}
_STOPS_A_BUILD: Mapping[str, str] = dict.fromkeys(
    ("codebuild:BatchGetBuilds", "codebuild:StopBuild"), _BUILD
)
_FAIL_HOOK: Mapping[str, str] = dict.fromkeys(
    (
        "codedeploy:PutLifecycleEventHookExecutionStatus",
        "logs:CreateLogStream",
        "logs:PutLogEvents",
    ),
    _HANDOVER_START_FAILURE,
)

_RECONCILER_WRITE_ACTIONS = (
    "application-autoscaling:RegisterScalableTarget",
    "codedeploy:PutLifecycleEventHookExecutionStatus",
    "codedeploy:StopDeployment",
    "ecs:StopTask",
    "ecs:UpdateService",
    "ecs:UpdateTaskProtection",
    "logs:CreateLogStream",
    "logs:PutLogEvents",
    "sns:Publish",
    "states:RedriveExecution",
)
_SPECS = FUNCTIONS_OF["codedeploy"]
_MAKE_ROOM_ACTIONS = [strip_grant_suffix(action) for action in _SPECS["MakeRoom"].actions]
_SNAPSHOT_ACTIONS, _RECOVER_ACTIONS = _SPECS[SAVE_SNAPSHOT].actions, _SPECS[RECOVER].actions

REASONS_BY_FUNCTION: Mapping[str, Mapping[str, str]] = {
    "ValidateRequest": dict.fromkeys(
        (
            "ecs:DescribeServices",
            "ecs:DescribeTaskDefinition",
            "ecs:DescribeTasks",
            "ecs:ListTasks",
            "states:DescribeExecution",
            "states:GetExecutionHistory",
            "states:ListExecutions",
        ),
        "finds out whether the latest release is serving, for a request for the previous revision",
    ),
    "RegisterTaskDefinition": {
        "codedeploy:BatchGetDeployments": _PREVIOUS,
        "codedeploy:ListDeployments": _PREVIOUS,
        "ecr:BatchGetImage": _PLATFORMS,
        "ecr:DescribeRepositories": "finds out whether a revision's tag can move; not recorded yet",
        "ecs:TagResource": _REGISTER,
        "iam:PassRole": _REGISTER,
    },
    "VerifyRaft": {
        **_HEALTH,
        "codedeploy:BatchGetDeployments": _BLOCKING_DEPLOYMENT,
        "codedeploy:ListDeployments": _BLOCKING_DEPLOYMENT,
    },
    "RunPreDeploy": dict.fromkeys(
        map(strip_grant_suffix, _SPECS["RunPreDeploy"].actions), _PRE_DEPLOY
    ),
    "ClaimService": {
        "codedeploy:BatchGetDeployments": _BLOCKING_DEPLOYMENT,
        "states:DescribeExecution": "checks whether an owner without a deployment is still running",
    },
    "CreateDeployment": {
        "codedeploy:GetApplicationRevision": _REVISION,
        "codedeploy:GetDeploymentConfig": _REVISION,
        "codedeploy:RegisterApplicationRevision": _REVISION,
        "codedeploy:UpdateDeploymentGroup": _ALARM_OVERRIDE,
        "ecs:UpdateService": _SCALES,
        **_RESTORE_SCALING,
        "application-autoscaling:TagResource": _SUSPENSION_TAG,
    },
    "MakeRoom": {
        **dict.fromkeys(_MAKE_ROOM_ACTIONS, _REPLACES),
        **dict.fromkeys(READ_SECRET, _DATABASE),
    },
    "SaveSnapshot": {
        **dict.fromkeys(_SNAPSHOT_ACTIONS, _SNAPSHOT),
        **dict.fromkeys(READ_SECRET, _SNAPSHOT),
    },
    "PollDeployment": {**_LOCKS, "states:DescribeExecution": _DEGRADED},
    "VerifyOutcome": {**_CLEANS_UP, **_LOCKS},
    "PollRollback": {
        **_HEALTH,
        "codedeploy:BatchGetDeployments": _OWNERSHIP,
        "states:RedriveExecution": _RESUMES,
    },
    "VerifyRollback": _CLEANS_UP,
    "NotifyFailed": {
        **_READ_TRAFFIC,
        **_HEALTH,
        **_STOPS_A_BUILD,
        **_RESTORE_SCALING,
        **_LOCKS,
        "codedeploy:StopDeployment": _STOPS,
        "ecs:UpdateService": _SCALES,
    },
    "PollBuild": {"logs:GetLogEvents": "quotes the log of a failed build"},
    "Observe": {
        "codedeploy:BatchGetDeployments": _OTHER_DEPLOYMENTS,
        "logs:GetLogEvents": _HOOK_DETECTION,
    },
    "Act": {
        "codedeploy:BatchGetDeployments": _OWNERSHIP,
        "codedeploy:GetDeploymentTarget": _OWNERSHIP,
    },
    "Plan": {"sns:Publish": _BLOCKED_ROLLBACK},
    "AnswerSucceeded": {**_HEALTH, **_LIST_DEPLOYMENTS},
    "Conclude": {
        **_HEALTH,
        **_READ_DEPLOYMENT,
        **_LOCKS,
        "codedeploy:BatchGetDeployments": _OTHER_DEPLOYMENTS,
        "logs:GetLogEvents": _QUORUM_LOSS_ALERT,
        "sns:Publish": _UNRECONCILED,
    },
    "BeforeInstall": {**_HEALTH, "ecs:UntagResource": _LOCK_TAG},
    "AfterInstall": {**_HEALTH, **_LOCKS, "ecs:UpdateTaskProtection": _STRAY_VOTE},
    "AfterAllowTestTraffic": {
        "cloudwatch:GetMetricData": (
            "only if a check depends on the test listener, such as a load test"
        ),
        **_HEALTH,
        "logs:GetLogEvents": _APPROVAL,
        "sns:Publish": _APPROVAL,
    },
    "BeforeAllowTraffic": {"ecr:BatchGetImage": _PLATFORMS},
    "AfterAllowTraffic": {
        **_FAIL_HOOK,
        "logs:GetLogEvents": _APPROVAL,
        "sns:Publish": _APPROVAL,
        "states:DescribeExecution": "finds out which call of the hook had started the handover",
    },
    "Recover": {
        **dict.fromkeys(map(strip_grant_suffix, _RECOVER_ACTIONS), _MANUAL_RECOVERY),
        **dict.fromkeys(READ_SECRET, _DATABASE),
    },
    "Reconcile": {
        **dict.fromkeys(("logs:CreateLogStream", "logs:PutLogEvents"), _NOTICE),
        "ecs:DescribeContainerInstances": _INSTANCES,
        "sns:Publish": _UNRECONCILED,
        "sqs:SendMessage": _DEAD_LETTERS,
    },
    "Keep": {
        "elasticloadbalancing:ModifyListener": (
            "repairs a reset listener, as in tests/service_lifecycle/test_install_after_tagging.py"
        ),
        **_HEALTH,
        "ecs:DescribeContainerInstances": _INSTANCES,
        **_LOCKS,
        **_RESTORE_SCALING,
        **dict.fromkeys(_RECONCILER_WRITE_ACTIONS, _IDLE_RECONCILER),
        **dict.fromkeys(READ_SECRET, _DATABASE),
        "sqs:SendMessage": _DEAD_LETTERS,
    },
    "Watchdog": {
        **_READ_TRAFFIC,
        **_HEALTH,
        **_STOPS_A_BUILD,
        **_RESTORE_SCALING,
        **_LOCKS,
        "codebuild:ListBuildsForProject": _BUILD,
        "ecs:UpdateService": _SCALES,
        "ecs:UpdateTaskProtection": _LOCK_CLEANUP,
        "sqs:SendMessage": _DEAD_LETTERS,
    },
}
"""Function → action → reason."""


def get_unused_grant_reasons(name: str) -> dict[str, str]:
    """Map each of a function's unused actions to the reason why it's granted."""
    reasons = {**COMMON_REASONS, **REASONS_BY_FUNCTION.get(name, {})}
    if _SPECS[name].reaches_nodes:
        reasons |= VPC_REASONS
    return reasons
