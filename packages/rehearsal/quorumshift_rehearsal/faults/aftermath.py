"""Waits for the service to settle after a deployment was interrupted."""

from awsstage.core.world import World
from awsstage.ecs.engine import EcsEngine
from awsstage.ecs.tasks.record import TaskRecord
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.names import Names
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.waiting import wait_for

SETTLE_REAL_SECONDS = 50.0
SETTLE_SIMULATED_SECONDS = 600.0
"""The timeout is the sum of these two: Raft runs in real time, and retries in simulated time."""
DEPLOYMENT_SECONDS = 180.0
"""Extra real time to allow if someone else's deployment also has to finish."""
RECHECK_SECONDS = 1.0
"""Real time between the two checks that must both find the service settled."""


class Aftermath:
    """Checks that the service has settled: no deployment or handover is running, only voters are
    locked, and auto scaling isn't suspended."""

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
    def timeout_seconds(self) -> float:
        """How long the service may take to settle, in real time."""
        return SETTLE_REAL_SECONDS + self._world.real(SETTLE_SIMULATED_SECONDS)

    def wait(self, extra_seconds: float = 0.0) -> None:
        """Wait until the service has settled, allowing ``extra_seconds`` of additional real time.

        On a timeout, raises ``NotSeen`` with a list of what's unfinished.
        """
        description = "the rollback to finish and all non-voters to be unlocked"
        timeout = self.timeout_seconds + extra_seconds
        for _ in range(2):  # check twice, since one activity may end just before another starts
            wait_for(
                self._world,
                lambda: not self._describe_unfinished(),
                description,
                timeout,
                self._describe_unfinished,
            )
            self._world.stopping.wait(RECHECK_SECONDS)

    def locked(self) -> list[TaskRecord]:
        """Return the protected tasks that ECS isn't stopping."""
        return [task for task in self._ecs.tasks() if task.wanted and task.protected]

    def _describe_unfinished(self) -> str:
        """Describe what hasn't settled yet, or return an empty string if everything has."""
        handovers = list_active_executions(self._world, self._names.handover)
        return "; ".join(
            [
                *(
                    f"{deployment} is still running"
                    for deployment in self._engine.list_deployments()
                    if self._engine.is_running(deployment)
                ),
                *(
                    f"the task at {address} is locked but is not a voter"
                    for address in self._find_locked_non_voters()
                ),
                *(f"{execution} is still running" for execution in handovers),
                *(
                    f"auto scaling is suspended for {resource}"
                    for resource in self._list_suspended_scaling_targets()
                ),
            ]
        )

    def _find_locked_non_voters(self) -> set[str]:
        """Return the addresses of locked non-voters. Voters stay locked between deployments."""
        members = self._observer.snapshot().members
        voters = {member.address for member in members if member.standing is RaftRole.VOTER}
        return {task.address for task in self.locked()} - voters

    def _list_suspended_scaling_targets(self) -> list[str]:
        autoscaling = self._world.client("application-autoscaling")
        targets = autoscaling.describe_scalable_targets(ServiceNamespace="ecs")["ScalableTargets"]
        return [
            target["ResourceId"]
            for target in targets
            if any(target.get("SuspendedState", {}).values())
        ]
