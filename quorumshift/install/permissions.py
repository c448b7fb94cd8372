"""Asks IAM whether a new stack could be created. One that fails late takes long to delete."""

from __future__ import annotations

import contextlib
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.domain.errors import Transient
from quorumshift.install.policies import Creation, Policies

NAME = "permissions"
"""That of the check, for ``--skip-check``."""


def denied_actions(iam: Any, caller: str, policies: Policies) -> list[str]:
    """Return the actions that CloudFormation is known to lack. ``caller``: the ARN of who installs.
    What IAM cannot decide counts as allowed."""
    with contextlib.suppress(ClientError, Transient):
        role = policies.configuration.environment.cloudformation_role
        principal, region = role or _principal(iam, caller), policies.prefix.split(":")[3]
        return [
            one.first for one in policies.creations() if _is_denied(iam, principal, one, region)
        ]
    return []


def _principal(iam: Any, caller: str) -> str:
    """A session's ARN lacks the path of its role."""
    if ":assumed-role/" not in caller:
        return caller
    return str(iam.get_role(RoleName=caller.split("/")[1])["Role"]["Arn"])


def _is_denied(iam: Any, principal: str, creation: Creation, region: str) -> bool:
    where = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string"}
    results = iam.simulate_principal_policy(
        PolicySourceArn=principal,
        ActionNames=[creation.first],
        ResourceArns=[creation.resources[0].replace("*", "x").replace("?", "x")],
        ContextEntries=[{**where, "ContextKeyValues": [region]}],
    )["EvaluationResults"]
    return any(
        one["EvalDecision"] != "allowed"
        and not one.get("MissingContextValues")
        and one.get("OrganizationsDecisionDetail", {}).get("AllowedByOrganizations", True)
        for one in results
    )
