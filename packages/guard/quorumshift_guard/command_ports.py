"""The interface through which CLI commands read a guard. ``commands.py`` implements it."""

from collections.abc import Collection
from typing import TYPE_CHECKING, Protocol

from quorumshift.ports.guard import Guard

if TYPE_CHECKING:
    from quorumshift.domain.request.request import Request
    from quorumshift_guard.model.services import ServiceTasks


class RollingServices(Guard, Protocol):
    """The commands' view of services that use rolling deployments. If each node has its own
    service, a ``Request`` describes the first service."""

    def accept_cluster(self) -> None:
        """Make the guard accept the next healthy cluster that responds as the cluster that it
        guards."""

    def previous(self) -> str:
        """Return the ARN of the revision from before the held deployment, or else from before the
        last deployment that changed anything.

        If that deployment changed only other services, this is the live revision. Raises
        ``InvalidRequest``.
        """

    def is_repair(self, request: Request) -> bool:
        """Whether the request may run on an unhealthy cluster, because it rolls back or replaces a
        version that failed just after its deployment."""

    def given_up_since(self, at: float) -> str:
        """Explain why ECS abandoned a deployment after ``at`` (epoch seconds), or return an empty
        string."""

    def services(self) -> tuple[ServiceTasks, ...]:
        """Each service with its tasks."""

    def serving(self, healthy: Collection[str] | None = None) -> tuple[str, str]:
        """Return the ARN of a revision that healthy tasks run (or an empty string), and a sentence
        that lists their versions. ``healthy`` identifies those tasks, and defaults to ECS's view.
        """

    def risks(self) -> list[str]:
        """Describe each service setting that would disrupt the next deployment, with its fix."""

    def unguarded(self) -> str:
        """Describe what ECS would do in the next deployment if no task were locked."""

    def refusals(self, request: Request, revision: str, image: str) -> list[str]:
        """List the reasons why ECS couldn't deploy this revision (ARN) one node at a time. A
        non-empty ``image`` overrides the revision's image."""

    def describe_other_services(self, request: Request, revision: str, *, same: bool) -> str:
        """Describe what the request deploys to the other services, or return an empty string if
        there are none.

        ``revision`` is the ARN to deploy or copy. ``same`` means that the first service keeps its
        revision.
        """
