"""A small service to try ECS's deployments with."""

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
    """A service of one task behind a load balancer, with a hook and an alarm. It is at rest when a
    probe begins, and when it ends."""

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """Start a deployment of the same again; its ARN. ``held``: the stages, :data:`BACK` or
        :data:`GUARD`, at which the hook asks for more time. ``alarmed``: with the alarm."""

    def release(self) -> None:
        """From now on the hook says yes."""

    def look(self, deployment: str) -> Seen:
        """How the deployment stands."""

    def asked(self, moment: str) -> bool:
        """Whether the hook of the last deployment was asked at this moment."""

    def shows_details(self) -> bool:
        """Whether both the service and its last deployment show the details of the hook."""

    def tasks(self) -> Set[str]:
        """The ids of those that should run."""

    def stop(self, deployment: str) -> bool:
        """Have it rolled back; whether ECS agrees."""

    def protect(self, *, on: bool, new: bool = False) -> None:
        """Protect the old tasks of the last deployment, or the only ones; or no longer. ``new``:
        its new tasks instead. Raises ``ObservationFailed`` if ECS does not protect them."""

    def measure(self, *, bad: bool) -> bool:
        """Send a measurement to the alarm; whether the alarm says the same by now."""
