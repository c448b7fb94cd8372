"""Creates the state machines, and the role with which GitHub Actions starts them.

A definition refers to functions and queues with ``${Name}`` placeholders, which CloudFormation
fills in from a mapping of substitutions. ``PINGED`` lists the Lambda functions that may be idle for
weeks, which is all of them except the periodic reconciler.
"""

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

from quorumshift.config import Configuration
from quorumshift.config.github_trust import ISSUER, build_trust_conditions
from quorumshift.function_specs import PINGED
from quorumshift.install.rendered_workflows import refuse_stale_workflows
from quorumshift.names import PING, Names

from ..permissions.actions import LOG_DELIVERY, SAMPLED_TRACING
from ..permissions.grants import Arns, Grants, allow
from ..permissions.roles import anything_of, exact_role, role_of

_PLACEHOLDER = re.compile(r"\$\{([A-Za-z0-9]+)\}")
_SEND_TOKEN = f"arn:{Aws.PARTITION}:states:::sqs:sendMessage.waitForTaskToken"
_REGISTER_REVISION_ACTIONS = ("ecs:RegisterTaskDefinition", "ecs:TagResource", "iam:PassRole")
MAX_SESSION_HOURS = 6
"""GitHub's time limit for a job, so that credentials last while a job follows a long deployment."""


class StateMachines(Construct):
    """The blue/green state machines ``deploy``, ``handover`` and ``pings``, each with its own role
    and log group. Other constructs derive the ARNs from the names, using ``Arns``."""

    def __init__(
        self,
        scope: Construct,
        names: Names,
        definitions: Path,
        functions: Mapping[str, lambda_.Function],
        token_queue: sqs.IQueue,
    ) -> None:
        super().__init__(scope, "Workflows")
        refuse_stale_workflows(definitions, definitions.parents[1])
        arns = {state: function.function_arn for state, function in functions.items()}
        # A definition has a placeholder such as ${VerifyRaft} for each resource that it uses. These
        # two tables give each placeholder's value, and the permission that it requires. ${Waits} is
        # the queue to which a waiting execution sends its task token, so that an event can wake it.
        self._substitutions = {**arns, "Waits": token_queue.queue_url, "SendToken": _SEND_TOKEN}
        self._grants = {state: allow("lambda:InvokeFunction", arn) for state, arn in arns.items()}
        self._grants["Waits"] = allow("sqs:SendMessage", token_queue.queue_arn)
        self.deploy = self._create_from_file(
            "Deploy", names.deploy, definitions / "deploy.asl.json"
        )
        self.handover = self._create_from_file(
            "Handover", names.handover, definitions / "handover.asl.json"
        )
        self._create_pings(names.pings, arns)

    def _create_pings(self, name: str, function_arns: Mapping[str, str]) -> None:
        """Create the state machine that invokes each function, so that one schedule keeps Lambda
        from making any of them inactive."""
        pinged = [state for state in PINGED if state in function_arns]
        grant = allow("lambda:InvokeFunction", *(function_arns[state] for state in pinged))
        role = create_role(self, "Pings", f"State machine {name}", [grant])
        log_group = create_log_group(self, "Pings", name)
        definition = build_pings_definition(pinged)
        create_state_machine(self, "Pings", name, definition, function_arns, role, log_group)

    def _create_from_file(self, construct_id: str, name: str, file: Path) -> sfn.StateMachine:
        """Create a state machine whose role may use only the functions and queue in its
        definition."""
        definition = file.read_text(encoding="utf-8")
        grants = [
            self._grants[key] for key in _list_placeholders(definition) if key in self._grants
        ]
        role = create_role(self, construct_id, f"State machine {name}", grants)
        return create_state_machine(
            self,
            construct_id,
            name,
            definition,
            self._substitutions,
            role,
            create_log_group(self, construct_id, name),
        )


