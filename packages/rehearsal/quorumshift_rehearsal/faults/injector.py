"""Injects a fault into a running rehearsal, using only mechanisms that exist in production.

A fault has an *action*, such as killing the leader, and usually a *moment*: the point in the
deployment at which the action is performed.
"""

import contextlib
import copy
import json
import threading
from collections.abc import Callable, Iterator
from operator import itemgetter
from pathlib import Path
from typing import Any

from botocore.exceptions import ClientError

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import Event, World
from awsstage.ecs.engine import EcsEngine
from awsstage.lambdas.environment import Outcome as LambdaOutcome
from awsstage.lambdas.environment import build_service_failure
from awsstage.server import EmbeddedAws
from quorumshift.config import Configuration
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.handover.steps import Step
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.states import ACT
from quorumshift_rehearsal import ECS
from quorumshift_rehearsal.credentials import load_credentials
from quorumshift_rehearsal.deploying.execution import Execution
from quorumshift_rehearsal.deploying.scheduled import ScheduledExecution
from quorumshift_rehearsal.faults.aftermath import DEPLOYMENT_SECONDS, Aftermath
from quorumshift_rehearsal.faults.blackout import Blackout
from quorumshift_rehearsal.faults.dead_hooks import kill_hook, silence_hook
from quorumshift_rehearsal.faults.engines import create_engine, preempt
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.faults.long_faults import LongFaults
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.peer_cuts import PeerCuts
from quorumshift_rehearsal.faults.step_interceptor import StepInterceptor
from quorumshift_rehearsal.faults.table import Action, Fault
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.scaling import set_desired_count
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for

CRASHING_HOOK = "BeforeAllowTraffic"
DEADLINE_SECONDS = 20.0
SCALE_BY_TASKS = 2
"""How many tasks the scaling faults add or remove."""
RETIREMENT_NOTICE_SECONDS = 60.0
"""Simulated time from a retirement notice to the task's retirement. On AWS, this takes days."""


class NeverCame(RuntimeError):
    """The deployment never reached the fault's moment, so the fault wasn't injected."""


