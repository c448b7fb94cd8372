"""The two state machines, from the rendered definitions in ``workflows/golden``."""

from __future__ import annotations

import re
from collections.abc import Mapping
from pathlib import Path

from aws_cdk import Aws, RemovalPolicy
from aws_cdk import aws_iam as iam
from aws_cdk import aws_lambda as lambda_
from aws_cdk import aws_logs as logs
from aws_cdk import aws_sqs as sqs
from aws_cdk import aws_stepfunctions as sfn
from constructs import Construct

from infra.permissions.actions import LOG_DELIVERY, SAMPLED_TRACING
from infra.permissions.grants import allow
from infra.permissions.roles import anything_of, exact_role
from quorumshift.names import Names

_PLACEHOLDER = re.compile(r"\$\{([A-Za-z0-9]+)\}")
_SEND_TOKEN = f"arn:{Aws.PARTITION}:states:::sqs:sendMessage.waitForTaskToken"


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
