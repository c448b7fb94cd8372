"""Tests the reverse handover under lasting faults: missing tasks, unreachable voters and failed
steps.

The tasks b1 to b3 are blue, and g1 to g3 are green. A ``cut`` node responds to clients but not to
its peers, and a ``deaf`` node accepts no connections from its peers. At an address in ``still``, an
admitted node doesn't start. The cluster rejects the changes in ``refusing``, and acknowledges those
in ``lying`` without applying them. The *last resort* is the relaxed policy of a reverse handover
that has been stuck for too long.

``raft.asked`` lists the requested changes, such as ``admit b3``. ``POLICY`` has a stabilisation
time of 2 s and a settle deadline of 20 s. A handover times out after 40 minutes
(``LONGEST_SECONDS``).
"""

from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover import goal
from quorumshift.domain.handover import iteration as turns
from quorumshift.domain.handover import memory as standstill
from quorumshift.domain.handover.iteration import next_iteration
from quorumshift.domain.handover.memory import (
    Iteration,
    IterationDecision,
    Memory,
    StepResult,
    UnhealthyMember,
)
from quorumshift.domain.handover.steps import LONGEST_SECONDS
from quorumshift.domain.serialization import from_json, to_json
from tests.servers.memory_cluster import MemoryNode
from tests.usecases.cluster import test_reverse_handover as tests
from tests.usecases.handover_runs import POLICY, build_handover
from tests.usecases.service import DEPLOYMENT, MemoryService

BeforeIteration = Callable[[Iteration | None], None]
MAX_ITERATIONS = 400
"""More iterations than the longest wait takes, with pauses of up to ten seconds."""


class ReverseHandover:
    """Runs a handover until exactly ``voters`` vote, and stops the deployment. ``run`` then
    reverses it.

    ``fewest``: the lowest number of healthy voters so far.
    ``told``: the number of alerts sent.
    ``took``: the seconds since the reverse handover began.
    """

    def __init__(self, voters: str, *, size: int = 3) -> None:
        self.service = service = MemoryService(size)
        self.planned: Iteration | None = None
        self.act: StepResult | None = None
        self.told = 0
        while service.voters() != set(voters.split()):
            assert self.turn(Colour.GREEN).decision is not IterationDecision.DONE, (
                "it never comes to that"
            )
        self.fewest = self.healthy()
        service.stop(DEPLOYMENT)

    def node(self, address: str) -> MemoryNode:
        node = self.service.cluster.at(address)
        assert node is not None
        return node

    def healthy(self) -> int:
        return sum(voter.up for voter in self.service.cluster.voters())

    def freeze(self, address: str) -> None:
        """The node never answers again, not even if it is admitted once more."""
        node = self.node(address)
        node.up, node.frozen = False, True
        self.service.still.add(address)

    def start(self, address: str) -> None:
        """ECS starts a blue task."""
        task = Task(f"arn:{address}", address, Colour.BLUE, ready=True)
        self.service.tasks[address] = task

    def turn(self, goal: Colour = Colour.BLUE) -> Iteration:
        """Run one iteration."""
        service, handover = self.service, build_handover(self.service)
        state = handover.observe(DEPLOYMENT)
        iteration = next_iteration(
            state, goal, self.planned, self.act, service.raft.dialect, POLICY
        )
        self.planned = iteration = from_json(Iteration, to_json(iteration))
        self.told += iteration.notify
        if iteration.decision is IterationDecision.STEP:
            self.act = handover.act(iteration, state, DEPLOYMENT)
        service.clock.sleep(iteration.settle_seconds)
        return iteration

    def run(self, meddle: BeforeIteration = lambda planned: None) -> Iteration:
        """Run to the end, calling ``meddle`` before each iteration. No step may take the number of
        healthy voters below the minimum."""
        service = self.service
        self.began = service.clock.now()
        for _ in range(MAX_ITERATIONS):
            meddle(self.planned)
            before = self.healthy()
            planned = self.turn()
            self.fewest = min(self.fewest, self.healthy())
            assert self.healthy() >= min(POLICY.minimum_voters, before)
            if planned.decision in (IterationDecision.DONE, IterationDecision.BLOCKED):
                return planned
        raise AssertionError(f"it goes in circles: {planned}")

    @property
    def took(self) -> float:
        return self.service.clock.now() - self.began


@pytest.mark.parametrize(
    "missing",
    [
        pytest.param("b2", id="one blue task is missing"),
        pytest.param("b2 b3", id="two blue tasks are missing"),
    ],
)
def test_reverse_handover_waits_for_missing_blue_tasks_and_alerts_once(missing: str) -> None:
    back = ReverseHandover("b1 g1 g2 g3") if " " in missing else ReverseHandover("b1 b3 g1 g2")
    gone = [address for address in ("b1", "b2", "b3") if address not in back.service.voters()]
    for address in gone:
        back.service.kill(address)

    def start(planned: Iteration | None) -> None:
        if back.service.clock.now() - back.began > 300:
            for number in range(len(gone)):
                if f"n{number}" not in back.service.tasks:
                    back.start(f"n{number}")

    planned = back.run(start)
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert back.service.voters() == {a for a in back.service.tasks if a[0] in "bn"}
    assert len(back.service.voters()) == 3
    assert back.fewest == 3
    assert back.told == 1, "people are told, once"
    assert back.took < 360  # within a minute of the new tasks' start


