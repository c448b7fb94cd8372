"""TODO"""

from __future__ import annotations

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
from quorumshift.usecases.handover import Handover
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.vote_locks import VoteLocks
from tests.servers.etcd.cluster import EtcdBench

POLICY = Policy(stabilisation_seconds=1, settle_deadline_seconds=3)
LONGEST_SECONDS = 60.0


class Service:
    """Tasks with locks around an etcd. ``founder``: whose etcd starts a cluster of its own once it
    is admitted. ``steps``: tried, in order; ``reasons``: of all turns."""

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
        tasks = (Task(at, at, c, True, self.until.get(at)) for at, c in self.colours.items())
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
        planned: Iteration | None = None
        act: StepResult | None = None
        began = time.monotonic()
        while planned is None or planned.decision not in (
            IterationDecision.DONE,
            IterationDecision.BLOCKED,
        ):
            assert time.monotonic() - began < LONGEST_SECONDS, planned and planned.reason
            look = self.handover.observe("d-1")
            planned = next_iteration(look, goal, planned, act, self.etcd.control.dialect, POLICY)
            if planned.decision is IterationDecision.STEP and (step := planned.plan.step):
                self.steps.append((step.kind, step.address))
                act = self.handover.act(planned, look, "d-1")
                if step.kind is StepKind.ADMIT and not act.refused:
                    self.boot(step.address)
            self.reasons.add(planned.reason)
            time.sleep(min(planned.settle_seconds, 0.2))
        return planned

    def voters(self) -> set[str]:
        return {node.address for node in self.handover.observe("d-1").cluster.voters}
