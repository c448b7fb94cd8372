"""A simulated service on which several executions overlap."""

import io
import itertools
import json

from quorumshift.config import OwnCheck
from tests.crash.machines import DEPLOY
from tests.crash.scripted import IMAGE, Scripted

FIX_IMAGE = IMAGE[:-64] + "4" * 64
SCHEDULED_CANARY = {"taskDefinition": "current", "initiator": "schedule", "whenBusy": "skip"}
ROLLBACK = {"taskDefinition": "sample:11", "asServed": True}


class OverlappingReleases(Scripted):
    """Starts several executions. Times are in seconds, and a build takes 240."""

    def start(self, name, request, *, at_second):
        self.after_seconds(at_second, lambda: self.begin(name, request))

    def abort(self, name, *, at_second):
        self.after_seconds(at_second, lambda: self.machines.stop(self.execution(name)))

    def add_migration(self, duration=240, first_response=None):
        """Add a pre-deploy step. ``migrations`` lists each run's execution, start and end."""
        self.migrations = []
        step = OwnCheck("migrate", function="migrate", seconds=600, when="pre-deploy")
        self.configure(checks=(step,))

        def invoke(Payload, **_):
            start = self.now - self.began
            self.migrations.append((json.loads(Payload)["execution"], start, start + duration))
            if first_response and len(self.migrations) == 1:
                return first_response
            self.hub.sleep(duration)
            return {"Payload": io.BytesIO(b'{"ok": true}')}

        self.answer("lambda.invoke", invoke)

    def run_executions(self, for_seconds=1200):
        """Return each execution's error or, if it has none, its last state or status."""
        with self.checking_invariants():
            self.run_for(for_seconds)
            return {
                execution.name: execution.ended.error or execution.ended.at
                if execution.ended
                else execution.status
                for execution in self.machines.all.values()
                if execution.machine == DEPLOY
            }

    def assert_migrated_in_turn(self, *executions):
        assert [name for name, _, _ in self.migrations] == list(executions)
        for (_, _, end), (_, start, _) in itertools.pairwise(self.migrations):
            assert end <= start
