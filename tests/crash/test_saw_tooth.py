"""A service that is scaled in and out again and again moves its votes once, and not each time."""

from __future__ import annotations

from collections import Counter

import pytest

from quorumshift.domain.recovery.periodic import RECONCILER_INTERVAL_SECONDS
from tests.crash.world import FIRST, LONGEST_SECONDS, World

pytestmark = pytest.mark.slow

LOW, HIGH = 3, 7
HOUR = 3600.0


class _SawTooth(World):
    def votes_moved(self, every: float) -> Counter[str]:
        """After a deployment, want more tasks and fewer in turns for an hour; ``every``: seconds
        between two wishes. Returns what was asked of the Raft until everything was at rest."""
        with self._wired():
            self.begin(FIRST, {})
            self.hub.after(RECONCILER_INTERVAL_SECONDS, self._keep)
            self.hub.run(self.watcher.at_rest, LONGEST_SECONDS)
            known, end = len(self.calls.made), self.hub.now + HOUR
            self.hub.after(0, lambda: self._want(HIGH, every, end))
            self.hub.run(lambda: self.hub.now > end and self.watcher.at_rest(), LONGEST_SECONDS)
            self.hub.close()
        return Counter(call.operation for call in self.calls.made[known:] if call.api == "raft")

    def _want(self, tasks: int, every: float, end: float) -> None:
        self.service.scale(tasks)
        if self.hub.now < end:
            self.hub.after(every, lambda: self._want(LOW + HIGH - tasks, every, end))


@pytest.mark.parametrize("every", [60.0, 180.0, 420.0])
def test_a_saw_tooth_moves_the_votes_once(every: float) -> None:
    """Up for the first wish, down for the second, and up for the last one, if that is for more."""
    world = _SawTooth(size=LOW)
    moved = world.votes_moved(every)
    assert world.watcher.wrong == {}
    assert world.watcher.astray() == ""
    assert len(world.cluster.voters()) == world.service.desired
    assert moved["promote"] <= 2 * (HIGH - LOW)
    assert moved["remove"] <= HIGH - LOW
