"""Creates the Lambda function of a custom resource, with its role and log group."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from aws_cdk import Duration, RemovalPolicy, Stack
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from constructs import Construct

from infra.permissions.grants import Arns, allow
from infra.permissions.roles import accept, exact_role
from quorumshift import bundle
from quorumshift.names import Names

_SECONDS = 60
RESPONSE_SECONDS = 5 * _SECONDS
"""How long CloudFormation waits for the function's response."""


def create_inline_function(
    scope: Construct,
    names: Names,
    module: str,
    *,
    description: str,
    role_description: str,
    statements: Iterable[dict[str, Any]],
) -> lambda_.Function:
    """Create a function from a module in ``quorumshift/adapters/aws``, and name it after that."""
    code = bundle.sources() / "quorumshift" / "adapters" / "aws" / f"{module}.py"
    return create_function(
        scope,
        names,
        f"{names.root}-{module.replace('_', '-')}",
        code=lambda_.Code.from_inline(code.read_text(encoding="utf-8")),
        handler="index.handler",
        seconds=_SECONDS,
        description=description,
        role_description=role_description,
        statements=statements,
    )


def create_function(
    scope: Construct,
    names: Names,
    name: str,
    *,
    code: lambda_.Code,
    handler: str,
    seconds: int,
    description: str,
    role_description: str,
    statements: Iterable[dict[str, Any]],
) -> lambda_.Function:
    """Create a function outside the VPC, so that it can always respond to CloudFormation."""
    group = f"/aws/lambda/{name}"
    streams = Arns(Stack.of(scope), names).log_streams(group)
    function = lambda_.Function(
        scope,
        "Function",
        function_name=name,
        description=description,
        runtime=lambda_.Runtime.PYTHON_3_12,
        code=code,
        handler=handler,
        timeout=Duration.seconds(seconds),
        memory_size=256,
        log_group=logs.LogGroup(
            scope,
            "Logs",
            log_group_name=group,
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        ),
        role=exact_role(
            scope,
            "Role",
            service="lambda",
            says_for_whom=False,
            description=f"{name}: {role_description}",
            statements=[
                *statements,
                *(allow(f"logs:{verb}", streams) for verb in ("CreateLogStream", "PutLogEvents")),
            ],
        ),
    )
    accept(function, "L1", "same runtime as the other functions, supported until October 2028")
    return function
