"""The deployment engine, and the executions of the two state machines."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.progress import Alarm, Deployment, HookResult, TrafficStep
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.domain.recovery.rollback import ReverseHandovers

if TYPE_CHECKING:
    from quorumshift.domain.deployment.serving import Deployed


class DeploymentReader(Protocol):
    """Tells how deployments stand."""

    def describe(self, deployment: str) -> Deployment:
        """How this deployment stands. Raises ``MissingResource``."""

    def brief(self, deployment: str) -> Deployment:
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
    that execution's id (``domain.deployment.marks``)."""

    id: str
    execution: str


class DeploymentHistory(Protocol):
    """The deployments that our executions started."""

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last one that was started after ``since`` (ISO 8601)."""


class DeploymentRecords(Deployments, DeploymentHistory, Protocol):
    """Everything that an engine knows of its deployments."""

    def ended_well(self) -> Iterable[Deployed]:
        """The successful deployments of our executions, newest first."""


class TrafficPlan(Protocol):
    """Predicts how a deployment shifts the traffic."""

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """The steps of a ``deploymentConfig``. Raises ``InvalidRequest`` if there is none such."""

    def termination_minutes(self) -> int:
        """How long blue stays after the traffic has shifted."""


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


# Executions of the two state machines, `deploy` and `handover`.


RECONCILE = "reconcile-"
"""The name of a handover that belongs to no deployment begins with this."""


class Executions(Protocol):
    """Executions of ``deploy``, as the person who started one sees them."""

    def describe(self, arn: str) -> Execution:
        """One execution."""

    def place(self, arn: str) -> Position:
        """The state it is in."""

    def stop(self, arn: str, cause: str) -> None:
        """End the execution and nothing else. One that has ended is not an error."""


class Followers(Protocol):
    """Executions of ``deploy``, which follow the deployments that they started."""

    def seconds_since_end(self, mark: str) -> float | None:
        """How long ago the execution with this mark ended. ``None``: it still runs, or is not
        known."""


class Handovers(Protocol):
    """Executions of ``handover``, which move the votes. Two executions never work on the same
    deployment at once."""

    def start(self, deployment: str, hook: str, goal: Colour) -> bool:
        """Start one that moves the votes to ``goal`` and then answers the question ``hook``.

        The same call twice starts one execution; for blue another one, if the first has ended.
        Returns ``False`` when an execution for another question was started instead.
        """

    def resume(self, deployment: str, execution: str) -> bool:
        """Let an execution (its id) that somebody stopped continue where it stood. This works once.
        Returns whether it runs now."""

    def hand_back(self, deployment: str) -> None:
        """Move the votes back to blue, unless an execution already does."""

    def state(self, deployment: str) -> ReverseHandovers:
        """How far the votes are on their way back."""

    def succeeded(self, deployment: str, by: float) -> bool | None:
        """Whether this deployment's handover has found that blue may end. ``None``: it still runs,
        or was stopped after ``by`` (epoch seconds) and may be resumed."""

    def unanswered(self, deployment: str, by: float) -> str:
        """The question that this deployment's handover should have answered, if that handover
        failed and had ended ``by`` then (epoch seconds). Otherwise empty."""

    def reconcile(self, cause: str) -> str:
        """Start one between deployments, so that exactly the serving tasks vote.

        The same cause starts one execution, until that one has ended well. Returns its name, or
        empty when it was already started.
        """

    def running(self) -> tuple[str, ...]:
        """The names of all that run. One that was started seconds ago may be missing."""


# Messages to people.


# Time.
