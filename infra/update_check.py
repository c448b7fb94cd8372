"""Lets a stack refuse an update that would harm the running service. See ``quorumshift.updates``.

Each stack has its own copy of the function, because the stacks are upgraded and deleted one at a
time, and which of them exist depends on which existing resources ``[adopt]`` lists.
"""

import hashlib
from pathlib import Path
from typing import Any

from aws_cdk import Aws, CfnParameter, CfnResource, Stack
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.domain.environments import STATED_NAME_OUTPUT
from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import DOWNGRADE_FROM
from quorumshift.files import read_certificates
from quorumshift.states import OBSERVE

from .custom_resource_function import create_function
from .function_code import create_code
from .packaging.packages import Artifacts
from .permissions.grants import Arns, allow

_TIMEOUT_SECONDS = 290
_RESPONSE_TIMEOUT_SECONDS = 1200
"""How long CloudFormation waits. This covers Lambda's three attempts at a function that crashes."""
_BALANCER_READS = (
    "DescribeListeners",
    "DescribeRules",
    "DescribeTargetGroups",
    "DescribeTargetHealth",
)


class UpdateCheck(Construct):
    """A custom resource that CloudFormation updates before anything else in the stack. Create it
    after the stack's other resources."""

    def __init__(self, stack: Stack, configuration: Configuration, artifacts: Artifacts) -> None:
        other_constructs = stack.node.children
        part = stack.node.id.rpartition("-")[2]  # network, service or deployment
        super().__init__(stack, f"{part.title()}UpdateCheck")
        self._configuration = configuration
        # The JSON of only those configuration keys whose edits could harm the tasks.
        self._checked_keys = select_checked_keys(as_stored(configuration))
        digest = _hash_text(f"{self._checked_keys} {configuration.environment.is_name_stated}")
        names = configuration.names
        self._function = create_function(
            self,
            names,
            f"{names.root}-check-{part}-update",
            code=create_code(artifacts.code),
            handler="tasks.check_update.handler",
            timeout_seconds=_TIMEOUT_SECONDS,
            # The function is idle for months. The digest forces an update, which reactivates it.
            description=f"Refuses stack updates that would harm the tasks ({digest})",
            role_description="reads the running service",
            statements=_list_statements(Arns(stack, names), configuration),
        )
        properties = self._describe_template()
        if part == "network" and (refusal := configuration.service.creation_refusal):
            properties["CreationRefusal"] = refusal
        check = self._add_check("edit", **properties)
        for construct in other_constructs:
            construct.node.add_dependency(check)

    def _describe_template(self) -> dict[str, str]:
        """Return the properties that ``quorumshift.updates.template`` compares."""
        environment = self._configuration.environment
        downgrade_from = CfnParameter(
            Stack.of(self),
            DOWNGRADE_FROM,
            description="To downgrade on purpose, enter the stack's current quorumshift version.",
            default="",
        )
        return {
            STATED_NAME_OUTPUT: environment.name if environment.is_name_stated else "",
            "Version": VERSION,
            DOWNGRADE_FROM: downgrade_from.value_as_string,
        }

    def add_connection_check(self) -> None:
        """Add a check of the new connection settings, which runs after the ``Observe`` function has
        been updated. The digest makes it run when only the database's CA certificates change, too.
        """
        ca_file = self._configuration.registry.certificates  # of the database with the Raft IDs
        certificates = read_certificates(Path(ca_file)) if ca_file else ""
        observe = Stack.of(self).node.find_child("Functions").node.find_child(OBSERVE)
        self._add_check("connection", DatabaseCa=_hash_text(certificates)).node.add_dependency(
            observe
        )

    def _add_check(self, check: str, **properties: str) -> CfnResource:
        """Add a custom resource that runs the named check whenever its properties change.

        ``edit`` compares the old and new configurations. ``connection`` tests the new settings for
        connecting to the nodes.
        """
        return CfnResource(
            self,
            check.title(),
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": self._function.function_arn,
                "ServiceTimeout": _RESPONSE_TIMEOUT_SECONDS,
                "Check": check,
                "Configuration": self._checked_keys,
                **properties,
            },
        )


def _list_statements(arns: Arns, configuration: Configuration) -> list[dict[str, Any]]:
    """Return the IAM statements that let the check inspect the stacks and the running service."""
    deployment_stack = arns.of("cloudformation", "stack", f"{arns.names.stack}/*")
    statements = [
        allow("cloudformation:DescribeStacks", Aws.STACK_ID),
        allow("cloudformation:GetTemplate", deployment_stack),
        # The role is updated before the check runs, and the edit may rename the service.
        allow("ecs:DescribeServices", arns.of("ecs", "service", "*")),
        allow("ecs:DescribeTaskDefinition", "*"),
        allow("lambda:InvokeFunction", arns.function(OBSERVE)),  # it queries the nodes
    ]
    if configuration.is_blue_green:
        statements += [allow(f"elasticloadbalancing:{verb}", "*") for verb in _BALANCER_READS]
    return statements


def _hash_text(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()[:16]
