"""Every change that the guard can make. Decisions return these, and the executor does them.

The messages are in ``notifications``.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, ClassVar

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.progress import Deployment, HookResult
from quorumshift.domain.handover.steps import Step
from quorumshift.guard.model.journals import Journal
from quorumshift.guard.model.services import ServiceState
from quorumshift.guard.model.versions import Version


@dataclass(frozen=True, slots=True)
class Action:
    """``node``: the node or service that it is about. ``why``: its reason. Both are for the log."""

    name: ClassVar[str] = ""
    """What the log calls it. Empty: it is bookkeeping, and is logged only for debugging."""
    node: str = field(default="", kw_only=True)
    why: str = field(default="", kw_only=True)
    may_fail: bool = field(default=False, kw_only=True)
    """A refusal or an outage becomes its result, and is not raised."""


@dataclass(frozen=True, slots=True)
class Result:
    """How an action has ended, ``at`` this time. Each action says what its ``value`` is."""

    at: float
    value: Any = None
    error: Exception | None = None


@dataclass(frozen=True, slots=True)
class Overrule(Action):
    """An operator has overruled the guard. ``how``: the command or option. It is only logged."""

    name = "overrule"
    how: str


# The nodes


@dataclass(frozen=True, slots=True)
class TakeStep(Action):
    """Lock, release, drain or stop a node, or change the members. ``cluster``: the observation that
    it follows from. It is not tried after ``expires``."""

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
    """Have the members hash their data. Its value is the ``Comparison``."""

    cluster: ClusterObservation


@dataclass(frozen=True, slots=True)
class CheckNode(Action):
    """Run the team's checks on a new node. Its value is ``passed``, with what they have found."""

    name = "check"
    address: str
    deployment: Deployment
    passed: HookResult


@dataclass(frozen=True, slots=True)
class Bootstrap(Action):
    """Start the cluster if it has never run. With ``cluster``: report if all its members are lost.
    Its value says why there is no cluster."""

    cluster: ClusterObservation | None = None


@dataclass(frozen=True, slots=True)
class ForgetBootstrap(Action):
    """Let the next tasks start a new, empty cluster."""


@dataclass(frozen=True, slots=True)
class BootstrapChanged(Action):
    """One of these two has changed the bootstrap's record. It is only logged."""

    name = "bootstrap"


# The services


@dataclass(frozen=True, slots=True)
class RegisterVersion(Action):
    """Find or register an active revision that runs this version. Its value is the ARN."""

    version: Version


@dataclass(frozen=True, slots=True)
class RegisterUnpinned(Action):
    """The same for a copy of a pinned revision that has the team's tags again."""

    revision: str


@dataclass(frozen=True, slots=True)
class RegisterWithImage(Action):
    """The same for a copy of ``revision`` with the image of the revision ``image_of``."""

    revision: str
    image_of: str


@dataclass(frozen=True, slots=True)
class RegisterContents(Action):
    """The same for a successor of ``revision`` with these ``contents``, which may hold secrets."""

    revision: str
    contents: dict[str, Any] = field(repr=False)


Register = RegisterVersion | RegisterUnpinned | RegisterWithImage | RegisterContents


@dataclass(frozen=True, slots=True)
class Deploy(Action):
    """Start a deployment of the service ``node``. Its value is the ``Target``. ``if_full``: is done
    instead if ECS takes no further deployment."""

    name = "deploy"
    revision: str | Register
    parameters: Mapping[str, Any] = field(default_factory=dict)
    if_full: Abandon | None = None


@dataclass(frozen=True, slots=True)
class Abandon(Action):
    """Have ECS roll the deployment of the service ``node`` back, which keeps its old tasks. Its
    value says whether ECS does."""

    name = "roll back"
    otherwise: Deploy | None = None
    """Is done if ECS does not, and then gives the value."""
    no_newer_than: float | None = None
    """It does not count if ECS does it with a deployment that was created after this time."""


@dataclass(frozen=True, slots=True)
class Tag(Action):
    """Set tags of a service, and remove those with the keys ``without``."""

    service: ServiceState
    tags: Mapping[str, str] = field(default_factory=dict)
    without: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class FinishReplacement(Action):
    """Restore the desired count that ``replace`` has raised."""

    name = "finish replacement"
    cluster: ClusterObservation


# The executions


class Machine(StrEnum):
    """A state machine, by the name under which it is deployed."""

    DEPLOY = "deploy"
    REPAIR = "handover"


@dataclass(frozen=True, slots=True)
class StartExecution(Action):
    """Start the execution that follows the one named ``after``. Of several callers only one does.
    Its value is the name, which begins with ``kind``."""

    name = "start execution"
    machine: Machine
    after: str
    kind: str
    request: Mapping[str, object] = field(default_factory=dict)


@dataclass(frozen=True, slots=True)
class SaveSnapshot(Action):
    """Save the cluster's data as ``file`` within ``seconds``. Its value is the place and size."""

    name = "snapshot"
    file: str
    seconds: float


@dataclass(frozen=True, slots=True)
class DeleteSnapshot(Action):
    """Delete a daily snapshot."""

    name = "delete snapshot"
    location: str


@dataclass(frozen=True, slots=True)
class StopBuild(Action):
    """Stop the build of this execution (ARN). Its value is the build's id, if it still ran."""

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
    """Promise to observe ``at`` this time, unless another reconciler has promised it for later than
    ``after``. Its value says whether the turn is ours."""

    at: float
    after: float


@dataclass(frozen=True, slots=True)
class AddEvidence(Action):
    """Store a check, a question or an answer of a deployment."""

    deployment: str
    result: HookResult
