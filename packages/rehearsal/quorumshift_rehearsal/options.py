"""Validates a rehearsal's options, and derives the configuration overrides that they need.

A *sample* is a built-in service that runs in place of the user's. ``original`` is always the
configuration as it's written in the file, without overrides.
"""

import math
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import tomli_w

from awsstage.cloudwatch.metrics import STATISTICS
from awsstage.core.preflight import CannotStart
from awsstage.ecs.tasks.relocation import can_mount
from quorumshift.config import Configuration, OwnCheck, load, override
from quorumshift.config.checks import parse_function_name
from quorumshift.config.inheritance import FORMAT_KEY, read_config_file
from quorumshift.domain.deployment.analysis import LOAD_BALANCER_NAMESPACE, parse_metric
from quorumshift.domain.serialization import to_json
from quorumshift.files import BadFile, read_text
from quorumshift_rehearsal import ECS, ROLLING
from quorumshift_rehearsal.between_deployments.scenarios import SCENARIOS, Trigger
from quorumshift_rehearsal.counting.protocols import KV
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.deploying.modes import QUORUMSHIFT, SCHEDULED, VERSION_2, RehearsalMode
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.table import SPOT_INTERRUPTIONS, Action, Fault
from quorumshift_rehearsal.greenfield import (
    build_access_overrides,
    build_greenfield_overrides,
    build_plain_http_overrides,
)
from quorumshift_rehearsal.players import COMMANDS_PER_SECOND
from quorumshift_rehearsal.programs.choice import Program, choose_program
from quorumshift_rehearsal.rolling.deploying import OUTSIDE
from quorumshift_rehearsal.rolling.faults import check_fault
from quorumshift_rehearsal.rolling.shapes import (
    AWSVPC,
    SERVICE_PER_NODE,
    Network,
    build_adoption_overrides,
    build_blue_green_overrides,
    build_rolling_overrides,
)
from quorumshift_rehearsal.samples import (
    CONTRACTS,
    ETCD,
    ON_SPOT,
    SHORT_LOCKS,
    Contract,
    Sample,
    sample_of,
)
from quorumshift_rehearsal.security import build_security_overrides
from quorumshift_rehearsal.service.node import EXTENDED, LEGACY

_ETCD_ONLY_ACTIONS = (Action.MOVE_LEADER, Action.DAMAGE_COPY, Action.LOSE_QUORUM)
_BAKE_MINUTES = 5
"""The default bake time for a fault after the handover. Without one, ECS leaves no time to inject
it."""
_STOCK_STABILISATION_SECONDS = 2
"""A sample is for trying things out, so it needn't wait as long as a production cluster."""
_FULL_RATE = 200
"""The requests per second at which a sample reaches its full number of players."""
_DATA_PATH = "/kv"
"""The URL path of the samples' key-value API."""
_DATABASE_CA_VARIABLE = "SNAKETRON_DB_CA"
"""The environment variable with the path of the database's CA certificate. On AWS, the image
includes that certificate."""


