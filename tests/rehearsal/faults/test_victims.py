"""Tests how a rehearsal chooses the node that a fault hits (the *victim*)."""

import signal
from dataclasses import dataclass, field
from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import pytest

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.observer import ObservedMember, Observer, ObserverSnapshot
from quorumshift_rehearsal.waiting import NotSeen, wait_for

VOTER, LEARNER, OUTSIDE = RaftRole.VOTER, RaftRole.LEARNER, RaftRole.NON_MEMBER


@dataclass
class FakeCluster:
    """Stands in for ECS and the observer: tasks and members, changed by the test."""

    records: list[Any] = field(default_factory=list)
    members: list[ObservedMember] = field(default_factory=list)

    def run(self, address: str, task_set: str, standing: RaftRole, *, leads: bool = False) -> None:
        arn = f"arn:{address}"
        self.records.append(
            SimpleNamespace(address=address, task_set=task_set, arn=arn, pid=1, wanted=True)
        )
        self.members.append(ObservedMember(address, standing, leads, standing is not OUTSIDE))

    def tasks(self) -> list[Any]:
        return self.records

    def task_at(self, address: str) -> str:
        return str(next(t.arn for t in self.records if t.address == address and t.pid))

    def kill(self, arn: str, how: signal.Signals) -> None:
        assert how is signal.SIGKILL
        task = next(task for task in self.records if task.arn == arn)
        task.pid = None
        self.members = [
            ObservedMember(
                m.address, m.standing, m.is_leader, m.answering and m.address != task.address
            )
            for m in self.members
        ]

    def snapshot(self) -> ObserverSnapshot:
        leader = next((m.address for m in self.members if m.is_leader), None)
        return ObserverSnapshot(0.0, tuple(self.members), 2, leader, True, 0.0, 0, 0.0)


@pytest.fixture
def service() -> FakeCluster:
    """Three blue voters, of which ``blue-1`` is the leader."""
    cluster = FakeCluster()
    for number, leads in enumerate((False, True, False)):
        cluster.run(f"blue-{number}", "set-1", VOTER, leads=leads)
    return cluster


@pytest.fixture
def victims(service: FakeCluster, tmp_path: Path) -> Victims:
    world = World(block=cast("Any", None), speed=60, directory=tmp_path)
    return Victims(world, cast("EcsEngine", service), cast("Observer", service))


def make_promote_step(address: str) -> Step:
    return Step(StepKind.PROMOTE, address, "1", None, "why")


def test_first_task_set_counts_as_blue_and_a_later_one_as_green(
    service: FakeCluster, victims: Victims
) -> None:
    service.run("blue-9", "set-1", OUTSIDE)  # ECS's replacement of a dead one
    service.run("green-0", "set-2", OUTSIDE)
    assert victims.leader() == victims.blue_leader() == "blue-1"
    assert victims.blue_follower() == victims.follower() == "blue-0"
    assert victims.green(None) == "green-0"


def test_green_victim_is_the_steps_target_or_else_a_voter_or_else_a_learner(
    service: FakeCluster, victims: Victims
) -> None:
    service.run("green-0", "set-2", OUTSIDE)
    service.run("green-1", "set-2", LEARNER)
    assert victims.green(make_promote_step("blue-0")) == "green-1"
    service.run("green-2", "set-2", VOTER)
    assert victims.green(make_promote_step("blue-0")) == "green-2"
    assert victims.green(make_promote_step("green-0")) == "green-0"


def test_error_explains_why_no_suitable_victim_exists(
    service: FakeCluster, victims: Victims
) -> None:
    with pytest.raises(NotSeen, match="no green task is running yet; inject the fault later"):
        victims.green(None)
    service.members = []
    service.run("green-0", "set-2", VOTER, leads=True)
    with pytest.raises(NotSeen, match=r"the leader \(green-0\) is already a green node"):
        victims.blue_leader()
    with pytest.raises(NotSeen, match="no blue follower is still a voter"):
        victims.blue_follower()


def test_killed_follower_is_not_chosen_again(service: FakeCluster, victims: Victims) -> None:
    victims.kill("blue-0", "a follower")
    assert service.records[0].pid is None
    assert victims.blue_follower() == "blue-2"


def test_wait_for_raises_on_timeout_or_when_the_rehearsal_stops(tmp_path: Path) -> None:
    world = World(block=cast("Any", None), speed=60, directory=tmp_path)
    with pytest.raises(NotSeen, match="timed out after 0 s waiting for a leader: all of it"):
        wait_for(world, lambda: False, "a leader", 0.0, lambda: "all of it")
    world.stopping.set()
    with pytest.raises(NotSeen, match="the rehearsal stopped while waiting for a leader"):
        wait_for(world, lambda: False, "a leader", 5.0)
