"""Runs a scenario with an observe-only guard: ``ObservedWorld(schedule, engine=ENGINE).run()``.

The engine string must have the ``outside`` option. The team deploys at second 60, unless a ``late``
fault sets a later time.
"""

import re

from guard_tests.crash.attended import _Day
from guard_tests.crash.world import LATE
from tests.crash.faults import Fault

_READS = ("describe", "list", "get", "observe")
_AFTER_SECONDS = 2400.0


class ObservedWorld(_Day):
    """Reports a violation if the guard changes ECS or a node, or overstates an outage."""

    def __init__(self, schedule=(), size=3, *, engine, **more):
        super().__init__((Fault(LATE, 60), *schedule), size, engine=f"{engine},observes", **more)

    @property
    def reports(self):
        """The first line of each message about a deployment."""
        sent = self.aws.messages
        return [text.partition("\n")[0] for _, subject, text in sent if "observed a" in subject]

    @property
    def claimed_seconds(self):
        """The total time without a quorum, according to ``reports``."""
        return sum(map(int, re.findall(r"NO QUORUM for at least (\d+) s", " ".join(self.reports))))

    def _is_over(self):
        return self.hub.now >= self.last_fault + _AFTER_SECONDS

    def _judge(self):
        self.watcher.look()
        for call in self.calls.made:
            if call.api in ("ecs", "raft") and not call.operation.startswith(_READS):
                yield "changed", f"{call.by} has called {call.operation}"
        if self.claimed_seconds > (actual := self.watcher.down_seconds):
            yield "overstated", f"{self.claimed_seconds} s without a quorum, and not {actual:.0f}"
