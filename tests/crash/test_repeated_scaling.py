"""Tests that scaling a service out and in repeatedly doesn't change its voters every time."""

from collections import Counter

import pytest

from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from tests.crash.world import FIRST, LONGEST_SECONDS, World

pytestmark = pytest.mark.slow

LOW, HIGH = 3, 7
HOUR = 3600.0


class _SawTooth(World):
    def votes_moved(self, every: float) -> Counter[str]:
        """Deploy, then switch the desired count between ``HIGH`` and ``LOW`` for an hour, at
        intervals of ``every`` seconds. Count the Raft operations from then until the simulation is
        idle."""
        with self._wired():
            self.begin(FIRST, {})
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            self.hub.run(self.watcher.at_rest, LONGEST_SECONDS)
            calls_before, end = len(self.calls.made), self.hub.now + HOUR
            self.hub.after(0, lambda: self._want(HIGH, every, end))
            self.hub.run(lambda: self.hub.now > end and self.watcher.at_rest(), LONGEST_SECONDS)
            self.hub.close()
        return Counter(
            call.operation for call in self.calls.made[calls_before:] if call.api == "raft"
        )

    def _want(self, tasks: int, every: float, end: float) -> None:
        self.service.scale(tasks)
        if self.hub.now < end:
            self.hub.after(every, lambda: self._want(LOW + HIGH - tasks, every, end))


@pytest.mark.parametrize("every", [60.0, 180.0, 420.0])
def test_repeated_scaling_grows_the_cluster_at_most_twice_and_shrinks_it_once(every: float) -> None:
    """The voters follow the first scale-out, the first scale-in, and the final count if it's high.
    ``wrong`` lists invariant violations, and ``astray`` describes incomplete cleanup."""
    world = _SawTooth(size=LOW)
    moved = world.votes_moved(every)
    assert world.watcher.wrong == {}
    assert world.watcher.astray() == ""
    assert len(world.cluster.voters()) == world.service.desired
    assert moved["promote"] <= 2 * (HIGH - LOW)
    assert moved["remove"] <= HIGH - LOW
