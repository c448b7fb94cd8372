"""Checks which AWS service may assume each IAM role, and simulates the roles' policies.

Roles are identified by *kind*: ``task`` and ``execution`` are the task definition's roles,
``deployment`` is the role that the engine deploys with, ``hook`` invokes the lifecycle hooks, and
``register`` belongs to the Lambda function that registers task definitions.

In a query, ``aws("ecs")`` returns a client, and ``aws[query]`` another query's result, as
``facts[query]`` does in a check. A result has a ``value``, is ``absent``, or has the reason why
it's ``unknown``. ``look_up(read, *codes)`` builds a result, treating those AWS error codes as
absent.

``pending.service`` and ``pending.deployment`` hold a reason to skip a check if that CloudFormation
stack doesn't exist yet. ``checks.require_value`` returns a result's value, or else records a FAIL
(a SKIP if the result is unknown or there is a reason to skip) and returns ``None``. An *adopted*
role or service existed before the stacks.
"""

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
from quorumshift.doctor.expected import EngineNeeds, Expected
from quorumshift.doctor.queries import Aws, Facts, Identity, look_up, query_each, read_identity
from quorumshift.doctor.resource_types import ROLE, describe_resource
from quorumshift.doctor.service import read_definition
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deleted_resources import RECREATE, RECREATE_ROLE
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.request.images import parse_ecr_host, repository_of

_ECS_TASKS_PRINCIPAL = "ecs-tasks.amazonaws.com"
_SIMULATION_CHECK_NAMES = {
    "execution": "execution role may start tasks",
    "deployment": "deployments may do their work",
    "register": "roles may be passed",
}
"""The name of the check that reports the policy simulation for each kind of role."""
_NOT_FOUND_CODES = ("NoSuchEntity", "NoSuchEntityException")
_SECRET_REFERENCE = re.compile(r"(arn:[^:]+:secretsmanager:[^:]+:\d+:secret:[^:]+)(:.*)?")
_SECRET_SUFFIX = re.compile(r"-[A-Za-z0-9]{6}$")
_PLACEHOLDER_SUFFIX = "-AAAAAA"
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
    """An IAM action that a role needs on all of the given resources."""

    action: str
    resources: tuple[str, ...]


@query_each("iam:GetRole", per_service=True)
def read_roles(aws: Aws) -> Mapping[str, QueryResult[Role]]:
    """Read each role whose ARN is known, by kind. Without a task definition, the task and execution
    roles come from ``[adopt]``."""
    source = aws[read_definition].value or aws.expected.adopt
    setup = aws[read_setup].value
    arns = {
        "task": source.task_role,
        "execution": source.execution_role,
        "deployment": setup.role if setup else "",
        **{kind: arn for kind, (arn, _) in find_hook_roles(aws.expected, setup).items()},
    }
    return aws.each(lambda _, kind: fetch_role(aws, arns[kind]), filter(arns.get, arns))


@query_each("iam:SimulatePrincipalPolicy", per_service=True)
def read_denied(aws: Aws) -> Mapping[str, QueryResult[tuple[str, ...]]]:
    """Simulate the permissions that a deployment needs from each role, and return the denials by
    kind of role."""
    expected = aws.expected
    identity = aws[read_identity].required
    definition = aws[read_definition].value
    setup = aws[read_setup].value
    requirements: dict[str, tuple[str, Sequence[Permission]]] = {
        kind: (arn, [build_invoke_permission(identity, hooks)])
        for kind, (arn, hooks) in find_hook_roles(expected, setup).items()
    }
    if definition is not None:
        requirements["execution"] = (
            definition.execution_role,
            list_execution_permissions(identity, expected, definition),
        )
        if register_function := aws[read_functions][expected.registers].value:
            requirements["register"] = (
                register_function.role,
                list_pass_role_permissions(definition),
            )
        if setup is not None:
            requirements["deployment"] = setup.role, expected.engine.role_permissions(aws, setup)
    kinds = (kind for kind, (arn, permissions) in requirements.items() if arn and permissions)
    return aws.each(lambda _, kind: simulate_permissions(aws, *requirements[kind]), kinds)


