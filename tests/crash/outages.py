"""Blue/green services that are down: one has lost every task, and one has a full database.

The crash matrix's invariants require a quorum and writes, so they don't apply here. A test checks
the outcome itself.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import replace
from unittest import mock

from quorumshift.domain.cluster.observation import RaftView
from quorumshift.servers.etcd.view import parse_status
from quorumshift.wiring.deployment import DeploymentWiring
from tests.crash.degraded import ALLOW_DEGRADED_REQUEST
from tests.crash.scripted import BLUE, Scripted
from tests.crash.service import Task

CRASH_SECONDS = 20.0
"""How long a crashing task runs. ECS replaces it sooner than that, so some task always runs."""


class Outage(Scripted):
    """A service whose request has ``allowDegraded``. ``old`` is the blue task set."""

    def __init__(self, engine: str) -> None:
        super().__init__(engine=engine, strict=True)
        self.request = dict(ALLOW_DEGRADED_REQUEST)
        self.old = self.service.primary
        self._suspended_before = set(self.aws.suspended)

    def run_to_end(self) -> None:
        """Run until the first execution has ended, and all its notifications are sent."""
        self.watcher.at_rest = lambda: self.first.status != "RUNNING"
        self.run()

    def when(self, condition: Callable[[], object], action: Callable[[], object]) -> None:
        """Call ``action`` once, within a second of ``condition`` becoming true."""
        self.after_seconds(1, lambda: action() if condition() else self.when(condition, action))

    def has_passed(self, hook: str) -> bool:
        return any(entry["name"] == hook and entry["passed"] for entry in self.evidence)

    @property
    def has_resumed_scaling(self) -> bool:
        return self.aws.suspended == self._suspended_before

    @property
    def last_message(self) -> tuple[str, str]:
        """The subject and text of the first execution's last notification."""
        return [
            (subject, text) for _, subject, text in self.aws.messages if self.first.arn in text
        ][-1]


class TotalOutage(Outage):
    """Every task has stopped. ``condition`` says what happens to the old revision's new tasks:

    - ``missing``: their image can't be pulled.
    - ``crashing``: they run for a while without ever responding or becoming healthy.
    - ``empty``: they start normally, without data.

    ``data`` overrides what the task at an address reports on its recovery port.
    """

    def __init__(self, engine: str, condition: str = "missing") -> None:
        super().__init__(engine)
        self.data: dict[str, bool | None] = {}
        self.condition = condition
        self.is_new_image_broken = False
        self.has_recovery_port = True
        self._start_task = self.service._runs
        vars(self.service)["_runs"] = self._start_unless_broken
        self.lose_every_task()

    def lose_every_task(self) -> None:
        self.lose(*BLUE)

    def restore_onto(self, tasks: Sequence[Task]) -> None:
        """Bring the cluster back on these tasks, as a restore or a bootstrap would."""
        for node, task in zip(self.cluster.nodes.values(), tasks, strict=True):
            self.cluster.move(node, task.address)
            node.up, node.applied = True, len(self.cluster.log)
            self.data[task.address] = True

    def have_data(self, addresses: Sequence[str]) -> Mapping[str, bool | None]:
        """Implement the recovery port, which only a healthy task serves."""
        healthy = {task.address for task in self.service.tasks if task.healthy}
        return {
            address: self.data.get(address, False if address in healthy else None)
            for address in addresses
        }

    @contextmanager
    def patched(self) -> Iterator[None]:
        port = self if self.has_recovery_port else None
        with super().patched(), mock.patch.object(DeploymentWiring, "data_port", port):
            yield

    def _start_unless_broken(self, task: Task) -> None:
        is_old = task.set is self.old
        if (self.condition == "missing") if is_old else self.is_new_image_broken:
            self.service.end(task, "CannotPullContainerError")
        elif is_old and self.condition == "crashing" and task in self.old.tasks:
            task.running = True
            # Each task lasts a little longer than the one before, so they never all stop at once.
            seconds = CRASH_SECONDS + 7 * self.old.tasks.index(task)
            self.after_seconds(
                seconds, lambda: self.service.end(task, "Essential container exited")
            )
        else:
            self._start_task(task)


class SurvivingTask(TotalOutage):
    """Like a total outage, but one old task keeps running, and its member doesn't respond."""

    def lose_every_task(self) -> None:
        self.lose(*BLUE[1:])
        self.make_unresponsive(BLUE[0])


class AlarmedCluster(Outage):
    """An etcd cluster with alarms, which every member reports, even after theirs has left.

    ``alarms`` holds the entries of an etcd status. Member 1 is the blue leader.
    """

    def __init__(self, engine: str, *alarms: str) -> None:
        super().__init__(engine)
        self.alarms = list(alarms)

    def _observe(self, addresses: Sequence[str]) -> RaftView:
        view = super()._observe(addresses)
        reports = {}
        for address, report in view.reports.items():
            status = {"header": {"member_id": report.raft_id}, "errors": self.alarms}
            parsed = parse_status(address, status, None).report
            reports[address] = replace(
                report,
                alarms=parsed.alarms,
                damaged=parsed.damaged,
                no_space_reason=parsed.no_space_reason,
            )
        return replace(view, reports=reports)
