"""One rehearsal, from nothing to its result, and back to nothing.

Some durations have a real-time minimum, because the servers themselves don't speed up. The bake
lasts at least five seconds, and the rehearsal's summary shows its actual length. A lifecycle hook's
timeout is at least four minutes. NATS tasks in a shared service take ten seconds to start, so that
an election finishes before the new task arrives, as it would on AWS.

Slow nodes get as long to recover as they would on AWS. After a node fails to respond in time, the
next poll or health check waits for the full interval in real time. As a result, a lifecycle hook
may detect a hung voter before the health check does.
"""

from __future__ import annotations

import contextlib
import functools
import math
import random
import shutil
import time
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from types import TracebackType
from typing import Any

from awsstage.cloudformation.provision import provision
from awsstage.cloudwatch.alarms import AlarmEngine
from awsstage.codedeploy.engine import CodeDeployEngine
from awsstage.core.block import Block, take_block
from awsstage.core.disk import explain_full_disk
from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.preflight import CannotStart, check_ports
from awsstage.core.world import AWS_PORT, World
from awsstage.ecr.images import registry
from awsstage.ecs.engine import EcsEngine
from awsstage.elb.engine import BalancerEngine
from awsstage.server import EmbeddedAws, Engine
from quorumshift import bundle
from quorumshift.cli.service import default_configuration
from quorumshift.config import Configuration, load
from quorumshift.config.keys import MANAGED
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.function_specs import PINGED
from quorumshift_rehearsal import greenfield
from quorumshift_rehearsal.between_deployments.course import Course
from quorumshift_rehearsal.counting.protocols import ETCD_JSON, GET, KV
from quorumshift_rehearsal.database.process import PORT as DATABASE_PORT
from quorumshift_rehearsal.database.server import Database
from quorumshift_rehearsal.deploying.execution import Execution, running
from quorumshift_rehearsal.deploying.modes import QUORUMSHIFT, Deployer
from quorumshift_rehearsal.etcdctl import Etcdctl
from quorumshift_rehearsal.faults.injector import FaultInjector
from quorumshift_rehearsal.faults.table import Action
from quorumshift_rehearsal.folder import new_folder
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.late_voters import delay_for_late_voters
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.membership_events import report_membership
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.page import write_page
from quorumshift_rehearsal.players import Players
from quorumshift_rehearsal.prerequisites import check_first_tasks, provide, provide_database
from quorumshift_rehearsal.processors import Processors
from quorumshift_rehearsal.result import (
    Bake,
    Duration,
    Leader,
    PlayersFound,
    Quorum,
    Requests,
    Result,
    Writes,
    losses,
)
from quorumshift_rehearsal.rolling.deploying import GUARDED, WAY_OF_FAULT
from quorumshift_rehearsal.rolling.faults import RollingInjector
from quorumshift_rehearsal.rolling.instances import add_instances_for, with_launch_type_ec2
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.synthesis import assembly
from quorumshift_rehearsal.used_actions import used_actions, write

BOOT_SECONDS = 60.0
"""How long a service of three may take to come up before the rehearsal gives up."""
BOOT_SECONDS_A_NODE = 15.0
"""So much longer for each node more."""
LISTENER_SECONDS = 20.0
"""AWS's seconds until the test listener follows new weights."""
WARM_UP_SECONDS = 1.0
"""Load before the deployment starts, so that the figures have a before."""
_DATABASE_SAMPLE_LIBRARIES = (
    "google.protobuf.descriptor_pool",
    "google.protobuf.internal.builder",
    "h2.connection",
    "pg8000",
)
"""Third-party modules that most of the SnakeTron sample's Lambda functions import."""


class Broken(Exception):
    """The rehearsal itself broke; says nothing about the deployment."""


class Interrupted(Exception):
    """The rehearsal was asked to end."""


