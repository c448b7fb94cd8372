"""What the roles of functions, tasks and schedules grant: the rest is refused, as AWS does.

Actions are compared, and for a task's calls the condition key ``ecs:cluster``. Resources and other
conditions are not: which of them a call touches, each service knows for itself alone.
"""

from __future__ import annotations

import fnmatch
import functools
import json
from typing import Any

from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION

DENIED = "AccessDeniedException"
_PARTITION = "aws"
_MATCHING = ("ArnEquals", "ArnLike", "StringEquals", "StringLike")


def refusal(function: str, action: str) -> str:
    """Why the function of this name may not do ``action`` (``ecs:ListTasks``); empty: it may, or
    there is no such function any more."""
    role = _role_of(function)
    return role and denial(role, function, action)


def is_removed(function: str, role: str) -> bool:
    """Whether a function is deleted, and its role grants nothing any more. An invocation may
    outlast both, and then has no rights."""
    return not (_role_of(function) or policies_of(role))


def _role_of(function: str) -> str:
    from moto.awslambda.exceptions import UnknownFunctionException
    from moto.awslambda.models import lambda_backends

    try:
        return lambda_backends[ACCOUNT][REGION].get_function(function).role
    except UnknownFunctionException:
        return ""


def needed(action: str, body: bytes) -> tuple[str, ...]:
    """The actions that a request needs: its own, and what AWS asks for because of what it brings
    along (AWS CodeDeploy API reference, CreateDeployment, ``overrideAlarmConfiguration``; AWS
    CloudFormation API reference, DescribeStacks)."""
    if action == "cloudformation:DescribeStacks" and b"StackName=" not in body:
        return (action, "cloudformation:ListStacks")
    if action == "codedeploy:CreateDeployment" and b'"overrideAlarmConfiguration"' in body:
        return (action, "codedeploy:UpdateDeploymentGroup")
    return () if action == "sts:GetCallerIdentity" else (action,)  # no policy can deny it


def cluster_of(action: str, body: bytes) -> str:
    """Return the ARN of the cluster that a request to ECS is about; empty for another service."""
    if not action.startswith("ecs:"):
        return ""
    name = json.loads(body or b"{}").get("cluster", "default").rpartition("/")[2]
    return f"arn:aws:ecs:{REGION}:{ACCOUNT}:cluster/{name}"


def denial(role: str, session: str, action: str, cluster: str = "") -> str:
    """Why who has taken the role (its ARN), under the name ``session``, may not do ``action``.

    ``cluster``: the request's value of ``ecs:cluster``; empty: that condition is not compared.
    """
    effects = {
        effect
        for policy in policies_of(role)
        for effect, patterns, clusters in _statements(policy)
        if any(fnmatch.fnmatchcase(action.lower(), pattern) for pattern in patterns)
        and (not cluster or any(fnmatch.fnmatchcase(cluster, pattern) for pattern in clusters))
    }
    if effects == {"Allow"}:
        return ""
    who = f"arn:aws:sts::{ACCOUNT}:assumed-role/{role.rpartition('/')[2]}/{session}"
    why = "with an explicit deny in" if effects else "because of no allow in"
    return f"User: {who} is not authorized to perform: {action}, {why} its role's policies"


def policies_of(role: str) -> list[str]:
    """The role's own policies and those attached to it, as JSON (what CloudFormation makes, moto
    keeps as objects); none for a role that is not there."""
    from moto.iam.models import iam_backends

    roles = list(iam_backends[ACCOUNT][_PARTITION].roles.values())  # others may be made meanwhile
    found = next((each for each in roles if each.arn == role), None)
    if found is None:
        return []
    attached = (
        version.document or ""
        for policy in list(found.managed_policies.values())
        for version in policy.versions
        if version.is_default
    )
    policies: list[Any] = [*found.policies.values(), *attached]
    return [each if isinstance(each, str) else json.dumps(each) for each in policies]


@functools.lru_cache(maxsize=256)
def _statements(policy: str) -> tuple[tuple[str, tuple[str, ...], tuple[str, ...]], ...]:
    """Of each statement: effect, lower-case patterns of the actions, patterns of the clusters."""
    found = []
    for statement in listed(json.loads(policy)["Statement"]):
        if "Action" not in statement:
            raise NotStaged(f"a statement without Action: {json.dumps(statement)[:200]}")
        actions = tuple(each.lower() for each in listed(statement["Action"]))
        conditions = statement.get("Condition", {})
        clusters = tuple(
            pattern
            for operator in _MATCHING
            for pattern in listed(conditions.get(operator, {}).get("ecs:cluster", []))
        )
        found.append((statement["Effect"], actions, clusters or ("*",)))
    return tuple(found)


def listed(value: Any) -> list[Any]:
    """An element of a policy as a list; it may be written as its one item."""
    return value if isinstance(value, list) else [value]
