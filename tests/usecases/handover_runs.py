"""Provides helpers that run handovers and node replacements against a ``MemoryService``."""

from collections.abc import Callable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.observation import Colour, RaftRole, Replacement, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.replacement import ReplacementProgress
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.deployment.progress import DeploymentStatus
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from quorumshift.usecases.repairs.reconcile import NodeReplacer
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.service import MemoryService

POLICY = Policy(stabilisation_seconds=2, settle_deadline_seconds=20)


def build_handover(service: MemoryService, policy: Policy = POLICY) -> Handover:
    observer = Observer(service, service.raft, service.clock, policy)
    locks = VoteLocks(observer, service, policy)
    return Handover(
        observer, service.raft, locks, service, service.clock, policy, stop_task=service.end_task
    )


class FakeHandoverExecutions:
    """A fake handover state machine, which records the executions that were ``started``."""

    def __init__(self) -> None:
        self.started: list[str] = []

    def running(self) -> tuple[str, ...]:
        return ()

    def reconcile(self, cause: str) -> str:
        self.started.append(cause)
        return cause


def run_reconciliation(
    service: MemoryService,
    policy: Policy = POLICY,
    meddle: Callable[[], None] = lambda: None,
) -> Iteration:
    """Run the state machine's loop without a deployment, and return its last iteration.

    ``meddle`` is called before each observation and each step.
    """
    handover = build_handover(service, policy)
    iteration: Iteration | None = None
    step_result: StepResult | None = None
    for _ in range(200):
        meddle()
        state = ClusterState(handover.observe(None).cluster, stopped=False)
        iteration = next_iteration(
            state,
            Colour.BLUE,
            iteration,
            step_result,
            service.raft.dialect,
            policy,
            between_deployments=True,
        )
        if iteration.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
            return iteration
        if iteration.decision is IterationDecision.STEP:
            meddle()
            step_result = handover.act(iteration, state, None)
        service.clock.sleep(iteration.settle_seconds)
    raise AssertionError(f"no end: {iteration}")


def build_idle_service(size: int) -> MemoryService:
    """Build a service with ``size`` blue voters and no running deployment."""
    service = MemoryService(size, green=False)
    service.rollout = replace(service.rollout, progress=DeploymentStatus.SUCCEEDED)
    return service


def has_quorum(service: MemoryService) -> bool:
    voters = service.cluster.voters()
    return sum(node.up for node in voters) >= quorum(len(voters))


def add_external_member(service: MemoryService, role: RaftRole) -> None:
    """Add the member e1 (Raft ID 9), which runs outside the ECS service."""
    cluster = service.cluster
    cluster.nodes["9"] = MemoryNode("e1", "9", up=True, applied=len(cluster.log))
    cluster.commit({**cluster.config(), "9": role})


@dataclass
class FakeServiceSize:
    """An in-memory ``ports.ServiceSize``, in which ECS starts and stops tasks immediately.

    ``started`` counts the new tasks, which are called n1, n2 and so on. If ``starts`` is false, ECS
    can't start any.
    """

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
        for address, candidate in list(self.service.tasks.items()):
            if candidate.arn == task:
                self.service.kill(address)
        self.adjust()

    def adjust(self) -> None:
        while self.starts and len(self.service.tasks) < self.service.size:
            self.started += 1
            self.service.add(f"n{self.started}")
        self.service.scale_in()


def build_node_replacer(service: MemoryService) -> tuple[NodeReplacer, FakeServiceSize]:
    size = FakeServiceSize(service)
    return NodeReplacer(size, service), size


def finish_replacement(
    service: MemoryService, replacer: NodeReplacer, policy: Policy
) -> ReplacementProgress | None:
    """Finish the node replacement if it's over, and return its progress."""
    observation = Observer(service, service.raft, service.clock, policy).observe(None)
    return replacer.finish_if_over(observation, policy)
