"""TODO"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import Colour, RaftRole, Replacement, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.usecases.handover import Handover
from quorumshift.usecases.observer import Observer
from quorumshift.usecases.reconciling import NodeReplacer
from quorumshift.usecases.vote_locks import VoteLocks
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.service import MemoryService

POLICY = Policy(stabilisation_seconds=2, settle_deadline_seconds=20)


def machine(service: MemoryService, policy: Policy = POLICY) -> Handover:
    observer = Observer(service, service.raft, service.clock, policy)
    locks = VoteLocks(observer, service, policy)
    return Handover(
        observer, service.raft, locks, service, service.clock, policy, stop_task=service.end_task
    )


class Executions:
    """Of the handover: names of those that were started."""

    def __init__(self) -> None:
        self.started: list[str] = []

    def running(self) -> tuple[str, ...]:
        return ()

    def reconcile(self, cause: str) -> str:
        self.started.append(cause)
        return cause


def reconcile(
    service: MemoryService,
    policy: Policy = POLICY,
    meddle: Callable[[], None] = lambda: None,
) -> Iteration:
    """The state machine's loop until it ends; ``meddle`` is called before each look and step."""
    handover = machine(service, policy)
    planned: Iteration | None = None
    act: StepResult | None = None
    for _ in range(200):
        meddle()
        look = ClusterState(handover.observe(None).cluster, stopped=False)
        planned = next_iteration(
            look, Colour.BLUE, planned, act, service.raft.dialect, policy, between_deployments=True
        )
        if planned.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
            return planned
        if planned.decision is IterationDecision.STEP:
            meddle()
            act = handover.act(planned, look, None)
        service.clock.sleep(planned.settle_seconds)
    raise AssertionError(f"no end: {planned}")


def quiet(size: int) -> MemoryService:
    """A service that no deployment concerns."""
    service = MemoryService(size, green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    return service


def has_quorum(service: MemoryService) -> bool:
    voters = service.cluster.voters()
    return sum(node.up for node in voters) >= quorum(len(voters))


def add_elsewhere(service: MemoryService, standing: RaftRole) -> None:
    """A member that a team runs outside the service."""
    cluster = service.cluster
    cluster.nodes["9"] = MemoryNode("e1", "9", up=True, applied=len(cluster.log))
    cluster.commit({**cluster.config(), "9": standing})


@dataclass
class Size:
    """``ports.ServiceSize`` of a service in memory. ECS starts and ends tasks at once."""

    service: MemoryService
    started: int = 0
    starts: bool = True

    def remember(self, replacement: Replacement) -> None:
        self.service.replacement = replacement

    def forget(self, replacement: Replacement) -> None:
        assert replacement == self.service.replacement
        self.service.replacement = None

    def change(self, before: int, after: int) -> None:
        if self.service.size == before:
            self.service.size = after
            self.adjust()

    def stop(self, task: str, reason: str) -> None:
        for address, known in list(self.service.tasks.items()):
            if known.arn == task:
                self.service.kill(address)
        self.adjust()

    def adjust(self) -> None:
        while self.starts and len(self.service.tasks) < self.service.size:
            self.started += 1
            self.service.add(f"n{self.started}")
        self.service.scale_in()


def replacing(service: MemoryService) -> tuple[NodeReplacer, Size]:
    size = Size(service)
    return NodeReplacer(size, service), size


def finish(service: MemoryService, use: NodeReplacer, policy: Policy) -> ReplacementProgress | None:
    seen = Observer(service, service.raft, service.clock, policy).observe(None)
    return use.finish_if_over(seen, policy)
