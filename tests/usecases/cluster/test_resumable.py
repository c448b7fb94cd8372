"""Tests that a handover can be killed and restarted at any point, and that two can safely overlap.

``MemoryService()`` has the blue voters b1 to b3 (Raft IDs 1 to 3, and b1 leads), the green tasks g1
to g3, which aren't members yet, and the running deployment d-1 (see service.py).
"""

from dataclasses import dataclass

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from quorumshift.domain.cluster.observation import Colour, quorum
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import Iteration, IterationDecision, StepResult
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.usecases.cluster.handover import Handover
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.cluster.vote_locks import VoteLocks
from tests.usecases.service import DEPLOYMENT, MemoryService

pytestmark = pytest.mark.extended

POLICY = Policy(stabilisation_seconds=2, settle_deadline_seconds=20)
MAX_ITERATIONS = 300
HANDOVER_ITERATIONS = 25
"""More iterations than a handover of three voters takes."""


@dataclass
class Driver:
    """One execution of the state machine: its state, and where it is."""

    service: MemoryService
    """The service that it deploys to."""
    asked: Colour = Colour.GREEN
    """The goal in its input."""
    last: Iteration | None = None
    """The last decision."""
    act: StepResult | None = None
    """The result of the last step."""
    look: ClusterState | None = None
    """The last observation."""

    def __post_init__(self) -> None:
        observer = Observer(self.service, self.service.raft, self.service.clock, POLICY)
        locks = VoteLocks(observer, self.service, POLICY)
        self.handover = Handover(
            observer,
            self.service.raft,
            locks,
            self.service,
            self.service.clock,
            POLICY,
            stop_task=self.service.end_task,
        )

    @property
    def ended(self) -> bool:
        return self.last is not None and self.last.decision in (
            IterationDecision.DONE,
            IterationDecision.BLOCKED,
        )

    def plan(self) -> None:
        """Run the Observe and Plan states, and pass the result through JSON."""
        self.look = self.handover.observe(DEPLOYMENT)
        dialect = self.service.raft.dialect
        iteration = next_iteration(self.look, self.asked, self.last, self.act, dialect, POLICY)
        self.last = from_json(Iteration, to_json(iteration))

    def do(self) -> None:
        """Run the Act state, however old the observation is, and check the invariants."""
        if (
            self.last is None
            or self.look is None
            or self.last.decision is not IterationDecision.STEP
        ):
            return
        voters = self.service.voters()
        self.act = self.handover.act(self.last, self.look, DEPLOYMENT)
        assert len(voters ^ self.service.voters()) <= 1, "two changes at once"
        check_quorum(self.service)

    def turn(self) -> None:
        """Run one whole iteration."""
        self.plan()
        self.do()
        assert self.last is not None
        self.service.clock.sleep(self.last.settle_seconds)

    def finish(self) -> Iteration:
        """Run the remaining iterations, and return the last one."""
        for _ in range(MAX_ITERATIONS):
            self.turn()
            if self.last is not None and self.ended:
                return self.last
        raise AssertionError(f"no end: {self.last}")


def check_quorum(service: MemoryService) -> None:
    """A quorum must be healthy, and locked as soon as green votes."""
    voters = service.cluster.voters()
    assert sum(voter.up for voter in voters) >= quorum(len(voters)), "the quorum is lost"
    addresses = {voter.address for voter in voters}
    if any(address.startswith("g") for address in addresses):
        assert len(service.locked & addresses) >= quorum(len(voters)), "the quorum is not locked"


def check_done(service: MemoryService, last: Iteration) -> None:
    assert (last.decision, last.goal) == (IterationDecision.DONE, Colour.GREEN), last.reason
    assert service.voters() == {"g1", "g2", "g3"}
    assert Driver(service).handover.final_check(DEPLOYMENT).result.passed


@pytest.mark.parametrize("killed", range(HANDOVER_ITERATIONS))
@pytest.mark.parametrize("where", ["before the plan", "before the act", "after the act"])
def test_a_handover_killed_at_any_point_completes_when_restarted(killed: int, where: str) -> None:
    service = MemoryService()
    first = Driver(service)
    for _ in range(killed):
        first.turn()
    if where != "before the plan":
        first.plan()
    if where == "after the act":
        first.do()
    check_done(service, Driver(service).finish())


@pytest.mark.parametrize("killed", range(HANDOVER_ITERATIONS))
def test_a_resumed_handover_completes_even_if_the_killed_step_finishes_late(killed: int) -> None:
    service = MemoryService()
    first = Driver(service)
    for _ in range(killed):
        first.turn()
    first.plan()
    resumed = Driver(service, last=first.last, look=first.look)
    resumed.do()  # Act is run again with the same input
    resumed.turn()
    first.do()  # the killed execution's Lambda invocation finishes late
    check_done(service, resumed.finish())


@pytest.mark.parametrize("stopped", range(0, HANDOVER_ITERATIONS, 2))
def test_a_killed_reverse_handover_still_returns_the_votes_to_blue_when_restarted(
    stopped: int,
) -> None:
    service = MemoryService()
    first = Driver(service)
    for _ in range(stopped):
        first.turn()
    service.stop(DEPLOYMENT)
    first.turn()
    last = Driver(service).finish()
    assert (last.decision, last.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert service.voters() == {"b1", "b2", "b3"}


ACTIONS = ["plan one", "do one", "plan two", "do two", "kill one", "kill two", "wait"]
"""What can happen next to the two executions, which are called ``one`` and ``two``."""


@pytest.mark.slow
@settings(max_examples=60, deadline=None)
@given(deeds=st.lists(st.sampled_from(ACTIONS), max_size=120))
def test_two_interleaved_handovers_keep_the_quorum_healthy_and_locked(deeds: list[str]) -> None:
    service = MemoryService()
    drivers = {"one": Driver(service), "two": Driver(service)}
    for deed in deeds:
        what, _, who = deed.partition(" ")
        if what == "kill":
            drivers[who] = Driver(service)
        elif what == "plan":
            drivers[who].plan()
        elif what == "do":
            drivers[who].do()
        service.clock.sleep(1)
    check_done(service, Driver(service).finish())
