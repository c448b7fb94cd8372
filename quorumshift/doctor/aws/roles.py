"""Roles, and what their policies deny when IAM simulates them."""

from __future__ import annotations

import json
import urllib.parse
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.adapters.aws.client import every
from quorumshift.doctor.checks import Fact
from quorumshift.doctor.facts import Role
from quorumshift.doctor.lookup import Clients, look_up

_NONE = ("NoSuchEntity", "NoSuchEntityException")
_TO_TASKS = [
    {
        "ContextKeyName": "iam:PassedToService",
        "ContextKeyValues": ["ecs-tasks.amazonaws.com"],
        "ContextKeyType": "string",
    }
]


@dataclass(frozen=True, slots=True)
class Permission:
    """A role must be allowed to do ``action`` on each of ``resources``."""

    action: str
    resources: tuple[str, ...]


def role(clients: Clients, arn: str) -> Fact[Role]:
    """The role with this ARN."""

    def ask() -> Role:
        found = clients("iam").get_role(RoleName=arn.rpartition("/")[2])["Role"]
        return Role(str(found["RoleName"]), str(found["Arn"]), _trusts(found))

    return look_up(ask, *_NONE)


def denied(clients: Clients, arn: str, needed: Sequence[Permission]) -> Fact[tuple[str, ...]]:
    """The permissions that the role's own policies deny, a short text for each. Policies of
    resources and keys are not simulated."""

    def ask() -> tuple[str, ...]:
        return tuple(text for one in needed for text in _refused(clients, arn, one))

    return look_up(ask, *_NONE)


def _refused(clients: Clients, arn: str, permission: Permission) -> list[str]:
    results = every(
        clients("iam").simulate_principal_policy,
        "EvaluationResults",
        "Marker",
        PolicySourceArn=arn,
        ActionNames=[permission.action],
        ResourceArns=list(permission.resources),
        ContextEntries=_TO_TASKS,
    )
    found = []
    for result in results:
        on_each = result.get("ResourceSpecificResults") or [
            {
                "EvalResourceName": result.get("EvalResourceName", "*"),
                "EvalResourceDecision": result["EvalDecision"],
            }
        ]
        found += [
            f"{permission.action} on {_short(str(one['EvalResourceName']))} is denied"
            for one in on_each
            if one["EvalResourceDecision"] != "allowed"
        ]
    return found


def _short(arn: str) -> str:
    return arn.rpartition(":")[2] or arn


def _trusts(found: Mapping[str, Any]) -> frozenset[str]:
    """The services in all Allow statements. botocore returns the document as an object or as
    text."""
    document = found.get("AssumeRolePolicyDocument") or {}
    if isinstance(document, str):
        document = json.loads(urllib.parse.unquote(document))
    services: set[str] = set()
    for statement in _list(document.get("Statement")):
        principal = statement.get("Principal") or {}
        if statement.get("Effect") == "Allow" and isinstance(principal, dict):
            services |= set(_list(principal.get("Service")))
    return frozenset(services)


def _list(value: Any) -> Iterable[Any]:
    return value if isinstance(value, list) else [] if value is None else [value]
