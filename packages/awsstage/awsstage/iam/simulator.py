"""Implements IAM's SimulatePrincipalPolicy for roles, which moto lacks.

It evaluates actions, resources and common conditions in the role's and the organization's policies.
As on AWS, a context key that only the organization's policy needs isn't reported as missing.
"""

import fnmatch
import glob
import json
from collections.abc import Iterable, Mapping
from typing import Any

from awsstage.core.permissions import listed, policies_of
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT

Json = Mapping[str, Any]
Context = Mapping[str, list[str]]
_OPERATORS = ("StringEquals", "StringLike", "ArnEquals", "ArnLike", "Bool")


class SimulatorEngine:
    """Evaluates IAM policies. ``organization`` holds the statements that service control policies
    add to the default "allow all"."""

    def __init__(self) -> None:
        self.organization: list[Json] = []

    def install(self) -> None:
        """Add the operation to moto."""
        from moto.core.responses import ActionResult
        from moto.iam.responses import IamResponse

        def simulate(call: Any) -> ActionResult:
            role = call.backend.get_role(call._get_param("PolicySourceArn").rpartition("/")[2])
            entries = call._get_param("ContextEntries", [])
            context = {entry["ContextKeyName"]: entry["ContextKeyValues"] for entry in entries}
            results = [
                self.result(role.arn, action, resource, context)
                for action in call._get_param("ActionNames")
                for resource in call._get_param("ResourceArns") or ["*"]
            ]
            return ActionResult({"EvaluationResults": results, "IsTruncated": False})

        IamResponse.simulate_principal_policy = simulate  # ty: ignore[missing-attribute] # new

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""

    def result(self, role: str, action: str, resource: str, context: Context) -> Json:
        """Evaluate one action on one resource, and return an item of ``EvaluationResults``."""
        context = {"aws:ResourceAccount": [ACCOUNT], **context}
        role_statements = [
            statement
            for policy in policies_of(role)
            for statement in listed(json.loads(policy)["Statement"])
        ]
        applicable = [
            statement for statement in role_statements if applies_to(statement, action, resource)
        ]
        effects = {
            statement["Effect"]
            for statement in applicable
            if are_conditions_met(statement, context)
        }
        organization_statements = (
            statement for statement in self.organization if applies_to(statement, action, resource)
        )
        organization_denies = any(
            statement["Effect"] == "Deny" and are_conditions_met(statement, context)
            for statement in organization_statements
        )
        if organization_denies or "Deny" in effects:
            decision = "explicitDeny"
        else:
            decision = "allowed" if effects else "implicitDeny"
        condition_keys = {
            key
            for statement in applicable
            for condition in statement.get("Condition", {}).values()
            for key in condition
        }
        return {
            "EvalActionName": action,
            "EvalResourceName": resource,
            "EvalDecision": decision,
            "MissingContextValues": sorted(condition_keys - context.keys()),
            "OrganizationsDecisionDetail": {"AllowedByOrganizations": not organization_denies},
        }


def role_allows(role: str, action: str, resource: str) -> bool:
    """Whether the role's own policies currently allow an action on a resource."""
    return bool(SimulatorEngine().result(role, action, resource, {})["EvalDecision"] == "allowed")


def applies_to(statement: Json, action: str, resource: str) -> bool:
    """Return whether a statement covers the action and the resource, ignoring its conditions."""

    def covers(key: str, value: str) -> bool:
        """Match ``value`` against the element ``key``, or against its inverse, such as
        ``NotAction``."""
        patterns = listed(statement.get(key) or statement.get(f"Not{key}") or "*")
        if key == "Action":
            patterns = [pattern.lower() for pattern in patterns]
            value = value.lower()
        return _matches(value, patterns) != (f"Not{key}" in statement)

    return covers("Action", action) and covers("Resource", resource)


def are_conditions_met(statement: Json, context: Context) -> bool:
    """Return whether a request with these context keys meets all the statement's conditions."""
    return all(
        _is_condition_met(operator, context.get(key), listed(policy_values))
        for operator, keys in statement.get("Condition", {}).items()
        for key, policy_values in keys.items()
    )


def _is_condition_met(
    operator: str, request_values: list[str] | None, policy_values: list[str]
) -> bool:
    """Evaluate one condition. If the request lacks the key, ``request_values`` is ``None``, which
    fails a comparison and passes its negation (IAM User Guide, "IAM JSON policy elements: Condition
    operators")."""
    quantifier, _, name = operator.rpartition(":")
    if name.replace("Not", "").removesuffix("IfExists") not in _OPERATORS:
        raise NotStaged(f"the condition operator {operator}")
    is_negated = "Not" in name
    if request_values is None:
        return is_negated or name.endswith("IfExists") or quantifier == "ForAllValues"
    if name.replace("Not", "").startswith("StringEquals"):  # which has no wildcards
        policy_values = [glob.escape(value) for value in policy_values]
    results = (_matches(value, policy_values) != is_negated for value in request_values)
    return all(results) if quantifier == "ForAllValues" else any(results)


def _matches(value: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch.fnmatchcase(value, pattern) for pattern in patterns)
