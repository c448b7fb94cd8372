"""Stops a deployment while all Lambda functions are down, so only the locks protect the quorum.

The functions stay down until the deployment engine and ECS have done all they can without them.
Once the functions are restored, the waiting executions repair the membership and the locks.
"""

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import STOPPED
from awsstage.lambdas.engine import LambdaEngine
from quorumshift_rehearsal.faults.aftermath import Aftermath
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.waiting import wait_for

EXTRA_OUTAGE_SECONDS = 300.0
"""Simulated time for which the functions stay down after the rollback has ended or stalled."""


class Blackout:
    """A Lambda outage during a rollback. Call :meth:`begin`, and then the slow :meth:`end`."""

    def __init__(
        self,
        world: World,
        engine: Engine,
        ecs: EcsEngine,
        observer: Observer,
        lambdas: LambdaEngine,
        interruptions: Interruptions,
        aftermath: Aftermath,
    ) -> None:
        self._world = world
        self._engine = engine
        self._ecs = ecs
        self._observer = observer
        self._lambdas = lambdas
        self._interruptions = interruptions
        self._aftermath = aftermath
        self._deployment = ""

    def begin(self) -> None:
        """Take all Lambda functions down, then stop the deployment and start its rollback."""
        self._deployment = self._engine.newest()
        self._world.events.say("fault", "all Lambda functions are down")
        self._lambdas.take_down()
        self._interruptions.stop()

    def end(self) -> None:
        """Wait for the rollback to end or stall, restore the functions, and wait for the cleanup.

        Raises ``NotSeen`` if either wait times out.
        """
        wait_for(
            self._world,
            self._is_idle,
            "the service to settle while Lambda is down",
            self._aftermath.timeout_seconds,
        )
        self._world.sleep(EXTRA_OUTAGE_SECONDS)
        verb = "has" if self._observer.snapshot().has_quorum else "has LOST"
        locked = ", ".join(sorted(task.address for task in self._aftermath.locked())) or "none"
        text = f"restoring Lambda; the cluster {verb} quorum after the outage (locked: {locked})"
        self._world.events.say("fault", text)
        self._lambdas.bring_back()
        self._aftermath.wait()

    def _is_idle(self) -> bool:
        """Return whether the rollback has ended, or has only locked tasks left to stop."""
        if not self._engine.is_stopped(self._deployment):
            return False
        green_task_set = self._engine.find_rolled_back_task_set(self._deployment)
        green_tasks = [
            task for task in self._ecs.tasks() if green_task_set and task.task_set == green_task_set
        ]
        return all(task.protected for task in green_tasks if task.last_status != STOPPED)
