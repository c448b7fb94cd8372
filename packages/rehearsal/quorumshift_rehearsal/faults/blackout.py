"""A deployment is stopped while none of our functions can run: the locks alone keep the quorum.

The functions stay down until whatever the engine and ECS do by themselves has come to rest. Then
they come back, and the executions, which have waited for them, put votes and locks in order.
"""

from __future__ import annotations

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import STOPPED
from awsstage.lambdas.engine import LambdaEngine
from quorumshift_rehearsal.faults.aftermath import Aftermath
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.waiting import wait_for

STILL_SECONDS = 300.0
"""AWS's seconds for which only locked tasks must be left before the functions come back."""


class Blackout:
    """:meth:`begin`, then :meth:`end`, which takes long."""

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
        """Every function goes down, and the operator stops the deployment with its rollback."""
        self._deployment = self._engine.newest()
        self._world.events.say("fault", "all Lambda functions are down")
        self._lambdas.take_down()
        self._interruptions.stop()

    def end(self) -> None:
        """Wait for rest, bring the functions back, and wait until all is in order.

        Raises ``NotSeen`` with what is left when it is not.
        """
        wait_for(
            self._world,
            self._is_idle,
            "the service to settle while Lambda is down",
            self._aftermath.longest,
        )
        self._world.sleep(STILL_SECONDS)
        said = "has" if self._observer.snapshot().has_quorum else "has LOST"
        held = ", ".join(sorted(task.address for task in self._aftermath.locked())) or "none"
        text = f"restoring Lambda; the cluster {said} quorum after the outage (locked: {held})"
        self._world.events.say("fault", text)
        self._lambdas.bring_back()
        self._aftermath.wait()

    def _is_idle(self) -> bool:
        """The rollback has ended or is held up by locks alone."""
        if not self._engine.is_stopped(self._deployment):
            return False
        green = self._engine.ending(self._deployment)
        ending = [task for task in self._ecs.tasks() if green and task.task_set == green]
        return all(task.protected for task in ending if task.last_status != STOPPED)
