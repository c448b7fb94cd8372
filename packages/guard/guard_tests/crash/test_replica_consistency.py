"""Tests that a rolling deployment compares the nodes' data, and never loses an intact replica.

``shape`` is a service layout from ``world.py``. All but ``static`` have managed membership, where a
new member copies the leader's data. These attributes come from ``tests/crash/copies.py``:

- ``held``: a node's data by address, which defaults to ``WHOLE`` (intact).
- ``copies()``: the data of the current voters.
- ``spoils``: whether the new version damages its data.
- ``blind``: whether every comparison fails.
- ``given_up``: the old nodes that were released or removed, in order.
- ``told``: the text of all notifications.

``one-more`` (100/134), ``stop-first`` (66/100) and ``joining`` (new nodes vote automatically) share
one service. ``each`` (100/200) and ``static`` (0/100) have one service per node.
"""

from dataclasses import replace

import pytest

from guard_tests.crash.world import RollingWorld
from quorumshift.domain.cluster.observation import RaftRole
from tests.crash.copies import DAMAGED, WHOLE, WithCopies

pytestmark = pytest.mark.extended


class ReplicaWorld(WithCopies, RollingWorld):
    """By default another tool deploys, so nothing is refused in advance. With ``how=""``,
    quorumshift deploys."""

    giving_up = ("remove", "release")

    def __init__(self, shape, how=",outside"):
        super().__init__(engine=f"rolling:{shape},unbaked{how}")
        self.settings = replace(self.settings, node_minutes=3)

    def ends(self, until=lambda: False):
        """Run the first execution, and return its final state. The end-of-run invariant checks are
        skipped, because they don't know about damaged data and would expect a success."""
        with self._wired():
            self.begin("one", {})
            self.hub.run(lambda: self.first.status not in ("NONE", "RUNNING") or until(), 4 * 3600)
            self.hub.close()
        assert self.watcher.wrong == {}
        return self.first.ended.at if self.first.ended else "running"

    def is_new(self, address):
        tasks = self.service.tasks
        return any(task.address == address and task.set.revision == self.new for task in tasks)

    def without_transfer(self):
        """Simulate a server that can't transfer leadership."""
        self.raft.dialect = replace(self.raft.dialect, leadership_transfer=False)
        self._shortcuts = {"quorumshift.wiring.Wiring.dialect": self.raft.dialect}


@pytest.mark.parametrize("shape", ["one-more", "stop-first", "static", "joining"])
def test_matching_data_is_compared_per_replaced_node_and_not_on_every_poll(shape):
    world = ReplicaWorld(shape)
    assert (world.ends(), len(world.given_up)) == ("Deployed", 3)
    assert 3 <= world.compared <= 8
    assert "Copies of the data pass Data matches on" in world.told


@pytest.mark.parametrize("shape", ["one-more", "stop-first", "each"])
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_damaged_node_is_replaced_first_and_its_data_does_not_spread(shape, who):
    world = ReplicaWorld(shape)
    damaged = getattr(world, who)
    world.held[damaged] = DAMAGED
    assert (world.ends(), world.given_up[0], world.copies()) == ("Deployed", damaged, [WHOLE] * 3)


def test_deployment_rolls_back_if_a_damaged_leader_cannot_transfer_leadership():
    world = ReplicaWorld("one-more")
    world.without_transfer()
    world.held[damaged := world.leader] = DAMAGED
    assert (world.ends(), world.given_up, list(world.held)) == ("RolledBack", [], [damaged])
    assert "Leadership cannot be transferred, so stop the leader's task" in world.told


def test_quorumshift_refuses_to_start_a_deployment_if_a_node_has_damaged_data():
    """``updates`` lists the ``UpdateService`` calls."""
    world = ReplicaWorld("one-more", how="")
    world.held[world.follower] = DAMAGED
    assert (world.ends(), world.given_up, world.updates) == ("Failed", [], [])


@pytest.mark.parametrize("shape", ["one-more", "static"])
def test_deployment_is_held_with_members_unchanged_if_all_nodes_have_different_data(shape):
    world = ReplicaWorld(shape)
    world.held |= {world.leader: DAMAGED, world.follower: "other keys"}
    assert (world.ends(), world.given_up, len(world.held)) == ("Held", [], 2)
    assert "no majority to show which copy is correct" in world.told


def test_existing_damage_on_a_static_member_causes_a_hold_instead_of_a_rollback():
    """The notification would say "runs the new version" if it blamed the deployment."""
    world = ReplicaWorld("static")
    world.held[damaged := world.follower] = DAMAGED
    assert (world.ends(), world.given_up) == ("Held", [damaged])
    assert "differs from the majority" in world.told
    assert "runs the new version" not in world.told


@pytest.mark.parametrize(("shape", "gone"), [("one-more", 0), ("static", 1)])
def test_damaged_data_on_a_new_node_rolls_the_deployment_back(shape, gone):
    """``gone`` is the number of old nodes that had been released when the damage was reported."""
    world = ReplicaWorld(shape)
    world.spoils = True
    released_counts = []

    def note():
        if "The affected node runs the new version" in world.told and not released_counts:
            released_counts.append(len(world.given_up))

    assert (world.ends(note), released_counts, world.copies()) == (
        "RolledBack",
        [gone],
        [WHOLE] * 3,
    )


def test_damaged_data_on_the_last_replaced_node_rolls_the_deployment_back():
    class Last(ReplicaWorld):
        spoils = True

        def is_new(self, address):
            home = self.homes[self.cluster.at(address).raft_id]
            return super().is_new(address) and home in self.given_up[2:]

    world = Last("static")
    assert world.ends() == "RolledBack"
    assert "The affected node runs the new version" in world.told


def test_no_node_is_released_while_the_data_cannot_be_compared():
    world = ReplicaWorld("static")
    world.blind = True
    world.ends(until=lambda: "blocked by the copies-unknown rule" in world.told)
    assert (world.first.status, world.given_up) == ("RUNNING", [])
    assert "Cannot compare the nodes' data right now. A member is busy" in world.told


@pytest.mark.parametrize("shape", ["static", "stop-first"])
def test_only_the_corrupt_member_is_released_during_a_server_corruption_alarm(shape):
    world = ReplicaWorld(shape)
    world.alarm = corrupt = world.leader
    assert world.ends(until=lambda: "blocked by the copy-alarm rule" in world.told) != "Deployed"
    assert world.given_up == [corrupt]
    assert "A server alarm reports corrupt data on" in world.told


@pytest.mark.parametrize("shape", ["one-more", "joining"])
def test_no_old_node_is_released_if_its_replacement_has_a_full_disk(shape):
    world = ReplicaWorld(shape)
    world.full = True
    world.ends(until=lambda: "has a full disk" in world.told)
    assert "has a full disk" in world.told
    assert world.given_up == []


def test_deployment_is_refused_if_a_static_member_is_a_learner():
    class Observing(ReplicaWorld):
        def _observe(self, addresses):
            view, address = super()._observe(addresses), self.old[-1]
            if address not in view.reports:
                return view
            report = replace(view.reports[address], learns=True)
            members = tuple(
                replace(member, role=RaftRole.LEARNER)
                if member.raft_id == report.raft_id
                else member
                for member in view.members
            )
            return replace(view, members=members, reports={**view.reports, address: report})

    world = Observing("static", how="")
    assert (world.ends(), world.given_up) == ("Failed", [])
    assert "is an observer or learner" in world.told
