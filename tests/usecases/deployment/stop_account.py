"""Provides a fake execution and deployment for the tests of ``quorumshift stop``."""

from collections.abc import Callable
from dataclasses import dataclass, field, replace
from types import SimpleNamespace
from typing import Any

from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStatus,
)
from quorumshift.domain.deployment.stop_records import StopRequest
from quorumshift.domain.messages.execution import Execution, Position
from quorumshift.usecases.deployment.deployment_stopper import (
    DeploymentStopper,
    StopResult,
)
from tests.domain.strategies import fleet

ARN = "arn:aws:states:r:1:execution:app-deploy:one"
RUNNING = Execution(ARN, "one", "RUNNING", 1000.7, None, {}, "", "")
STOP_REQUEST = StopRequest("ada", "the menu: empty")
FAILED = replace(RUNNING, status="FAILED", stopped=1010.0)


@dataclass
class Account:
    """A fake account with one execution and its deployment (``rollout``). Times are in seconds.

    ``state``: the state machine's current state.
    ``creates_at``: when the deployment appears.
    ``moves_to``: the state that the execution has reached by the time it's stopped.
    ``fails_at``: when the execution fails.
    ``leaves_at``: when the execution gives up creating the deployment, but keeps running.
    ``cause``: the reason that was passed when the execution was stopped.
    ``old_voters``: the blue nodes that still vote.
    ``data``: the rest of the execution's data.
    ``done``: what was stopped, in order: ``"execution"`` or a deployment ID.
    """

    execution: Execution = RUNNING
    state: str = "VerifyRaft"
    rollout: Deployment | None = None
    creates_at: float | None = None
    moves_to: str = ""
    fails_at: float | None = None
    leaves_at: float | None = None
    cause: str = ""
    old_voters: tuple[str, ...] = ()
    data: dict[str, Any] = field(default_factory=dict)
    time: float = 0.0
    done: list[str] = field(default_factory=list)

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds
        if self.fails_at is not None and self.time >= self.fails_at:
            self.execution, self.state = FAILED, "Failed"
        if self.leaves_at is not None and self.time >= self.leaves_at:
            self.state = "NotifyFailed"

    def describe(self, arn: str) -> Execution:
        return self.execution

    def place(self, arn: str) -> Position:
        created = self.rollout is not None and self.state != "CreateDeployment"
        document: dict[str, Any] = {"deployment": {"id": "d-1"}} if created else {}
        return Position(self.state, document | self.data)

    def stop_execution(self, arn: str, cause: str) -> None:
        self.done.append("execution")
        self.cause = cause
        self.execution = replace(self.execution, status="ABORTED")
        self.state = self.moves_to or self.state

    def find_by_execution(self, execution: str, since: str) -> str | None:
        assert since == "1970-01-01T00:16:40+00:00"
        if self.creates_at is not None and self.time >= self.creates_at:
            self.rollout = Deployment("d-1", DeploymentStatus.RUNNING)
        return self.rollout.id if self.rollout else None

    def describe_deployment(self, deployment: str) -> Deployment:
        assert self.rollout is not None
        return self.rollout

    def stop_deployment(self, deployment: str) -> None:
        self.done.append(deployment)


class Workflow:
    def __init__(self, account: Account) -> None:
        self.describe, self.read_position = account.describe, account.place
        self.stop = account.stop_execution


class Engine:
    def __init__(self, account: Account) -> None:
        self.describe, self.find_by_execution = (
            account.describe_deployment,
            account.find_by_execution,
        )
        self.stop = account.stop_deployment

    def active(self) -> str | None:
        raise AssertionError("whose it is matters, not whether there is one")


def run_stop(
    account: Account,
    tell: Callable[[str], None] = lambda _: None,
    sees: Callable[[str], ClusterObservation] | None = None,
    write: Callable[..., None] = lambda *_: None,
) -> StopResult:
    """Stop the account's execution or deployment, as the command does.

    ``tell`` receives progress messages, ``sees`` observes the cluster, and ``write`` receives the
    evidence log's records.
    """
    machine: Any = Workflow(account)  # the fakes implement only part of their ports
    engine: Any = Engine(account)
    green = ("g1", "g2", "g3")
    observation = fleet(
        3, 3, voters=" ".join((*account.old_voters, *green)), locked=" ".join(green)
    )

    def look(deployment: str) -> ClusterObservation:
        assert account.describe_deployment(deployment).irreversible, "a stop needs no cluster"
        return observation

    log: Any = SimpleNamespace(write=write)
    stopper = DeploymentStopper(machine, engine, sees or look, account, STOP_REQUEST, tell, log)
    return stopper.stop(account.execution)
