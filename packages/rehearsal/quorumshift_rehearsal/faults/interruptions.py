"""Interrupts a deployment through the APIs that operators and AWS use."""

from __future__ import annotations

from awsstage.core.world import World
from quorumshift.names import Names
from quorumshift_rehearsal.deploying.execution import running
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.waiting import wait_for

HEARD_SECONDS = 20.0
"""Real seconds in which the engine must have heard an alarm; it polls three times a second."""


class Interruptions:
    """Of the one deployment that is under way."""

    def __init__(self, world: World, names: Names, engine: Engine) -> None:
        self._world = world
        self._names = names
        self._engine = engine

    def fire_alarm(self) -> None:
        """Set the first alarm to ALARM, as operators do on a game day, again and again (CloudWatch
        soon judges anew) until the deployment has been interrupted."""
        deployment, alarm = self._engine.newest(), self._engine.alarm()
        self._world.events.say("fault", f"the alarm {alarm} fires", alarm=alarm)

        def interrupted() -> bool:
            if self._engine.is_stopped(deployment):
                return True
            self._world.client("cloudwatch").set_alarm_state(
                AlarmName=alarm, StateValue="ALARM", StateReason="Fault injected by the rehearsal."
            )
            return False

        wait_for(self._world, interrupted, "the deployment to react to the alarm", HEARD_SECONDS)

    def stop(self) -> None:
        """Press "stop and roll back"."""
        deployment = self._engine.newest()
        self._world.events.say("fault", f"an operator stops and rolls back {deployment}")
        self._engine.stop(deployment)

    def kill_handover(self) -> None:
        """Stop the running execution of the handover; a function that runs goes on to its end."""
        for execution in self.running(self._names.handover):
            self._stop_execution(execution)

    def kill_deploy(self) -> None:
        """Stop the execution of ``deploy``, as its console's button does."""
        for execution in self.running(self._names.deploy):
            self._stop_execution(execution)

    def _stop_execution(self, execution: str) -> None:
        self._world.events.say("fault", f"stopping the execution {execution}")
        self._world.client("stepfunctions").stop_execution(
            executionArn=execution, error="Rehearsed", cause="Fault injected by the rehearsal."
        )

    def running(self, machine: str) -> list[str]:
        """ARNs of the machine's executions that run."""
        return running(self._world, machine)
