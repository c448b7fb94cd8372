"""IAM's SimulatePrincipalPolicy for roles, which moto lacks.

It compares actions, resources and the usual conditions, in the role's policies and in those of the
organization. As on AWS, a key that only the organization's policy misses is not named.
"""

from __future__ import annotations

import fnmatch
import json
from collections.abc import Iterable, Mapping
from typing import Any

from awsstage.core.loud import NotStaged
from awsstage.core.permissions import listed, policies_of
from awsstage.core.world import ACCOUNT

Json = Mapping[str, Any]
Context = Mapping[str, list[str]]
_OPERATORS = ("StringEquals", "StringLike", "ArnEquals", "ArnLike", "Bool")


class SimulatorEngine:
    """``organization``: the statements that its service control policies add to "allow all"."""

    def __init__(self) -> None:
        self.organization: list[Json] = []

    def install(self) -> None:
        """Let moto answer it."""
        from moto.core.responses import ActionResult
        from moto.iam.responses import IamResponse

        def simulate(call: Any) -> ActionResult:
            role = call.backend.get_role(call._get_param("PolicySourceArn").rpartition("/")[2])
            entries = call._get_param("ContextEntries", [])
            context = {one["ContextKeyName"]: one["ContextKeyValues"] for one in entries}
            results = [
                self.result(role.arn, action, resource, context)
                for action in call._get_param("ActionNames")
                for resource in call._get_param("ResourceArns") or ["*"]
            ]
            return ActionResult({"EvaluationResults": results, "IsTruncated": False})

        IamResponse.simulate_principal_policy = simulate  # ty: ignore[missing-attribute] # new

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""

    def result(self, role: str, action: str, resource: str, context: Context) -> Json:
        """One item of ``EvaluationResults``."""
        context = {"aws:ResourceAccount": [ACCOUNT], **context}
        own = [one for text in policies_of(role) for one in listed(json.loads(text)["Statement"])]
        about = [one for one in own if _is_about(one, action, resource)]
        effects = {one["Effect"] for one in about if _holds(one, context)}
        ruling = (one for one in self.organization if _is_about(one, action, resource))
        forbidden = any(one["Effect"] == "Deny" and _holds(one, context) for one in ruling)
        decision = "allowed" if effects else "implicitDeny"
        keys = {key for one in about for each in one.get("Condition", {}).values() for key in each}
        return {
            "EvalActionName": action,
            "EvalResourceName": resource,
            "EvalDecision": "explicitDeny" if forbidden or "Deny" in effects else decision,
            "MissingContextValues": sorted(keys - context.keys()),
            "OrganizationsDecisionDetail": {"AllowedByOrganizations": not forbidden},
        }


def role_allows(role: str, action: str, resource: str) -> bool:
    """Whether the role's own policies currently allow an action on a resource."""
    return bool(SimulatorEngine().result(role, action, resource, {})["EvalDecision"] == "allowed")


def _is_about(statement: Json, action: str, resource: str) -> bool:
    def names(key: str, value: str) -> bool:
        patterns = listed(statement.get(key) or statement.get(f"Not{key}") or "*")
        if key == "Action":
            patterns, value = [one.lower() for one in patterns], value.lower()
        return _matches(value, patterns) != (f"Not{key}" in statement)

    return names("Action", action) and names("Resource", resource)


def _holds(statement: Json, context: Context) -> bool:
    return all(
        _is_met(operator, context.get(key), listed(wanted))
        for operator, keys in statement.get("Condition", {}).items()
        for key, wanted in keys.items()
    )


def _is_met(operator: str, given: list[str] | None, wanted: list[str]) -> bool:
    """A key that is missing fails a comparison, and passes its negation (IAM User Guide, "IAM JSON
    policy elements: Condition operators")."""
    quantifier, _, name = operator.rpartition(":")
    if name.replace("Not", "").removesuffix("IfExists") not in _OPERATORS:
        raise NotStaged(f"the condition operator {operator}")
    if given is None:
        return "Not" in name or name.endswith("IfExists") or quantifier == "ForAllValues"
    each = (_matches(one, wanted) != ("Not" in name) for one in given)
    return all(each) if quantifier == "ForAllValues" else any(each)


def _matches(value: str, patterns: Iterable[str]) -> bool:
    return any(fnmatch.fnmatchcase(value, one) for one in patterns)
