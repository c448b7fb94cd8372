"""Reads the running service from ECS, the load balancer and the deployed ``Observe`` function."""

import json
import re
from collections.abc import Callable, Mapping
from functools import cached_property
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws import functions, listener_guard
from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.config import Configuration
from quorumshift.domain.cluster.state import parse_cluster_state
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
        return bool(self._service)

    def read_desired_count(self) -> int:
        return int(self._service.get("desiredCount", 0))

    def is_deployed_by_codedeploy(self) -> bool:
        return bool(self._service.get("deploymentController", {}).get("type") == "CODE_DEPLOY")

    def list_revisions(self) -> list[Revision]:
        return self._revisions

    def list_health_checks(self) -> list[HealthCheck]:
        """Return the current health checks of the blue and green target groups."""
        checks = []
        for group in (self._blue_group, self._green_group):
            port = group["HealthCheckPort"]
            if port == "traffic-port":
                port = self._configuration.service.port
            timeout = group["HealthCheckTimeoutSeconds"]
            checks.append(HealthCheck(int(port), group["HealthCheckPath"], timeout))
        return checks

    def read_target_states(self) -> dict[str, str]:
        """Return the state of every target in both target groups, such as ``healthy``, by
        address."""
        describe = self._client("elbv2").describe_target_health
        states = {}
        for group in (self._blue_group, self._green_group):
            health = describe(TargetGroupArn=group["TargetGroupArn"])
            for target in health["TargetHealthDescriptions"]:
                states[target["Target"]["Id"]] = target["TargetHealth"]["State"]
        return states

    def try_health_check(self, check: HealthCheck) -> dict[str, int]:
        """Have ``Observe`` send the check to every task, and return the status codes by address."""
        return dict(self._query_observe(TRY_HEALTH_CHECK, to_json(check)))

    def find_listener_refusal(self) -> str:
        """Return why the listeners can't be updated now, or an empty string if they can.

        An update resets their weights to blue, so it's refused while green serves traffic.
        ``first`` would relax the check for a stack that has never had it.
        """
        properties = {"Green": self._green_group["TargetGroupArn"]}
        return listener_guard.find_refusal(self._client("elbv2"), properties, first=False)

    def count_responding_nodes(self) -> int:
        nodes = parse_cluster_state(self._invoke_observe({})).cluster.nodes
        return sum(node.report is not None for node in nodes)

    @cached_property
    def _service(self) -> Json:
        """The ECS service's description, which is empty if the service doesn't exist."""
        try:
            services = self._client("ecs").describe_services(
                cluster=self._names.cluster, services=[self._names.service]
            )["services"]
        except ClientError as error:
            if aws_error_code(error) == "ClusterNotFoundException":
                return {}
            raise
        return next((service for service in services if service["status"] == "ACTIVE"), {})

    @cached_property
    def _revisions(self) -> list[Revision]:
        """The revisions that are serving or being deployed, and the rollback target."""
        arns = set(self._query_observe(REVISIONS_IN_USE, {}))
        # A deployment that has just started has no tasks yet.
        for kind in ("deployments", "taskSets"):
            arns.update(deployment["taskDefinition"] for deployment in self._service.get(kind, ()))
        describe = self._client("ecs").describe_task_definition
        return [
            parse_revision(describe(taskDefinition=arn)["taskDefinition"]) for arn in sorted(arns)
        ]

    @cached_property
    def _blue_group(self) -> Json:
        return self._describe_target_group(
            self._names.blue, self._configuration.adopt.blue_target_group
        )

    @cached_property
    def _green_group(self) -> Json:
        return self._describe_target_group(
            self._names.green, self._configuration.adopt.green_target_group
        )

    def _describe_target_group(self, name: str, adopted_arn: str) -> Json:
        """Describe the user's existing target group if one was adopted, or else ours by
        ``name``."""
        selector = {"TargetGroupArns": [adopted_arn]} if adopted_arn else {"Names": [name]}
        (group,) = self._client("elbv2").describe_target_groups(**selector)["TargetGroups"]
        return dict(group)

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
            _, message = functions.parse_function_error(response)
            raise ObservationFailed(f"{function} failed ({message[:400]})")
        return dict(response)


def parse_revision(definition: Mapping[str, Any]) -> Revision:
    """Collect what the containers of a task definition need, including its sidecars."""
    images, secrets, kms_variables = [], [], []
    for container in definition["containerDefinitions"]:
        images.append(container["image"])
        log_secrets = container.get("logConfiguration", {}).get("secretOptions", ())
        secrets += [secret["valueFrom"] for secret in (*container.get("secrets", ()), *log_secrets)]
        if login := container.get("repositoryCredentials"):
            secrets.append(login["credentialsParameter"])
        for variable in container.get("environment", ()):
            if _KMS_KEY.match(variable.get("value", "")):
                kms_variables.append(variable["name"])
    arn = definition["taskDefinitionArn"]
    return Revision(arn, tuple(images), tuple(secrets), tuple(kms_variables))
