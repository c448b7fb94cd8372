"""The deployment engine, which replaces the blue tasks with green ones.

Who only reads asks for :class:`DeploymentReader`; only the function that starts deployments gets a
:class:`DeploymentStarter`. ``execution`` is always the id of the execution that started, or would
start, a deployment: the engine finds a deployment by it again.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from quorumshift.domain.rollout.rollout import Alarm, HookResult, Rollout


class DeploymentReader(Protocol):
    """Tells how deployments stand."""

    def describe(self, deployment: str) -> Rollout:
        """How this deployment stands. Raises ``MissingResource``."""

    def brief(self, deployment: str) -> Rollout:
        """The same without its stages and its traffic, which may cost the engine a call less."""

    def active(self) -> str | None:
        """The deployment that is running, whoever started it."""

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment that this execution started after ``since`` (ISO 8601), even if it has
        ended."""


class Deployments(DeploymentReader, Protocol):
    """Tells how deployments stand, and can stop them."""

    def stop(self, deployment: str) -> None:
        """Stop it and roll it back. A deployment that has ended is not an error."""


@dataclass(frozen=True, slots=True)
class StartedDeployment:
    """``adopted``: an earlier try of the same execution had already started it."""

    id: str
    adopted: bool


class DeploymentStarter(Protocol):
    """Starts deployments."""

    def start(
        self,
        task_definition: str,
        config: str,
        description: str,
        execution: str,
        since: str,
        *,
        replaces: str = "",
        ignore_alarms: bool = False,
        irreversible: bool = False,
        approve: tuple[str, ...] = (),
        was: str = "",
    ) -> StartedDeployment:
        """Start a deployment, or adopt the one that ``execution`` started after ``since``.

        ``task_definition``: ARN of the revision to deploy.
        ``config``: how traffic moves, by the engine's name for it.
        ``description``: a line for people.
        ``since``: ISO 8601.
        ``replaces``: ARN of the revision that serves now.
        ``ignore_alarms``: no alarm stops this deployment.
        ``irreversible``: the revision that serves cannot read what the new one stores.
        ``approve``: where it waits for a person.
        ``was``: the digest that serves now, if its revision names a tag; a rollback needs it.

        Raises ``DeploymentActive`` while another deployment runs, and ``DeploymentRefused``.
        """


@dataclass(frozen=True, slots=True)
class OwnDeployment:
    """A deployment that one of our executions started. ``execution``: twelve hex digits made from
    that execution's id (``domain.rollout.marks``)."""

    id: str
    execution: str


class DeploymentHistory(Protocol):
    """The deployments that our executions started."""

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last one that was started after ``since`` (ISO 8601)."""


class HookAnswers(Protocol):
    """Answers the question that the engine asks at one stage of a deployment."""

    def answer(self, deployment: str, question: str, succeeded: bool) -> None:
        """Say yes or no to ``question`` (its id). A question that already has an answer is not an
        error."""


class Evidence(Protocol):
    """What the hooks answered, and what they saw."""

    def write(self, deployment: str, check: HookResult) -> None:
        """Keep one answer."""

    def read(self, deployment: str) -> tuple[HookResult, ...]:
        """All answers, oldest first."""


class AlarmReader(Protocol):
    """The alarms that watch the deployments."""

    def describe(self) -> tuple[Alarm, ...]:
        """How each of them stands."""
