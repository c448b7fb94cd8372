"""Provides a fake ECS service for running the real handover code against a real etcd."""

import time
from collections.abc import Sequence

import pytest

from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.handover.steps import StepKind
from quorumshift.ports.tasks import Roster
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from tests.servers.etcd.cluster import EtcdBench

POLICY = Policy(stabilisation_seconds=1, settle_deadline_seconds=3)
HANDOVER_TIMEOUT_SECONDS = 60.0


class FakeEcsService:
    """Fake ECS tasks, locks and deployment status for an etcd cluster. A task's ID is its address.

    ``founder``: the address of a node that starts a separate cluster after it's added as a learner.
    ``until``: when each locked task's lock expires.
    ``steps``: the attempted steps, in order.
    ``reasons``: the planner's explanations from every iteration.
    """

    def __init__(
        self,
        etcd: EtcdBench,
        blue: Sequence[str],
        green: Sequence[str],
        progress: DeploymentStatus = DeploymentStatus.STOPPED,
        founder: str = "",
    ) -> None:
        self.etcd = etcd
        self.progress = progress
        self.founder = founder
        self.colours = dict.fromkeys(blue, Colour.BLUE) | dict.fromkeys(green, Colour.GREEN)
        self.until: dict[str, float] = {}
        self.steps: list[tuple[StepKind, str]] = []
        self.reasons: set[str] = set()
        observer = Observer(self, etcd.control, SystemClock(), POLICY)
        locks = VoteLocks(observer, self, POLICY)
        self.handover = Handover(
            observer,
            etcd.control,
            locks,
            self,
            SystemClock(),
            POLICY,
            stop_task=lambda task, _: pytest.fail(
                f"{task} was ended, and etcd can move leadership"
            ),
        )

    def roster(self, deployment: str | None) -> Roster:
        tasks = (
            Task(address, address, colour, True, self.until.get(address))
            for address, colour in self.colours.items()
        )
        return Roster(tuple(tasks), 3, True)

    def lock(self, tasks: Sequence[str], minutes: int) -> None:
        self.until |= dict.fromkeys(tasks, time.time() + minutes * 60)

    def release(self, tasks: Sequence[str]) -> None:
        for task in tasks:
            self.until.pop(task, None)

    def describe(self, deployment: str) -> Deployment:
        return Deployment(deployment, self.progress)

    def describe_briefly(self, deployment: str) -> Deployment:
        return self.describe(deployment)

    def active(self) -> str | None:
        return None

    def boot(self, address: str) -> None:
        if address == self.founder:
            self.etcd.start(address, (address,), "new")
        else:
            self.etcd.boot(address)

    def run(self, goal: Colour = Colour.BLUE) -> Iteration:
        """Hand over to ``goal`` until the handover is done or blocked, and return the last
        iteration."""
        iteration: Iteration | None = None
        step_result: StepResult | None = None
        began = time.monotonic()
        while iteration is None or iteration.decision not in (
            IterationDecision.DONE,
            IterationDecision.BLOCKED,
        ):
            assert time.monotonic() - began < HANDOVER_TIMEOUT_SECONDS, (
                iteration and iteration.reason
            )
            state = self.handover.observe("d-1")
            iteration = next_iteration(
                state, goal, iteration, step_result, self.etcd.control.dialect, POLICY
            )
            if iteration.decision is IterationDecision.STEP and (step := iteration.plan.step):
                self.steps.append((step.kind, step.address))
                step_result = self.handover.act(iteration, state, "d-1")
                if step.kind is StepKind.ADMIT and not step_result.refused:
                    self.boot(step.address)
            self.reasons.add(iteration.reason)
            time.sleep(min(iteration.settle_seconds, 0.2))
        return iteration

    def voters(self) -> set[str]:
        return {node.address for node in self.handover.observe("d-1").cluster.voters}
