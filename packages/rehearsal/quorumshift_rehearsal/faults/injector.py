"""Acts a fault out on the running world, through the same doors that reality uses."""

from __future__ import annotations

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
from awsstage.lambdas.environment import Outcome as Answered
from awsstage.lambdas.environment import build_service_failure
from awsstage.server import EmbeddedAws
from quorumshift.config import Configuration
from quorumshift.config.settings import PREFIX
from quorumshift.domain.errors import DeploymentActive, Transient
from quorumshift.domain.handover.steps import Step
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.states import ACT
from quorumshift_rehearsal import ECS
from quorumshift_rehearsal.deploying.execution import Execution
from quorumshift_rehearsal.deploying.scheduled import Scheduled
from quorumshift_rehearsal.faults.aftermath import DEPLOYMENT_SECONDS, Aftermath
from quorumshift_rehearsal.faults.blackout import Blackout
from quorumshift_rehearsal.faults.dead_hooks import kill_hook, silence_hook
from quorumshift_rehearsal.faults.engines import engine_of, preempt
from quorumshift_rehearsal.faults.interruptions import Interruptions
from quorumshift_rehearsal.faults.long_faults import LongFaults
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.peer_cuts import PeerCuts
from quorumshift_rehearsal.faults.steps_done import StepsDone
from quorumshift_rehearsal.faults.table import Action, Fault
from quorumshift_rehearsal.faults.victims import Victims
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.scaling import scale
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.waiting import wait_for

CRASHING_HOOK = "BeforeAllowTraffic"
DEADLINE_SECONDS = 20.0
TASKS = 2
"""How many tasks the operator takes away, or wants besides."""
NOTICE_SECONDS = 60.0
"""AWS's seconds from the notice of a retirement to the end of the task: AWS takes days."""


class NeverCame(RuntimeError):
    """The moment of a fault never came, so nothing went wrong. The message reports what did
    come."""


