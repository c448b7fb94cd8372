"""Checks which AWS service may assume each role, and simulates the roles' policies."""

from __future__ import annotations

import json
import re
import urllib.parse
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.adapters.aws.client import paginate
from quorumshift.doctor.checks import (
    NOT_CREATED,
    WARNING,
    Checklist,
    PendingStacks,
    QueryResult,
    Unknown,
    because,
    check,
    join_sorted,
)
from quorumshift.doctor.deployment import DeploymentSetup, read_functions, read_setup
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, Identity, look_up, query_each, read_identity
from quorumshift.doctor.service import Definition, read_definition
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.request.images import private_registry, repository_of

_TASKS = "ecs-tasks.amazonaws.com"
_SIMULATED = {
    "execution": "execution role may start tasks",
    "deployment": "deployments may do their work",
    "register": "roles may be passed",
}
"""Role whose policies were simulated → name of the check."""
_NONE = ("NoSuchEntity", "NoSuchEntityException")
_SECRET = re.compile(r"(arn:[^:]+:secretsmanager:[^:]+:\d+:secret:[^:]+)(:.*)?")
_SUFFIX = re.compile(r"-[A-Za-z0-9]{6}$")
_ANY_SUFFIX = "-AAAAAA"
"""Used for the six characters at the end of a secret's ARN, if the task definition leaves them
out."""


@dataclass(frozen=True, slots=True)
class Role:
    """An IAM role. ``trusts``: the AWS services that may assume it."""

    name: str
    arn: str
    trusts: frozenset[str]


@dataclass(frozen=True, slots=True)
class Permission:
    """An action that a role must be allowed on each of some resources."""

    action: str
    resources: tuple[str, ...]


@query_each("iam:GetRole", per_service=True)
def read_roles(aws: Aws) -> Mapping[str, QueryResult[Role]]:
    """Read the roles that are named: ``task``, ``execution``, ``deployment``, and the hooks'."""
    source, setup = aws[read_definition].value or aws.expected.adopt, aws[read_setup].value
    arns = {
        "task": source.task_role,
        "execution": source.execution_role,
        "deployment": setup.role if setup else "",
        **{kind: arn for kind, (arn, _) in hook_callers(aws.expected, setup).items()},
    }
    return aws.each(lambda _, kind: get_role(aws, arns[kind]), filter(arns.get, arns))


@query_each("iam:SimulatePrincipalPolicy", per_service=True)
def read_denied(aws: Aws) -> Mapping[str, QueryResult[tuple[str, ...]]]:
    """Simulate what a deployment needs of each role, and return what is denied."""
    expected, identity = aws.expected, aws[read_identity].required
    definition, setup = aws[read_definition].value, aws[read_setup].value
    needed: dict[str, tuple[str, Sequence[Permission]]] = {
        kind: (arn, [to_invoke(identity, hooks)])
        for kind, (arn, hooks) in hook_callers(expected, setup).items()
    }
    if definition is not None:
        needed["execution"] = (
            definition.execution_role,
            to_start_tasks(identity, expected, definition),
        )
        if registers := aws[read_functions][expected.registers].value:
            needed["register"] = registers.role, to_pass_roles(definition)
        if setup is not None:
            needed["deployment"] = setup.role, expected.engine.role_permissions(aws, setup)
    known = (kind for kind, (arn, permissions) in needed.items() if arn and permissions)
    return aws.each(lambda _, kind: simulate(aws, *needed[kind]), known)


def hook_callers(
    expected: Expected, setup: DeploymentSetup | None
) -> dict[str, tuple[str, list[str]]]:
    """Map each kind of hook role to its ARN and to those of our hooks that it invokes. There is
    one, ``hook``, unless a hook was given another role, or the setup has none of our hooks."""
    named = setup.hook_roles if setup else ()
    calls: dict[str, list[str]] = {}
    for function, role in sorted(named, key=lambda one: one[::-1]):
        if function in expected.hooks:
            calls.setdefault(role, []).append(function)
    return {f"hook {n}" if n > 1 else "hook": one for n, one in enumerate(calls.items(), 1)}


def get_role(aws: Aws, arn: str) -> QueryResult[Role]:
    """Read the role with this ARN."""

    def read() -> Role:
        found = aws("iam").get_role(RoleName=arn_suffix(arn))["Role"]
        return Role(str(found["RoleName"]), str(found["Arn"]), _trusts(found))

    return look_up(read, *_NONE)


def _trusts(found: Mapping[str, Any]) -> frozenset[str]:
    """List the services in a trust policy's Allow statements. It may be an object or a string."""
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


def simulate(aws: Aws, arn: str, needed: Sequence[Permission]) -> QueryResult[tuple[str, ...]]:
    """List the permissions that the role's own policies deny, a short text for each. Policies of
    resources and keys are not simulated."""
    return look_up(lambda: tuple(text for one in needed for text in _denied(aws, arn, one)), *_NONE)


