"""Checks the permissions to create a stack in advance, since a late failure is slow to clean up."""

import contextlib
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.domain.errors import Transient
from quorumshift.install.policies import Policies, ResourcePermissions

CHECK_NAME = "permissions"
"""The name of this check in ``--skip-check``."""


def list_denied_actions(iam: Any, caller: str, policies: Policies) -> list[str]:
    """Return the create actions that IAM's policy simulator denies to CloudFormation.

    CloudFormation uses its configured role, or else the permissions of ``caller`` (an ARN).
    Anything that IAM can't decide counts as allowed.
    """
    with contextlib.suppress(ClientError, Transient):
        role = policies.configuration.environment.cloudformation_role
        principal = role or _resolve_principal(iam, caller)
        region = policies.prefix.split(":")[3]
        return [
            creation.create_action
            for creation in policies.list_resource_permissions()
            if _is_denied(iam, principal, creation, region)
        ]
    return []


def _resolve_principal(iam: Any, caller: str) -> str:
    """Return the ARN of the caller's user or role.

    A session's role must be looked up, because the session's ARN lacks the role's path.
    """
    if ":assumed-role/" not in caller:
        return caller
    return str(iam.get_role(RoleName=caller.split("/")[1])["Role"]["Arn"])


def _is_denied(iam: Any, principal: str, creation: ResourcePermissions, region: str) -> bool:
    """Simulate creating one resource, with ``x`` in place of each wildcard in its ARN.

    A denial doesn't count if the simulation lacked context values, or if AWS Organizations caused
    it. In both cases, it may come from a condition that the simulator couldn't evaluate.
    """
    region_key = {"ContextKeyName": "aws:RequestedRegion", "ContextKeyType": "string"}
    results = iam.simulate_principal_policy(
        PolicySourceArn=principal,
        ActionNames=[creation.create_action],
        ResourceArns=[creation.resources[0].replace("*", "x").replace("?", "x")],
        ContextEntries=[{**region_key, "ContextKeyValues": [region]}],
    )["EvaluationResults"]
    return any(
        result["EvalDecision"] != "allowed"
        and not result.get("MissingContextValues")
        and result.get("OrganizationsDecisionDetail", {}).get("AllowedByOrganizations", True)
        for result in results
    )
