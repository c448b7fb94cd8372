"""What is left when a deployment was not followed to its end, until all is in order again."""

from __future__ import annotations

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import TaskRecord
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.names import Names
from quorumshift_rehearsal.deploying.execution import running
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.waiting import wait_for

LONGEST_SECONDS = 50.0
LONGEST_AWS_SECONDS = 600.0
"""For all to come to rest, and for everything to be put in order: so many real seconds, as Raft
takes, and so many of AWS's, as retries do."""
DEPLOYMENT_SECONDS = 180.0
"""For a whole deployment of somebody else, on top of that."""
IN_ORDER_SECONDS = 1.0
"""Real seconds between two polls that must find everything in order."""


class Aftermath:
    """Of the service's deployments, handovers, locks and scaling."""

    def __init__(
        self,
        world: World,
        names: Names,
        ecs: EcsEngine,
        observer: Observer,
        engine: Engine,
    ) -> None:
        self._world = world
        self._names = names
        self._ecs = ecs
        self._observer = observer
        self._engine = engine

    @property
    def longest(self) -> float:
        """Real seconds."""
        return LONGEST_SECONDS + self._world.real(LONGEST_AWS_SECONDS)

    def wait(self, more: float = 0.0) -> None:
        """Return when all is in order. ``more``: real seconds on top of the usual time.

        Raises ``NotSeen`` with what is left when it is not in order by then.
        """
        what = "the rollback to finish and all non-voters to be unlocked"
        longest = self.longest + more
        for _ in range(2):  # in order for a while: one thing may end just before another begins
            wait_for(self._world, lambda: not self._left(), what, longest, self._left)
            self._world.stopping.wait(IN_ORDER_SECONDS)

    def locked(self) -> list[TaskRecord]:
        """Tasks that run and are protected."""
        return [task for task in self._ecs.tasks() if task.wanted and task.protected]

    def _left(self) -> str:
        """What is not in order yet, empty when all is."""
        handovers = running(self._world, self._names.handover)
        return "; ".join(
            [
                *(
                    f"{each} is still running"
                    for each in self._engine.known()
                    if self._engine.runs(each)
                ),
                *(f"the task at {task} is locked but is not a voter" for task in self._useless()),
                *(f"{each} is still running" for each in handovers),
                *(f"auto scaling is suspended for {each}" for each in self._suspended()),
            ]
        )

    def _useless(self) -> set[str]:
        """Addresses of locked tasks that do not vote. Votes are locked between deployments too."""
        members = self._observer.snapshot().members
        votes = {member.address for member in members if member.standing is RaftRole.VOTER}
        return {task.address for task in self.locked()} - votes

    def _suspended(self) -> list[str]:
        autoscaling = self._world.client("application-autoscaling")
        targets = autoscaling.describe_scalable_targets(ServiceNamespace="ecs")["ScalableTargets"]
        return [
            target["ResourceId"]
            for target in targets
            if any(target.get("SuspendedState", {}).values())
        ]
