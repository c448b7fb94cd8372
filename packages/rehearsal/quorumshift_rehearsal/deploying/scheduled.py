"""Rehearses a deployment that the schedule in the service's stack starts.

To avoid waiting for the scheduled time, the simulated EventBridge Scheduler's clock is set to
shortly before it. The schedule then fires normally.
"""

from awsstage.core.world import World
from awsstage.eventbridge.schedules import SchedulesEngine
from quorumshift.names import Names
from quorumshift.states import SKIPPED
from quorumshift_rehearsal.deploying.execution import Execution, machine_arn
from quorumshift_rehearsal.waiting import wait_for

AHEAD_SECONDS = 60.0
"""How long before the scheduled time the clock is set, in simulated seconds."""
TIMEOUT_SECONDS = 20.0
"""Real seconds to wait for the scheduled execution to start, or to be skipped."""


class NotSkipped(RuntimeError):
    """A scheduled deployment wasn't skipped, although another deployment was in progress."""


class ScheduledExecution(Execution):
    """Follows the execution that the service's schedule starts."""

    def __init__(self, world: World, names: Names, schedules: SchedulesEngine) -> None:
        super().__init__(world, names, {})
        self._world = world
        self._schedules = schedules

    def start(self) -> None:
        """Advance the scheduler's clock, and wait until the schedule has started an execution."""
        earlier_arns = self._list_execution_arns()
        self._schedules.approach(self._names.canary, AHEAD_SECONDS)
        seconds = self._world.real(AHEAD_SECONDS) + TIMEOUT_SECONDS
        description = f"the {self._names.canary} schedule to start an execution"
        wait_for(
            self._world,
            lambda: bool(self._list_execution_arns() - earlier_arns),
            description,
            seconds,
        )
        (self.arn,) = self._list_execution_arns() - earlier_arns

    def wait_until_skipped(self) -> None:
        """Wait for the execution to end, and raise :class:`NotSkipped` unless its last state is
        ``Skipped``."""
        wait_for(self._world, self.ended, "the scheduled execution to finish", TIMEOUT_SECONDS)
        if (last := self.states()[-1]) != SKIPPED:
            raise NotSkipped(
                f"{self.arn} ended in the {last} state while another deployment was in progress"
            )

    def _list_execution_arns(self) -> set[str]:
        pages = self._client.get_paginator("list_executions").paginate(
            stateMachineArn=machine_arn(self._names.deploy)
        )
        return {execution["executionArn"] for page in pages for execution in page["executions"]}