def test_reverse_handover_times_out_with_three_voters_if_a_task_never_starts() -> None:
    back = ReverseHandover("b1 b3 g1 g2")
    back.service.kill("b2")
    planned = back.run()
    assert planned.decision is IterationDecision.BLOCKED
    assert back.fewest == 3
    assert "timed out after 40 min" in planned.reason
    assert "start the blue tasks (2 of 3 so far)" in planned.reason
    assert len(back.service.locked & back.service.voters()) == 2, "a quorum stays locked"


def test_another_ready_task_takes_the_place_of_a_frozen_voter() -> None:
    """b2 has lost its vote and is ready; b3 freezes for good."""
    back = ReverseHandover("b1 b3 g1 g2")
    back.freeze("b3")
    asked = len(back.service.raft.asked)
    planned = back.run(
        lambda _: back.start("b4") if back.took > 200 and "b4" not in back.service.tasks else None
    )
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert back.service.voters() == {"b1", "b2", "b4"}
    assert "admit b3" not in back.service.raft.asked[asked:]


def test_a_removed_voter_without_a_replacement_is_not_admitted_again() -> None:
    back = ReverseHandover("b1 b3 g1 g2")
    back.freeze("b3")
    asked = len(back.service.raft.asked)
    planned = back.run()
    assert planned.decision is IterationDecision.BLOCKED
    assert back.service.voters() == {"b1", "b2"} | (back.service.voters() & {"g1", "g2"})
    assert back.healthy() == 3
    assert "admit b3" not in back.service.raft.asked[asked:]
    assert "b3 did not respond" in planned.reason
    assert "Stop that task" in planned.reason


def test_a_voter_cut_off_from_its_peers_is_replaced() -> None:
    back = ReverseHandover("b1 b3 g1 g2")
    node = back.node("b3")
    node.up, node.cut = False, True
    back.service.still.add("b3")
    planned = back.run(
        lambda _: back.start("b4") if back.took > 100 and "b4" not in back.service.tasks else None
    )
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert back.service.voters() == {"b1", "b2", "b4"}
    assert back.took < 300


@pytest.mark.parametrize(
    ("voters", "deaf"),
    [
        pytest.param("b1 b2 b3 g1", "g1", id="the only green voter beside three blue"),
        pytest.param("b1 b3 g1", "g1", id="the only green voter beside two blue"),
        pytest.param("b1 b3 g1 g2", "g1", id="the first of two green voters"),
        pytest.param("b1 b3 g1 g2", "g2", id="the second of two green voters"),
        pytest.param("b1 g1 g2 g3", "g3", id="the last of three green voters"),
        pytest.param("b1 g1 g2 g3", "g1", id="the first of three green voters"),
    ],
)
def test_an_unreachable_green_node_does_not_block_the_reversal(voters: str, deaf: str) -> None:
    back = ReverseHandover(voters)
    back.node(deaf).deaf = True
    planned = back.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert back.service.voters() == {"b1", "b2", "b3"}
    assert back.took < 240


@pytest.mark.parametrize("how", ["refusing", "lying"])
def test_reverse_handover_times_out_and_reports_a_step_that_never_succeeds(how: str) -> None:
    back = ReverseHandover("b1 b2 b3 g1")
    what = f"remove {back.node('g1').raft_id}"
    getattr(back.service.raft, how).add(what)
    planned = back.run()
    assert planned.decision is IterationDecision.BLOCKED
    assert back.took > LONGEST_SECONDS - 20
    assert "remove g1" in planned.reason
    assert ("answered no" if how == "refusing" else "has not taken effect") in planned.reason


@pytest.mark.parametrize("how", ["refusing", "lying"])
def test_leadership_goes_to_another_node_if_the_first_transfer_fails(how: str) -> None:
    """A run without faults (``usual``) shows which transfer is tried first."""
    usual, back = ReverseHandover("b1 g1 g2 g3"), ReverseHandover("b1 g1 g2 g3")
    usual.run()
    *_, first = (one for one in usual.service.raft.asked if one.startswith("move leadership"))
    getattr(back.service.raft, how).add(first)
    planned = back.run()
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert back.took < 60


