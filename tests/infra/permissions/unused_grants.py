"""Actions that are granted although no recorded rehearsal has used them, each with its reason.

A test (``tests/infra``) makes sure that all other granted actions were used, and that none of these
was.
"""

from __future__ import annotations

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
_IN_THE_WAY = "finds out whether another deployment is why the cluster is not healthy"
_UNWATCHED = "CodeDeploy requires it for a deployment that no alarm may stop"
_FIRING = "reads the alarms for ignoreFiringAlarms; used in tests/rehearsal/test_incident.py"
_DEGRADED = "only with allowDegraded, as in tests/workflows/test_degraded.py"
_PRE_DEPLOY = "only with pre-deploy steps, as in tests/rehearsal/test_incident.py"
_REGISTER = "ECS requires it to register a revision with tags or roles"
_SCALES = "Application Auto Scaling requires it from whoever registers a scalable target"
_UNCHECKED = "finds out whether a new task, which has no health status yet, has a health check"
_LETTERS = "Lambda itself keeps the events there that the function failed to handle"
_LOST = "has people been told of this lost quorum today?"
_UNRECONCILED = "tells people that a vote cannot follow its task between deployments"
_WAITS = "tells people that the way back is blocked; in no rehearsal that lasts long enough"
_HOOKED = "finds out whether somebody else's deployment has our hooks"
_ANOTHER = "finds deployments that should not be under way"
_STRAY_VOTE = "green voted too early: the existing votes are locked before green ends"
_STOPS = "stops a deployment whose creating state failed afterwards"
_RESUMES = "resumes a handover to blue that was stopped and that the watchdog did not resume"
_PLATFORMS = "for an image for several platforms, ECS may report the digest of one platform"
_OVER = "removes locks after an execution that had no running deployment"
_REFUSES = "the hook itself says no if the handover cannot be started"

_RECORD = "a tag on the scalable target remembers what was suspended before; not recorded yet"
_LOCKED = "a tag on the task remembers its protection before a lock; not recorded yet"
_WHOSE = "finds out whether votes and locks still belong to this deployment; not recorded yet"

_DATABASE = "for a service that lists its nodes in a database; not recorded yet"
_APPROVAL = "for a deployment that a person must approve; no recorded rehearsal has one"
_INSTANCES = "finds draining instances; the recorded rehearsals run on Fargate"
_NOTICE = "stores a notice of AWS Health; no recorded rehearsal gets one"
_PERSON = "only `quorumshift recover` calls it, and no recorded rehearsal does"
_REPLACES = "for a request that stops another deployment first; no recorded rehearsal has one"
_SNAPSHOT = "finds the leader; no recorded rehearsal saves snapshots"
_KEEPS = (
    "in rehearsals the keeper found nothing to do; "
    "tests/workflows/test_periodic_cleanup.py shows each action"
)

EVERYWHERE: Mapping[str, str] = dict.fromkeys(TRACING, _LAMBDA)
"""Granted to every function."""

IN_THE_NETWORK: Mapping[str, str] = {
    **dict.fromkeys(NETWORK_INTERFACES, _LAMBDA),
    "kms:Decrypt": "Secrets Manager itself does this, if the secret has a key of the team's own",
}
"""Granted to functions that reach nodes."""

_HEALTH: Mapping[str, str] = {"ecs:DescribeTaskDefinition": _UNCHECKED}
_LOOKS: Mapping[str, str] = dict.fromkeys(
    ("codedeploy:GetDeployment", "codedeploy:GetDeploymentTarget"), _WHOSE
)
_LISTS: Mapping[str, str] = dict.fromkeys(
    ("codedeploy:BatchGetDeployments", "codedeploy:ListDeployments"), _WHOSE
)
_LOCKS: Mapping[str, str] = dict.fromkeys(("ecs:TagResource", "ecs:UntagResource"), _LOCKED)
_RESTORES: Mapping[str, str] = dict.fromkeys(
    (
        "application-autoscaling:ListTagsForResource",
        "application-autoscaling:UntagResource",
    ),
    _RECORD,
)
_MEASURES: Mapping[str, str] = dict.fromkeys(
    ("elasticloadbalancing:DescribeListeners", "elasticloadbalancing:DescribeTargetHealth"), _SERVES
)
_CLEANS_UP: Mapping[str, str] = {
    **_HEALTH,
    **_LOOKS,
    **_RESTORES,
    "ecs:TagResource": _LOCKED,
    "ecs:UpdateService": _SCALES,
    "codedeploy:BatchGetDeployments": _ANOTHER,
}
_STOPS_A_BUILD: Mapping[str, str] = dict.fromkeys(
    ("codebuild:BatchGetBuilds", "codebuild:StopBuild"), _BUILD
)
_ANSWER: Mapping[str, str] = dict.fromkeys(
    (
        "codedeploy:PutLifecycleEventHookExecutionStatus",
        "logs:CreateLogStream",
        "logs:PutLogEvents",
    ),
    _REFUSES,
)

