"""Interrupts a deployment through the APIs that operators and AWS use."""

from awsstage.core.world import World
from quorumshift.adapters.aws.alarms import AlarmConfiguration, read_alarm_states
from quorumshift.names import Names
from quorumshift_rehearsal.deploying.execution import list_active_executions
from quorumshift_rehearsal.faults.engines import Engine
from quorumshift_rehearsal.waiting import wait_for

ALARM_REACTION_SECONDS = 20.0
"""Real time within which the engine must react to an alarm. It polls three times a second."""


class Interruptions:
    """Ways to interrupt the deployment that's in progress."""

    def __init__(self, world: World, names: Names, engine: Engine) -> None:
        self._world = world
        self._names = names
        self._engine = engine

    def fire_alarm(self) -> None:
        """Set an alarm on the new version to ALARM, as operators do on a game day.

        CloudWatch soon re-evaluates the alarm, so this repeats until the deployment has stopped.
        """
        deployment = self._engine.newest()
        alarm = self._choose_alarm(deployment)
        self._world.events.say("fault", f"the alarm {alarm} fires", alarm=alarm)

        def interrupted() -> bool:
            if self._engine.is_stopped(deployment):
                return True
            self._world.client("cloudwatch").set_alarm_state(
                AlarmName=alarm, StateValue="ALARM", StateReason="Fault injected by the rehearsal."
            )
            return False

        wait_for(
            self._world, interrupted, "the deployment to react to the alarm", ALARM_REACTION_SECONDS
        )

    def _choose_alarm(self, deployment: str) -> str:
        """Return the first alarm on the new version's target group. An adopted service may have
        none, so the deployment's first alarm is the fallback."""
        names = self._engine.list_alarms()
        group = self._engine.find_new_target_group(deployment)
        alarms = read_alarm_states(
            self._world.client("cloudwatch"), AlarmConfiguration(names, off=False)
        )
        on_new_version = {alarm.name for alarm in alarms if alarm.target_group == group}
        return next((name for name in names if name in on_new_version), names[0])

    def stop(self) -> None:
        """Stop the deployment and roll it back."""
        deployment = self._engine.newest()
        self._world.events.say("fault", f"an operator stops and rolls back {deployment}")
        self._engine.stop(deployment)

    def kill_handover(self) -> None:
        """Stop the handover execution. A Lambda function that's already running still finishes."""
        for execution in self.running(self._names.handover):
            self._stop_execution(execution)

    def kill_deploy(self) -> None:
        """Stop the ``deploy`` execution, as the Step Functions console does."""
        for execution in self.running(self._names.deploy):
            self._stop_execution(execution)

    def _stop_execution(self, execution: str) -> None:
        self._world.events.say("fault", f"stopping the execution {execution}")
        self._world.client("stepfunctions").stop_execution(
            executionArn=execution, error="Rehearsed", cause="Fault injected by the rehearsal."
        )

    def running(self, machine: str) -> list[str]:
        """Return the ARNs of the state machine's running executions."""
        return list_active_executions(self._world, machine)