def find_hook_roles(
    expected: Expected, setup: DeploymentSetup | None
) -> dict[str, tuple[str, list[str]]]:
    """Return (role ARN, hook function names) for each role that invokes quorumshift's hooks.

    Usually one role invokes them all, and its key is ``hook``. Further roles are ``hook 2``, ``hook
    3`` and so on.
    """
    function_roles = setup.hook_roles if setup else ()
    hooks_by_role: dict[str, list[str]] = {}
    for role, function in sorted((role, function) for function, role in function_roles):
        if function in expected.hooks:
            hooks_by_role.setdefault(role, []).append(function)
    numbered = enumerate(hooks_by_role.items(), 1)
    return {f"hook {number}" if number > 1 else "hook": entry for number, entry in numbered}


def fetch_role(aws: Aws, arn: str) -> QueryResult[Role]:

    def read() -> Role | None:
        if (role := describe_resource(aws, ROLE, arn_suffix(arn))) is None:
            return None
        return Role(str(role["RoleName"]), str(role["Arn"]), _parse_trusted_services(role))

    return look_up(read)


def _parse_trusted_services(role: Mapping[str, Any]) -> frozenset[str]:
    """Return the AWS services that a role's trust policy allows. The policy may be an object or
    URL-encoded JSON."""
    document = role.get("AssumeRolePolicyDocument") or {}
    if isinstance(document, str):
        document = json.loads(urllib.parse.unquote(document))
    services: set[str] = set()
    for statement in _as_list(document.get("Statement")):
        principal = statement.get("Principal") or {}
        if statement.get("Effect") == "Allow" and isinstance(principal, dict):
            services |= set(_as_list(principal.get("Service")))
    return frozenset(services)


def _as_list(value: Any) -> Iterable[Any]:
    """Normalise a policy element, which may be missing, a single value or a list."""
    if value is None:
        return []
    return value if isinstance(value, list) else [value]


def simulate_permissions(
    aws: Aws, arn: str, needed: Sequence[Permission]
) -> QueryResult[tuple[str, ...]]:
    """Describe each needed permission that the role's own policies deny. Resource policies and KMS
    key policies aren't simulated."""
    return look_up(
        lambda: tuple(
            denial for permission in needed for denial in _fetch_denials(aws, arn, permission)
        ),
        *_NOT_FOUND_CODES,
    )


def _fetch_denials(aws: Aws, arn: str, permission: Permission) -> list[str]:
    """Run the IAM policy simulator for one action of the role ``arn``, and describe each resource
    on which it's denied.

    Raises ``Unknown`` if an AWS Organizations policy denies the action, because that result is
    unreliable.
    """
    # An Organizations policy that restricts regions would deny a request without a region.
    context = {"iam:PassedToService": _ECS_TASKS_PRINCIPAL, "aws:RequestedRegion": aws.region}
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
    denials = []
    for result in results:
        if (result.get("OrganizationsDecisionDetail") or {}).get("AllowedByOrganizations") is False:
            raise Unknown(
                f"{WARNING}an AWS Organizations policy may deny {permission.action}. The IAM "
                "simulator doesn't report whether the denial is real or comes from a policy "
                "condition that it couldn't evaluate"
            )
        # Without per-resource results, use the decision for the action as a whole.
        resource_results = result.get("ResourceSpecificResults") or [
            {
                "EvalResourceName": result.get("EvalResourceName", "*"),
                "EvalResourceDecision": result["EvalDecision"],
            }
        ]
        denials += [
            f"{permission.action} on {_shorten_arn(str(resource['EvalResourceName']))} is denied"
            for resource in resource_results
            if resource["EvalResourceDecision"] != "allowed"
        ]
    return denials


def _shorten_arn(arn: str) -> str:
    return arn.rpartition(":")[2] or arn


def list_execution_permissions(
    identity: Identity, expected: Expected, definition: Definition
) -> tuple[Permission, ...]:
    """List the permissions that the execution role needs to pull the images and read the
    containers' secrets."""
    repositories = {identity.arn_of("ecr", f"repository/{expected.names.repository}")}
    if expected.adopt.service:  # its images may come from any repository
        repositories = {
            arn
            for container in definition.containers
            if (arn := _build_repository_arn(identity, container.image))
        }
    pulls = (Permission("ecr:BatchGetImage", tuple(sorted(repositories))),) if repositories else ()
    secret_arns = {
        arn
        for container in definition.containers
        for source in container.secrets.values()
        if (arn := _parse_secret_arn(source))
    }
    reads = (
        (Permission("secretsmanager:GetSecretValue", tuple(sorted(secret_arns))),)
        if secret_arns
        else ()
    )
    return (*pulls, *reads)


def build_invoke_permission(identity: Identity, functions: Iterable[str]) -> Permission:
    """Return the permission to invoke the functions with these names."""
    arns = tuple(identity.arn_of("lambda", f"function:{name}") for name in functions)
    return Permission("lambda:InvokeFunction", arns)


