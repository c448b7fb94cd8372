"""The role with which GitHub Actions starts deployments, from one environment of one repository.

An account has only one identity provider for GitHub, so the stack uses it and does not create it
(docs/github-actions.md).
"""

from __future__ import annotations

from collections.abc import Iterable

from aws_cdk import CfnOutput, Duration, Stack
from aws_cdk import aws_iam as iam
from constructs import Construct

from infra.permissions.grants import Arns, Grants, allow
from infra.permissions.roles import role_of
from quorumshift.config import Configuration
from quorumshift.names import Names

ISSUER = "token.actions.githubusercontent.com"
AUDIENCE = "sts.amazonaws.com"
"""The audience of the tokens that aws-actions/configure-aws-credentials requests."""
_REGISTERS = ("ecs:RegisterTaskDefinition", "ecs:TagResource", "iam:PassRole")
LONGEST_HOURS = 6
"""The longest time of a GitHub job, so that a job can follow the longest deployment."""


class GitHubRole(Construct):
    """A role that may only start executions of ``deploy``, and read them and their handovers. It
    may not stop a deployment: people do that with their own credentials. With ``github.register``
    it may also register task definitions."""

    def __init__(
        self,
        scope: Construct,
        configuration: Configuration,
        names: Names,
        arns: Arns,
        task_roles: Iterable[str],
    ) -> None:
        super().__init__(scope, "GitHub")
        github = configuration.github
        provider = Stack.of(self).format_arn(
            service="iam", region="", resource="oidc-provider", resource_name=ISSUER
        )
        registers = Grants(arns, task_roles).statements(_REGISTERS)
        role = role_of(
            self,
            "Role",
            # If a job names an environment, the subject of its token contains the environment
            # instead of branch or tag (GitHub documentation, "OpenID Connect reference", subject
            # claims).
            iam.WebIdentityPrincipal(
                provider,
                {"StringEquals": {f"{ISSUER}:aud": AUDIENCE, f"{ISSUER}:sub": github.subject}},
            ),
            [*_statements(arns, names), *(registers if github.register else ())],
            description=f"GitHub Actions: starts and follows deployments of {names.service}",
            role_name=f"{names.root}-github",
            longest=Duration.hours(LONGEST_HOURS),
        )
        # The output keeps this name, whatever the constructs around it are called.
        CfnOutput(self, "RoleArn", value=role.role_arn).override_logical_id("GitHubRole")


def _statements(arns: Arns, names: Names) -> list[dict[str, object]]:
    executions = arns.executions(names.deploy)
    return [
        allow("states:StartExecution", arns.state_machine(names.deploy)),
        # Not for the action itself, but for an earlier step that checks whether a deployment runs.
        allow("states:ListExecutions", arns.state_machine(names.deploy)),
        allow("states:DescribeExecution", executions),
        allow("states:GetExecutionHistory", executions, arns.executions(names.handover)),
    ]
