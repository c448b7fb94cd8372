"""Creates the two state machines, and the role with which GitHub Actions starts them."""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping
from pathlib import Path

from aws_cdk import Aws, CfnOutput, Duration, RemovalPolicy, Stack
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from aws_cdk import aws_sqs as sqs
from aws_cdk import aws_stepfunctions as sfn
from constructs import Construct

from infra.permissions.grants import LOG_DELIVERY, SAMPLED_TRACING, Arns, Grants, allow
from infra.permissions.roles import anything_of, exact_role, role_of
from quorumshift.config import Configuration
from quorumshift.names import Names

_PLACEHOLDER = re.compile(r"\$\{([A-Za-z0-9]+)\}")
_SEND_TOKEN = f"arn:{Aws.PARTITION}:states:::sqs:sendMessage.waitForTaskToken"
ISSUER = "token.actions.githubusercontent.com"
AUDIENCE = "sts.amazonaws.com"
"""The audience of the tokens that aws-actions/configure-aws-credentials requests."""
_REGISTERS = ("ecs:RegisterTaskDefinition", "ecs:TagResource", "iam:PassRole")
LONGEST_HOURS = 6
"""The longest time of a GitHub job, so that a job can follow the longest deployment."""


class StateMachines(Construct):
    """``deploy`` and ``handover``. ``Arns`` knows their ARNs from their names."""

    def __init__(
        self,
        scope: Construct,
        names: Names,
        definitions: Path,
        functions: Mapping[str, lambda_.Function],
        waits: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "Workflows")
        arns = {state: function.function_arn for state, function in functions.items()}
        self._values = {**arns, "Waits": waits.queue_url, "SendToken": _SEND_TOKEN}
        self._grants = {state: allow("lambda:InvokeFunction", arn) for state, arn in arns.items()}
        self._grants["Waits"] = allow("sqs:SendMessage", waits.queue_arn)
        self.deploy = self._machine("Deploy", names.deploy, definitions / "deploy.asl.json")
        self.handover = self._machine("Handover", names.handover, definitions / "handover.asl.json")

    def _machine(self, construct: str, name: str, file: Path) -> sfn.StateMachine:
        text = file.read_text(encoding="utf-8")
        used = sorted(set(_PLACEHOLDER.findall(text)))
        return sfn.StateMachine(
            self,
            construct,
            state_machine_name=name,
            state_machine_type=sfn.StateMachineType.STANDARD,
            definition_body=sfn.DefinitionBody.from_string(text),
            definition_substitutions={key: self._values[key] for key in used},
            role=self._role(construct, name, used),
            tracing_enabled=True,
            logs=sfn.LogOptions(
                destination=logs.LogGroup(
                    self,
                    f"{construct}Logs",
                    # Log groups with this prefix need no resource policy of their own, and an
                    # account can have only ten of them.
                    log_group_name=f"/aws/vendedlogs/states/{name}",
                    retention=logs.RetentionDays.ONE_MONTH,
                    removal_policy=RemovalPolicy.DESTROY,
                ),
                level=sfn.LogLevel.ALL,
                # Inputs and outputs are only in the execution history.
                include_execution_data=False,
            ),
        )

    def _role(self, construct: str, name: str, used: list[str]) -> iam.IRole:
        statements = [self._grants[key] for key in used if key in self._grants]
        statements += [allow(action, "*") for action in (*LOG_DELIVERY, *SAMPLED_TRACING)]
        return exact_role(
            self,
            f"{construct}Role",
            service="states",
            source=anything_of(self, "states"),
            description=f"State machine {name}",
            statements=statements,
        )


class GitHubRole(Construct):
    """The role with which one environment of one GitHub repository starts deployments.

    It may start executions of ``deploy``, and read them and their handovers. With
    ``github.register`` it may also register task definitions. It may not stop a deployment:
    operators do that with their own credentials. An account has only one identity provider for
    GitHub, so the stack does not create it (docs/github-actions.md).
    """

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
