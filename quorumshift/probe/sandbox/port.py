"""The interface of the sandbox: a throwaway ECS service on which probes run deployments."""

from collections.abc import Set
from typing import Protocol

from quorumshift.probe.questions import SandboxState

HANDOVER = "POST_PRODUCTION_TRAFFIC_SHIFT"
"""The lifecycle stage in which a real handover runs, once the new tasks have all traffic."""
ROLLBACK_SHIFT = "back"
"""A pseudo-stage that matches any traffic shift during a rollback."""
ROLLBACK_TEST_SHIFT = "guard"
"""A pseudo-stage for a rollback's test traffic shift, where quorumshift's real hook pauses it."""


class Sandbox(Protocol):
    """A service of one task behind a load balancer, with a hook and an alarm. No deployment is
    running when a probe begins or ends."""

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """Deploy the original revision, and return the deployment's ARN.

        The lifecycle hook stays pending at the stages or pseudo-stages in ``held``. If ``alarmed``
        is set, the sandbox's alarm can roll the deployment back.
        """

    def deploy_fragile(self) -> str:
        """Deploy a revision that can start a task only while the current task is running, and
        return the deployment's ARN. From now on, no deployment waits before it stops the old task.
        """

    def stop_tasks(self) -> None:
        """Stop the current tasks, and wait until they have stopped. ECS tries to replace them."""

    def release_hook(self) -> None:
        """Make the lifecycle hook succeed from now on, so that a waiting deployment continues."""

    def observe(self, deployment: str) -> SandboxState:
        """Fetch the deployment's status, task counts and traffic share."""

    def was_hook_called(self, moment: str) -> bool:
        """Whether the last deployment has invoked the hook at ``moment``, a stage or
        pseudo-stage."""

    def shows_details(self) -> bool:
        """Whether ECS returns ``hookDetails`` for both the service and its last deployment."""

    def tasks(self) -> Set[str]:
        """Return the ARNs of the tasks whose desired status is RUNNING."""

    def stop(self, deployment: str) -> bool:
        """Request a rollback of the deployment; return whether ECS accepted the request."""

    def protect(self, *, on: bool, new: bool = False) -> None:
        """Turn scale-in protection on or off. Raises ``ObservationFailed`` if ECS refuses to turn
        it on.

        With ``new``, this applies to the last deployment's new tasks. Otherwise, it protects all
        current tasks, or unprotects those that predate the last deployment.
        """

    def publish_metric(self, *, bad: bool) -> bool:
        """Publish one value of the alarm's metric, above the threshold if ``bad``. Return whether
        the alarm's state matches that value yet."""