@dataclass(frozen=True, slots=True)
class Options:
    """A rehearsal's options. Most fields match the command-line option of the same name.

    ``writes``: the percentage of requests that are writes.
    ``way``: the mode, which is the kind of deployment or the scenario to run.
    ``functions``: the name and source file of each of the user's Lambda functions.
    ``command``: the user's own program, to run instead of a sample.
    ``ec2``: the network mode on EC2 instances, or ``None`` for Fargate.

    ``shape``, ``network``, ``bakes`` and ``ec2`` apply only to rolling deployments.
    """

    nodes: int
    rate: int
    writes: int
    speed: float
    fault: Fault | None
    configuration: Path
    way: RehearsalMode = QUORUMSHIFT
    contract: Contract = CONTRACTS[EXTENDED]
    players: int | None = None
    build: bool = False
    engine: str | None = None
    strategy: str | None = None
    uncertain: tuple[tuple[str, str | bool], ...] = ()
    functions: tuple[tuple[str, Path], ...] = ()
    command: tuple[str, ...] = ()
    shape: str | None = None
    network: Network = field(default_factory=Network)
    bakes: bool = True
    ec2: str | None = None
    run_pre_deploy: bool = False

    @property
    def rolls(self) -> bool:
        """Whether the engine is ``rolling``."""
        return self.effective_engine == ROLLING

    @property
    def per_node(self) -> bool:
        """Whether each node has a service of its own."""
        if self.shape:
            return self.shape == SERVICE_PER_NODE
        original = load(self.configuration)
        return self.rolls and bool(original.cluster.services) and not original.pooled

    @property
    def uses_existing_services(self) -> bool:
        """Whether the guard is installed on ECS services that the user created, instead of one that
        quorumshift creates. That's the case with one service per node, and for a declared server.
        """
        return self.per_node or (self.rolls and not load(self.configuration).counts_votes)

    @property
    def program(self) -> Program:
        """The program that the tasks run. It must support the image behaviours that the fault or
        the baseline needs. Raises ``InvalidConfiguration`` and ``CannotStart``."""
        if self.uses_existing_services:
            return Program(sample_of(load(self.configuration)), stock=True)
        fault = self.fault or Fault("", "nothing")
        behaviours = {fault.behaviour, fault.blue_behaviour}
        option_name = f"--fault {fault.name}"
        if self.way.self_joining:
            behaviours = {"self-join"}
            option_name = "--baseline"
        file = self.configuration
        return choose_program(file, load(file), self.command, behaviours, option_name)

    @property
    def effective_contract(self) -> Contract:
        """The membership API that the nodes implement. Nodes that join as voters on their own
        always use the legacy one."""
        return CONTRACTS[LEGACY] if self.way.self_joining else self.contract

    @property
    def effective_engine(self) -> str:
        return self.engine or load(self.configuration).deployment.engine

    @property
    def loses_quorum(self) -> bool:
        """Whether the quorum is lost on purpose, and writes may be lost with it."""
        by_fault = self.fault is not None and self.fault.action is Action.LOSE_QUORUM
        scenario = self.way.scenario
        unguarded = self.way.self_joining or not self.way.guarded
        return by_fault or unguarded or bool(scenario and scenario.loses_quorum)

    @property
    def scheduled(self) -> bool:
        """Whether the deployment schedule fires, either to start the deployment or as a fault."""
        return self.way is SCHEDULED or bool(
            self.fault and self.fault.action is Action.FIRE_SCHEDULE
        )

    @property
    def overrides(self) -> dict[str, Any]:
        """The configuration overrides, by dotted key, that apply these options and let the service
        run locally.

        Overrides that would change nothing are avoided, so that the file's cached templates can be
        reused. Raises ``InvalidConfiguration``.
        """
        original = load(self.configuration)
        overrides: dict[str, Any] = {
            **build_greenfield_overrides(original),
            **({} if self.rolls else build_plain_http_overrides(original)),
            **self.contract.overrides,
            **({} if self.uses_existing_services else self.program.overrides(original)),
        }
        if self.way.self_joining and original.raft.reconcile and not self.rolls:
            overrides["raft.reconcile"] = False  # the baseline runs without quorumshift
        if self.scheduled and not original.schedule.enabled:
            overrides["schedule.enabled"] = True
        if original.deployment.approve:
            overrides["deployment.approve"] = []  # nobody is there to approve
        policies = original.service.policies
        if any(policy.startswith("arn:") for policy in policies):  # they're in the user's account
            overrides["service.policies"] = [one for one in policies if not one.startswith("arn:")]
        if original.alarms.own:
            overrides["alarms.own"] = []  # the user's alarms aren't simulated
        if original.checks:
            overrides["checks"] = to_json(tuple(self._list_runnable_checks(original)))
        # The hook waits for the listener in real time.
        if (original.checks or original.trial.requests) and not self.rolls:
            overrides["trial.listener_seconds"] = math.ceil(
                original.trial.listener_seconds / self.speed
            )
        if original.notifications.slack_secret:
            # Nothing leaves the machine.
            overrides["notifications.slack_secret"] = ""
        overrides |= build_security_overrides(
            original,
            runs_launcher=self.program.launcher,
            runs_starter=bool(self.program.server) and not self.uses_existing_services,
        )
        if self.fault and self.fault.action in SPOT_INTERRUPTIONS:
            overrides |= ON_SPOT
        if self.fault and self.fault.action is Action.WITHOUT_FUNCTIONS:
            overrides |= SHORT_LOCKS
        moves_tag = self.fault and self.fault.action is Action.MOVE_TAG
        if moves_tag and self.configuration == sample_of(original).file():
            overrides["deployment.roll_back_others"] = True  # as in a file that `init` writes
        if self.way.scenario is not None:
            overrides |= self.way.scenario.overrides(original)
        if self.rolls:
            overrides |= build_rolling_overrides(original, self.speed, bakes=self.bakes)
        else:
            overrides |= build_blue_green_overrides(original)
        if self.uses_existing_services:
            overrides |= build_adoption_overrides(
                original, self.nodes if self.per_node else 1, self.network
            )
        overrides |= {
            f"deployment.{key}": value
            for key, value in self._build_deployment_overrides(original).items()
        }
        if original.service.desired_count != self.nodes:
            overrides["service.desired_count"] = self.nodes
        if server := self.program.server:
            if self.configuration == sample_of(original).file():
                overrides["raft.stabilisation_seconds"] = _STOCK_STABILISATION_SECONDS
            overrides |= server.overrides(original, per_node=self.per_node)
        if sample_of(original).database:
            overrides["database.ca_file"] = str(ca_file())
            overrides[f"service.environment.{_DATABASE_CA_VARIABLE}"] = str(ca_file())
        return overrides | build_access_overrides(load(self.configuration, overrides))

    def _list_runnable_checks(self, original: Configuration) -> Iterator[OwnCheck]:
        """Yield the user's ``[[checks]]`` that can run on this machine."""
        local_functions = dict(self.functions)
        for check in original.checks:
            name = parse_function_name(check.function)
            if name in local_functions:
                yield replace(check, function=name)
            elif check.command:
                # It's written for a container, and its variables could point at a real database.
                if self.run_pre_deploy:
                    yield check
            elif _uses_simulated_metrics(check) or (
                check.path and self._can_serve_path(check.path, original)
            ):
                yield check

    def _can_serve_path(self, path: str, original: Configuration) -> bool:
        """Return whether a check can request ``path`` from the tasks. Path checks are skipped for
        servers from the ``stock`` package, and the key-value samples serve only two paths."""
        if self.program.server:
            return False
        return self.program.protocol != KV or path in (original.service.trial, _DATA_PATH)

    @property
    def skipped_checks_message(self) -> str:
        """A message that lists the checks that can't run locally, or an empty string if all can."""
        original = load(self.configuration)
        runnable = {check.name for check in self._list_runnable_checks(original)}
        skipped = [check.name for check in original.checks if check.name not in runnable]
        return (
            f"skipping [[checks]] that can't run locally: {', '.join(skipped)}. Function checks "
            "need --function NAME=FILE, and commands need --run-pre-deploy. Path checks can use "
            f"only {_DATA_PATH} and service.trial_path, "
            f"and metric checks can use only {LOAD_BALANCER_NAMESPACE} "
            "metrics, without percentiles"
            if skipped
            else ""
        )

    def _build_deployment_overrides(self, original: Configuration) -> dict[str, str | int]:
        """Return the ``[deployment]`` settings for which the options differ from the file."""
        requested: dict[str, str | int | None] = {"engine": self.engine, "config": self.strategy}
        if (
            self.fault
            and self.fault.moment == Moment(Phase.HANDED_OVER)
            and self.effective_engine == ECS
        ):
            requested["bake_minutes"] = original.deployment.bake_minutes or _BAKE_MINUTES
        return {
            key: value
            for key, value in requested.items()
            if value and getattr(original.deployment, key) != value
        }

    @property
    def adopts(self) -> bool:
        """Whether the file has ``[adopt]`` settings that the rehearsal replaces with its own
        resources. Raises ``InvalidConfiguration``."""
        return not self.uses_existing_services and bool(
            build_greenfield_overrides(load(self.configuration))
        )

    def write_effective_config(self, folder: Path) -> Path:
        """Write a copy of the configuration with the overrides to ``folder``, for other commands to
        use, and return its path. Without overrides, return the original file."""
        file = self.configuration
        if not (overrides := {**self.overrides, **self.way.leaves}):
            return file
        merged = read_config_file(file)
        source = merged.source
        # Without a format of its own, a file that extends another has the defaults of format 3.
        tables = ({FORMAT_KEY: source.format or 3} if source.has_format else {}) | merged.tables
        if ca_path := load(file).database.ca_file:  # relative to the file
            override(tables, {"database.ca_file": ca_path})
        override(tables, overrides)
        copy = folder / file.name
        copy.write_bytes(tomli_w.dumps(tables).encode())
        return copy

    def choose_player_load(self, sample: Sample) -> tuple[int, float]:
        """Return the number of players, and their commands per second. Players add load, so both
        scale with ``--rate`` unless ``--players`` is set."""
        if self.players is not None:
            return self.players, COMMANDS_PER_SECOND
        share = min(1.0, self.rate / _FULL_RATE)
        return round(sample.players * share), COMMANDS_PER_SECOND * share

    def check(self, sample: Sample) -> None:
        """Raise :class:`CannotStart` if the options conflict, or if the sample doesn't support
        them."""
        self._check_rolling(sample)
        self._check_command()
        problem = ""
        server, scenario = self.program.server, self.way.scenario
        str(self.program)  # raises if the server is not installed
        if self.contract.name != EXTENDED and not sample.contracts:
            problem = f"the {sample.name} sample doesn't support --contract {self.contract.name}"
        elif self.players and not sample.players:
            problem = f"the {sample.name} sample doesn't support --players {self.players}"
        elif self.way.self_joining and not (sample.etcd or (server and server.joins_itself)):
            problem = (
                f"the {sample.name} sample doesn't support --baseline, because its nodes can't "
                "join the cluster on their own"
            )
        elif not sample.etcd and self.fault and self.fault.action in _ETCD_ONLY_ACTIONS:
            problem = (
                f"--fault {self.fault.name} requires etcd, which the {sample.name} sample doesn't "
                "run"
            )
        elif self.fault and self.nodes < self.fault.nodes:
            min_nodes = self.fault.nodes
            raise CannotStart(f"--fault {self.fault.name} requires --nodes {min_nodes} or more")
        elif self.fault and self.fault.engine not in ("", self.effective_engine) and not self.rolls:
            raise CannotStart(f"--fault {self.fault.name} requires --engine {self.fault.engine}")
        elif scenario and scenario.sample not in ("", sample.name) and not self.program.command:
            raise CannotStart(
                f"--between {scenario.name} requires --service {scenario.sample}, or your own "
                "program with --command"
            )
        elif self.build and not load(self.configuration).build.repository:
            raise CannotStart(
                f"--build requires a [build] repository; add one to {self.configuration}"
            )
        if problem:
            raise CannotStart(f"{problem}; remove the option, or use --service snaketron")
        for name, code in self.functions:
            try:
                read_text(code, comment="#")
            except BadFile as error:
                raise CannotStart(f"--function {name}={code}: {error.located}") from None
        if self.way.deploys != VERSION_2:
            self._check_redeployment()

    def _check_rolling(self, sample: Sample) -> None:
        """Reject rolling-only options with a blue/green engine, and options that a rolling
        rehearsal doesn't support."""
        if not self.rolls:
            if self.shape or self.way is OUTSIDE:
                raise CannotStart(f"--shape and --deployed-by outside require --engine {ROLLING}")
            if self.ec2 or not self.way.guarded:
                raise CannotStart(
                    f"--ec2 and --between draining require --engine {ROLLING}, as does combining "
                    "--between with --baseline"
                )
            return
        if sample.database or (self.per_node and not sample.stock and sample is not ETCD):
            option = f"--shape {SERVICE_PER_NODE}" if self.per_node else f"--engine {ROLLING}"
            raise CannotStart(
                f"the {sample.name} sample doesn't support {option}; use --service {ETCD.name}"
            )
        server = self.program.server if self.uses_existing_services and not self.per_node else None
        if server and not server.pool("", self.nodes):
            raise CannotStart(f"{sample.name} requires --shape {SERVICE_PER_NODE}")
        if self.per_node and sample.stock and not can_mount():
            raise CannotStart(
                f"{sample.name} with --shape {SERVICE_PER_NODE} needs user namespaces, which this "
                f"machine does not allow; use --service {ETCD.name}, or see "
                "`quorumshift manual try-it#user-namespaces`"
            )
        if self.uses_existing_services and self.command:
            raise CannotStart(
                f"--command can't be combined with --shape {SERVICE_PER_NODE}, which runs an "
                "unmodified server"
            )
        if self.strategy or (self.way.scenario and not self.way.scenario.is_maintenance):
            raise CannotStart(
                f"--engine {ROLLING} doesn't support --strategy, and its only --between scenarios "
                "are "
                + " and ".join(
                    name for name, scenario in SCENARIOS.items() if scenario.is_maintenance
                )
            )
        if self.ec2 not in (None, AWSVPC) and not self.per_node:
            raise CannotStart(
                f"--ec2 {self.ec2} requires --shape {SERVICE_PER_NODE}, because the launcher "
                "supports only awsvpc networking"
            )
        if self.ec2 and self.way.scenario and self.way.scenario.trigger is Trigger.RETIRE_ALL:
            raise CannotStart("task retirement applies only to Fargate; remove --ec2")
        if self.fault:
            check_fault(self.fault, per_node=self.per_node, declared=self.uses_existing_services)

    def _check_command(self) -> None:
        """Reject the options that don't work with the user's own command."""
        program = self.program
        if not program.command:
            return
        if self.players or self.contract.name != EXTENDED:
            raise CannotStart(
                "--players and --contract apply only to the sample services; remove them to run "
                "your own command"
            )
        if (self.fault or self.way.scenario) and not program.observed:
            raise CannotStart(
                "--fault and --between need to find the leader, which the rehearsal can do only "
                "for etcd and servers with GET /raft/status; remove these options"
            )
        if self.way.scenario and (missing := self._list_missing_keys(self.way.scenario.trigger)):
            raise CannotStart(
                f"--between {self.way.scenario.name} can't recover your program's data. In "
                f"{self.configuration}, set {' and '.join(missing)}; see "
                "`quorumshift manual your-own-raft`"
            )

    def _list_missing_keys(self, trigger: Trigger) -> list[str]:
        """List the keys that the file lacks to recover from this event. The rehearsal doesn't add
        them, because it would then show a recovery that production can't make."""
        raft = load(self.configuration).raft
        missing = []
        if trigger is Trigger.LOSE_ALL and not raft.snapshot_days:
            missing.append("raft.snapshot_days (for example, to 30)")
        if trigger in (Trigger.LOSE_ALL, Trigger.LOSE_QUORUM) and not raft.recovery_port:
            missing.append("raft.recovery_port (usually to the same port as raft.bootstrap_port)")
        return missing

    def _check_redeployment(self) -> None:
        """Reject the options that need a new image, in a mode that redeploys the current
        revision."""
        conflict = ""
        if self.fault and (
            self.fault.behaviour != self.fault.blue_behaviour or self.fault.engine == ROLLING
        ):
            conflict = f"--fault {self.fault.name}"
        elif self.contract.blue != self.contract.green:
            conflict = f"--contract {self.contract.name}"
        elif self.build:
            conflict = "--build"
        if conflict:
            raise CannotStart(
                f"{conflict} can't be combined with --start schedule, which redeploys the current "
                "revision instead of a new version"
            )


def _uses_simulated_metrics(check: OwnCheck) -> bool:
    """Return whether the check has metrics, and the simulated load balancer provides all of
    them."""
    metrics = [parse_metric(text) for text in check.metrics.values()]
    supported = (
        metric.namespace == LOAD_BALANCER_NAMESPACE and metric.statistic in STATISTICS
        for metric in metrics
    )
    return bool(metrics) and all(supported)
