"""The permissions that each role needs for a deployment."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import replace

from quorumshift.doctor.aws.roles import Permission
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Definition, DeploymentGroup, Identity
from quorumshift.domain.request.images import private_registry, repository_of

_SECRET = re.compile(r"(arn:[^:]+:secretsmanager:[^:]+:\d+:secret:[^:]+)(:.*)?")
_SUFFIX = re.compile(r"-[A-Za-z0-9]{6}$")
_ANY_SUFFIX = "-AAAAAA"
"""Used for the six characters at the end of a secret's ARN, if the task definition leaves them
out."""
_READS = ("DescribeListeners", "DescribeRules", "DescribeTargetGroups", "DescribeTargetHealth")


def arn(identity: Identity, service: str, what: str) -> str:
    """The ARN of a resource of this account and region."""
    partition = identity.arn.split(":")[1]
    return f"arn:{partition}:{service}:{identity.region}:{identity.account}:{what}"


def of_execution(
    identity: Identity, expected: Expected, definition: Definition
) -> tuple[Permission, ...]:
    """For the execution role: to pull the image, and to read the containers' secrets."""
    repositories = {arn(identity, "ecr", f"repository/{expected.names.repository}")}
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


def _ecr(identity: Identity, image: str) -> str:
    """The ARN of an image's repository; empty if that is not a private one of ECR."""
    host, _, name = repository_of(image).partition("/")
    found = private_registry(host)
    if found is None:
        return ""
    return arn(
        replace(identity, account=found.account, region=found.region), "ecr", f"repository/{name}"
    )


def of_deployment(
    identity: Identity, expected: Expected, group: DeploymentGroup, definition: Definition
) -> tuple[Permission, ...]:
    """For CodeDeploy's role: to create task sets, change the listeners, call the hooks and pass the
    task's roles. For ECS's: to move the traffic."""
    if expected.by_ecs:
        return _of_traffic(group)
    sets = f"task-set/{expected.names.cluster}/{expected.names.service}/*"
    return (
        Permission("ecs:CreateTaskSet", (arn(identity, "ecs", sets),)),
        Permission(
            "elasticloadbalancing:ModifyListener", tuple(sorted(group.production | group.test))
        ),
        of_calling(identity, expected.hooks),
        *of_registering(definition),
    )


def _of_traffic(group: DeploymentGroup) -> tuple[Permission, ...]:
    """As in AmazonECSInfrastructureRolePolicyForLoadBalancers."""
    needed = {
        **dict.fromkeys(_READS, frozenset({"*"})),
        "RegisterTargets": group.target_arns,
        "DeregisterTargets": group.target_arns,
        "ModifyRule": group.rules,
        "ModifyListener": group.production | group.test,
    }
    return tuple(
        Permission(f"elasticloadbalancing:{verb}", tuple(sorted(on))) for verb, on in needed.items()
    )


def of_calling(identity: Identity, functions: Iterable[str]) -> Permission:
    """For a role that calls hooks. ``functions``: their names."""
    hooks = tuple(arn(identity, "lambda", f"function:{name}") for name in functions)
    return Permission("lambda:InvokeFunction", hooks)


def of_registering(definition: Definition) -> tuple[Permission, ...]:
    """For the function that registers revisions: to pass the task's roles."""
    passed = tuple(one for one in (definition.task_role, definition.execution_role) if one)
    return (Permission("iam:PassRole", passed),) if passed else ()


def _secret(source: str) -> str:
    """The ARN of a secret, without the key of its JSON; empty if it is something else."""
    found = _SECRET.fullmatch(source)
    if not found:
        return ""
    return found[1] if _SUFFIX.search(found[1]) else found[1] + _ANY_SUFFIX
