"""Runs a rehearsal: starts the service, deploys it under load, collects the result and cleans up.

*Version 1* is the image that the service starts with, and *version 2* is the new image.

Some durations have a real-time minimum, because the servers themselves don't speed up. The bake
lasts at least five seconds, and the rehearsal's summary shows its actual length. A lifecycle hook's
timeout is at least four minutes. NATS tasks in a shared service take ten seconds to start, so that
an election finishes before the new task arrives, as it would on AWS.

Slow nodes get as long to recover as they would on AWS. After a node fails to respond in time, the
next poll or health check waits for the full interval in real time. As a result, a lifecycle hook
may detect a hung voter before the health check does.
"""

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
from quorumshift.cli.options import default_configuration
from quorumshift.config import Configuration, load
from quorumshift.config.keys import MANAGED
from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal import greenfield
from quorumshift_rehearsal.between_deployments.scenario_run import ScenarioRun
from quorumshift_rehearsal.counting.protocols import ETCD_JSON, GET, KV, OWN
from quorumshift_rehearsal.cpu_usage import CpuMeter
from quorumshift_rehearsal.credentials import load_credentials
from quorumshift_rehearsal.database.process import PORT as DATABASE_PORT
from quorumshift_rehearsal.database.server import Database
from quorumshift_rehearsal.deploying.execution import Execution, list_active_executions
from quorumshift_rehearsal.deploying.modes import QUORUMSHIFT, Deployer
from quorumshift_rehearsal.etcdctl import Etcdctl
from quorumshift_rehearsal.faults.injector import FaultInjector
from quorumshift_rehearsal.faults.table import Action
from quorumshift_rehearsal.folder import create_locked_folder
from quorumshift_rehearsal.instances import read_instances
from quorumshift_rehearsal.late_voters import delay_for_late_voters
from quorumshift_rehearsal.load import Load
from quorumshift_rehearsal.membership_events import report_membership
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.page import write_page
from quorumshift_rehearsal.players import Players
from quorumshift_rehearsal.prerequisites import (
    check_first_tasks,
    create_prerequisites,
    provide_database,
)
from quorumshift_rehearsal.result import (
    Bake,
    Duration,
    Leader,
    PlayersFound,
    Quorum,
    Requests,
    Result,
    Writes,
    list_losses,
    list_restore_losses,
)
from quorumshift_rehearsal.rolling.deploying import GUARDED, MODE_BY_FAULT_ACTION
from quorumshift_rehearsal.rolling.faults import RollingInjector
from quorumshift_rehearsal.rolling.instances import add_instances_for, with_launch_type_ec2
from quorumshift_rehearsal.rolling.services import NodeServices, create_network
from quorumshift_rehearsal.running import RunningService
from quorumshift_rehearsal.security import describe_left_out, fetch_credentials
from quorumshift_rehearsal.service.node import CLIENT_PORT
from quorumshift_rehearsal.synthesis import get_assembly
from quorumshift_rehearsal.used_actions import collect_used_actions, write_used_actions

BOOT_SECONDS = 60.0
"""Real seconds that a three-node service may take to start."""
BOOT_SECONDS_PER_EXTRA_NODE = 15.0
LISTENER_SECONDS = 20.0
"""Simulated seconds until the test listener applies new weights."""
WARM_UP_SECONDS = 1.0
"""How long the load runs before the deployment, to give the measurements a baseline."""
_DATABASE_SAMPLE_LIBRARIES = (
    "google.protobuf.descriptor_pool",
    "google.protobuf.internal.builder",
    "h2.connection",
    "pg8000",
)
"""Third-party modules that most of the SnakeTron sample's Lambda functions import."""


class Broken(Exception):
    """The rehearsal itself failed. This says nothing about the deployment."""


class Interrupted(Exception):
    """The rehearsal was asked to stop."""