_CHANGES = (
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
"""The keeper's actions that change something."""
_SPECS = FUNCTIONS_OF["codedeploy"]
_MAKES_ROOM = [strip_grant_suffix(one) for one in _SPECS["MakeRoom"].actions]
_SAVES, _RECOVERS = _SPECS[SAVE_SNAPSHOT].actions, _SPECS[RECOVER].actions

OWN: Mapping[str, Mapping[str, str]] = {
    "RegisterTaskDefinition": {
        "codedeploy:BatchGetDeployments": _PREVIOUS,
        "codedeploy:ListDeployments": _PREVIOUS,
        "ecr:BatchGetImage": _PLATFORMS,
        "ecr:DescribeRepositories": "finds out whether a revision's tag can move; not recorded yet",
        "ecs:TagResource": _REGISTER,
        "iam:PassRole": _REGISTER,
    },
    "VerifyRaft": {
        "elasticloadbalancing:DescribeListeners": _DEGRADED,
        "elasticloadbalancing:DescribeTargetHealth": _DEGRADED,
        "cloudwatch:DescribeAlarms": _FIRING,
        "codedeploy:GetDeploymentGroup": _FIRING,
        **_HEALTH,
        "codedeploy:BatchGetDeployments": _IN_THE_WAY,
        "codedeploy:ListDeployments": _IN_THE_WAY,
    },
    "RunPreDeploy": dict.fromkeys(
        map(strip_grant_suffix, _SPECS["RunPreDeploy"].actions), _PRE_DEPLOY
    ),
    "ClaimService": {
        "codedeploy:BatchGetDeployments": _IN_THE_WAY,
        "states:DescribeExecution": "checks whether an owner without a deployment is still running",
    },
    "CreateDeployment": {
        "codedeploy:GetDeploymentGroup": _FIRING,
        "codedeploy:GetApplicationRevision": _REVISION,
        "codedeploy:GetDeploymentConfig": _REVISION,
        "codedeploy:RegisterApplicationRevision": _REVISION,
        "codedeploy:UpdateDeploymentGroup": _UNWATCHED,
        "ecs:UpdateService": _SCALES,
        **_RESTORES,
        "application-autoscaling:TagResource": _RECORD,
    },
    "MakeRoom": {
        **dict.fromkeys(_MAKES_ROOM, _REPLACES),
        **dict.fromkeys(READ_SECRET, _DATABASE),
    },
    "SaveSnapshot": {
        **dict.fromkeys(_SAVES, _SNAPSHOT),
        **dict.fromkeys(READ_SECRET, _SNAPSHOT),
    },
    "PollDeployment": {**_LOCKS, "states:DescribeExecution": _DEGRADED},
    "VerifyOutcome": {**_CLEANS_UP, **_LOCKS},
    "PollRollback": {
        **_HEALTH,
        "codedeploy:BatchGetDeployments": _WHOSE,
        "states:RedriveExecution": _RESUMES,
    },
    "VerifyRollback": _CLEANS_UP,
    "NotifyFailed": {
        **_MEASURES,
        **_HEALTH,
        **_STOPS_A_BUILD,
        **_RESTORES,
        **_LOCKS,
        "codedeploy:StopDeployment": _STOPS,
        "ecs:UpdateService": _SCALES,
    },
    "PollBuild": {"logs:GetLogEvents": "quotes the log of a failed build"},
    "Observe": {"codedeploy:BatchGetDeployments": _ANOTHER, "logs:GetLogEvents": _HOOKED},
    "Act": {"codedeploy:BatchGetDeployments": _WHOSE, "codedeploy:GetDeploymentTarget": _WHOSE},
    "Plan": {"sns:Publish": _WAITS},
    "AnswerSucceeded": {**_HEALTH, **_LISTS},
    "Conclude": {
        **_HEALTH,
        **_LOOKS,
        **_LOCKS,
        "codedeploy:BatchGetDeployments": _ANOTHER,
        "logs:GetLogEvents": _LOST,
        "sns:Publish": _UNRECONCILED,
    },
    "BeforeInstall": {**_HEALTH, "ecs:UntagResource": _LOCKED},
    "AfterInstall": {**_HEALTH, **_LOCKS, "ecs:UpdateTaskProtection": _STRAY_VOTE},
    "AfterAllowTestTraffic": {
        **_HEALTH,
        "logs:GetLogEvents": _APPROVAL,
        "sns:Publish": _APPROVAL,
    },
    "BeforeAllowTraffic": {"ecr:BatchGetImage": _PLATFORMS},
    "AfterAllowTraffic": {
        **_ANSWER,
        "logs:GetLogEvents": _APPROVAL,
        "sns:Publish": _APPROVAL,
        "states:DescribeExecution": "finds out which call of the hook had started the handover",
    },
    "Recover": {
        **dict.fromkeys(_RECOVERS, _PERSON),
        **dict.fromkeys(READ_SECRET, _DATABASE),
    },
    "Reconcile": {
        **dict.fromkeys(("logs:CreateLogStream", "logs:PutLogEvents"), _NOTICE),
        "ecs:DescribeContainerInstances": _INSTANCES,
        "sns:Publish": _UNRECONCILED,
        "sqs:SendMessage": _LETTERS,
    },
    "Keep": {
        **_HEALTH,
        "ecs:DescribeContainerInstances": _INSTANCES,
        **_LOCKS,
        **_RESTORES,
        **dict.fromkeys(_CHANGES, _KEEPS),
        **dict.fromkeys(READ_SECRET, _DATABASE),
        "sqs:SendMessage": _LETTERS,
    },
    "Watchdog": {
        **_MEASURES,
        **_HEALTH,
        **_STOPS_A_BUILD,
        **_RESTORES,
        **_LOCKS,
        "codebuild:ListBuildsForProject": _BUILD,
        "ecs:UpdateService": _SCALES,
        "ecs:UpdateTaskProtection": _OVER,
        "sqs:SendMessage": _LETTERS,
    },
}
"""Function → action → reason."""


def unused(name: str) -> dict[str, str]:
    """Action → reason, for one function."""
    found = {**EVERYWHERE, **OWN.get(name, {})}
    if _SPECS[name].reaches_nodes:
        found |= IN_THE_NETWORK
    return found
