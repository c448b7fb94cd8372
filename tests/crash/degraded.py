"""A blue/green service that starts without a spare voter, and deploys with ``allowDegraded``.

The engine's last option says what is wrong with the old version:

- ``gone``: as many voters have stopped as the cluster tolerates, and their revision can't start.
- ``hung``: that many voters don't respond, but their tasks keep running.
- ``crashing``: the replacements start, but the oldest blue voter crashes at regular intervals.

The old version recovers after the deployment and its rollback have ended, so the usual checks apply
to the final state. It also recovers after ten minutes, for a rollback with too few blue tasks.
"""

from tests.crash.invariants import Watcher
from tests.crash.scripted import IMAGE, Scripted
from tests.crash.service import LOST

CONDITIONS = ("gone", "hung", "crashing")
DEGRADED_ENGINES = tuple(
    f"{engine}{condition}"
    for engine in ("codedeploy:", "ecs:", "ecs:again,early,")
    for condition in CONDITIONS
)
ALLOW_DEGRADED_REQUEST = {"image": IMAGE, "allowDegraded": True}
_RECOVERS_SECONDS = 600.0


class DegradedWatcher(Watcher):
    """A rollback may return to two voters, but only if no other blue task could vote."""

    def fewest_voters(self) -> int:
        world = self.world
        assert isinstance(world, DegradedWorld)
        green = {task.address for task in world.service.tasks if task.set is not world.old}
        up = {node.address for node in world.cluster.voters() if node.up}
        usable = {task.address for task in world.old.tasks if task.healthy} - world.hung
        if len(up - green) == 2 and usable <= world.voters:
            return 2
        return super().fewest_voters()


class DegradedWorld(Scripted):
    """``old``: the blue task set. ``hung``: the addresses of its hung tasks."""

    watcher_kind = DegradedWatcher
    crash_seconds = 37.0

    def __init__(self, *args, engine: str, **options) -> None:
        super().__init__(*args, engine=engine, **options)
        self.request = dict(ALLOW_DEGRADED_REQUEST)
        self.old = self.service.primary
        self.hung: set[str] = set()
        self._is_broken = True
        self._condition = next(name for name in CONDITIONS if engine.endswith(name))
        self._start_task, self._boot_node = self.service._runs, self.service.boot
        vars(self.service).update(_runs=self._start_unless_broken, boot=self._boot_unless_hung)
        failing = [task.address for task in self.old.tasks[1 : (self.size + 1) // 2]]
        if self._condition == "hung":
            self.hung = set(failing)
            self.make_unresponsive(*failing)
        else:
            self.lose(*failing)
        self.hub.after(self.crash_seconds, self._crash_or_recover)

    def faults_left(self) -> bool:
        return self._is_broken or super().faults_left()

    def survives_crash(self, address: str) -> bool:
        """Like every fault in the matrix, a crash is left out if it would cost the quorum."""
        return self.watcher.tolerates({address})

    def _start_unless_broken(self, task) -> None:
        if self._is_broken and self._condition == "gone" and task.set is self.old:
            self.service.end(task, "CannotPullContainerError")
        else:
            self._start_task(task)

    def _boot_unless_hung(self, address: str) -> None:
        if address not in self.hung:
            self._boot_node(address)

    def _crash_or_recover(self) -> None:
        has_ended = self.first.status != "RUNNING" and self.engine.running() is None
        if has_ended or self.hub.now - self.began > _RECOVERS_SECONDS:
            self._is_broken = False
            self.lose(*(task.address for task in self.old.tasks if task.address in self.hung))
            self.hung = set()
            return
        oldest = next((task for task in self.old.tasks if task.address in self.voters), None)
        if self._condition == "crashing" and oldest and self.survives_crash(oldest.address):
            self.service.end(oldest, LOST)
        self.hub.after(self.crash_seconds, self._crash_or_recover)
