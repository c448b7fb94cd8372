"""Keeps a stack update from changing the image of a service that ECS itself deploys."""

import hashlib
import json
from collections.abc import Iterable

from aws_cdk import CfnResource, Stack
from aws_cdk import aws_ecs as ecs
from constructs import Construct

from quorumshift.names import Names

from ..custom_resource_function import RESPONSE_TIMEOUT_SECONDS, create_inline_function
from ..permissions.grants import Arns, Grants

_ACTIONS = (
    "ecs:DescribeServices",
    "ecs:DescribeTaskDefinition",
    "ecs:DescribeTasks",
    "ecs:ListTasks",
    "ecs:RegisterTaskDefinition",
    "ecs:TagResource",
    "iam:PassRole",
)


class KeepRevision(Construct):
    """A custom resource that re-registers the serving revision before every update of ``service``.

    The template names only the task definition's family, so an update would otherwise deploy
    whichever revision is the latest. The resource repeats the service's properties so that it's
    updated whenever the service is. Its code is ``quorumshift/adapters/aws/keep_revision.py``.
    """

    def __init__(
        self, scope: Construct, names: Names, service: ecs.CfnService, task_roles: Iterable[str]
    ) -> None:
        super().__init__(scope, "KeepRevision")
        stack = Stack.of(self)
        properties = service._cfn_properties
        properties_json = json.dumps(stack.resolve(properties), sort_keys=True)
        digest = hashlib.sha256(properties_json.encode()).hexdigest()[:16]
        function = create_inline_function(
            self,
            names,
            "keep_revision",
            # The function is idle for months. The digest forces an update, which reactivates it.
            description=f"Keeps stack updates from changing the service's image ({digest})",
            role_description="copies the serving task definition revision",
            statements=Grants(Arns(stack, names), task_roles).statements(_ACTIONS),
        )
        resource = CfnResource(
            self,
            "Latest",
            type="AWS::CloudFormation::CustomResource",
            properties={
                "ServiceToken": function.function_arn,
                "ServiceTimeout": RESPONSE_TIMEOUT_SECONDS,
                "Cluster": names.cluster,
                "Service": names.service,
                "Family": names.family,
                # The digest wouldn't change with the value of a reference, or with an app's tags.
                "ServiceProperties": properties,
                "ServiceTags": service.tags.rendered_tags,
                "StackTags": stack.tags.rendered_tags,
            },
        )
        service.add_resource_dependency(resource)
