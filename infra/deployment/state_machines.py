"""Creates the state machines, and the role with which GitHub Actions starts them."""

from __future__ import annotations

import itertools
import json
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from typing import Any

from aws_cdk import Aws, CfnOutput, Duration, RemovalPolicy, Stack
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from aws_cdk import aws_sqs as sqs
from aws_cdk import aws_stepfunctions as sfn
from constructs import Construct

from infra.permissions.actions import LOG_DELIVERY, SAMPLED_TRACING
from infra.permissions.grants import Arns, Grants, allow
from infra.permissions.roles import anything_of, exact_role, role_of
from quorumshift.config import Configuration
from quorumshift.function_specs import PINGED
from quorumshift.names import PING, Names
from quorumshift.states import STATES

_PLACEHOLDER = re.compile(r"\$\{([A-Za-z0-9]+)\}")
_SEND_TOKEN = f"arn:{Aws.PARTITION}:states:::sqs:sendMessage.waitForTaskToken"
ISSUER = "token.actions.githubusercontent.com"
AUDIENCE = "sts.amazonaws.com"
"""The audience of the tokens that aws-actions/configure-aws-credentials requests."""
_REGISTERS = ("ecs:RegisterTaskDefinition", "ecs:TagResource", "iam:PassRole")
LONGEST_HOURS = 6
"""The longest time of a GitHub job, so that a job can follow the longest deployment."""


class StateMachines(Construct):
    """``deploy``, ``handover`` and ``pings``. ``Arns`` knows their ARNs from their names."""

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
        pinged = [name for name in PINGED if name in functions]
        grant = allow("lambda:InvokeFunction", *(arns[name] for name in pinged))
        role = _role(self, "Pings", f"State machine {names.pings}", [grant])
        log_group = _logs(self, "Pings", names.pings)
        _machine(self, "Pings", names.pings, _pings(pinged), arns, role, log_group)

    def _machine(self, construct: str, name: str, file: Path) -> sfn.StateMachine:
        text = file.read_text(encoding="utf-8")
        grants = [self._grants[key] for key in _placeholders(text) if key in self._grants]
        role = _role(self, construct, f"State machine {name}", grants)
        return _machine(
            self, construct, name, text, self._values, role, _logs(self, construct, name)
        )


class GuardMachines(Construct):
    """The state machines of a guard, with one role and one log group: ``deploy``, ``handover``,
    and ``pings``.

    ``pings`` invokes each function, so that one schedule keeps them all active.
    """

    def __init__(
        self,
        scope: Construct,
        arns: Arns,
        definitions: Path,
        functions: Mapping[str, lambda_.Function],
    ) -> None:
        super().__init__(scope, "Workflows")
        names = arns.names
        made = {name: function.function_arn for name, function in functions.items()}
        # No request reaches a state whose function does not exist.
        values = {name: arns.function(name) for name in STATES} | made
        pinged = [name for name in PINGED if name in functions]
        grant = allow("lambda:InvokeFunction", *(made[name] for name in pinged))
        role = _role(self, "Shared", f"State machines for {names.root}", [grant])
        log_group = _logs(self, "Shared", names.root)
        files = (("Deploy", names.deploy, "guard"), ("Handover", names.handover, "repair"))
        for construct, name, file in files:
            text = (definitions / f"{file}.asl.json").read_text(encoding="utf-8")
            _machine(self, construct, name, text, values, role, log_group)
        _machine(self, "Pings", names.pings, _pings(pinged), values, role, log_group)


def _pings(functions: Sequence[str]) -> str:
    """A definition that pings one function after the other. A call that fails because the function
    is inactive has woken it."""
    states: dict[str, object] = {
        name: {
            "Type": "Task",
            "Resource": f"${{{name}}}",
            "Parameters": PING,
            "TimeoutSeconds": 60,
            "Catch": [{"ErrorEquals": ["States.ALL"], "Next": following}],
            "Next": following,
        }
        for name, following in itertools.pairwise([*functions, "Pinged"])
    }
    return json.dumps(
        {
            "Comment": "Pings the Lambda functions so that they do not become inactive.",
            "StartAt": functions[0],
            "States": states | {"Pinged": {"Type": "Succeed"}},
        }
    )


def _placeholders(text: str) -> list[str]:
    return sorted(set(_PLACEHOLDER.findall(text)))


def _machine(
    scope: Construct,
    construct: str,
    name: str,
    text: str,
    values: Mapping[str, str],
    role: iam.IRole,
    log_group: logs.ILogGroup,
) -> sfn.StateMachine:
    return sfn.StateMachine(
        scope,
        construct,
        state_machine_name=name,
        state_machine_type=sfn.StateMachineType.STANDARD,
        definition_body=sfn.DefinitionBody.from_string(text),
        definition_substitutions={key: values[key] for key in _placeholders(text)},
        role=role,
        tracing_enabled=True,
        logs=sfn.LogOptions(
            destination=log_group,
            level=sfn.LogLevel.ALL,
            # Inputs and outputs are only in the execution history.
            include_execution_data=False,
        ),
    )


def _logs(scope: Construct, construct: str, name: str) -> logs.ILogGroup:
    return logs.LogGroup(
        scope,
        f"{construct}Logs",
        # Log groups with this prefix need no resource policy of their own, and an account can have
        # only ten of them.
        log_group_name=f"/aws/vendedlogs/states/{name}",
        retention=logs.RetentionDays.ONE_MONTH,
        removal_policy=RemovalPolicy.DESTROY,
    )


def _role(
    scope: Construct, construct: str, description: str, grants: list[dict[str, Any]]
) -> iam.IRole:
    return exact_role(
        scope,
        f"{construct}Role",
        service="states",
        source=anything_of(scope, "states"),
        description=description,
        statements=[*grants, *(allow(one, "*") for one in (*LOG_DELIVERY, *SAMPLED_TRACING))],
    )


class GitHubRole(Construct):
    """The role with which one environment of one GitHub repository starts deployments.

    It may start executions of ``deploy``, and read them and their handovers. With
    ``github.register`` it may also register task definitions. It may not stop a deployment:
    operators do that with their own credentials. An account has only one identity provider for
    GitHub, so the stack does not create it (docs/reference/github-actions.md).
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
            description=f"Lets GitHub Actions start and monitor deployments of {names.service}",
            role_name=names.github_role(Stack.of(self).region),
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
