"""Provides a handover loop and a background writer, for replacing three real voters with three
others."""

import itertools
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field

from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Task, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.errors import Transient
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.locks import plan_quorum_lock
from quorumshift.domain.handover.memory import Iteration, IterationDecision
from quorumshift.domain.handover.steps import Step, StepKind
from tests.servers.bench import RaftBench

SIZE = 3
DEADLINE_SECONDS = 60.0


@dataclass
class FakeTaskProtection:
    """ECS task protection, limited to ``SIZE`` tasks. ``until`` holds each lock's expiry time."""

    until: dict[str, float] = field(default_factory=dict)

    def act(self, step: Step, minutes: int) -> None:
        for task in step.tasks:
            if step.kind is StepKind.LOCK:
                self.until[task] = time.time() + minutes * 60
            else:
                self.until.pop(task, None)
        assert len(self.until) <= SIZE, "DEPLOYMENT_BLOCKED"


class HandoverDriver:
    """Observes, plans and acts in a loop, as the state machine does.

    ``voters``: the voters' addresses before each step.
    ``last``: the latest iteration.
    """

    def __init__(self, bench: RaftBench) -> None:
        self.bench = bench
        self.policy = Policy()
        self.locks = FakeTaskProtection()
        self.green = tuple(bench.spare(number) for number in range(SIZE))
        self.colours = dict.fromkeys(bench.voters, Colour.BLUE)
        self.colours |= dict.fromkeys(self.green, Colour.GREEN)
        self.voters: list[frozenset[str]] = []
        self.last: Iteration | None = None
        self.crashes = 0  # each crash may lose a lock, and lower the tolerance by one

    def observe(self) -> ClusterObservation:
        tasks = [
            Task(f"task/{address}", address, colour, True, self.locks.until.get(f"task/{address}"))
            for address, colour in self.colours.items()
        ]
        view = self.bench.control.observe(list(self.colours))
        return build_cluster_observation(at=time.time(), tasks=tasks, desired=SIZE, view=view)

    def turn(self) -> Iteration:
        """Plan one iteration, check the lock and tolerance invariants, and run the planned step, if
        any."""
        observation = self.observe()
        dialect = self.bench.control.dialect
        self.last = next_iteration(
            ClusterState(observation, stopped=False),
            Colour.GREEN,
            self.last,
            None,
            dialect,
            self.policy,
        )
        plan = self.last.plan
        assert self.last.goal == Colour.GREEN
        assert self.last.decision is not IterationDecision.BLOCKED
        if self.last.decision is IterationDecision.STEP and plan.step is not None:
            replaces_lost_lock = self.crashes and plan.step.kind is StepKind.LOCK
            if self.voters and not replaces_lost_lock:
                locked = [node for node in observation.voters if node.locked_until]
                assert len(locked) >= quorum(len(observation.voters)), (
                    "a quorum of the votes is locked"
                )
            if plan.path:
                assert plan.path[0].tolerance >= self.policy.tolerance - self.crashes
                self.voters.append(frozenset(node.address for node in observation.voters))
            self.act(plan.step, observation)
        return self.last

    def act(self, step: Step, observation: ClusterObservation) -> None:
        control = self.bench.control
        answering = [node for node in observation.voters if node.report]
        leader_first = sorted(answering, key=lambda node: node.report.leader != node.raft_id)
        via = [node.address for node in leader_first]
        if step.kind in (StepKind.LOCK, StepKind.RELEASE):
            self.locks.act(step, self.policy.lock_minutes)
        elif step.kind is StepKind.ADMIT:
            control.admit(step.address, via)
            self.bench.boot(step.address)
        else:
            assert step.raft_id is not None
            change = {
                StepKind.PROMOTE: control.promote,
                StepKind.TRANSFER: control.transfer,
                StepKind.REMOVE: control.remove,
            }[step.kind]
            change(step.raft_id, via)

    def run(self, until: Callable[[], bool] = lambda: False) -> None:
        """Lock a quorum, and iterate until the handover is done or ``until`` returns true."""
        lock_step = plan_quorum_lock(self.observe(), self.policy)
        assert lock_step is not None
        self.locks.act(lock_step, self.policy.lock_minutes)
        deadline = time.monotonic() + DEADLINE_SECONDS
        iteration = None
        while iteration is None or not (iteration.decision is IterationDecision.DONE or until()):
            assert time.monotonic() < deadline, iteration and iteration.reason
            try:
                iteration = self.turn()
            except Transient:
                self.bench.pause()
                continue
            if iteration.decision is IterationDecision.WAIT:
                self.bench.pause()


class Writer:
    """Writes ``key-N = N`` in a background thread, and retries each key until a node acknowledges
    it. ``longest`` is the slowest write's duration in seconds."""

    def __init__(self, bench: RaftBench, addresses: Callable[[], Sequence[str]]) -> None:
        self._bench = bench
        self._addresses = addresses
        self.acknowledged: list[str] = []
        self.longest = 0.0

    @contextmanager
    def writing(self) -> Iterator[None]:
        stopped = threading.Event()

        def write() -> None:
            for number in itertools.count():
                key, began = f"key-{number}", time.monotonic()
                for address in itertools.cycle(self._addresses()):
                    if stopped.is_set():
                        return
                    if self._bench.write(key, str(number), address):
                        break
                self.acknowledged.append(key)
                self.longest = max(self.longest, time.monotonic() - began)
                time.sleep(0.005)

        thread = threading.Thread(target=write)
        thread.start()
        try:
            yield
        finally:
            stopped.set()
            thread.join()
