"""Changes the sandbox's services and tasks, with the plain calls of ECS that any tool makes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, NamedTuple

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message
from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock
from quorumshift.selftest.observation import Version
from quorumshift.selftest.observer import answered_at
from quorumshift.selftest.program import Program

_ANSWERS = (
    "ClientException",
    "ConflictException",
    "InvalidParameterException",
    "UnsupportedFeatureException",
)
"""The errors that say how ECS behaves. Any other, such as an expired login, ends the test."""


class Lock(NamedTuple):
    """When a lock ends, in epoch seconds; or why ECS has refused it."""

    until: float = 0.0
    refusal: str = ""


class Nodes:
    """The services of one cluster."""

    def __init__(self, ecs: Any, cluster: str, program: Program, clock: Clock) -> None:
        self._ecs = ecs
        self._cluster = cluster
        self._program = program
        self._clock = clock

    def register(self, service: str, version: Version, *, toggle: bool = False) -> str:
        """Register a revision, and return its ARN."""
        definition = self._program.definition(service, version, toggle=toggle)
        response = self._ecs.register_task_definition(**definition)
        return str(response["taskDefinition"]["taskDefinitionArn"])

    def deregister(self, revision: str) -> None:
        """Deregister a revision, as Terraform does with the one that it replaces."""
        self._ecs.deregister_task_definition(taskDefinition=revision)

    def deploy(
        self, services: Sequence[str], version: Version, *, toggle: bool = False
    ) -> list[str]:
        """Update all these services at once, and return their new revisions."""
        revisions = [self.register(service, version, toggle=toggle) for service in services]
        for service, arn in zip(services, revisions, strict=True):
            self._ecs.update_service(cluster=self._cluster, service=service, taskDefinition=arn)
        return revisions

    def lock(self, task: str, minutes: int) -> Lock:
        """Protect a task, or renew its protection."""
        response = self._ecs.update_task_protection(
            cluster=self._cluster, tasks=[task], protectionEnabled=True, expiresInMinutes=minutes
        )
        if failures := response.get("failures"):
            return Lock(refusal=failures[0]["reason"])
        return Lock(until=response["protectedTasks"][0]["expirationDate"].timestamp())

    def release(self, task: str) -> float:
        """End a task's protection, and return when. Raises ``ObservationFailed``."""
        response = self._ecs.update_task_protection(
            cluster=self._cluster, tasks=[task], protectionEnabled=False
        )
        for failure in response.get("failures", ()):
            if failure["reason"] != "TASK_STOPPING_OR_STOPPED":
                why = failure["reason"]
                raise ObservationFailed(f"ECS refused to unlock a task: {why}")
        return answered_at(response, self._clock)

    def count_locks(self, tasks: Sequence[str]) -> int:
        """Count those of the tasks that ECS calls protected."""
        if not tasks:
            return 0
        response = self._ecs.get_task_protection(cluster=self._cluster, tasks=list(tasks))
        return sum(task["protectionEnabled"] for task in response["protectedTasks"])

    def deployment_since(self, service: str, earlier: Sequence[str]) -> str:
        """Return a running service deployment that is not among ``earlier``; empty: none."""
        return next((arn for arn in self.running_deployments(service) if arn not in earlier), "")

    def running_deployments(self, service: str) -> list[str]:
        """List the ARNs of a service's deployments that are in progress."""
        response = self._ecs.list_service_deployments(
            cluster=self._cluster, service=service, status=["IN_PROGRESS"]
        )
        return [listed["serviceDeploymentArn"] for listed in response["serviceDeployments"]]

    def roll_back(self, deployment: str) -> str:
        """Have ECS roll a deployment back. Returns why it refuses; empty: it does not."""
        stop = self._ecs.stop_service_deployment
        return _refusal(lambda: stop(serviceDeploymentArn=deployment, stopType="ROLLBACK"))

    def rollback_failure(self, deployment: str) -> str:
        """Return why a rollback failed after ECS had accepted it, or empty if it hasn't failed."""
        response = self._ecs.describe_service_deployments(serviceDeploymentArns=[deployment])
        for described in response["serviceDeployments"]:
            if described["status"] == "ROLLBACK_FAILED":
                return f"ROLLBACK_FAILED ({described.get('statusReason') or 'no reason given'})"
        return ""

    def delete(self, service: str) -> str:
        """Delete a service. Returns why ECS refuses; empty: it does not."""
        delete = self._ecs.delete_service
        return _refusal(lambda: delete(cluster=self._cluster, service=service, force=True))


def _refusal(call: Callable[[], object]) -> str:
    try:
        call()
    except ClientError as error:
        if aws_error_code(error) not in _ANSWERS:
            raise
        return aws_error_message(error).rstrip(".")
    return ""
