"""Every change that the guard can make. Decisions return actions, and the executor performs them.

The actions that send a message are in ``notifications``.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, ClassVar

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.progress import Deployment, HookResult
from quorumshift.domain.handover.steps import Step
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.model.versions import Version


@dataclass(frozen=True, slots=True)
class Action:
    """The base class of all actions. ``node`` (the affected node or service) and ``why`` are
    logged."""

    name: ClassVar[str] = ""
    """The action's name in the log. Unnamed actions are bookkeeping, and only logged for
    debugging."""
    node: str = field(default="", kw_only=True)
    why: str = field(default="", kw_only=True)
    may_fail: bool = field(default=False, kw_only=True)
    """Whether a refusal or an outage is returned in ``Result.error`` instead of being raised."""


@dataclass(frozen=True, slots=True)
class Result:
    """The result of an action that ended ``at`` this time. ``value`` is what the action returns."""

    at: float
    value: Any = None
    error: Exception | None = None


@dataclass(frozen=True, slots=True)
class Overrule(Action):
    """Log that an operator has overruled the guard. ``how`` is the command or option used."""

    name = "overrule"
    how: str


# The nodes


@dataclass(frozen=True, slots=True)
class TakeStep(Action):
    """Lock, release, drain or stop a node, or change the membership.

    The step is based on the ``cluster`` observation, so it isn't attempted after ``expires``.
    """

    name = "step"
    step: Step
    cluster: ClusterObservation
    expires: float


@dataclass(frozen=True, slots=True)
class RenewLocks(Action):
    """Protect these tasks for longer."""

    name = "renew"
    tasks: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class ReleaseLocks(Action):
    """Release these tasks for the operator, whatever the rules say."""

    name = "unlock"
    tasks: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class CompareCopies(Action):
    """Have the members hash their data, and return the ``Comparison``."""

    cluster: ClusterObservation


@dataclass(frozen=True, slots=True)
class CheckNode(Action):
    """Run the team's checks on a new node, and return ``passed`` updated with their findings."""

    name = "check"
    address: str
    deployment: Deployment
    passed: HookResult


@dataclass(frozen=True, slots=True)
class Bootstrap(Action):
    """Start the cluster if it has never run or, given ``cluster``, report the loss of all its
    members. Returns the reason if there is no cluster."""

    cluster: ClusterObservation | None = None


@dataclass(frozen=True, slots=True)
class ForgetBootstrap(Action):
    """Let the next tasks start a new, empty cluster."""


@dataclass(frozen=True, slots=True)
class BootstrapChanged(Action):
    """Log that ``Bootstrap`` or ``ForgetBootstrap`` has changed the bootstrap record."""

    name = "bootstrap"


# The services


@dataclass(frozen=True, slots=True)
class RegisterVersion(Action):
    """Find or register an active revision that runs this version, and return its ARN."""

    version: Version


@dataclass(frozen=True, slots=True)
class RegisterUnpinned(Action):
    """Find or register a copy of a pinned revision that uses the team's image tags again."""

    revision: str


@dataclass(frozen=True, slots=True)
class RegisterWithImage(Action):
    """Find or register a copy of ``revision`` that has the image of revision ``image_of``."""

    revision: str
    image_of: str


@dataclass(frozen=True, slots=True)
class RegisterContents(Action):
    """Find or register a successor of ``revision`` with ``contents``, which may hold secrets."""

    revision: str
    contents: dict[str, Any] = field(repr=False)


Register = RegisterVersion | RegisterUnpinned | RegisterWithImage | RegisterContents


@dataclass(frozen=True, slots=True)
class Deploy(Action):
    """Start a deployment of the service named ``node``, and return its ``EcsDeploymentRef``.

    If ECS accepts no more deployments for the service, ``if_full`` is performed instead.
    """

    name = "deploy"
    revision: str | Register
    parameters: Mapping[str, Any] = field(default_factory=dict)
    if_full: Abandon | None = None
    replaces: str = ""
    """The primary revision, if known. Another revision is deployed without ``forceNewDeployment``,
    so that ECS ignores a duplicate of this action."""


@dataclass(frozen=True, slots=True)
class Abandon(Action):
    """Ask ECS to roll back the service named ``node``, which keeps its old tasks running. Returns
    whether ECS did so."""

    name = "roll back"
    otherwise: Deploy | None = None
    """The action to perform, and whose value to return, if ECS doesn't roll back."""
    no_newer_than: float | None = None
    """The rollback doesn't count if ECS uses a deployment that was created after this time."""


@dataclass(frozen=True, slots=True)
class Tag(Action):
    """Set ``tags`` on a service, and remove the tags whose keys are in ``without``."""

    service: ServiceState
    tags: Mapping[str, str] = field(default_factory=dict)
    without: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FinishReplacement(Action):
    """Reset the desired count that ``replace`` has raised."""

    name = "finish replacement"
    cluster: ClusterObservation


# The executions


class Machine(StrEnum):
    """A state machine, by the name under which it is deployed."""

    DEPLOY = "deploy"
    REPAIR = "handover"


@dataclass(frozen=True, slots=True)
class StartExecution(Action):
    """Start the execution that follows the one named ``after``, and return its name, which begins
    with ``kind``. Concurrent callers start only one execution. The result is an empty string if the
    name is taken."""

    name = "start execution"
    machine: Machine
    after: str
    kind: str
    request: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SaveSnapshot(Action):
    """Save the cluster's data as ``file`` within ``seconds``. Returns the location and size."""

    name = "snapshot"
    file: str
    seconds: float


@dataclass(frozen=True, slots=True)
class StopBuild(Action):
    """Stop the build of this execution (an ARN). Returns the build's ID if it was running."""

    name = "stop build"
    execution: str


# The table


@dataclass(frozen=True, slots=True)
class Append(Action):
    """Add the newest value to a journal."""

    journal: Journal
    value: object


@dataclass(frozen=True, slots=True)
class Rewrite(Action):
    """Replace all values of a journal."""

    journal: Journal
    values: tuple[object, ...]


@dataclass(frozen=True, slots=True)
class ClaimTurn(Action):
    """Claim the job of observing the cluster ``at`` this time, and return whether that succeeded.

    The claim fails if another reconciler is already going to observe later than ``after``.
    """

    at: float
    after: float


@dataclass(frozen=True, slots=True)
class AddEvidence(Action):
    """Store a deployment's check result, approval request or approval response."""

    deployment: str
    result: HookResult