class Rehearsal:
    """One rehearsal. Use it as a context manager, which stops everything on exit."""

    def __init__(self, options: Options) -> None:
        """Load the configuration, and reserve loopback addresses and a folder. Nothing starts yet.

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
        if self.program.server and not options.uses_existing_services:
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
        """Create the simulator's shared state, with a free block of loopback addresses and a new
        folder."""
        block = take_block(self._check_ports)
        try:
            directory, self._folder_lock = create_locked_folder()
        except CannotStart:
            block.lock.close()
            raise
        return World(block=block, speed=self.options.speed, directory=directory)

    def _check_ports(self, block: Block) -> None:
        """Raise ``CannotStart`` if a port that the rehearsal needs is in use on this block of
        addresses."""
        service, balancer = self.configuration.service, self.configuration.load_balancer
        raft = self.configuration.raft
        raft_ports = {
            raft.port,
            raft.peer_port,
            *filter(None, (raft.recovery_port, raft.bootstrap_port)),
        }
        task_ports = {service.port, service.health[0], *raft_ports, *self.sample.ports}
        task_ports |= set(self.program.server.ports if self.program.server else ())
        endpoints = [
            (block.aws, AWS_PORT),
            (block.balancer, balancer.listener_port),
            (block.balancer, balancer.test_listener_port),
            *((block.task(0), port) for port in sorted(task_ports)),
        ]
        if self.sample.database:
            endpoints.append((block.database, DATABASE_PORT))
        check_ports(endpoints)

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
        if kind in (None, KeyboardInterrupt) and self._can_discard_logs():
            shutil.rmtree(self.world.directory, ignore_errors=True)

    def _can_discard_logs(self) -> bool:
        """Return whether there's no result. A result refers the user to the logs, so they must
        stay."""
        return self.result is None

    def run(self) -> Result:
        """Start the service, run the deployment or scenario under load, and return the result.

        Raises :class:`Broken` with the cause and the location of the logs.
        """
        try:
            self.bring_up()
            self.result = self._deploy()
        except KeyboardInterrupt, CannotStart:
            raise
        except Exception as error:
            message = f"{type(error).__name__}: {error}"
            if disk_problem := explain_full_disk(error, self.world.directory):
                message = f"{disk_problem} ({message})"
            self.world.events.say("error", message)
            raise Broken(f"{message} (logs: {self.world.directory})") from error
        return self.result

    def bring_up(self) -> None:
        """Start the simulated account, the service in version 1, the observer and the load. Return
        when the service is ready for the deployment."""
        world, options = self.world, self.options
        say = world.events.say
        say("stage", f"the tasks run {self.program}")
        if options.adopts:
            say("stage", greenfield.ADOPT_IGNORED_MESSAGE)
        if options.skipped_checks_message:
            say("stage", options.skipped_checks_message)
        if self._bake:
            say("stage", f"the first new node bakes for {self._bake}")
        say("stage", "synthesizing CloudFormation templates (cached for later runs)")
        # With user-created services, the templates need the IDs of a network that is created later.
        folder = None if options.uses_existing_services else self._assembly({})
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
        fetch_credentials(world, self.configuration).save(world.directory)
        say("stage", f"waiting for {options.nodes} tasks to form a Raft cluster")
        instances = self._instances
        raft_port = self.configuration.raft.port
        port = CLIENT_PORT if self.sample.etcd and self.program.protocol == KV else raft_port
        stock = self.sample.name if self.program.server else ""
        self.observer = Observer(world, instances, port, etcd=self.sample.etcd, stock=stock)
        self.observer.start()
        report_membership(world, self.observer)
        self._wait_until(self._is_up, "the service to start")
        if options.rolls and (options.way.guarded or not options.uses_existing_services):
            self._wait_until(self.is_guarded, "every voter to be locked")
        if options.way.self_joining or not (options.way.guarded or options.uses_existing_services):
            self.remove_guard()  # quorumshift was needed only to bootstrap the cluster
        self._calls_before = self.aws.calls.count()
        self._alarms.release()
        write_config = functools.partial(self.options.write_effective_config, world.directory)
        self.injector = (RollingInjector if options.rolls else FaultInjector)(
            world, self.configuration, self.ecs, self.observer, self.aws, write_config
        )
        if options.fault is not None:
            self.injector.before(options.fault)  # while no requests are in flight yet
        self.start_users()
        self._pause(WARM_UP_SECONDS)
        if options.fault is None or options.fault.action is not Action.CUT_FOLLOWER_BEFORE:
            self._wait_until(
                lambda: self._are_alarms_clear() or self._is_own_program_failing(),
                "the alarms to clear under load",
            )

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
        alarms.hold()  # startup takes real seconds, which the alarms would see as minutes
        engines: list[Engine] = [balancer, self.ecs, CodeDeployEngine(world), alarms]
        aws = EmbeddedAws(world, engines)
        aws.lambdas.preloaded = _DATABASE_SAMPLE_LIBRARIES if database else ()
        aws.machines.delay = functools.partial(delay_for_late_voters, world, self.configuration)
        # Pause the scheduled deployment and the pings that keep Lambda functions active. The
        # periodic reconciler's schedule keeps running.
        aws.schedules.hold(self.configuration.names.canary)
        aws.schedules.hold(self.configuration.names.pings)
        aws.schedules.keep_real_pace(self.configuration.names.backup)
        self._exits.callback(aws.stop)
        aws.start()
        self.aws = aws
        self._request = create_prerequisites(aws, self.configuration, self.options)
        if database:
            provide_database(world, self.configuration, database)

    @property
    def _bake(self) -> Bake | None:
        """The actual and configured bake times, if this is a guarded rolling deployment with a
        bake."""
        seconds, mode = self.configuration.deployment.node_bake_seconds, self.options.way
        if not (self.options.rolls and mode.guarded and seconds) or mode.scenario:
            return None
        return Bake(seconds, load(self.options.configuration).deployment.node_bake_seconds)

    def _provision(self, folder: Path) -> None:
        """Create the stacks from the cloud assembly in ``folder``, on EC2 instances if ``--ec2`` is
        set."""
        names, on_ec2 = self.configuration.names, self.options.ec2
        folder = with_launch_type_ec2(folder, self.world.directory) if on_ec2 else folder
        self.outputs = provision(self.world, folder)
        if on_ec2:
            add_instances_for(self.ecs, names.cluster, names.service, self.options.nodes)

    def _adopt_node_services(self) -> None:
        """Simulate a user's existing cluster: create its network, reload the configuration with
        that network's IDs, then create its ECS services and install the guard."""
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
        """Create the user's ECS services and wait for them to start. Then install the guard, unless
        the mode is unguarded."""
        world = self.world
        folder = self._assembly({}) if self.options.way.guarded else None
        world.events.say("stage", f"creating the ECS services {', '.join(services.names)}")
        services.create(image, self.ecs)

        def services_started() -> bool:
            check_first_tasks(world, self.ecs)
            return not self._has_active_ecs_deployment()

        self._wait_until(services_started, "the ECS services to start")
        self._set_up_server()
        if folder:
            world.events.say("stage", "installing the guard on the running services")
            self.outputs = provision(world, folder)

    def _set_up_server(self) -> None:
        """Run the server's one-time setup, if it has one, once all tasks are running. Retry until
        it succeeds, because the nodes may not accept connections yet."""
        server = self.program.server

        def is_set_up() -> bool:
            check_first_tasks(self.world, self.ecs)
            addresses = sorted(self._addresses())
            with contextlib.suppress(OSError):
                all_running = len(addresses) >= self.options.nodes
                return not server or (
                    all_running and server.set_up(self.world, self.configuration, addresses)
                )
            return False

        self._wait_until(is_set_up, "the server's initial setup")

    def is_guarded(self) -> bool:
        """Return whether there's a lock for every voter, and no handover is running."""
        nodes = self.options.nodes
        voter_count = self.configuration.raft.policy.wanted_voters(nodes) or nodes
        locked = sum(task.protected for task in self.ecs.tasks() if task.wanted)
        uses_handovers = self.configuration.membership == MANAGED
        return locked >= voter_count and not (
            uses_handovers and list_active_executions(self.world, self.configuration.names.handover)
        )

    def remove_guard(self) -> None:
        """Disable quorumshift for a baseline run: stop the periodic reconciler and events, and
        remove all locks."""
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

    @property
    def _left_out(self) -> str:
        return describe_left_out(load(self.options.configuration), self.configuration)

    @property
    def _scheme(self) -> str:
        return "https" if load_credentials(self.world.directory).ca else "http"

    @property
    def _clients_use_cloud_map(self) -> bool:
        """Whether there's no load balancer, or it can't carry the clients' TLS."""
        return self.options.rolls or self._scheme == "https"

    def _addresses(self) -> list[str]:
        """Resolve the nodes' Cloud Map names, and return the addresses in random order."""
        addresses = [address for name in self._hosts for address in self.ecs.resolve(name)]
        return random.sample(addresses, len(addresses))

    @property
    def _instances(self) -> Path:
        """The file in which the simulator lists the service's running tasks, or for user-created
        services, the folder with all such files."""
        if self.options.uses_existing_services:
            return self.world.directory
        return self.ecs.instances_path(self.configuration.names.service)

    def start_users(self) -> Load:
        """Start the service's clients: a new load generator, and etcdctl and players where they
        apply. Return the load generator."""
        instances = self._instances
        world, options, service = self.world, self.options, self.configuration.service
        say, protocol = world.events.say, self.program.protocol
        url = f"http://{world.block.balancer}:{self.configuration.load_balancer.listener_port}"
        target = url
        if self._clients_use_cloud_map:
            url = f"{self._scheme}://{self._hosts[0]}:{service.port}"
            target = ", ".join(self._hosts)
        mix = f"only GET {service.trial}" if protocol == GET else f"{options.writes}% writes"
        say("stage", f"sending {options.rate} requests/s to {target} ({mix})")
        initial_digest = next(iter(read_instances(instances).values()))
        load_options = {
            "protocol": protocol,
            "path": service.trial,
            "instances": instances,
            "first": initial_digest,
        }
        load_options["overwrites"] = "yes" if protocol in (KV, ETCD_JSON) else "no"
        if protocol == OWN:
            load_options["write"], load_options["read"] = self.program.requests
        if self._clients_use_cloud_map:
            load_options |= {"hosts": self.ecs.cloud_map.hosts, "names": ",".join(self._hosts)}
        self.load = Load(world, url, options.rate, options.writes, **load_options)
        self.load.start()
        if self.program.protocol == ETCD_JSON and not options.way.scenario:
            name = ", ".join(self._hosts)
            say("stage", f"starting etcdctl against {name} (gRPC writes, a watch and a lease)")
            self.etcdctl = Etcdctl(world, self._addresses, service.port)
            self._exits.callback(self.etcdctl.close)
            self.etcdctl.start()
        count, pace = options.choose_player_load(self.sample)
        if count and self.configuration.service.websocket_path:
            say("stage", f"connecting {count} players over WebSockets")
            self.players = Players(world, url, count, pace)
            self.players.start()
        return self.load

    def _begin_database(self) -> Database:
        """Start PostgreSQL without waiting, so that it starts in parallel with the simulator."""
        database = Database(self.world, self.world.block.database)
        self.world.events.say("stage", f"starting PostgreSQL on {database.address}")
        self._exits.callback(database.stop)
        database.begin()
        return database

    def _assembly(self, changed: Mapping[str, Any]) -> Path:
        """Return the folder of the CDK cloud assembly, synthesizing it if needed. ``changed`` has
        configuration overrides to add to the rehearsal's own."""

        def say(text: str) -> None:
            self.world.events.say("stage", text)

        overrides = {**self.overrides, **changed}
        return get_assembly(self.options.configuration, overrides, say, self._start_account)

    def _is_up(self) -> bool:
        """Return whether the cluster has its voters and a leader, ECS's initial deployment has
        finished, and any load balancer reports every task as healthy."""
        if self.observer is None:
            return False
        check_first_tasks(self.world, self.ecs)
        nodes = self.options.nodes
        # The periodic reconciler may already have adjusted the number of voters.
        target_voters = self.configuration.raft.policy.wanted_voters(nodes)
        snapshot = self.observer.snapshot()
        voters = [m for m in snapshot.members if m.standing is RaftRole.VOTER and m.answering]
        initial_voters = self.program.server.count_voters(nodes) if self.program.server else nodes
        has_formed = len(voters) in (initial_voters, target_voters) and any(
            m.is_leader for m in voters
        )
        if (self.program.observed and not has_formed) or self._has_active_ecs_deployment():
            return False
        return self.options.rolls or self._are_targets_healthy(nodes)

    def _has_active_ecs_deployment(self) -> bool:
        """Return whether ECS is still deploying a service. At startup, that's its initial
        deployment."""
        deployments = (service.deployment for service in self.ecs.services())
        return any(deployment is not None and deployment.active for deployment in deployments)

    def _are_alarms_clear(self) -> bool:
        """Return whether no alarm that would stop a deployment is firing. One can fire when the
        load starts."""
        alarms = self.world.client("cloudwatch").describe_alarms(StateValue="ALARM")
        # This alarm stops no deployment, and a fault may trigger it on purpose.
        ignored_alarm = self.configuration.names.unguarded
        return all(alarm["AlarmName"] == ignored_alarm for alarm in alarms["MetricAlarms"])

    def _is_own_program_failing(self) -> bool:
        """Return whether the user's program failed requests in the latest second. Its alarm then
        may never clear, so the rehearsal continues, and its result shows the failures."""
        assert self.load is not None
        latest = self.load.snapshot().recent[-1:] if self.program.command else ()
        return any(second.failed for second in latest)

    def _are_targets_healthy(self, nodes: int) -> bool:
        """Return whether the target groups have exactly ``nodes`` healthy targets in total."""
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
        """The running service that a deployment starts from. Available after :meth:`bring_up`."""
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
        """Run the deployment or scenario while injecting the fault, and return the result. The
        rolling engine and some faults replace the default mode with their own."""
        mode = self.options.way
        mode = GUARDED if self.options.rolls and mode is QUORUMSHIFT else mode
        if self.options.fault and mode.guarded:
            mode = MODE_BY_FAULT_ACTION.get(self.options.fault.action, mode)
        deployer = mode.begin(self.running)
        self.world.events.say("stage", str(mode))
        cpu_meter = CpuMeter()
        rolls = self.options.rolls
        if not rolls:
            deployer.start()
        with self.injector.during(self.options.fault):
            if rolls:  # the fault may be due before ``start`` returns
                deployer.start()
            self._wait_until(
                lambda: deployer.ended() or self.injector.failed, "the run to finish", math.inf
            )
        self.aws.schedules.hold(self.configuration.names.canary)
        self._pause(mode.seconds_after)
        return self._finish(deployer, cpu_meter.busy_percent())

    def _finish(self, deployer: Deployer, busy_percent: int) -> Result:
        """Stop the clients and the observer, write the reports, and build the result. Losses aren't
        listed if the options are expected to cause them."""
        assert self.load is not None
        assert self.observer is not None
        program = self.program
        # If the observer can't query the nodes, reading the writes back is still worth a try.
        has_quorum = self.observer.snapshot().has_quorum or not program.observed
        scenario_run = deployer if isinstance(deployer, ScenarioRun) else None
        if program.protocol != GET:
            self.world.events.say(
                "stage",
                "verifying all acknowledged writes"
                if has_quorum
                else "can't verify the acknowledged writes, because the cluster has no quorum",
            )
        grpc = self.etcdctl.finish(quorum=has_quorum) if self.etcdctl else None
        players = self.players.finish(quorum=has_quorum) if self.players else None
        snapshot_gap = scenario_run.snapshot_gap if scenario_run and program.protocol != GET else ()
        load = self.load.finish(quorum=has_quorum, snapshot_gap=snapshot_gap)
        observations = self.observer.finish()
        outcome, cause = deployer.outcome()
        fault = self.options.fault
        report = ""
        if isinstance(deployer, Execution):
            report = str(write_page(self.world, self.configuration, deployer.arn, load))
        write_used_actions(
            self.world.directory,
            collect_used_actions(self.aws.calls.all(), self.configuration.names),
        )
        result = Result(
            outcome=outcome,
            cause=cause,
            version_served=load.version_served,
            fault=fault.name if fault else None,
            nodes=self.options.nodes,
            requests=Requests.of(load, program.requests),
            writes=Writes.of(load, measured=program.protocol != GET),
            quorum=Quorum(observations.quorum_lost_seconds, not has_quorum, program.observed),
            leader=Leader.of(observations, program.observed),
            hooks=deployer.hooks(),
            states=deployer.states(),
            api_calls=self.aws.calls.count() - self._calls_before,
            duration=Duration(round(time.monotonic() - self.began, 1)),
            logs=str(self.world.directory),
            report=report,
            service=self.sample.name if program.stand_in else self.configuration.service.name,
            contract=self.options.effective_contract.name if self.sample.contracts else "",
            players=PlayersFound.of(players) if players else None,
            initiator=deployer.initiator(),
            between=scenario_run.build_result(load) if scenario_run else None,
            busy_percent=busy_percent,
            stand_in=program.stand_in,
            program=str(program),
            etcd_version=program.etcd_version,
            grpc=grpc,
            overwrites=load.overwrites,
            rate=self.options.rate,
            bake=self._bake,
            left_out=self._left_out,
            restore=load.restore,
        )
        if self.options.loses_quorum:
            return replace(result, losses=list_restore_losses(load.restore))
        hangs = fault is not None and fault.action is Action.HANG_MAJORITY
        return replace(result, losses=list_losses(result, in_outage=hangs))

    def _wait_until(
        self, condition: Callable[[], bool], description: str, seconds: float | None = None
    ) -> None:
        """Poll until ``condition()`` is true, or raise :class:`Broken` after ``seconds``. The
        default allows for the whole cluster to start."""
        if seconds is None:
            seconds = BOOT_SECONDS + BOOT_SECONDS_PER_EXTRA_NODE * (self.options.nodes - 3)
            seconds += self.world.real(BOOT_SECONDS)  # ECS's own waits, which count at a low speed
            seconds += self.program.server.boots_seconds if self.program.server else 0
        timeout = LoadAwareTimeout(seconds)
        while not condition():
            if timeout.is_over():
                raise Broken(
                    f"timed out after {seconds:.0f} s waiting for {description}; see the logs in "
                    f"{self.world.directory}"
                )
            self._pause(0.1)

    def _pause(self, seconds: float) -> None:
        """Sleep in real time, and raise :class:`Interrupted` if the rehearsal stops meanwhile."""
        if self.world.stopping.wait(seconds):
            raise Interrupted

    def how_to_reach(self) -> str:
        """Return the instructions that ``--keep`` prints for connecting to the running
        rehearsal."""
        balancer = self.configuration.load_balancer
        file = self.options.write_effective_config(self.world.directory)
        config_option = "" if file == default_configuration().absolute() else f" --config {file}"
        url = f"http://{self.world.block.balancer}:{balancer.listener_port}"
        if self.options.rolls:
            url = (
                f"http://{next(iter(self._addresses()), 'TASK')}:{self.configuration.service.port}"
            )
        path = "/kv" if self.program.protocol == KV else self.configuration.service.trial
        grpc = ""
        if self.etcdctl:
            variables = "".join(
                f"{name}={value} " for name, value in self.etcdctl.variables.items()
            )
            grpc = f"  {variables}etcdctl --endpoints {self.etcdctl.endpoint} member list\n"
        return (
            "the rehearsal keeps running until you press Ctrl-C. To inspect it:\n"
            f"  export AWS_ENDPOINT_URL={self.world.endpoint} AWS_REGION=us-east-1 "
            "AWS_DEFAULT_REGION=us-east-1 "
            "AWS_ACCESS_KEY_ID=rehearsal AWS_SECRET_ACCESS_KEY=rehearsal\n"
            f"  quorumshift doctor{config_option}\n"
            f"  quorumshift status{config_option}\n"
            f"  quorumshift plan{config_option}\n"
            f"  curl {url}{path}\n{grpc}"
            f"  logs: {self.world.directory}"
        )

    def wait_for_end(self) -> None:
        """Block until the rehearsal is asked to stop.

        This polls because Python handles signals only in the main thread, and doesn't wake that
        thread if the kernel delivers a signal to another one.
        """
        with contextlib.suppress(KeyboardInterrupt, Interrupted):
            while True:
                self._pause(0.1)