def test_a_forward_handover_is_reversed_if_a_step_never_takes_effect() -> None:
    service = MemoryService()
    service.raft.lying.add("admit g1")
    # Skips __init__, which would stop the deployment.
    back = ReverseHandover.__new__(ReverseHandover)
    back.service, back.planned, back.act, back.told = service, None, None, 0
    while (planned := back.turn(Colour.GREEN)).decision not in (
        IterationDecision.DONE,
        IterationDecision.BLOCKED,
    ):
        pass
    assert (planned.decision, planned.goal) == (IterationDecision.DONE, Colour.BLUE)
    assert "has not taken effect" in planned.rollback_reason


def test_a_briefly_unresponsive_voter_keeps_its_vote_in_the_last_resort() -> None:
    """The last resort replaces only voters that stay unreachable."""
    back = ReverseHandover("b1 b3 g1 g2")
    back.service.still.add("b2")  # b2 can't rejoin, so the handover is stuck
    blinked = back.node("b3")

    def blink(planned: Iteration | None) -> None:
        # After 100 s, b3 is down for about 15 s in every 45, which is less than the settle
        # deadline.
        blinked.up = back.took < 100 or round(back.took) % 45 > 15
        if back.took > 400:
            back.service.still.clear()
            blinked.up = True

    planned = back.run(blink)
    assert planned.last_resort
    assert (planned.decision, back.service.voters()) == (IterationDecision.DONE, {"b1", "b2", "b3"})
    assert f"remove {blinked.raft_id}" not in back.service.raft.asked


def test_an_iteration_is_read_from_json_with_missing_or_unknown_keys() -> None:
    back = ReverseHandover("b1 b3 g1")
    planned = back.turn()
    data = to_json(planned)
    del data["memory"], data["told"], data["tell"], data["askedBefore"]
    older = from_json(Iteration, {**data, "suspicion": None})
    assert replace(older, memory=planned.memory) == planned


def test_a_voter_counts_as_long_unhealthy_only_after_the_settle_deadline() -> None:
    unhealthy = (
        UnhealthyMember("b1", "t1", votes=True, since=0.0),
        UnhealthyMember("b2", "t2", votes=True, since=5.0),
    )
    memory = Memory(at=POLICY.settle_deadline_seconds + 5, unhealthy=unhealthy)
    assert memory.find_long_unhealthy_voters(POLICY) == {"b1"}
    assert memory.list_newly_unhealthy_voters(POLICY) == []
    # b2 has been unhealthy for only 1 s, which is less than the stabilisation time.
    assert replace(memory, at=6.0).list_newly_unhealthy_voters(POLICY) == ["b2"]


# Each planted bug is paired with the test above that must fail because of it.


Patch = pytest.MonkeyPatch
BUGS: dict[str, tuple[Callable[[Patch], object], Callable[[], object]]] = {
    "the last resort asks for the quorum alone": (
        lambda patch: patch.setattr(goal, "last_resort_policy", _quorum_alone),
        tests.test_reverse_handover_times_out_with_three_voters_if_a_task_never_starts,
    ),
    "whoever was taken out is admitted again": (
        lambda patch: patch.setattr(goal, "find_excluded_nodes", lambda *_: frozenset()),
        tests.test_another_ready_task_takes_the_place_of_a_frozen_voter,
    ),
    "who answers is not silent": (
        lambda patch: patch.setattr(Memory, "find_long_unhealthy_voters", lambda *_: frozenset()),
        tests.test_a_voter_cut_off_from_its_peers_is_replaced,
    ),
    "what is refused is tried for ever": (
        lambda patch: patch.setattr(Memory, "find_persistent_refusals", lambda *_: frozenset()),
        lambda: tests.test_an_unreachable_green_node_does_not_block_the_reversal(
            "b1 b3 g1 g2", "g2"
        ),
    ),
    "only the leader is ever asked": (
        lambda patch: patch.setattr(turns, "_count_unavoidable_refusals", lambda *_: 0),
        lambda: tests.test_an_unreachable_green_node_does_not_block_the_reversal("b1 b3 g1", "g1"),
    ),
    "what is answered as done is done": (
        lambda patch: patch.setattr(standstill, "is_step_done", lambda *_: None),
        lambda: tests.test_leadership_goes_to_another_node_if_the_first_transfer_fails("lying"),
    ),
    "nobody is told": (
        lambda patch: patch.setattr(turns, "_is_rollback_stuck", lambda *_: False),
        lambda: tests.test_reverse_handover_waits_for_missing_blue_tasks_and_alerts_once("b2"),
    ),
}


def _quorum_alone(policy: Policy, **_: Any) -> Policy:
    return replace(policy, tolerance=0, minimum_voters=1, allow_unlocked=True)


@pytest.mark.slow
@pytest.mark.parametrize("name", BUGS)
def test_each_planted_bug_makes_its_test_fail(name: str, monkeypatch: Patch) -> None:
    plant, test = BUGS[name]
    plant(monkeypatch)
    with pytest.raises(AssertionError):
        test()
