"""Creates the Lambda function of a custom resource, with its role and log group."""

from collections.abc import Iterable
from typing import Any

from aws_cdk import Duration, RemovalPolicy, Stack
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from constructs import Construct

from quorumshift import bundle
from quorumshift.names import Names

from .permissions.grants import Arns, allow
from .permissions.roles import accept, exact_role

_TIMEOUT_SECONDS = 60
RESPONSE_TIMEOUT_SECONDS = 5 * _TIMEOUT_SECONDS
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
    """Create a function named after a ``module`` of ``quorumshift/adapters/aws``, whose source is
    embedded in the template."""
    source_file = bundle.get_package_parent() / "quorumshift" / "adapters" / "aws" / f"{module}.py"
    return create_function(
        scope,
        names,
        f"{names.root}-{module.replace('_', '-')}",
        code=lambda_.Code.from_inline(source_file.read_text(encoding="utf-8")),
        handler="index.handler",
        timeout_seconds=_TIMEOUT_SECONDS,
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
    timeout_seconds: int,
    description: str,
    role_description: str,
    statements: Iterable[dict[str, Any]],
) -> lambda_.Function:
    """Create a function outside the VPC, so that it can always respond to CloudFormation."""
    log_group_name = f"/aws/lambda/{name}"
    log_streams = Arns(Stack.of(scope), names).log_streams(log_group_name)
    function = lambda_.Function(
        scope,
        "Function",
        function_name=name,
        description=description,
        runtime=lambda_.Runtime.PYTHON_3_14,
        code=code,
        handler=handler,
        timeout=Duration.seconds(timeout_seconds),
        memory_size=256,
        log_group=logs.LogGroup(
            scope,
            "Logs",
            log_group_name=log_group_name,
            retention=logs.RetentionDays.ONE_MONTH,
            removal_policy=RemovalPolicy.DESTROY,
        ),
        role=exact_role(
            scope,
            "Role",
            service="lambda",
            says_for_whom=False,  # no source conditions: Lambda isn't known to pass its source
            description=f"{name}: {role_description}",
            statements=[
                *statements,
                *(
                    allow(f"logs:{verb}", log_streams)
                    for verb in ("CreateLogStream", "PutLogEvents")
                ),
            ],
        ),
    )
    # Suppress cdk-nag's rule that a function must use the latest runtime.
    accept(function, "L1", "same runtime as the other functions, supported until June 2029")
    return function
