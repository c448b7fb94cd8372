"""Ports to the deployment engine, and to the executions of the two state machines."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from quorumshift.domain.last_execution import LastExecution

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import Colour
    from quorumshift.domain.deployment.metadata import DeploymentMetadata
    from quorumshift.domain.deployment.progress import Alarm, Deployment, HookResult, TrafficStep
    from quorumshift.domain.deployment.serving import Deployed
    from quorumshift.domain.last_execution import LastExecution
    from quorumshift.domain.messages.execution import Execution, Position
    from quorumshift.domain.recovery.rollback import ReverseHandovers
    from quorumshift.domain.request.request import Request
    from quorumshift.guard.model.services import ServiceTasks

RECONCILE = "reconcile-"
"""The name of a handover that belongs to no deployment begins with this."""


class DeploymentReader(Protocol):
    """Reads deployments."""

    def describe(self, deployment: str) -> Deployment:
        """Read one deployment. Raises ``MissingResource``."""

    def brief(self, deployment: str) -> Deployment:
        """Like :meth:`describe`, without stages and traffic, which may save an API call."""

    def active(self) -> str | None:
        """The deployment that is running, whoever started it."""

    def of_execution(self, execution: str, since: str) -> str | None:
        """The deployment that this execution started after ``since`` (ISO 8601), even if it has
        ended."""


@dataclass(frozen=True, slots=True)
class OwnDeployment:
    """A deployment that one of our executions started. ``execution``: twelve hex digits made from
    that execution's id (``domain.deployment.marks``)."""

    id: str
    execution: str


class Deployments(DeploymentReader, Protocol):
    """Reads and stops deployments, and lists those that our executions started."""

    def stop(self, deployment: str) -> None:
        """Stop a deployment and roll it back. One that has ended is not an error."""

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last deployment that one of our executions started after ``since`` (ISO 8601)."""

    def ended_well(self) -> Iterable[Deployed]:
        """The successful deployments of our executions, newest first."""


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
        mark: DeploymentMetadata,
        since: str,
        *,
        ignore_alarms: bool = False,
    ) -> StartedDeployment:
        """Start a deployment, or adopt the one that the mark's execution started after ``since``.

        ``task_definition``: ARN of the revision to deploy.
        ``config``: how traffic shifts, by the engine's name for it.
        ``description``: a line for the operator.
        ``since``: ISO 8601.
        ``ignore_alarms``: no alarm stops this deployment.

        Raises ``DeploymentActive`` while another deployment runs, and ``DeploymentRefused``.
        """


class TrafficPlan(Protocol):
    """Predicts how a deployment shifts the traffic."""

    def steps(self, config: str) -> tuple[TrafficStep, ...]:
        """The steps of a ``deploymentConfig``. Raises ``InvalidRequest`` if it is unknown."""

    def termination_minutes(self) -> int:
        """How long blue stays after the traffic has shifted."""


@dataclass(frozen=True, slots=True)
class Hold:
    """A rolling deployment that gets no further node until somebody acts. Its votes stay locked.

    ``deployment``: its id.
    ``cause``: why it is held.
    ``ways``: what ends the hold, as a clause.
    ``before``: ARN of the revision that a rollback deploys.
    ``irreversible``: that revision cannot read what the new one stores.
    ``frozen``: only a freeze holds it.
    """

    deployment: str
    cause: str
    ways: str
    before: str
    irreversible: bool = False
    frozen: bool = False
    twins: str = ""
    """Why it must not go on: nodes run twice."""

    @property
    def sentence(self) -> str:
        """Why it is held, and what to do."""
        return f"deployment {self.deployment} is held: {self.cause}. Next: {self.ways}"


class NodeByNode(Protocol):
    """What commands read of services that are deployed one node at a time. A request is for the
    first service."""

    def hold(self) -> Hold | None:
        """The deployment that is held now."""

    def accept_cluster(self) -> None:
        """Have the next healthy cluster that answers taken for the guarded one."""

    def execution_of(self, hold: Hold) -> Execution | None:
        """The execution that has left it."""

    def previous(self) -> str:
        """ARN of the revision from before the held deployment, or else before the last one that
        changed anything. It is the live one if that changed only other services. Raises
        ``InvalidRequest``."""

    def repairs(self, request: Request) -> bool:
        """Whether this deployment needs no healthy cluster: it goes back, or replaces a version
        that has failed just after its deployment."""

    def is_deploying(self) -> bool:
        """Whether ECS has outdated tasks to replace."""

    def given_up_since(self, at: float) -> str:
        """Why ECS has given up a deployment since then (epoch seconds); empty: it has not."""

    def services(self) -> tuple[ServiceTasks, ...]:
        """Each service with its tasks."""

    def serving(self, healthy: Collection[str] | None = None) -> tuple[str, str]:
        """A revision (ARN) that healthy tasks run, or empty, and a sentence with all their
        versions. ``healthy``: the tasks of the healthy nodes; ``None``: ECS's word counts."""

    def risks(self) -> list[str]:
        """What in the services' settings would spoil the next deployment, with the fix."""

    def unguarded(self) -> str:
        """What ECS would do at the next deployment if nothing were locked, in words."""

    def refusals(self, request: Request, revision: str, image: str) -> list[str]:
        """Why ECS could not deploy this revision (ARN) one node at a time. ``image``: replaces its
        own, unless it is empty."""

    def others(self, request: Request, revision: str, *, same: bool) -> str:
        """What the other services get, in words; empty: there are none. ``revision``: ARN of what
        is deployed or copied. ``same``: the first service keeps its revision."""


