"""What can be deployed: task definition revisions, images, and builds of images."""

from __future__ import annotations

from typing import Protocol

from quorumshift.domain.request.build import BuildStatus
from quorumshift.domain.request.request import Source


class TaskDefinitions(Protocol):
    """The revisions of the service's task definition."""

    def live(self) -> str:
        """ARN of the revision that serves now."""

    def resolve(self, name: str) -> str:
        """ARN for an ARN, ``family:revision``, ``current`` or ``previous``."""

    def why_not_back(self, task_definition: str) -> str:
        """Why this revision must not serve again, as a sentence; empty: it may."""

    def why_self_promoting(self, task_definition: str) -> str:
        """Why the nodes of this revision would vote by themselves; empty: no sign of that."""

    def image(self, task_definition: str) -> str:
        """The image of the service's container in this revision."""

    def with_image(self, image: str) -> tuple[str, bool]:
        """ARN of a revision like the live one but with ``image``, and whether it is new."""


class ImageResolver(Protocol):
    """Container images."""

    def resolve(self, image: str) -> str:
        """``image`` with its digest in place of its tag. Raises ``InvalidRequest``."""

    def check(self, image: str) -> None:
        """Raises ``InvalidRequest`` if this image of a task definition may not be deployed."""

    def runs(self, image: str, digest: str) -> bool:
        """Whether a task whose task definition names ``image`` may run ``digest`` (empty: not
        known)."""


class Builds(Protocol):
    """Builds an image from a commit."""

    def start(self, source: Source, mark: str) -> str:
        """Start a build, or adopt the one with this ``mark``. Returns its id."""

    def describe(self, build: str) -> BuildStatus:
        """How the build stands."""

    def stop(self, mark: str) -> str | None:
        """Stop the build with this ``mark`` if it still runs. Returns its id."""
