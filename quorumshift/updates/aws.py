"""Reads the running service from ECS, the load balancer and the deployed ``Observe`` function."""

import json
import re
from collections.abc import Callable
from functools import cached_property
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws import listener_guard
from quorumshift.adapters.aws.client import aws_error_code, parse_function_error
from quorumshift.adapters.aws.ecs.reader import describe_definition, find_service
from quorumshift.adapters.aws.load_balancer import (
    TargetGroup,
    describe_target_groups,
    describe_target_health,
)
from quorumshift.config import Configuration
from quorumshift.domain.cluster.state import parse_cluster_state
from quorumshift.domain.ecs.services import ServiceDescription
from quorumshift.domain.ecs.task_definitions import Definition
from quorumshift.domain.errors import ObservationFailed
from quorumshift.domain.handover.steps import HandoverInput
from quorumshift.domain.serialization import to_json
from quorumshift.names import REVISIONS_IN_USE, TRY_HEALTH_CHECK
from quorumshift.states import OBSERVE
from quorumshift.updates.model import HealthCheck, Revision

Json = dict[str, Any]
_OBSERVE_TIMEOUT_SECONDS = 70
"""How long to wait for a response from ``Observe``. This exceeds the function's own timeout."""
_KMS_KEY = re.compile(r"arn:aws[a-z-]*:kms:")
_UPDATE_FIRST = "Update the stacks without this edit first"


class AwsRunningService:
    """Implements ``RunningService`` for the service that ``configuration`` describes."""

    def __init__(self, configuration: Configuration, client: Callable[..., Any]) -> None:
        self._configuration = configuration
        self._names = configuration.names
        self._client = client

    def exists(self) -> bool:
        return self._service.is_active

    def read_desired_count(self) -> int:
        return self._service.desired

    def is_deployed_by_codedeploy(self) -> bool:
        return self._service.controller == "CODE_DEPLOY"

    def list_revisions(self) -> list[Revision]:
        return self._revisions

    def list_health_checks(self) -> list[HealthCheck]:
        """Return the current health checks of the blue and green target groups."""
        port = self._configuration.service.port
        return [
            HealthCheck(group.health_port or port, group.health_path, group.health_timeout)
            for group in (self._blue_group, self._green_group)
        ]

    def read_target_states(self) -> dict[str, str]:
        """Return the state of every target in both target groups, such as ``healthy``, by
        address."""
        return {
            target.address: target.state
            for group in (self._blue_group, self._green_group)
            for target in describe_target_health(self._client("elbv2"), group.arn)
        }

    def try_health_check(self, check: HealthCheck) -> dict[str, int]:
        """Have ``Observe`` send the check to every task, and return the status codes by address."""
        return dict(self._query_observe(TRY_HEALTH_CHECK, to_json(check)))

    def find_listener_refusal(self) -> str:
        """Return why the listeners can't be updated now, or an empty string if they can.

        An update resets their weights to blue, so it's refused while green serves traffic.
        ``first`` would relax the check for a stack that has never had it.
        """
        properties = {"Green": self._green_group.arn}
        return listener_guard.find_refusal(self._client("elbv2"), properties, first=False)

    def count_responding_nodes(self) -> int:
        nodes = parse_cluster_state(self._invoke_observe({})).cluster.nodes
        return sum(node.report is not None for node in nodes)

    @cached_property
    def _service(self) -> ServiceDescription:
        """The ECS service, whose fields are empty if it doesn't exist."""
        try:
            service = find_service(self._client("ecs"), self._names.cluster, self._names.service)
        except ClientError as error:
            if aws_error_code(error) == "ClusterNotFoundException":
                return ServiceDescription()
            raise
        return service or ServiceDescription()

    @cached_property
    def _revisions(self) -> list[Revision]:
        """The revisions that are serving or being deployed, and the rollback target."""
        arns = set(self._query_observe(REVISIONS_IN_USE, {}))
        # A deployment that has just started has no tasks yet.
        for kind in ("deployments", "taskSets"):
            arns.update(entry["taskDefinition"] for entry in self._service.described.get(kind, ()))
        ecs = self._client("ecs")
        return [parse_revision(describe_definition(ecs, arn)) for arn in sorted(arns)]

    @cached_property
    def _blue_group(self) -> TargetGroup:
        return self._describe_target_group(
            self._names.blue, self._configuration.adopt.blue_target_group
        )

    @cached_property
    def _green_group(self) -> TargetGroup:
        return self._describe_target_group(
            self._names.green, self._configuration.adopt.green_target_group
        )

    def _describe_target_group(self, name: str, adopted_arn: str) -> TargetGroup:
        """Describe the user's existing target group if one was adopted, or else ours by
        ``name``."""
        selector = {"TargetGroupArns": [adopted_arn]} if adopted_arn else {"Names": [name]}
        (group,) = describe_target_groups(self._client("elbv2"), **selector)
        return group

    def _query_observe(self, query: str, arguments: Json) -> Any:
        """Run a named query in the deployed ``Observe`` function, and return its result. Raises
        ``ObservationFailed`` if the function is too old to know the query."""
        response = self._invoke_observe({query: arguments})
        if query not in response:
            raise ObservationFailed(
                f"the stack {self._names.stack} is from an older version of quorumshift. "
                f"{_UPDATE_FIRST}"
            )
        return response[query]

    def _invoke_observe(self, event: Json) -> Json:
        """Invoke the ``Observe`` function. Raises ``ObservationFailed`` if it's missing or fails.

        The function expects a handover's input, so ``event`` is added to one that has no
        deployment.
        """
        function = self._names.function(OBSERVE)
        payload = json.dumps(json.loads(HandoverInput(deployment="").text()) | event).encode()
        try:
            result = self._client("lambda", _OBSERVE_TIMEOUT_SECONDS).invoke(
                FunctionName=function, Payload=payload
            )
        except ClientError as error:
            if aws_error_code(error) == "ResourceNotFoundException":
                raise ObservationFailed(
                    f"the Lambda function {function} does not exist. {_UPDATE_FIRST}"
                ) from error
            raise
        response = json.loads(result["Payload"].read())
        if result.get("FunctionError"):
            _, message = parse_function_error(response)
            raise ObservationFailed(f"{function} failed ({message[:400]})")
        return dict(response)


def parse_revision(definition: Definition) -> Revision:
    """Collect what the containers of a task definition need, including its sidecars."""
    secrets: list[str] = []
    kms_variables = []
    for container in definition.containers:
        log_secrets = container.described.get("logConfiguration", {}).get("secretOptions", ())
        secrets += [*container.secrets.values(), *(secret["valueFrom"] for secret in log_secrets)]
        if login := container.described.get("repositoryCredentials"):
            secrets.append(login["credentialsParameter"])
        kms_variables += [
            key for key, text in container.environment.items() if _KMS_KEY.match(text)
        ]
    images = tuple(container.image for container in definition.containers)
    return Revision(definition.arn, images, tuple(secrets), tuple(kms_variables))
