"""Interfaces to the deployment engine, and to the ``deploy`` and ``handover`` state machines."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import TYPE_CHECKING, Protocol

from quorumshift.domain.last_execution import LastExecution

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import Colour
    from quorumshift.domain.deployment.metadata import DeploymentMetadata
    from quorumshift.domain.deployment.progress import (
        Alarm,
        Deployment,
        HookResult,
        TargetGroups,
        TrafficStep,
    )
    from quorumshift.domain.deployment.rollback import ReverseHandovers
    from quorumshift.domain.deployment.serving import SuccessfulDeployment
    from quorumshift.domain.last_execution import LastExecution
    from quorumshift.domain.messages.execution import Execution, Position

RECONCILE = "reconcile-"
"""The name of a handover that belongs to no deployment begins with this."""


class DeploymentReader(Protocol):
    """Reads deployments."""

    def describe(self, deployment: str) -> Deployment:
        """Read one deployment. Raises ``MissingResource``."""

    def describe_briefly(self, deployment: str) -> Deployment:
        """Like :meth:`describe`, without stages and traffic, which may save an API call."""

    def active(self) -> str | None:
        """Return the ID of the running deployment, if any, whoever started it."""

    def find_by_execution(self, execution: str, since: str) -> str | None:
        """The deployment that this execution started after ``since`` (ISO 8601), even if it has
        ended."""


@dataclass(frozen=True, slots=True)
class OwnDeployment:
    """A deployment that one of our executions started. ``execution`` is a hash of that execution's
    ID, as twelve hex digits (``domain.deployment.metadata``)."""

    id: str
    execution: str


class Deployments(DeploymentReader, Protocol):
    """Reads and stops deployments, and lists those that our executions started."""

    def stop(self, deployment: str) -> None:
        """Stop a deployment and roll it back. One that has ended is not an error."""

    def newest_of_ours(self, since: str) -> OwnDeployment | None:
        """The last deployment that one of our executions started after ``since`` (ISO 8601)."""

    def list_successful(self) -> Iterable[SuccessfulDeployment]:
        """The successful deployments of our executions, newest first."""


@dataclass(frozen=True, slots=True)
class StartedDeployment:
    """A deployment's ID. ``adopted`` means that an earlier attempt of the same execution started
    it."""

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
        """Start a deployment, or reuse the one that the same execution started after ``since``.

        ``task_definition``: ARN of the revision to deploy.
        ``config``: how traffic shifts, by the engine's name for it.
        ``description``: a line for the operator.
        ``mark``: the metadata to store with the deployment, which identifies the execution.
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


class ExecutionSequence(Protocol):
    """The executions of one state machine."""

    def last(self, status: str = "") -> LastExecution:
        """The execution that started last, of all or of those with this status."""

    def last_of(self, kind: str, since: float) -> LastExecution:
        """The newest execution whose name begins with ``kind``, among those that have not ended
        before ``since``."""

    def find(self, matches_arn: Callable[[str], bool]) -> LastExecution:
        """The execution whose ARN passes the test, among the newest hundred."""

    def start_after(self, last: str, kind: str, execution_input: str) -> str:
        """Start the successor of the execution named ``last``. Return its name, which begins
        with ``kind``, or an empty string if that name is taken."""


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


class TargetGroupReader(Protocol):
    """Finds out where the two versions of a blue/green deployment run."""

    def read_target_groups(self, deployment: str) -> TargetGroups:
        """Read each version's target group. The engine may not have chosen them yet.

        Raises ``Transient``.
        """


class Executions(Protocol):
    """Executions of ``deploy``, as a command reads and stops them."""

    def describe(self, arn: str) -> Execution:
        """Describe one execution."""

    def read_position(self, arn: str) -> Position:
        """Read the execution's current state and its latest data."""

    def stop(self, arn: str, cause: str) -> None:
        """Stop the execution, but not its deployment. It's not an error if it has already ended."""


class Followers(Protocol):
    """Executions of ``deploy``, which follow the deployments that they started."""

    def seconds_since_end(self, mark: str) -> float | None:
        """Return the seconds since the execution whose ID hashes to ``mark`` ended, or ``None`` if
        it's running or unknown."""


class Handovers(Protocol):
    """Executions of ``handover``, which move the votes. Two executions never work on the same
    deployment at once."""

    def start(self, deployment: str, hook: str, goal: Colour) -> bool:
        """Start a handover to ``goal``, which then completes the ``hook`` invocation.

        Repeating the call starts no second execution, unless ``goal`` is blue and the first has
        ended. Returns ``False`` if an execution was already started for another invocation.
        """

    def resume(self, deployment: str, execution: str) -> bool:
        """Let an execution (its id) that somebody stopped continue from there. This works once.
        Returns whether it runs now."""

    def hand_back(self, deployment: str) -> None:
        """Move the votes back to blue, unless an execution already does."""

    def state(self, deployment: str) -> ReverseHandovers:
        """Report whether any of the deployment's handovers is running, how many reverse handovers
        have ended, and the last one's outcome."""

    def succeeded(self, deployment: str, by: float) -> bool | None:
        """Whether the deployment's handover succeeded, so that blue may stop. Return ``None`` if
        it's running, or was stopped after ``by`` (epoch seconds) and may be resumed."""

    def find_unanswered_hook(self, deployment: str, by: float) -> str:
        """Return the hook invocation left incomplete by a handover that failed no later than ``by``
        (epoch seconds), or an empty string."""

    def reconcile(self, cause: str) -> str:
        """Start a handover between deployments, so that exactly the serving tasks vote.

        The same cause starts one execution, until that one has succeeded. Returns its name, or
        empty when it was already started.

        ``cause`` is a hash of the cluster's state.
        """

    def running(self) -> tuple[str, ...]:
        """The names of all running handovers. One that was started seconds ago may be missing."""