class FaultInjector:
    """What a fault does, and when. Made when blue is up and there is no green yet."""

    def __init__(
        self,
        world: World,
        configuration: Configuration,
        ecs: EcsEngine,
        observer: Observer,
        aws: EmbeddedAws,
        described: Callable[[], Path],
    ) -> None:
        """``described``: writes the service's configuration for the commands of the operator."""
        self._world = world
        self._configuration, self._ecs = configuration, ecs
        self._names = configuration.names
        self._tasks = configuration.service.desired_count
        self._by_ecs = configuration.deployment.engine == ECS
        self._aws, self._observer = aws, observer
        self._victims = Victims(world, ecs, observer)
        self._long_faults = LongFaults(
            world, configuration, ecs, aws.lambdas, self._victims, described
        )
        engine = engine_of(world, configuration)
        self._interruptions = Interruptions(world, self._names, engine)
        self._aftermath = Aftermath(world, self._names, ecs, observer, engine)
        self._blackout = Blackout(
            world, engine, ecs, observer, aws.lambdas, self._interruptions, self._aftermath
        )
        self._lock = threading.Lock()
        self._struck = False
        self._done = threading.Event()
        """Set once every thread of the action is among ``_threads``."""
        self._seconds = 0
        self._threads: list[threading.Thread] = []
        self._failures: list[Exception] = []
        self._came: list[str] = []

    @property
    def failed(self) -> bool:
        """Whether an action could not be done: there is nothing to wait for any more."""
        return bool(self._failures)

    def before(self, fault: Fault) -> None:
        """What happens before the deployment starts; returns when it is seen to have happened."""
        if fault.action is Action.CUT_FOLLOWER_BEFORE:
            self._cut_off(self._victims.follower(), "a follower")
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
        """What happens while the deployment runs. When it is left, the action is over.

        Raises :class:`NeverCame` when the fault's moment did not come, and whatever went wrong
        with the action.
        """
        if fault is None or fault.moment is None:
            yield
            return
        self._seconds = fault.seconds
        if fault.moment.phase is Phase.STEP:
            self._strike_at_step(fault, fault.moment)
        else:
            self._world.events.listen(self._strike_at_event(fault, fault.moment))
        yield
        self._finish(fault)

    def _strike_at_step(self, fault: Fault, moment: Moment) -> None:
        """Just before the step is done; it is not done before the action is."""

        def strike(step: Step, proceed: Callable[[], Answered]) -> Answered:
            self._claim()
            try:
                if fault.action is Action.LOSE_REPLY:
                    return self._lose_reply(step, proceed)
                self._try(lambda: self._do(fault.action, moment, step))
            finally:
                self._done.set()
            return proceed()

        steps = StepsDone(moment, strike)
        steps.watch(self._aws.lambdas, self._names.function(ACT))
        self._came = steps.labels

    def _strike_at_event(self, fault: Fault, moment: Moment) -> Callable[[Event], None]:
        """In a thread of its own: who speaks must not wait."""
        known: dict[str, str] = {}

        def listen(event: Event) -> None:
            whose = event.data.get("deployment")
            if whose is None:
                return
            if whose != known.setdefault("deployment", whose):
                return  # a rollback's
            if event.kind == "traffic" and "green" in event.data:
                self._came.append(f"{event.data['green']}%")
            if moment.comes_with(event) and self._claim():
                self._start(lambda: self._do(fault.action, moment, None))
                self._done.set()

        return listen

    def _claim(self) -> bool:
        """Whether nobody has struck before."""
        with self._lock:
            first, self._struck = not self._struck, True
            return first

    def _begin(self, lasting: Iterator[None]) -> None:
        """Do its first part now, and the rest in a thread of its own."""
        next(lasting)

        def finish() -> None:
            for _ in lasting:
                pass

        self._start(finish)

    def _start(self, action: Callable[[], None]) -> None:
        thread = threading.Thread(target=self._try, args=(action,), name="fault", daemon=True)
        self._threads.append(thread)
        thread.start()

    def _try(self, action: Callable[[], None]) -> None:
        try:
            action()
        except Exception as error:  # noqa: BLE001 # whoever left :meth:`during` raises it
            self._failures.append(error)

    def _finish(self, fault: Fault) -> None:
        """Every action has an end of its own to what it waits for. The deployment may end while the
        action is being done."""
        if self._struck:
            self._done.wait()
        for thread in self._threads:
            while thread.is_alive() and not self.failed:
                thread.join(0.05)
        if self._failures:
            error = self._failures[0]
            raise RuntimeError(f"{fault.name}: {type(error).__name__}: {error}") from error
        if not self._struck:
            came = f"reached: {', '.join(dict.fromkeys(self._came)) or 'none'}"
            raise NeverCame(
                f"the {fault.name} fault was not injected, because the deployment never reached "
                f"that point ({came})"
            )

    def _do(self, action: Action, moment: Moment, step: Step | None) -> None:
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
                scale(self._world, self._names, self._tasks - TASKS)
            case Action.SCALE_OUT:
                scale(self._world, self._names, self._tasks + TASKS)
            case Action.SAW_TOOTH:
                self._begin(self._long_faults.saw_tooth(TASKS))
            case Action.REPLACE:
                self._long_faults.replace()
            case Action.RETIRE:
                victims.retire(victims.blue_leader(), NOTICE_SECONDS)
            case Action.INTERRUPT:
                victims.interrupt(victims.blue_leader())
            case Action.INTERRUPT_FOLLOWER:
                victims.interrupt(victims.blue_follower())
            case Action.INTERRUPT_TWO:
                victims.interrupt(victims.blue_leader(), victims.blue_follower())
            case Action.LOSE_ZONE:
                victims.lose_zone(victims.leader())
            case Action.LOSE_ZONE_FOR_A_WHILE:
                self._begin(self._long_faults.lose_zone_for_a_while())
            case Action.LOSE_QUORUM:
                self._begin(self._long_faults.lose_quorum())
            case Action.WITHOUT_FUNCTIONS:
                self._begin(self._long_faults.without_functions())
            case Action.CUT_LEADER:
                self._cut_leader()
            case Action.FIRE_ALARM:
                self._interruptions.fire_alarm()
            case Action.STOP:
                self._interruptions.stop()
            case Action.STOP_WITHOUT_FUNCTIONS:
                self._blackout.begin()
                self._start(self._blackout.end)
            case Action.API_OUTAGE:
                self._aws.outage.begin(self._seconds)
                self._start(self._outlast)
            case Action.KILL_HANDOVER:
                self._interruptions.kill_handover()
            case Action.KILL_DEPLOY:
                self._interruptions.kill_deploy()
                self._start(self._aftermath.wait)
            case Action.DEPLOY_TWICE:
                self._deploy_twice()
            case Action.PREEMPT:
                preempt(self._world, self._names)
                self._start(lambda: self._aftermath.wait(DEPLOYMENT_SECONDS))
            case Action.UPDATE_STACKS:
                if update_stacks(self._world):
                    self._start(lambda: self._aftermath.wait(DEPLOYMENT_SECONDS))
            case Action.KILL_HOOK:
                kill_hook(
                    self._world, self._aws, self._names, moment.phase, tried_again=not self._by_ecs
                )
            case Action.FIRE_SCHEDULE:
                self._fire_schedule()
            case _:
                raise ValueError(f"{action.name} can't be injected during a deployment")

    def _outlast(self) -> None:
        if not self._aws.outage.end():
            raise RuntimeError(
                "no AWS API calls were made during the outage, so the fault had no effect"
            )

    def _lose_reply(self, step: Step, proceed: Callable[[], Answered]) -> Answered:
        """The function ran to its end; the connection that its answer takes broke."""
        proceed()
        said = f"{step.kind} {step.address} succeeded, but its response was dropped"
        self._world.events.say("fault", said, node=step.address)
        return build_service_failure("Lambda.SdkClientException", "The connection was reset")

    def _cut_leader(self) -> None:
        self._cut_off(self._victims.leader(), "the leader")

    def _cut_off(self, address: str, what: str) -> None:
        said = f"partitioning {address} ({what}) from its peers"
        self._world.events.say("fault", said, node=address)
        PeerCuts(self._world).cut(address)

    def _fire_schedule(self) -> None:
        """Its request asks to be skipped beside another deployment."""
        second = Scheduled(self._world, self._names, self._aws.schedules)
        second.start()
        second.skipped()
        self._world.events.say(
            "fault", "the scheduled deployment was skipped because another is in progress"
        )

    def _deploy_twice(self) -> None:
        """Somebody else starts one: it must be refused, and touch nothing of the first."""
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
        """Spoil one variable of the hook's environment, as a bad release of it would."""
        function = self._names.function(CRASHING_HOOK)
        client = self._world.client("lambda")
        variables = client.get_function_configuration(FunctionName=function)["Environment"][
            "Variables"
        ]
        variables[f"{PREFIX}POLICY"] = "spoilt"
        client.update_function_configuration(
            FunctionName=function, Environment={"Variables": variables}
        )
        self._world.events.say(
            "fault", f"the Lambda function {function} will throw an error", function=function
        )

    def _move_leader(self, to: str = "") -> None:
        raft = EtcdRaft(EtcdClient(CLIENT_PORT))  # samples without an etcd refuse this fault
        limit = LoadAwareTimeout(DEADLINE_SECONDS)
        while True:
            old, new = self._victims.leader(), to or self._victims.follower()
            members = raft.observe([old, new]).members  # one that is listed by name must answer
            try:
                raft.transfer(next(m.raft_id for m in members if m.address == new), via=[old, new])
            except Transient:
                if limit.is_over():
                    raise
                continue
            self._world.events.say("fault", f"leadership moved from {old} to {new}")
            return