def list_pass_role_permissions(definition: Definition) -> tuple[Permission, ...]:
    """List what a role needs to pass the roles of a task definition to ECS."""
    role_arns = tuple(arn for arn in (definition.task_role, definition.execution_role) if arn)
    return (Permission("iam:PassRole", role_arns),) if role_arns else ()


def _build_repository_arn(identity: Identity, image: str) -> str:
    """Return the ARN of an image's private ECR repository, or an empty string if the image is
    hosted elsewhere."""
    host, _, name = repository_of(image).partition("/")
    registry = parse_ecr_host(host)
    if registry is None:
        return ""
    return replace(identity, account=registry.account, region=registry.region).arn_of(
        "ecr", f"repository/{name}"
    )


def _parse_secret_arn(source: str) -> str:
    """Return the full secret ARN in a container's ``valueFrom``, without any JSON key. Return an
    empty string if the value isn't a Secrets Manager ARN."""
    match = _SECRET_REFERENCE.fullmatch(source)
    if not match:
        return ""
    return match[1] if _SECRET_SUFFIX.search(match[1]) else match[1] + _PLACEHOLDER_SUFFIX


@check("roles")
def check_roles(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that each role trusts the AWS service that assumes it, and has the permissions it
    needs.

    An observe-only guard registers no task definitions, so its ``register`` role isn't checked.
    """
    adopted_arns = {"task": expected.adopt.task_role, "execution": expected.adopt.execution_role}
    hook_roles = find_hook_roles(expected, facts[read_setup].value)
    engine_principals = dict.fromkeys(
        (*expected.engine.roles, *hook_roles), expected.engine.principal
    )
    simulation_checks = dict(_SIMULATION_CHECK_NAMES)
    if "deployment" not in engine_principals:
        del simulation_checks["deployment"]
    task_principals = {"task": _ECS_TASKS_PRINCIPAL, "execution": _ECS_TASKS_PRINCIPAL}
    for kind, service in (task_principals | engine_principals).items():
        name = f"{kind} role"
        pending_reason = pending.deployment if kind == "deployment" else pending.service
        if kind not in facts[read_roles]:
            checks.skip(
                _explain_unknown_role(pending_reason, adopted_arns.get(kind, ""), kind), name
            )
            continue
        is_used_by_ecs = service in (_ECS_TASKS_PRINCIPAL, EngineNeeds.principal)
        can_be_recreated = not (is_used_by_ecs or expected.adopt.deployment_group)
        fix = (
            f"correct [adopt]. If it was deleted, {RECREATE if can_be_recreated else RECREATE_ROLE}"
        )
        role = checks.require_value(facts[read_roles][kind], name, "IAM role not found", fix)
        if role is not None:
            checks.require(
                service in role.trusts,
                name,
                f"{role.name} trusts {join_sorted(role.trusts) or 'no AWS service'}",
                f"add {service} to the role's trust policy (`aws iam update-assume-role-policy`)",
            )
    hook_checks = {kind: f"{kind} role may call the hooks" for kind in hook_roles}
    if expected.configuration.deployment.observe_only:
        checks.not_applicable(
            "the guard is in observe-only mode", simulation_checks.pop("register")
        )
    elif expected.before_update.configuration.deployment.observe_only:
        # The installed guard is still observe-only, until the next stack update.
        checks.skip(NOT_CREATED, simulation_checks.pop("register"))
    for kind, name in (simulation_checks | hook_checks).items():
        _check_simulation(checks, name, facts[read_denied].get(kind), pending)


def _explain_unknown_role(pending_reason: str, adopted_arn: str, kind: str) -> str:
    """Return why a role wasn't looked up. A stack that doesn't exist yet explains this only if the
    role isn't adopted."""
    if pending_reason and not adopted_arn:
        return pending_reason
    source = "the deployment configuration" if kind == "deployment" else "the task definition"
    return because(f"{source} doesn't specify this role or could not be read")


def _check_simulation(
    checks: Checklist,
    name: str,
    denied: QueryResult[tuple[str, ...]] | None,
    pending: PendingStacks,
) -> None:
    """Report one role's policy simulation, and fail if anything was denied. ``denied`` is ``None``
    if no simulation ran."""
    if denied is None:
        reason = pending.deployment or because(
            "the role or its required permissions could not be determined"
        )
        checks.skip(reason, name)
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