class FaultInjector:
    """Injects one fault into a blue/green deployment. Create it while only blue tasks are
    running."""

    def __init__(
        self,
        world: World,
        configuration: Configuration,
        ecs: EcsEngine,
        observer: Observer,
        aws: EmbeddedAws,
        write_config: Callable[[], Path],
    ) -> None:
        """``write_config`` writes a configuration file for CLI commands, and returns its path."""
        self._world = world
        self._configuration = configuration
        self._ecs = ecs
        self._names = configuration.names
        self._desired_count = configuration.service.desired_count
        self._uses_ecs_engine = configuration.deployment.engine == ECS
        self._aws = aws
        self._observer = observer
        self._victims = Victims(world, ecs, observer)
        self._long_faults = LongFaults(
            world, configuration, ecs, aws.lambdas, self._victims, write_config
        )
        engine = create_engine(world, configuration)
        self._interruptions = Interruptions(world, self._names, engine)
        self._aftermath = Aftermath(world, self._names, ecs, observer, engine)
        self._blackout = Blackout(
            world, engine, ecs, observer, aws.lambdas, self._interruptions, self._aftermath
        )
        self._lock = threading.Lock()
        self._injected = False
        self._action_started = threading.Event()
        """Set once the action has started, and all of its threads are in ``_threads``."""
        self._outage_seconds = 0
        self._threads: list[threading.Thread] = []
        self._failures: list[Exception] = []
        self._reached_moments: list[str] = []
        """The moments so far, for the error that's raised if the fault's own is never reached."""

    @property
    def failed(self) -> bool:
        """Whether the fault's action raised an error, so that there's no point in waiting
        longer."""
        return bool(self._failures)

    def before(self, fault: Fault) -> None:
        """Inject the fault if it's one that precedes the deployment, and wait until it takes
        effect."""
        if fault.action is Action.CUT_FOLLOWER_BEFORE:
            self._partition(self._victims.follower(), "a follower")
        elif fault.action is Action.LOSE_TASK_BEFORE:
            self._victims.kill(self._victims.follower(), "a follower")
            self._victims.wait_for_its_successor()
        elif fault.action is Action.DROP_EVENTS:
            self._aws.events.drop()
        elif fault.action is Action.CRASH_HOOK:
            self._break_hook()
        elif fault.action is Action.SILENCE_HOOK:
            silence_hook(self._world, self._names)

    @contextlib.contextmanager
    def during(self, fault: Fault | None) -> Iterator[None]:
        """Inject the fault when the deployment in the ``with`` block reaches the fault's moment.

        On exit, waits for the action to finish. Raises :class:`NeverCame` if the moment was never
        reached, or ``RuntimeError`` if the action failed.
        """
        if fault is None or fault.moment is None:
            yield
            return
        self._outage_seconds = fault.seconds
        if fault.moment.phase is Phase.STEP:
            self._inject_at_step(fault, fault.moment)
        else:
            self._world.events.listen(self._build_event_listener(fault, fault.moment))
        yield
        self._wait_for_action(fault)

    def _inject_at_step(self, fault: Fault, moment: Moment) -> None:
        """Arrange to inject the fault just before a handover step, which waits for the action."""

        def inject(step: Step, proceed: Callable[[], LambdaOutcome]) -> LambdaOutcome:
            self._claim_injection()
            try:
                if fault.action is Action.LOSE_REPLY:
                    return self._lose_reply(step, proceed)
                self._run_recording_error(lambda: self._do(fault.action, moment, step))
            finally:
                self._action_started.set()
            return proceed()

        steps = StepInterceptor(moment, inject)
        steps.watch(self._aws.lambdas, self._names.function(ACT))
        self._reached_moments = steps.labels

    def _build_event_listener(self, fault: Fault, moment: Moment) -> Callable[[Event], None]:
        """Return an event listener that injects the fault when the deployment reaches ``moment``.

        The action runs in a separate thread, so that it doesn't block the event's publisher.
        """
        first_ids: dict[str, str] = {}

        def listen(event: Event) -> None:
            deployment = event.data.get("deployment")
            if deployment is None:
                return
            if deployment != first_ids.setdefault("deployment", deployment):
                return  # the event belongs to a rollback
            if event.kind == "traffic" and "green" in event.data:
                self._reached_moments.append(f"{event.data['green']}%")
            if moment.comes_with(event) and self._claim_injection():
                self._run_in_thread(lambda: self._do(fault.action, moment, None))
                self._action_started.set()

        return listen

    def _claim_injection(self) -> bool:
        """Mark the fault as injected, and return whether this caller was the first to do so."""
        with self._lock:
            is_first = not self._injected
            self._injected = True
            return is_first

    def _start_long_fault(self, long_fault: Iterator[None]) -> None:
        """Run a ``LongFaults`` generator to its first ``yield``, and the rest in a separate
        thread."""
        next(long_fault)

        def finish() -> None:
            for _ in long_fault:
                pass

        self._run_in_thread(finish)

    def _run_in_thread(self, action: Callable[[], None]) -> None:
        thread = threading.Thread(
            target=self._run_recording_error, args=(action,), name="fault", daemon=True
        )
        self._threads.append(thread)
        thread.start()

    def _run_recording_error(self, action: Callable[[], None]) -> None:
        try:
            action()
        except Exception as error:  # noqa: BLE001 # raised when ``during`` exits
            self._failures.append(error)

    def _wait_for_action(self, fault: Fault) -> None:
        """Wait for the action, which may outlast the deployment. Raise if it failed or never ran.

        No timeout is needed here, because every action limits its own waits.
        """
        if self._injected:
            self._action_started.wait()
        for thread in self._threads:
            while thread.is_alive() and not self.failed:
                thread.join(0.05)
        if self._failures:
            error = self._failures[0]
            raise RuntimeError(f"{fault.name}: {type(error).__name__}: {error}") from error
        if not self._injected:
            reached = f"reached: {', '.join(dict.fromkeys(self._reached_moments)) or 'none'}"
            raise NeverCame(
                f"the {fault.name} fault was not injected, because the deployment never reached "
                f"that point ({reached})"
            )

    def _do(self, action: Action, moment: Moment, step: Step | None) -> None:
        """Perform a fault's action. ``step`` is the handover step that's about to run, if any."""
        victims = self._victims
        match action:
            case Action.MOVE_LEADER:
                self._move_leader()
            case Action.DAMAGE_COPY:
                self._move_leader(victims.damage_follower())
            case Action.KILL_BLUE_LEADER:
                victims.kill(victims.blue_leader(), "the blue leader")
            case Action.KILL_BLUE_FOLLOWER:
                victims.kill(victims.blue_follower(), "a blue follower")
            case Action.KILL_GREEN:
                victims.kill(victims.green(step), "green")
            case Action.SCALE_IN:
                set_desired_count(self._world, self._names, self._desired_count - SCALE_BY_TASKS)
            case Action.SCALE_OUT:
                set_desired_count(self._world, self._names, self._desired_count + SCALE_BY_TASKS)
            case Action.SAW_TOOTH:
                self._start_long_fault(self._long_faults.saw_tooth(SCALE_BY_TASKS))
            case Action.REPLACE:
                self._long_faults.replace()
            case Action.RETIRE:
                victims.retire(victims.blue_leader(), RETIREMENT_NOTICE_SECONDS)
            case Action.INTERRUPT:
                victims.interrupt(victims.blue_leader())
            case Action.INTERRUPT_FOLLOWER:
                victims.interrupt(victims.blue_follower())
            case Action.INTERRUPT_TWO:
                victims.interrupt(victims.blue_leader(), victims.blue_follower())
            case Action.LOSE_ZONE:
                victims.lose_zone(victims.leader())
            case Action.LOSE_ZONE_FOR_A_WHILE:
                self._start_long_fault(self._long_faults.lose_zone_for_a_while())
            case Action.LOSE_QUORUM:
                self._start_long_fault(self._long_faults.lose_quorum())
            case Action.WITHOUT_FUNCTIONS:
                self._start_long_fault(self._long_faults.without_functions())
            case Action.CUT_LEADER:
                self._partition_leader()
            case Action.FIRE_ALARM:
                self._interruptions.fire_alarm()
            case Action.STOP:
                self._interruptions.stop()
            case Action.STOP_WITHOUT_FUNCTIONS:
                self._blackout.begin()
                self._run_in_thread(self._blackout.end)
            case Action.API_OUTAGE:
                self._aws.outage.begin(self._outage_seconds)
                self._run_in_thread(self._wait_for_outage_end)
            case Action.KILL_HANDOVER:
                self._interruptions.kill_handover()
            case Action.KILL_DEPLOY:
                self._interruptions.kill_deploy()
                self._run_in_thread(self._aftermath.wait)
            case Action.DEPLOY_TWICE:
                self._deploy_twice()
            case Action.PREEMPT:
                preempt(self._world, self._names)
                self._run_in_thread(lambda: self._aftermath.wait(DEPLOYMENT_SECONDS))
            case Action.UPDATE_STACKS:
                if update_stacks(self._world):
                    self._run_in_thread(lambda: self._aftermath.wait(DEPLOYMENT_SECONDS))
            case Action.KILL_HOOK:
                kill_hook(
                    self._world,
                    self._aws,
                    self._names,
                    moment.phase,
                    tried_again=not self._uses_ecs_engine,
                )
            case Action.FIRE_SCHEDULE:
                self._fire_schedule()
            case _:
                raise ValueError(f"{action.name} can't be injected during a deployment")

    def _wait_for_outage_end(self) -> None:
        if not self._aws.outage.end():
            raise RuntimeError(
                "no AWS API calls were made during the outage, so the fault had no effect"
            )

    def _lose_reply(self, step: Step, proceed: Callable[[], LambdaOutcome]) -> LambdaOutcome:
        """Let the Lambda function complete the step, but return a connection error to its
        caller."""
        proceed()
        message = f"{step.kind} {step.address} succeeded, but its response was dropped"
        self._world.events.say("fault", message, node=step.address)
        return build_service_failure("Lambda.SdkClientException", "The connection was reset")

    def _partition_leader(self) -> None:
        self._partition(self._victims.leader(), "the leader")

    def _partition(self, address: str, description: str) -> None:
        message = f"partitioning {address} ({description}) from its peers"
        self._world.events.say("fault", message, node=address)
        PeerCuts(self._world).cut(address)

    def _fire_schedule(self) -> None:
        """Trigger the scheduled deployment, and check that it's skipped because another is
        running."""
        scheduled = ScheduledExecution(self._world, self._names, self._aws.schedules)
        scheduled.start()
        scheduled.wait_until_skipped()
        self._world.events.say(
            "fault", "the scheduled deployment was skipped because another is in progress"
        )

    def _deploy_twice(self) -> None:
        """Start a second deployment, and check that it's rejected because the first is active."""
        second = Execution(self._world, self._names, {})
        second.start()
        wait_for(self._world, second.ended, "the second deployment to finish", DEADLINE_SECONDS)
        outcome, cause = second.outcome()
        if outcome is not Outcome.FAILED or second.error() != DeploymentActive.__name__:
            raise RuntimeError(
                f"the second deployment should have been rejected, but ended as {outcome}: {cause}"
            )
        self._world.events.say("fault", f"the second deployment was rejected: {cause}")

    def _break_hook(self) -> None:
        """Make a hook crash by corrupting one of its environment variables, like a bad release."""
        function = self._names.function(CRASHING_HOOK)
        client = self._world.client("lambda")
        response = client.get_function_configuration(FunctionName=function)
        variables = response["Environment"]["Variables"]
        variables[f"{PREFIX}POLICY"] = "spoilt"
        client.update_function_configuration(
            FunctionName=function, Environment={"Variables": variables}
        )
        self._world.events.say(
            "fault", f"the Lambda function {function} will throw an error", function=function
        )

    def _move_leader(self, target: str = "") -> None:
        """Transfer etcd's leadership to the ``target`` address, or by default to any follower."""
        # Samples without an etcd refuse this fault.
        raft = EtcdRaft(load_credentials(self._world.directory).connect_as_root(CLIENT_PORT))
        timeout = LoadAwareTimeout(DEADLINE_SECONDS)
        while True:
            old, new = self._victims.leader(), target or self._victims.follower()
            members = raft.observe([old, new]).members  # a member listed by DNS name must respond
            try:
                raft.transfer(next(m.raft_id for m in members if m.address == new), via=[old, new])
            except Transient:
                if timeout.is_over():
                    raise
                continue
            self._world.events.say("fault", f"leadership moved from {old} to {new}")
            return


