"""The interface of the sandbox: a throwaway ECS service on which probes run deployments."""

from __future__ import annotations

from collections.abc import Set
from typing import Protocol

from quorumshift.probe.questions import Seen

HANDOVER = "POST_PRODUCTION_TRAFFIC_SHIFT"
"""The stage in which votes move: all traffic is on the new tasks."""
BACK = "back"
"""Any traffic shift of a rollback."""
GUARD = "guard"
"""The shift of the test traffic in a rollback, where our own hook holds it."""


class Sandbox(Protocol):
    """A service of one task behind a load balancer, with a hook and an alarm. No deployment is
    running when a probe begins or ends."""

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """Redeploy the same revision; return the deployment's ARN. ``held``: the stages (or
        :data:`BACK`, :data:`GUARD`) at which the hook stays pending. ``alarmed``: use the alarm."""

    def release(self) -> None:
        """Make the hook pass from now on."""

    def look(self, deployment: str) -> Seen:
        """Observe the deployment once."""

    def asked(self, moment: str) -> bool:
        """Whether the last deployment has invoked the hook at this stage."""

    def shows_details(self) -> bool:
        """Whether both the service and its last deployment show the details of the hook."""

    def tasks(self) -> Set[str]:
        """Return the ids of the tasks whose desired status is RUNNING."""

    def stop(self, deployment: str) -> bool:
        """Request a rollback of the deployment; return whether ECS accepted the request."""

    def protect(self, *, on: bool, new: bool = False) -> None:
        """Set or clear scale-in protection on the last deployment's old tasks, or the only ones.
        ``new``: on its new tasks instead. Raises ``ObservationFailed`` if ECS refuses."""

    def measure(self, *, bad: bool) -> bool:
        """Publish one value of the alarm's metric; return whether the alarm's state matches yet."""