def build_pings_definition(functions: Sequence[str]) -> str:
    """Return the JSON of a state machine that pings each function in turn.

    Errors are ignored: a call that fails because the function is inactive still reactivates it.
    """
    states: dict[str, object] = {
        name: {
            "Type": "Task",
            "Resource": f"${{{name}}}",
            "Parameters": PING,
            "TimeoutSeconds": 60,
            "Catch": [{"ErrorEquals": ["States.ALL"], "Next": next_state}],
            "Next": next_state,
        }
        for name, next_state in itertools.pairwise([*functions, "Pinged"])
    }
    return json.dumps(
        {
            "Comment": "Pings the Lambda functions so that they do not become inactive.",
            "StartAt": functions[0],
            "States": states | {"Pinged": {"Type": "Succeed"}},
        }
    )


def _list_placeholders(definition: str) -> list[str]:
    return sorted(set(_PLACEHOLDER.findall(definition)))


def create_state_machine(
    scope: Construct,
    construct_id: str,
    name: str,
    definition: str,
    substitutions: Mapping[str, str],
    role: iam.IRole,
    log_group: logs.ILogGroup,
) -> sfn.StateMachine:
    return sfn.StateMachine(
        scope,
        construct_id,
        state_machine_name=name,
        state_machine_type=sfn.StateMachineType.STANDARD,
        definition_body=sfn.DefinitionBody.from_string(definition),
        definition_substitutions={
            key: substitutions[key] for key in _list_placeholders(definition)
        },
        role=role,
        tracing_enabled=True,
        logs=sfn.LogOptions(
            destination=log_group,
            level=sfn.LogLevel.ALL,
            # Inputs and outputs are only in the execution history.
            include_execution_data=False,
        ),
    )


def create_log_group(scope: Construct, construct_id: str, name: str) -> logs.ILogGroup:
    return logs.LogGroup(
        scope,
        f"{construct_id}Logs",
        # Log groups with this prefix need no resource policy of their own, and an account can have
        # only ten such policies.
        log_group_name=f"/aws/vendedlogs/states/{name}",
        retention=logs.RetentionDays.ONE_MONTH,
        removal_policy=RemovalPolicy.DESTROY,
    )


def create_role(
    scope: Construct, construct_id: str, description: str, grants: list[dict[str, Any]]
) -> iam.IRole:
    """Create a state machine's role, with ``grants`` and the permissions for logging and
    tracing."""
    return exact_role(
        scope,
        f"{construct_id}Role",
        service="states",
        source=anything_of(scope, "states"),  # any state machine in this account and region
        description=description,
        statements=[*grants, *(allow(action, "*") for action in (*LOG_DELIVERY, *SAMPLED_TRACING))],
    )


class GitHubRole(Construct):
    """The role with which one environment of one GitHub repository starts deployments.

    It may start executions of ``deploy``, and read them and their handovers. With
    ``github.register`` it may also register task definitions. It may not stop a deployment:
    operators do that with their own credentials. An account has only one identity provider for
    GitHub, so the stack does not create it (docs/guides/github-actions.md).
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
        register_statements = Grants(arns, task_roles).statements(_REGISTER_REVISION_ACTIONS)
        role = role_of(
            self,
            "Role",
            iam.WebIdentityPrincipal(
                provider, build_trust_conditions(github, configuration.build.branch)
            ),
            [
                *_list_github_statements(arns, names),
                *(register_statements if github.register else ()),
            ],
            description=f"Lets GitHub Actions start and monitor deployments of {names.service}",
            role_name=names.github_role(Stack.of(self).region),
            longest=Duration.hours(MAX_SESSION_HOURS),  # the maximum session duration
        )
        # The output keeps this name, whatever the constructs around it are called.
        CfnOutput(self, "RoleArn", value=role.role_arn).override_logical_id("GitHubRole")


def _list_github_statements(arns: Arns, names: Names) -> list[dict[str, object]]:
    """Return the IAM statements that let a GitHub job start a deployment and follow it."""
    executions = arns.executions(names.deploy)
    return [
        allow("states:StartExecution", arns.state_machine(names.deploy)),
        # For an earlier job step that checks for a running deployment, and to tell what is serving.
        allow("states:ListExecutions", arns.state_machine(names.deploy)),
        allow("states:DescribeExecution", executions),
        allow("states:GetExecutionHistory", executions, arns.executions(names.handover)),
    ]
