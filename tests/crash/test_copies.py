"""Blue/green, with both state machines and the real handlers, gives up no copy that is needed."""

import pytest

from tests.crash.copies import DAMAGED, WHOLE, WithCopies
from tests.crash.world import FIRST, World

pytestmark = pytest.mark.extended


class BlueGreen(WithCopies, World):
    after_the_checks = staticmethod(lambda: None)
    """Is called before each lock."""

    def _step(self, operation, whom, do, sent=0):
        if operation == "lock":
            self.after_the_checks()
        return super()._step(operation, whom, do, sent)

    def ends(self):
        ran = self.run()
        # The judges know of no fault here, so they expect a success.
        assert [one for one in ran.wrong if not one.startswith("it ended")] == []
        return next(end for name, end in ran.ends.items() if name.endswith(f"deploy/{FIRST}"))


def test_sound_copies_are_deployed_and_the_message_says_what_was_compared():
    world = BlueGreen()
    assert world.ends() == "Deployed"
    assert "Copies of the data pass Data matches on 3 members (compared their keys)." in world.told
    assert world.compared == 2 + 3 + 3  # two checks, and before each admission and removal


def test_copies_that_differ_refuse_the_deployment():
    world = BlueGreen()
    world.held[world.follower] = DAMAGED
    assert (world.ends(), world.given_up) == ("Failed", [])
    assert f"The data on {world.follower} differs from the majority" in world.told


def test_a_green_copy_that_is_not_whole_rolls_back_before_blue_is_given_up():
    world = BlueGreen()
    world.spoils = True
    assert (world.ends(), world.given_up, world.copies()) == ("RolledBack", [], [WHOLE] * 3)
    assert "The affected node runs the new version" in world.told


@pytest.mark.parametrize("trouble", ["blind", "alarm"])
def test_no_blue_copy_goes_while_it_is_not_known_that_the_others_are_whole(trouble):
    world = BlueGreen()
    named = world.leader
    world.after_the_checks = lambda: setattr(world, trouble, named)
    assert (world.ends(), world.given_up) == ("RolledBack", [])


def test_no_new_node_copies_a_leader_that_was_damaged_after_the_checks():
    world = BlueGreen()
    odd = world.leader
    world.after_the_checks = lambda: world.held.update({odd: DAMAGED})
    world.ends()
    assert [at for at, one in world.held.items() if one == DAMAGED] == [odd]
    assert len(world.held) > 1
