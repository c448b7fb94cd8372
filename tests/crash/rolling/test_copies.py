"""A rolling deployment, with its state machine and the real handlers, loses no copy's data."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from tests.crash.copies import DAMAGED, WHOLE, WithCopies
from tests.crash.rolling.world import RollingWorld

pytestmark = pytest.mark.extended


class Rolling(WithCopies, RollingWorld):
    """Somebody else deploys, so nothing is refused beforehand."""

    giving_up = ("remove", "release")

    def __init__(self, shape, how=",outside"):
        super().__init__(engine=f"rolling:{shape},unbaked{how}")
        self.settings = replace(self.settings, node_minutes=3)

    def ends(self, until=lambda: False):
        """Play the first execution alone: the judges know no damage, and expect a success."""
        with self._wired():
            self.begin("one", {})
            self.hub.run(lambda: self.first.status not in ("NONE", "RUNNING") or until(), 4 * 3600)
            self.hub.close()
        assert self.watcher.wrong == {}
        return self.first.ended.at if self.first.ended else "running"

    def is_new(self, address):
        tasks = self.service.tasks
        return any(one.address == address and one.set.revision == self.new for one in tasks)

    def without_transfer(self):
        self.raft.dialect = replace(self.raft.dialect, leadership_transfer=False)
        self._shortcuts = {"quorumshift.wiring.Wiring.dialect": self.raft.dialect}


@pytest.mark.parametrize("shape", ["one-more", "stop-first", "static", "joining"])
def test_sound_copies_are_compared_once_for_each_node_and_not_at_each_poll(shape):
    world = Rolling(shape)
    assert (world.ends(), len(world.given_up)) == ("Deployed", 3)
    assert 3 <= world.compared <= 8
    assert "Copies of the data pass Data matches on" in world.told


@pytest.mark.parametrize("shape", ["one-more", "stop-first", "each"])
@pytest.mark.parametrize("who", ["leader", "follower"])
def test_the_odd_one_goes_first_and_nobody_copies_it(shape, who):
    world = Rolling(shape)
    odd = getattr(world, who)
    world.held[odd] = DAMAGED
    assert (world.ends(), world.given_up[0], world.copies()) == ("Deployed", odd, [WHOLE] * 3)


def test_an_odd_leader_that_cannot_hand_over_is_copied_by_nobody():
    world = Rolling("one-more")
    world.without_transfer()
    world.held[odd := world.leader] = DAMAGED
    assert (world.ends(), world.given_up, list(world.held)) == ("RolledBack", [], [odd])
    assert "Leadership cannot be transferred, so stop the leader's task" in world.told


def test_our_own_deployment_is_refused():
    world = Rolling("one-more", how="")
    world.held[world.follower] = DAMAGED
    assert (world.ends(), world.given_up, world.updates) == ("Failed", [], [])


@pytest.mark.parametrize("shape", ["one-more", "static"])
def test_without_a_majority_nobody_goes_and_nobody_joins(shape):
    world = Rolling(shape)
    world.held |= {world.leader: DAMAGED, world.follower: "other keys"}
    assert (world.ends(), world.given_up, len(world.held)) == ("Held", [], 2)
    assert "no majority to show which copy is correct" in world.told


def test_a_static_member_that_keeps_its_damage_does_not_count_against_the_version():
    world = Rolling("static")
    world.held[odd := world.follower] = DAMAGED
    assert (world.ends(), world.given_up) == ("Held", [odd])
    assert "differs from the majority" in world.told
    assert "runs the new version" not in world.told


@pytest.mark.parametrize(("shape", "gone"), [("one-more", 0), ("static", 1)])
def test_a_new_copy_that_is_not_whole_counts_against_the_version(shape, gone):
    world = Rolling(shape)
    world.spoils = True
    seen = []

    def note():
        if "The affected node runs the new version" in world.told and not seen:
            seen.append(len(world.given_up))

    assert (world.ends(note), seen, world.copies()) == ("RolledBack", [gone], [WHOLE] * 3)


def test_the_last_new_copy_is_compared_too():
    class Last(Rolling):
        spoils = True

        def is_new(self, address):
            home = self.homes[self.cluster.at(address).raft_id]
            return super().is_new(address) and home in self.given_up[2:]

    world = Last("static")
    assert world.ends() == "RolledBack"
    assert "The affected node runs the new version" in world.told


def test_no_copy_goes_while_the_copies_cannot_be_compared():
    world = Rolling("static")
    world.blind = True
    world.ends(until=lambda: "blocked by the copies-unknown rule" in world.told)
    assert (world.first.status, world.given_up) == ("RUNNING", [])
    assert "Cannot compare the nodes' data right now. A member is busy" in world.told


@pytest.mark.parametrize("shape", ["static", "stop-first"])
def test_under_an_alarm_only_the_member_that_it_names_goes(shape):
    world = Rolling(shape)
    world.alarm = named = world.leader
    assert world.ends(until=lambda: "blocked by the copy-alarm rule" in world.told) != "Deployed"
    assert world.given_up == [named]
    assert "A server alarm reports corrupt data on" in world.told


@pytest.mark.parametrize("shape", ["one-more", "joining"])
def test_no_old_server_goes_for_one_that_has_no_room(shape):
    world = Rolling(shape)
    world.full = True
    world.ends(until=lambda: "has a full disk" in world.told)
    assert "has a full disk" in world.told
    assert world.given_up == []


def test_a_static_member_without_a_vote_is_refused_by_name():
    class Observing(Rolling):
        def _observe(self, addresses):
            view, at = super()._observe(addresses), self.old[-1]
            if at not in view.reports:
                return view
            report = replace(view.reports[at], learns=True)
            members = tuple(
                replace(one, role=RaftRole.LEARNER) if one.raft_id == report.raft_id else one
                for one in view.members
            )
            return replace(view, members=members, reports={**view.reports, at: report})

    world = Observing("static", how="")
    assert (world.ends(), world.given_up) == ("Failed", [])
    assert "is an observer or learner" in world.told
