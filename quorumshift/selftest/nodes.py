"""Changes the self-test's services and tasks, using the same ECS calls as any deployment tool."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code, aws_error_message
from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock
from quorumshift.selftest.observation import Version
from quorumshift.selftest.observer import parse_response_time
from quorumshift.selftest.program import Program

_REFUSAL_CODES = (
    "ClientException",
    "ConflictException",
    "InvalidParameterException",
    "UnsupportedFeatureException",
)
"""The errors that count as test results. Any other, such as an expired login, ends the test."""


class Lock(NamedTuple):
    """The result of a lock request: the expiry in epoch seconds, or the reason that ECS refused."""

    until: float = 0.0
    refusal: str = ""


class Nodes:
    """Controls the test's nodes, each of which is an ECS service with one task."""

    def __init__(self, ecs: EcsClient, cluster: str, program: Program, clock: Clock) -> None:
        self._ecs = ecs
        self._cluster = cluster
        self._program = program
        self._clock = clock

    def register_revision(self, service: str, version: Version, *, toggle: bool = False) -> str:
        """Register a revision that runs ``version``, and return its ARN. ``toggle`` adds a
        container whose health check alternates between passing and failing."""
        definition = self._program.build_task_definition(service, version, toggle=toggle)
        response = self._ecs.register_task_definition(**definition)
        return str(response["taskDefinition"]["taskDefinitionArn"])

    def deregister(self, revision: str) -> None:
        """Deregister a revision, as Terraform does with the one that it replaces."""
        self._ecs.deregister_task_definition(taskDefinition=revision)

    def deploy(
        self, services: Sequence[str], version: Version, *, toggle: bool = False
    ) -> list[str]:
        """Deploy ``version`` to all these services at once, and return the new revisions' ARNs."""
        revisions = [
            self.register_revision(service, version, toggle=toggle) for service in services
        ]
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
        """Remove a task's protection, and return the time of ECS's response.

        Raises ``ObservationFailed`` if ECS refuses, unless the task is already stopping.
        """
        response = self._ecs.update_task_protection(
            cluster=self._cluster, tasks=[task], protectionEnabled=False
        )
        for failure in response.get("failures", ()):
            if failure["reason"] != "TASK_STOPPING_OR_STOPPED":
                reason = failure["reason"]
                raise ObservationFailed(f"ECS refused to unlock a task: {reason}")
        return parse_response_time(response, self._clock)

    def count_locks(self, tasks: Sequence[str]) -> int:
        """Count how many of these tasks ECS reports as protected."""
        if not tasks:
            return 0
        response = self._ecs.get_task_protection(cluster=self._cluster, tasks=list(tasks))
        return sum(task["protectionEnabled"] for task in response["protectedTasks"])

    def find_new_deployment(self, service: str, earlier_arns: Sequence[str]) -> str:
        """Return the ARN of a running deployment that isn't in ``earlier_arns``, or an empty
        string."""
        return next(
            (arn for arn in self.list_running_deployments(service) if arn not in earlier_arns), ""
        )

    def list_running_deployments(self, service: str) -> list[str]:
        """List the ARNs of a service's deployments that are in progress."""
        response = self._ecs.list_service_deployments(
            cluster=self._cluster, service=service, status=["IN_PROGRESS"]
        )
        return [summary["serviceDeploymentArn"] for summary in response["serviceDeployments"]]

    def roll_back(self, deployment: str) -> str:
        """Request a rollback. Return why ECS refused, or an empty string if it accepted."""
        stop = self._ecs.stop_service_deployment
        return _catch_refusal(lambda: stop(serviceDeploymentArn=deployment, stopType="ROLLBACK"))

    def explain_rollback_failure(self, deployment: str) -> str:
        """Return why a rollback failed after ECS had accepted it, or empty if it hasn't failed."""
        response = self._ecs.describe_service_deployments(serviceDeploymentArns=[deployment])
        for details in response["serviceDeployments"]:
            if details["status"] == "ROLLBACK_FAILED":
                return f"ROLLBACK_FAILED ({details.get('statusReason') or 'no reason given'})"
        return ""

    def delete(self, service: str) -> str:
        """Force-delete a service. Return why ECS refused, or an empty string if it accepted."""
        delete = self._ecs.delete_service
        return _catch_refusal(lambda: delete(cluster=self._cluster, service=service, force=True))


def _catch_refusal(call: Callable[[], object]) -> str:
    """Make an ECS call. Return the error message if ECS refuses, or an empty string on success."""
    try:
        call()
    except ClientError as error:
        if aws_error_code(error) not in _REFUSAL_CODES:
            raise
        return aws_error_message(error).rstrip(".")
    return ""
