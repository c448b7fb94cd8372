"""IAM roles with exactly the given permissions. An AWS service that passes its source account may
assume them only for this account.

A service that assumes a role says for which account and resource it does so: ``aws:SourceAccount``,
and ``aws:SourceArn`` if its format is documented. Without these conditions the service could assume
the role for a resource of another account (IAM User Guide, "The confused deputy problem").
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from aws_cdk import Acknowledgment, Aws, Duration, Stack, Validations
from aws_cdk import aws_iam as iam
from constructs import Construct, IConstruct

_PACK = "AwsSolutions"
WITHOUT_RESOURCE_REASON = (
    "AWS's service authorization reference lists no resource type for these actions, or the "
    "statement has a condition instead (infra/permissions/grants.py cites each)"
)
_WILDCARDS = {
    ":log-group:": "log stream names are generated at run time",
    ":task-set/": "ECS generates task set IDs",
    ":task/": "ECS generates task IDs",
    ":container-instance/": "ECS generates container instance IDs",
    ":task-definition/": "every deployment registers a new revision of each service's family",
    ":execution:": "execution names are generated at run time",
    ":deploymentconfig:*": "a deployment can use any CodeDeploy configuration",
    ":scalable-target/*": "scalable target IDs are generated; a condition limits the type",
    ":s3:::": "snapshot names are generated at run time",
    ":listener-rule/": "AWS generates the IDs of an adopted listener's rules",
    ":service-deployment/": "ECS generates service deployment IDs",
    ":service-revision/": "ECS generates service revision IDs",
    ":service/*": "the update check must find the service under its old name",
    ":stack/": "CloudFormation generates stack IDs",
    ":repository/": "images.allow permits every repository under a prefix",
}


def exact_role(
    scope: Construct,
    construct_id: str,
    *,
    service: str,
    description: str,
    statements: Iterable[dict[str, Any]],
    source: str = "",
    says_for_whom: bool = True,
) -> iam.IRole:
    """A role that ``service`` (such as ``lambda``) may assume for ``source`` (an ARN; by default
    any resource of the account). It allows only ``statements``: constructs that get the role cannot
    add their own, wider ones. ``says_for_whom``: the service is known to pass its source."""
    conditions = _for_us(source) if says_for_whom else {}
    principal = iam.ServicePrincipal(f"{service}.amazonaws.com", conditions=conditions)
    return role_of(scope, construct_id, principal, statements, description=description)


def role_of(
    scope: Construct,
    construct_id: str,
    principal: iam.IPrincipal,
    statements: Iterable[dict[str, Any]],
    *,
    description: str,
    role_name: str | None = None,
    longest: Duration | None = None,
) -> iam.IRole:
    """Like :func:`exact_role`, for any ``principal``. ``longest``: session limit, or an hour."""
    statements = list(statements)
    role = iam.Role(
        scope,
        construct_id,
        assumed_by=principal,
        role_name=role_name,
        description=description,
        max_session_duration=longest,
        inline_policies={
            "grants": iam.PolicyDocument.from_json(
                {"Version": "2012-10-17", "Statement": statements}
            )
        },
    )
    accept_wildcards(role, statements)
    return role.without_policy_updates()


def apply_boundary(stack: Stack, boundary: str) -> None:
    """Give all the stack's roles the permissions boundary with this name, if there is one."""
    if boundary:
        policy = iam.ManagedPolicy.from_managed_policy_name(stack, "Boundary", boundary)
        iam.PermissionsBoundary.of(stack).apply(policy)


def narrow(role: iam.IRole, service: str) -> None:
    """Add the source conditions to a role that the CDK creates. It keeps its logical id: with
    another id, CloudFormation would replace the role, and running tasks would lose theirs."""
    for condition, values in _for_us(anything_of(role, service)).items():
        where = f"AssumeRolePolicyDocument.Statement.0.Condition.{condition}"
        role.node.default_child.add_property_override(where, values)  # ty: ignore[missing-attribute] # a role's is its CfnRole


def anything_of(scope: IConstruct, service: str) -> str:
    """An ARN that matches all resources of ``service`` in this account and region."""
    return Stack.of(scope).format_arn(service=service, resource="*")


def _for_us(source: str) -> dict[str, dict[str, str]]:
    account = {"StringEquals": {"aws:SourceAccount": Aws.ACCOUNT_ID}}
    return {**account, "ArnLike": {"aws:SourceArn": source}} if source else account


def accept(construct: IConstruct, rule: str, reason: str) -> None:
    """Accept cdk-nag's findings of ``rule`` (such as ``VPC7``) at ``construct`` and below it.
    Only the tests run cdk-nag (``tests/infra/test_linters.py``)."""
    Validations.of(construct).acknowledge(Acknowledgment(id=f"{_PACK}-{rule}", reason=reason))


def accept_wildcards(role: Construct, statements: Iterable[dict[str, Any]]) -> None:
    """Accept the wildcards that have a reason in ``_WILDCARDS``. Any other remains a finding."""
    wild = [
        each
        for statement in statements
        for each in _listed(statement["Resource"])
        if "*" in each  # a value that is resolved at deploy time contains no * here
    ]
    # One call for all: each goes to the CDK's own process.
    for resource in sorted({_text(each) for each in Stack.of(role).resolve(wild)}):
        if reason := _reason(resource):
            accept(role, f"IAM5[Resource::{resource}]", reason)


def _reason(resource: str) -> str:
    if resource == "*":
        return WITHOUT_RESOURCE_REASON
    return next((reason for part, reason in _WILDCARDS.items() if part in resource), "")


def _listed(resource: str | list[str]) -> list[str]:
    return [resource] if isinstance(resource, str) else resource


def _text(resolved: Any) -> str:
    """Format a resource as cdk-nag does, with deploy-time values in angle brackets."""
    if isinstance(resolved, str):
        return resolved
    if "Ref" in resolved:
        return f"<{resolved['Ref']}>"
    if "Fn::GetAtt" in resolved:
        return "<{}.{}>".format(*resolved["Fn::GetAtt"])
    separator, parts = resolved["Fn::Join"]
    return str(separator).join(_text(part) for part in parts)
