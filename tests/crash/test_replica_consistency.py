"""Tests that a blue/green deployment never removes a member whose copy of the data is needed.

``world.held`` maps addresses to copies, ``given_up`` lists the removed blue members, and ``told``
is the text of the notifications (see ``copies.py``).
"""

import pytest

from tests.crash.copies import DAMAGED, WHOLE, WithCopies
from tests.crash.world import FIRST, World

pytestmark = pytest.mark.extended


class BlueGreen(WithCopies, World):
    after_the_checks = staticmethod(lambda: None)
    """Called before each lock, so that a test can cause damage after the initial checks."""

    def _step(self, operation, whom, do, sent=0):
        if operation == "lock":
            self.after_the_checks()
        return super()._step(operation, whom, do, sent)

    def ends(self):
        """Run the deployment, check the invariants, and return the execution's final state."""
        result = self.run()
        # The schedule is empty, so the final checks expect a success. Ignore that one check.
        assert [
            violation for violation in result.wrong if not violation.startswith("it ended")
        ] == []
        return next(end for name, end in result.ends.items() if name.endswith(f"deploy/{FIRST}"))


def test_deployment_with_matching_data_succeeds_and_reports_the_comparison():
    world = BlueGreen()
    assert world.ends() == "Deployed"
    assert "Copies of the data pass Data matches on 3 members (compared their keys)." in world.told
    assert world.compared == 2 + 3 + 3  # two checks, and before each admission and removal


def test_deployment_is_refused_if_a_followers_data_differs():
    world = BlueGreen()
    world.held[world.follower] = DAMAGED
    assert (world.ends(), world.given_up) == ("Failed", [])
    assert f"The data on {world.follower} differs from the majority" in world.told


def test_damaged_data_on_green_rolls_back_before_any_blue_member_is_removed():
    """``spoils`` damages the copy of every new member."""
    world = BlueGreen()
    world.spoils = True
    assert (world.ends(), world.given_up, world.copies()) == ("RolledBack", [], [WHOLE] * 3)
    assert "The affected node runs the new version" in world.told


@pytest.mark.parametrize("trouble", ["blind", "alarm"])
def test_no_blue_member_is_removed_while_the_data_cannot_be_confirmed_intact(trouble):
    """``blind`` makes every comparison inconclusive. With ``alarm``, the server reports the leader
    as damaged."""
    world = BlueGreen()
    leader = world.leader
    world.after_the_checks = lambda: setattr(world, trouble, leader)
    assert (world.ends(), world.given_up) == ("RolledBack", [])


def test_no_new_node_copies_a_leader_that_was_damaged_after_the_checks():
    world = BlueGreen()
    damaged_leader = world.leader
    world.after_the_checks = lambda: world.held.update({damaged_leader: DAMAGED})
    world.ends()
    assert [address for address, copy in world.held.items() if copy == DAMAGED] == [damaged_leader]
    assert len(world.held) > 1
