"""What can be deployed: task definition revisions, images, and builds of images."""

from __future__ import annotations

from typing import Any, Protocol

from quorumshift.domain.request.build import BuildStatus
from quorumshift.domain.request.request import Source


class TaskDefinitions(Protocol):
    """The revisions of the service's task definition."""

    def live(self) -> str:
        """ARN of the revision that serves now."""

    def resolve(self, name: str) -> str:
        """ARN for an ARN, ``family:revision``, ``current`` or ``previous``."""

    def is_active(self, task_definition: str) -> bool:
        """Whether ECS deploys this revision: it was not deregistered."""

    def newer_than(self, task_definition: str) -> list[str]:
        """ARNs of the active revisions that were registered later, newest first."""

    def serving_digest(self, live: str) -> str:
        """The digest that the tasks of the live revision run, if it names a tag; else empty."""

    def served_digest(self, task_definition: str) -> str:
        """The digest to go back to with this revision, which names a tag; empty: not known."""

    def contents(self, task_definition: str, image: str = "") -> dict[str, Any]:
        """This revision as it is registered; with ``image`` in place of the service's one."""

    def why_not_back(self, task_definition: str, digest: str = "") -> str:
        """Why this revision, with a ``digest`` that it served, must not serve again, as a sentence;
        empty: it may."""

    def why_self_promoting(self, task_definition: str) -> str:
        """Why the nodes of this revision would vote by themselves; empty: no sign of that."""

    def image(self, task_definition: str) -> str:
        """The image of the service's container in this revision."""

    def with_image(self, image: str, base: str = "") -> tuple[str, bool]:
        """ARN of a revision like ``base``, by default the live one, but with ``image``, and whether
        it is new."""


class ImageResolver(Protocol):
    """Container images."""

    def resolve(self, image: str) -> str:
        """``image`` with its digest in place of its tag. Raises ``InvalidRequest``."""

    def check(self, image: str) -> None:
        """Raises ``InvalidRequest`` if this image of a task definition may not be deployed."""

    def runs(self, image: str, digest: str) -> bool:
        """Whether a task whose task definition names ``image`` may run ``digest`` (empty: not
        known)."""

    def can_move(self, image: str) -> bool:
        """Whether a push can move the tag of this image."""


class Builds(Protocol):
    """Builds an image from a commit."""

    def start(self, source: Source, mark: str) -> str:
        """Start a build, or adopt the one with this ``mark``. Returns its id."""

    def describe(self, build: str) -> BuildStatus:
        """How the build stands."""

    def stop(self, mark: str) -> str | None:
        """Stop the build with this ``mark`` if it still runs. Returns its id."""