class ExecutionSequence(Protocol):
    """The executions of one state machine."""

    def last(self, status: str = "") -> LastExecution:
        """The newest execution, or the newest with this status."""

    def last_of(self, kind: str, since: float) -> LastExecution:
        """The newest execution whose name begins with ``kind``, among those that have not ended
        before ``since``."""

    def find(self, is_it: Callable[[str], bool]) -> LastExecution:
        """The execution whose ARN passes the test, among the newest hundred."""

    def start_after(self, last: str, kind: str, given: str) -> str:
        """Start the execution that follows the one named ``last``, unless another caller has.
        Returns its name, which begins with ``kind``. ``given``: its input."""


class HookAnswers(Protocol):
    """Sends the results of hooks to the engine."""

    def answer(self, deployment: str, invocation: str, succeeded: bool) -> None:
        """Pass or fail a hook invocation. One that has a result already is not an error."""


class Evidence(Protocol):
    """The log of the hooks' results and observations."""

    def write(self, deployment: str, check: HookResult) -> None:
        """Log one result."""

    def read(self, deployment: str) -> tuple[HookResult, ...]:
        """All results, oldest first."""


class AlarmReader(Protocol):
    """The alarms that watch the deployments."""

    def describe(self) -> tuple[Alarm, ...]:
        """Read the state of each alarm."""


class Executions(Protocol):
    """Executions of ``deploy``, as a command reads and stops them."""

    def describe(self, arn: str) -> Execution:
        """Describe one execution."""

    def place(self, arn: str) -> Position:
        """The execution's current state."""

    def stop(self, arn: str, cause: str) -> None:
        """Stop the execution and nothing else. One that has ended is not an error."""


class Followers(Protocol):
    """Executions of ``deploy``, which follow the deployments that they started."""

    def seconds_since_end(self, mark: str) -> float | None:
        """How long ago the execution with this mark ended. ``None``: it still runs, or is not
        known."""


class Handovers(Protocol):
    """Executions of ``handover``, which move the votes. Two executions never work on the same
    deployment at once."""

    def start(self, deployment: str, hook: str, goal: Colour) -> bool:
        """Start a handover to ``goal``, which then completes the invocation ``hook``.

        The same call twice starts one execution; for blue another one, if the first has ended.
        Returns ``False`` when an execution for another invocation was started instead.
        """

    def resume(self, deployment: str, execution: str) -> bool:
        """Let an execution (its id) that somebody stopped continue from there. This works once.
        Returns whether it runs now."""

    def hand_back(self, deployment: str) -> None:
        """Move the votes back to blue, unless an execution already does."""

    def state(self, deployment: str) -> ReverseHandovers:
        """The state of the reverse handover."""

    def succeeded(self, deployment: str, by: float) -> bool | None:
        """Whether this deployment's handover has found that blue may stop. ``None``: it still runs,
        or was stopped after ``by`` (epoch seconds) and may be resumed."""

    def unanswered(self, deployment: str, by: float) -> str:
        """The hook invocation that this deployment's handover should have completed, if the
        handover had failed ``by`` then (epoch seconds). Otherwise empty."""

    def reconcile(self, cause: str) -> str:
        """Start a handover between deployments, so that exactly the serving tasks vote.

        The same cause starts one execution, until that one has succeeded. Returns its name, or
        empty when it was already started.
        """

    def running(self) -> tuple[str, ...]:
        """The names of all running handovers. One that was started seconds ago may be missing."""