# The stack-update fault: someone changes the configuration and deploys the stacks mid-deployment
# (docs/guides/changes.md#update-the-stacks).


EXTRA_GRACE_SECONDS = 30
OWNED_BY_CODEDEPLOY_ERROR = "Unable to update"
"""Part of ECS's error message for an update to a property that CodeDeploy controls."""

Template = dict[str, Any]


def change_service_settings(template: Template) -> Template:
    """Return a copy of the template with twice the task memory and a longer health check grace
    period."""
    updated = copy.deepcopy(template)
    for resource in updated["Resources"].values():
        properties = resource.get("Properties", {})
        if resource["Type"] == "AWS::ECS::TaskDefinition" and "Memory" in properties:
            properties["Memory"] = str(2 * int(properties["Memory"]))
        if resource["Type"] == "AWS::ECS::Service":
            properties["HealthCheckGracePeriodSeconds"] += EXTRA_GRACE_SECONDS
    return updated


def update_stacks(world: World) -> bool:
    """Update every stack that :func:`change_service_settings` affects, and return whether that
    worked.

    ECS rejects the update if CodeDeploy controls the service. Any other error is raised.
    """
    client = world.client("cloudformation")
    world.events.say(
        "fault", "someone updates the CloudFormation stacks with different service settings"
    )
    for stack in sorted(client.describe_stacks()["Stacks"], key=itemgetter("CreationTime")):
        name = stack["StackName"]
        template = client.get_template(StackName=name)["TemplateBody"]
        updated = change_service_settings(template)
        if updated == template:
            continue
        try:
            client.update_stack(StackName=name, TemplateBody=json.dumps(updated))
        except ClientError as error:
            message = error.response["Error"]["Message"]
            if OWNED_BY_CODEDEPLOY_ERROR not in message:
                raise
            world.events.say("fault", f"the stack {name} was not updated: {message}")
            return False
    return True
