"""A long-lived service in the crash matrix's simulation, with a database that gets migrated."""

import io
import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from unittest.mock import patch

from quorumshift.config import OwnCheck
from quorumshift.usecases.deployment.stack_settings import StackSettings
from tasks.wiring import wiring
from tests.crash.aws import when
from tests.crash.machines import DEPLOY, Execution
from tests.crash.scripted import Scripted
from tests.crash.service import Task
from tests.crash.stack import SimulatedStack
from tests.crash.verdict import judge
from tests.crash.world import FIRST
from tests.sample import DIGEST

MIGRATION_SECONDS = 90
TIMEOUT_SECONDS = 3 * 3600


class SimulatedService(Scripted):
    """Starts with v1. ``migrations``: the tag of each migration that has started. ``crashing``: the
    tags whose new tasks exit at startup."""

    def __init__(self, engine: str) -> None:
        super().__init__(engine=engine, shortcuts=True)
        self.migrations: list[str] = []
        self.is_migrating = False
        self.crashing: set[str] = set()
        self.source = self.aws.source
        self.source.tags["v1"] = DIGEST
        self.source.digest = self._pull
        self.deeds.events_arrive = True
        step = OwnCheck("migrate", function="migrate", seconds=600, when="pre-deploy")
        self.configure(checks=(step,))
        self.answer("lambda.invoke", self._migrate)
        self._make_call = self.calls.make
        self.calls.make = lambda *call: self._make_call(*call)
        stack = SimulatedStack(self.source)
        self.update_stack = stack.update
        self.answer("ecs.describe_task_definition", stack.describe)
        self.service.primary.revision = self.update_stack("initial")
        self._created = dict.fromkeys(self.service.tasks, self.began - 3600)
        self._run_task, self.service._runs = self.service._runs, self._run_or_crash
        self._describe_task, self.aws._task = self.aws._task, self._describe_with_age

    @contextmanager
    def running(self) -> Iterator[None]:
        with self._wired():
            try:
                self._keep()
                self.wait_until(lambda: self.locked == self.voters, "the first locks")
                yield
            finally:
                self.hub.close()

    def push_image(self) -> str:
        """Push the next version, and return its tag."""
        number = len(self.source.tags) + 1
        self.source.tags[f"v{number}"] = f"sha256:{number:064}"
        return f"v{number}"

    def describe_pending(self) -> str:
        """Return what ``status`` reports about pending settings."""
        definitions = wiring().definitions
        with patch.object(self, "_make_call", self._call):  # the caller isn't a Lambda function
            return StackSettings(definitions, definitions.live()).describe_pending()

    def start(self, **request: object) -> Execution:
        count = sum(execution.machine == DEPLOY for execution in self.machines.all.values())
        name = f"release-{count + 1}" if count else FIRST
        return self.machines.start(DEPLOY, name, json.dumps(request))

    def expect_end(self, execution: Execution, *states: str) -> None:
        """Wait for the execution, and check that it ends in one of these states."""
        self.wait_until(lambda: execution.ended, f"{execution.given} to end")
        end = execution.ended
        assert end.at in states, f"{execution.given} ended in {end.at}: {end.error} {end.cause}"

    def wait_until(self, condition: Callable[[], object], what: str) -> None:
        self.hub.run(condition, TIMEOUT_SECONDS)
        assert condition(), f"timed out waiting for {what}"

    def sleep(self, seconds: float) -> None:
        self.hub.after(seconds, lambda: None)
        self.hub.run(lambda: False, seconds)

    def check_invariants(self) -> None:
        """Wait until nothing is left to do, then run the crash matrix's checks."""
        self.watcher.rested = self.hub.now
        self.hub.run(self.watcher.at_rest, TIMEOUT_SECONDS)
        violations = self.watcher.wrong | dict(judge(self))
        assert not violations, f"invariants violated: {violations}"

    def read_version(self, task: Task) -> tuple[str, str]:
        """Return the task's image tag, and the value of its only environment variable."""
        digest, _, setting = self.source.version(task.set.revision).partition("+")
        return self._find_tag(digest), setting

    def _pull(self, revision: str) -> str:
        """ECS reports a task's image digest even if its revision names a tag."""
        return self.source.revisions[revision].partition("@")[2] or DIGEST

    def _find_tag(self, digest: str) -> str:
        return next(tag for tag, tagged in self.source.tags.items() if tagged == digest)

    def _migrate(self, Payload: str, **_: object) -> dict[str, object]:
        if self.is_migrating:
            self.watcher.say("migrations", "two migrations ran at once")
        self.migrations.append(
            self._find_tag(json.loads(Payload)["image"].partition("@")[2] or DIGEST)
        )
        self.is_migrating = True
        self.hub.sleep(MIGRATION_SECONDS)
        self.is_migrating = False
        return {"StatusCode": 200, "Payload": io.BytesIO(b'{"ok": true}')}

    def _run_or_crash(self, task: Task) -> None:
        self._created[task] = self.hub.now
        image, _ = self.read_version(task)
        if image in self.crashing:
            self.service.end(task, "Essential container in task exited")
        else:
            self._run_task(task)

    def _describe_with_age(self, task: Task) -> dict[str, object]:
        """A retirement applies only to tasks that were created before its notice."""
        created = self._created.get(task, self.hub.now)
        return {**self._describe_task(task), "createdAt": when(created)}