def _denied(aws: Aws, arn: str, permission: Permission) -> list[str]:
    # An organisation's policy on regions denies a request that names none.
    context = {"iam:PassedToService": _TASKS, "aws:RequestedRegion": aws.region}
    results = paginate(
        aws("iam").simulate_principal_policy,
        "EvaluationResults",
        "Marker",
        PolicySourceArn=arn,
        ActionNames=[permission.action],
        ResourceArns=list(permission.resources),
        ContextEntries=[
            {"ContextKeyName": key, "ContextKeyValues": [value], "ContextKeyType": "string"}
            for key, value in context.items()
        ],
    )
    found = []
    for result in results:
        if (result.get("OrganizationsDecisionDetail") or {}).get("AllowedByOrganizations") is False:
            raise Unknown(
                f"{WARNING}an AWS Organizations policy may deny {permission.action}. The IAM "
                "simulator doesn't report whether the denial is real or comes from a policy "
                "condition that it couldn't evaluate"
            )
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


def to_start_tasks(
    identity: Identity, expected: Expected, definition: Definition
) -> tuple[Permission, ...]:
    """List what the execution role needs: to pull the images, and to read the containers'
    secrets."""
    repositories = {identity.arn_of("ecr", f"repository/{expected.names.repository}")}
    if expected.adopt.service:
        repositories = {
            one for each in definition.containers if (one := _ecr(identity, each.image))
        }
    pulls = (Permission("ecr:BatchGetImage", tuple(sorted(repositories))),) if repositories else ()
    found = {
        one
        for container in definition.containers
        for source in container.secrets.values()
        if (one := _secret(source))
    }
    reads = (Permission("secretsmanager:GetSecretValue", tuple(sorted(found))),) if found else ()
    return (*pulls, *reads)


def to_invoke(identity: Identity, functions: Iterable[str]) -> Permission:
    """Return the permission to invoke the functions with these names."""
    hooks = tuple(identity.arn_of("lambda", f"function:{name}") for name in functions)
    return Permission("lambda:InvokeFunction", hooks)


def to_pass_roles(definition: Definition) -> tuple[Permission, ...]:
    """List what a role needs to pass the roles of a task definition to ECS."""
    passed = tuple(one for one in (definition.task_role, definition.execution_role) if one)
    return (Permission("iam:PassRole", passed),) if passed else ()


def _ecr(identity: Identity, image: str) -> str:
    """The ARN of an image's repository; empty if that is not a private one of ECR."""
    host, _, name = repository_of(image).partition("/")
    found = private_registry(host)
    if found is None:
        return ""
    return replace(identity, account=found.account, region=found.region).arn_of(
        "ecr", f"repository/{name}"
    )


def _secret(source: str) -> str:
    """The ARN of a secret, without the key of its JSON; empty if it is something else."""
    found = _SECRET.fullmatch(source)
    if not found:
        return ""
    return found[1] if _SUFFIX.search(found[1]) else found[1] + _ANY_SUFFIX


@check("roles")
def check_roles(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that each role trusts its AWS service, and is allowed its work."""
    adopted = {"task": expected.adopt.task_role, "execution": expected.adopt.execution_role}
    callers = hook_callers(expected, facts[read_setup].value)
    of_engine = dict.fromkeys((*expected.engine.roles, *callers), expected.engine.principal)
    simulated = dict(_SIMULATED)
    if "deployment" not in of_engine:
        del simulated["deployment"]
    for kind, service in {"task": _TASKS, "execution": _TASKS, **of_engine}.items():
        name, not_yet = (
            f"{kind} role",
            pending.deployment if kind == "deployment" else pending.service,
        )
        if kind not in facts[read_roles]:
            checks.skip(_why(not_yet, adopted.get(kind, ""), kind), name)
            continue
        fix = f"correct [adopt], or {checks.redeploy}"
        role = checks.value(facts[read_roles][kind], name, "IAM role not found", fix)
        if role is not None:
            checks.require(
                service in role.trusts,
                name,
                f"{role.name} trusts {join_sorted(role.trusts) or 'no AWS service'}",
                f"add {service} to the role's trust policy (`aws iam update-assume-role-policy`)",
            )
    of_hooks = {kind: f"{kind} role may call the hooks" for kind in callers}
    if expected.configuration.deployment.observe_only:
        checks.not_applicable("the guard is in observe-only mode", simulated.pop("register"))
    elif expected.before_update.configuration.deployment.observe_only:
        checks.skip(NOT_CREATED, simulated.pop("register"))
    for kind, name in (simulated | of_hooks).items():
        _simulated(checks, name, facts[read_denied].get(kind), pending)


def _why(not_yet: str, adopted: str, kind: str) -> str:
    if not_yet and not adopted:
        return not_yet
    where = ("the deployment configuration") if kind == "deployment" else "the task definition"
    return because(f"{where} doesn't specify this role or could not be read")


def _simulated(
    checks: Checklist,
    name: str,
    denied: QueryResult[tuple[str, ...]] | None,
    pending: PendingStacks,
) -> None:
    if denied is None:
        why = pending.deployment or because(
            "the role or its required permissions could not be determined"
        )
        checks.skip(why, name)
    elif denied.value is None:
        checks.skip(denied.unknown or because("the role does not exist"), name)
    else:
        checks.require(
            not denied.value,
            name,
            "; ".join(denied.value) or "allowed, according to the IAM policy simulator",
            f"allow the action in the role's policy, or {checks.redeploy}. Also check for a "
            "permissions boundary or AWS Organizations policy that denies it",
        )