class Rehearsal:
    """A context: everything it starts is ended when it is left, however it is left."""

    def __init__(self, options: Options) -> None:
        """Read the configuration and take the addresses; nothing is started yet.

        Raises ``InvalidConfiguration`` and ``CannotStart``.
        """
        self.began = time.monotonic()
        self.options = options
        self.program = options.program
        self.sample = self.program.sample
        options.check(self.sample)
        self.overrides = options.overrides
        self.configuration: Configuration = load(options.configuration, overrides=self.overrides)
        self.world = self._new_world()
        self.ecs = EcsEngine(self.world)
        self.ecs.stage_variables = False  # a task gets what AWS would give it
        if self.program.server and not options.teams_own:
            self.ecs.least_start_seconds = self.program.server.election_seconds
        for name, value in options.uncertain:
            setattr(self.ecs.deployments.uncertain, name, value)
        self.load: Load | None = None
        self.players: Players | None = None
        self.etcdctl: Etcdctl | None = None
        self.observer: Observer | None = None
        self.result: Result | None = None
        self.services: NodeServices | None = None
        self._account_started = False
        self._exits = contextlib.ExitStack()

    def _new_world(self) -> World:
        block = take_block(self._check_ports)
        try:
            directory, self._folder_lock = new_folder()
        except CannotStart:
            block.lock.close()
            raise
        return World(block=block, speed=self.options.speed, directory=directory)

    def _check_ports(self, block: Block) -> None:
        """Raises ``CannotStart`` where something listens on what the rehearsal needs."""
        service, balancer = self.configuration.service, self.configuration.load_balancer
        raft = self.configuration.raft
        of_raft = {
            raft.port,
            raft.peer_port,
            *filter(None, (raft.recovery_port, raft.bootstrap_port)),
        }
        of_task = {service.port, service.health[0], *of_raft, *self.sample.ports}
        of_task |= set(self.program.server.ports if self.program.server else ())
        wanted = [
            (block.aws, AWS_PORT),
            (block.balancer, balancer.listener_port),
            (block.balancer, balancer.test_listener_port),
            *((block.task(0), port) for port in sorted(of_task)),
        ]
        if self.sample.database:
            wanted.append((block.database, DATABASE_PORT))
        check_ports(wanted)

    def __enter__(self) -> Rehearsal:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        trace: TracebackType | None,
    ) -> None:
        self.world.stopping.set()
        self._exits.close()
        self.world.processes.close()
        self.world.block.lock.close()
        self._folder_lock.close()
        if kind in (None, KeyboardInterrupt) and self._nothing_to_read():
            shutil.rmtree(self.world.directory, ignore_errors=True)

    def _nothing_to_read(self) -> bool:
        """The logs of a rehearsal without a result have no reader; the others are named in it."""
        return self.result is None

    def run(self) -> Result:
        """Bring everything up, deploy version 2 under load, and return what was found.

        Raises :class:`Broken` with what failed and where the logs are.
        """
        try:
            self.bring_up()
            self.result = self._deploy()
        except (KeyboardInterrupt, CannotStart):
            raise
        except Exception as error:
            said = f"{type(error).__name__}: {error}"
            if full := explain_full_disk(error, self.world.directory):
                said = f"{full} ({said})"
            self.world.events.say("error", said)
            raise Broken(f"{said} (logs: {self.world.directory})") from error
        return self.result

    def bring_up(self) -> None:
        """Everything up to the service in version 1 under load, and quiet."""
        world, options = self.world, self.options
        say = world.events.say
        say("stage", f"the tasks run {self.program}")
        if options.adopts:
            say("stage", greenfield.SAYS)
        if options.left_out:
            say("stage", options.left_out)
        if self._bake:
            say("stage", f"the first new node bakes for {self._bake}")
        say("stage", "synthesizing CloudFormation templates (cached for later runs)")
        folder = None if options.teams_own else self._assembly({})  # else it needs the team's ids
        self._start_account()
        if folder:
            say(
                "stage",
                f"creating the CloudFormation stacks for {self.configuration.names.service}",
            )
            self._provision(folder)
            self._set_up_server()
        else:
            self._adopt_node_services()
        say("stage", f"waiting for {options.nodes} tasks to form a Raft cluster")
        instances = self._instances
        asked = self.configuration.raft.port
        port = CLIENT_PORT if self.sample.etcd and self.program.protocol == KV else asked
        stock = self.sample.name if self.program.server else ""
        self.observer = Observer(world, instances, port, etcd=self.sample.etcd, stock=stock)
        self.observer.start()
        report_membership(world, self.observer)
        self._wait_until(self._is_up, "the service to start")
        if options.rolls and (options.way.guarded or not options.teams_own):
            self._wait_until(self.is_guarded, "every voter to be locked")
        if options.way.self_joining or not (options.way.guarded or options.teams_own):
            self.remove_guard()  # it has bootstrapped the cluster
        self._calls_before = self.aws.calls.count()
        self._alarms.release()
        described = functools.partial(self.options.described, world.directory)
        self.injector = (RollingInjector if options.rolls else FaultInjector)(
            world, self.configuration, self.ecs, self.observer, self.aws, described
        )
        if options.fault is not None:
            self.injector.before(options.fault)  # before the load, which has requests under way
        self.start_users()
        self._pause(WARM_UP_SECONDS)
        if options.fault is None or options.fault.action is not Action.CUT_FOLLOWER_BEFORE:
            self._wait_until(self._quiet, "the alarms to clear under load")

    def _start_account(self) -> None:
        """Start the simulated AWS and what the stacks depend on, unless they already run."""
        if self._account_started:
            return
        self._account_started = True
        world = self.world
        database = self._begin_database() if self.sample.database else None
        world.events.say("stage", f"starting the simulated AWS account at {world.endpoint}")
        balancer = BalancerEngine(world)
        test_port = self.configuration.load_balancer.test_listener_port
        balancer.delays.seconds[test_port] = LISTENER_SECONDS
        alarms = self._alarms = AlarmEngine(world)
        alarms.hold()  # the first tasks start in real seconds, and each is one of AWS's minutes
        engines: list[Engine] = [balancer, self.ecs, CodeDeployEngine(world), alarms]
        aws = EmbeddedAws(world, engines)
        aws.lambdas.preloaded = _DATABASE_SAMPLE_LIBRARIES if database else ()
        aws.machines.delay = functools.partial(delay_for_late_voters, world, self.configuration)
        # Nothing deploys beside what is rehearsed, unless it is to. The periodic reconciler's
        # schedule runs.
        aws.schedules.hold(self.configuration.names.canary)
        aws.schedules.hold(self.configuration.names.pings)
        for function in PINGED:  # an upgrade rehearsal starts from an older stack
            aws.schedules.hold(self.configuration.names.ping(function))
        self._exits.callback(aws.stop)
        aws.start()
        self.aws = aws
        self._request = provide(aws, self.configuration, self.options)
        if database:
            provide_database(world, self.configuration, database)

    def _prepare_for_stacks(self) -> None:
        """Do the work that needs no templates, while the CDK app synthesizes them."""
        self._start_account()
        self.aws.lambdas.precompile(bundle.list_lambda_sources(bundle.root()).values())

    @property
    def _bake(self) -> Bake | None:
        """The bake of a guarded rolling deployment; ``None``: there is none."""
        seconds, way = self.configuration.deployment.node_bake_seconds, self.options.way
        if not (self.options.rolls and way.guarded and seconds) or way.scenario:
            return None
        return Bake(seconds, load(self.options.configuration).deployment.node_bake_seconds)

    def _provision(self, folder: Path) -> None:
        names, on_ec2 = self.configuration.names, self.options.ec2
        folder = with_launch_type_ec2(folder, self.world.directory) if on_ec2 else folder
        self.outputs = provision(self.world, folder)
        if on_ec2:
            add_instances_for(self.ecs, names.cluster, names.service, self.options.nodes)

    def _adopt_node_services(self) -> None:
        """Create the team's network, and configure the guard for their services."""
        world = self.world
        self.options = replace(self.options, network=create_network(world))
        self.overrides = self.options.overrides
        self.configuration = load(self.options.configuration, overrides=self.overrides)
        names, service = self.configuration.names, self.configuration.service
        self.services = NodeServices(
            world,
            self.options.network,
            names.cluster,
            self.configuration.ecs_services,
            f"{service.name}.internal",
            service.container,
            self.program.server,
            self.options.ec2,
            getattr(self.configuration.raft.options, "ready_container", ""),
            1 if self.options.per_node else self.options.nodes,
        )
        self.install(self.services, f"{registry()}/{names.repository}:{service.image_tag}")

    def install(self, services: NodeServices, image: str) -> None:
        """Create the team's services, and when they run, the guard's stack."""
        world = self.world
        folder = self._assembly({}) if self.options.way.guarded else None
        world.events.say("stage", f"creating the ECS services {', '.join(services.names)}")
        services.create(image, self.ecs)

        def runs() -> bool:
            check_first_tasks(world, self.ecs)
            return not self._founding()

        self._wait_until(runs, "the ECS services to start")
        self._set_up_server()
        if folder:
            world.events.say("stage", "installing the guard on the running services")
            self.outputs = provision(world, folder)

    def _set_up_server(self) -> None:
        server = self.program.server

        def is_set_up() -> bool:
            check_first_tasks(self.world, self.ecs)
            addresses = sorted(self._addresses())
            with contextlib.suppress(OSError):
                all_run = len(addresses) >= self.options.nodes
                return not server or (
                    all_run and server.set_up(self.world, self.configuration, addresses)
                )
            return False

        self._wait_until(is_set_up, "the server's initial setup")

    def is_guarded(self) -> bool:
        """Whether each voter is locked, and no votes are moving."""
        nodes = self.options.nodes
        wanted = self.configuration.raft.policy.wanted_voters(nodes) or nodes
        locked = sum(task.protected for task in self.ecs.tasks() if task.wanted)
        handovers = self.configuration.membership == MANAGED
        return locked >= wanted and not (
            handovers and running(self.world, self.configuration.names.handover)
        )

    def remove_guard(self) -> None:
        """From now on nothing of ours acts, and no task is locked."""
        names = self.configuration.names
        self.aws.schedules.hold(names.reconciler)
        self.world.drops_events.set()
        self._wait_until(self.aws.lambdas.is_idle, "the Lambda functions to finish")
        for task in self.ecs.tasks():
            if task.protected and task.wanted:
                self.world.client("ecs").update_task_protection(
                    cluster=names.cluster, tasks=[task.arn], protectionEnabled=False
                )

    @property
    def _hosts(self) -> list[str]:
        """The nodes' names in Cloud Map."""
        return self.services.hosts if self.services else [self.configuration.peers_name]

    def _addresses(self) -> list[str]:
        found = [address for name in self._hosts for address in self.ecs.resolve(name)]
        return random.sample(found, len(found))

    @property
    def _instances(self) -> Path:
        """Where the stage lists the running tasks."""
        if self.options.teams_own:
            return self.world.directory
        return self.ecs.instances_path(self.configuration.names.service)

    def start_users(self) -> Load:
        """Start a new load, and the other users; return the load."""
        instances = self._instances
        world, options, service = self.world, self.options, self.configuration.service
        say, protocol = world.events.say, self.program.protocol
        url = f"http://{world.block.balancer}:{self.configuration.load_balancer.listener_port}"
        shown = url
        if options.rolls:
            url, shown = f"http://{self._hosts[0]}:{service.port}", ", ".join(self._hosts)
        mix = f"GET {service.trial}" if protocol == GET else f"{options.writes}% writes"
        say("stage", f"sending {options.rate} requests/s to {shown} ({mix})")
        first = next(iter(read_instances(instances).values()))
        how = {"protocol": protocol, "path": service.trial, "instances": instances, "first": first}
        how["overwrites"] = "no" if protocol == GET or self.program.server else "yes"
        if options.rolls:
            how |= {"hosts": self.ecs.cloud_map.hosts, "names": ",".join(self._hosts)}
        self.load = Load(world, url, options.rate, options.writes, **how)
        self.load.start()
        if self.program.protocol == ETCD_JSON and not options.way.scenario:
            name = ", ".join(self._hosts)
            say("stage", f"starting etcdctl against {name} (gRPC writes, a watch and a lease)")
            self.etcdctl = Etcdctl(world, self._addresses, service.port)
            self._exits.callback(self.etcdctl.close)
            self.etcdctl.start()
        count, pace = options.crowd(self.sample)
        if count and self.configuration.service.websocket_path:
            say("stage", f"connecting {count} players over WebSockets")
            self.players = Players(world, url, count, pace)
            self.players.start()
        return self.load

    def _begin_database(self) -> Database:
        """It starts while the embedded AWS does."""
        database = Database(self.world, self.world.block.database)
        self.world.events.say("stage", f"starting PostgreSQL on {database.address}")
        self._exits.callback(database.stop)
        database.begin()
        return database

    def _assembly(self, changed: Mapping[str, Any]) -> Path:
        def say(text: str) -> None:
            self.world.events.say("stage", text)

        overrides = {**self.overrides, **changed}
        return assembly(self.options.configuration, overrides, say, self._prepare_for_stacks)

    def _is_up(self) -> bool:
        if self.observer is None:
            return False
        check_first_tasks(self.world, self.ecs)
        nodes = self.options.nodes
        wanted = self.configuration.raft.policy.wanted_voters(
            nodes
        )  # the periodic reconciler may be quick
        seen = self.observer.snapshot()
        voters = [m for m in seen.members if m.standing is RaftRole.VOTER and m.answering]
        voting = self.program.server.count_voters(nodes) if self.program.server else nodes
        up = len(voters) in (voting, wanted) and any(m.is_leader for m in voters)
        if (self.program.observed and not up) or self._founding():
            return False
        return self.options.rolls or self._healthy(nodes)

    def _founding(self) -> bool:
        """Whether ECS itself still makes the service's first deployment."""
        made = (service.deployment for service in self.ecs.services())
        return any(each is not None and each.active for each in made)

    def _quiet(self) -> bool:
        """No alarm is in ALARM: one that fired when the load began would stop a deployment."""
        alarms = self.world.client("cloudwatch").describe_alarms(StateValue="ALARM")
        stops_none = self.configuration.names.unguarded  # and a fault may be meant to raise it
        return all(alarm["AlarmName"] == stops_none for alarm in alarms["MetricAlarms"])

    def _healthy(self, nodes: int) -> bool:
        elb = self.world.client("elbv2")
        states = [
            health["TargetHealth"]["State"]
            for group in elb.describe_target_groups()["TargetGroups"]
            for health in elb.describe_target_health(TargetGroupArn=group["TargetGroupArn"])[
                "TargetHealthDescriptions"
            ]
        ]
        return states.count("healthy") == nodes

    @property
    def running(self) -> RunningService:
        """What a deployment begins with, after :meth:`bring_up`."""
        assert self.observer is not None
        return RunningService(
            self.world,
            self.configuration,
            self.aws,
            self.ecs,
            self.observer,
            self._request,
            self._assembly,
        )

    def _deploy(self) -> Result:
        way = self.options.way
        way = GUARDED if self.options.rolls and way is QUORUMSHIFT else way
        if self.options.fault and way.guarded:
            way = WAY_OF_FAULT.get(self.options.fault.action, way)
        deploying = way.begin(self.running)
        self.world.events.say("stage", str(way))
        processors, rolls = Processors(), self.options.rolls
        if not rolls:
            deploying.start()
        with self.injector.during(self.options.fault):
            if rolls:  # its first moment may come before ``start`` returns
                deploying.start()
            self._wait_until(
                lambda: deploying.ended() or self.injector.failed, "the run to finish", math.inf
            )
        self.aws.schedules.hold(self.configuration.names.canary)
        self._pause(way.seconds_after)
        return self._finish(deploying, processors.busy_percent())

    def _finish(self, deploying: Deployer, busy_percent: int) -> Result:
        """Stop load and observer, and gather what everybody saw."""
        assert self.load is not None
        assert self.observer is not None
        program, stands = self.program, self.observer.snapshot().has_quorum
        if program.protocol != GET:
            self.world.events.say(
                "stage",
                "verifying all acknowledged writes"
                if stands
                else "can't verify the acknowledged writes, because the cluster has no quorum",
            )
        grpc = self.etcdctl.finish(quorum=stands) if self.etcdctl else None
        players = self.players.finish(quorum=stands) if self.players else None
        load = self.load.finish(quorum=stands)
        seen = self.observer.finish()
        outcome, cause = deploying.outcome()
        fault = self.options.fault
        report = ""
        if isinstance(deploying, Execution):
            report = str(write_page(self.world, self.configuration, deploying.arn, load))
        write(self.world.directory, used_actions(self.aws.calls.all(), self.configuration.names))
        result = Result(
            outcome=outcome,
            cause=cause,
            version_served=load.version_served,
            fault=fault.name if fault else None,
            nodes=self.options.nodes,
            requests=Requests.of(load),
            writes=Writes.of(load, measured=program.protocol != GET),
            quorum=Quorum(
                seen.quorum_lost_seconds, program.observed and not stands, program.observed
            ),
            leader=Leader.of(seen, program.observed),
            hooks=deploying.hooks(),
            states=deploying.states(),
            api_calls=self.aws.calls.count() - self._calls_before,
            duration=Duration(round(time.monotonic() - self.began, 1)),
            logs=str(self.world.directory),
            report=report,
            service=self.sample.name if program.stand_in else self.configuration.service.name,
            contract=self.options.spoken.name if self.sample.contracts else "",
            players=PlayersFound.of(players) if players else None,
            initiator=deploying.initiator(),
            between=deploying.found(load) if isinstance(deploying, Course) else None,
            busy_percent=busy_percent,
            stand_in=program.stand_in,
            program=str(program),
            etcd_version=program.etcd_version,
            grpc=grpc,
            overwrites=load.overwrites,
            rate=self.options.rate,
            bake=self._bake,
        )
        if self.options.loses_quorum:
            return result
        hangs = fault is not None and fault.action is Action.HANG_MAJORITY
        return replace(result, losses=losses(result, in_outage=hangs))

    def _wait_until(
        self, holds: Callable[[], bool], what: str, seconds: float | None = None
    ) -> None:
        if seconds is None:
            seconds = BOOT_SECONDS + BOOT_SECONDS_A_NODE * (self.options.nodes - 3)
            seconds += self.world.real(BOOT_SECONDS)  # ECS's own waits, which count at a low speed
            seconds += self.program.server.boots_seconds if self.program.server else 0
        limit = LoadAwareTimeout(seconds)
        while not holds():
            if limit.is_over():
                raise Broken(
                    f"timed out after {seconds:.0f} s waiting for {what}; see the logs in "
                    f"{self.world.directory}"
                )
            self._pause(0.1)

    def _pause(self, seconds: float) -> None:
        if self.world.stopping.wait(seconds):
            raise Interrupted

    def how_to_reach(self) -> str:
        """What to type to look at a rehearsal that stays up."""
        balancer = self.configuration.load_balancer
        file = self.options.described(self.world.directory)
        which = "" if file == default_configuration().absolute() else f" --config {file}"
        url = f"http://{self.world.block.balancer}:{balancer.listener_port}"
        if self.options.rolls:
            url = (
                f"http://{next(iter(self._addresses()), 'TASK')}:{self.configuration.service.port}"
            )
        path = "/kv" if self.program.protocol == KV else self.configuration.service.trial
        grpc = (
            f"  etcdctl --endpoints {self.etcdctl.endpoint} member list\n" if self.etcdctl else ""
        )
        return (
            "the rehearsal keeps running until you press Ctrl-C. To inspect it:\n"
            f"  export AWS_ENDPOINT_URL={self.world.endpoint} AWS_REGION=us-east-1 "
            "AWS_DEFAULT_REGION=us-east-1 "
            "AWS_ACCESS_KEY_ID=rehearsal AWS_SECRET_ACCESS_KEY=rehearsal\n"
            f"  quorumshift doctor{which}\n"
            f"  quorumshift status{which}\n"
            f"  quorumshift plan{which}\n"
            f"  curl {url}{path}\n{grpc}"
            f"  logs: {self.world.directory}"
        )

    def wait_for_end(self) -> None:
        """Return when the rehearsal is asked to end. Python handles a signal only in the main
        thread, and does not wake that when the kernel has chosen another. Hence the polling."""
        with contextlib.suppress(KeyboardInterrupt, Interrupted):
            while True:
                self._pause(0.1)