# Somebody changes the service's configuration, and deploys its stacks in the middle of a deployment
# (docs/blue-green/getting-started.md, "Change the stacks").


MORE_GRACE_SECONDS = 30
OWNED = "Unable to update"
"""What ECS says of properties that CodeDeploy owns."""

Template = dict[str, Any]


def changed(template: Template) -> Template:
    """With twice the memory for its tasks, and more time for them to become healthy."""
    after = copy.deepcopy(template)
    for resource in after["Resources"].values():
        properties = resource.get("Properties", {})
        if resource["Type"] == "AWS::ECS::TaskDefinition" and "Memory" in properties:
            properties["Memory"] = str(2 * int(properties["Memory"]))
        if resource["Type"] == "AWS::ECS::Service":
            properties["HealthCheckGracePeriodSeconds"] += MORE_GRACE_SECONDS
    return after


def update_stacks(world: World) -> bool:
    """Deploy all stacks with what :func:`changed` makes of them. ``False``: CodeDeploy deploys the
    service, so ECS has refused to change it."""
    client = world.client("cloudformation")
    world.events.say(
        "fault", "someone updates the CloudFormation stacks with different service settings"
    )
    for stack in sorted(client.describe_stacks()["Stacks"], key=itemgetter("CreationTime")):
        name = stack["StackName"]
        template = client.get_template(StackName=name)["TemplateBody"]
        after = changed(template)
        if after == template:
            continue
        try:
            client.update_stack(StackName=name, TemplateBody=json.dumps(after))
        except ClientError as error:
            said = error.response["Error"]["Message"]
            if OWNED not in said:
                raise
            world.events.say("fault", f"the stack {name} was not updated: {said}")
            return False
    return True
