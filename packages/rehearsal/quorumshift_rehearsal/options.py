"""What was asked of a rehearsal, and what it changes in the service's configuration."""

from __future__ import annotations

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
from quorumshift.config.keys import TLS_OFF
from quorumshift.domain.deployment.analysis import LOAD_BALANCER_NAMESPACE, parse_metric
from quorumshift.domain.serialization import to_json
from quorumshift.files import BadFile, read_text, read_toml
from quorumshift_rehearsal import ECS, ROLLING
from quorumshift_rehearsal.between_deployments.scenarios import SCENARIOS, Trigger
from quorumshift_rehearsal.counting.protocols import KV
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.deploying.modes import QUORUMSHIFT, SCHEDULED, VERSION_2, Way
from quorumshift_rehearsal.faults.moments import Moment, Phase
from quorumshift_rehearsal.faults.table import INTERRUPTS, Action, Fault
from quorumshift_rehearsal.greenfield import greenfield, in_the_clear
from quorumshift_rehearsal.players import PACE
from quorumshift_rehearsal.programs.choice import Program, choose
from quorumshift_rehearsal.rolling.deploying import OUTSIDE
from quorumshift_rehearsal.rolling.faults import check_fault
from quorumshift_rehearsal.rolling.shapes import (
    AWSVPC,
    SERVICE_PER_NODE,
    Network,
    for_blue_green,
    for_node_services,
    for_rolling,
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
from quorumshift_rehearsal.service.node import EXTENDED, LEGACY

_NEED_ETCD = (Action.MOVE_LEADER, Action.DAMAGE_COPY, Action.LOSE_QUORUM)
_BAKE_MINUTES = 5
"""For a fault after the handover: without a bake time, ECS leaves no such moment."""
_STOCK_STABILISATION = 2
"""Seconds. A sample is for trying things out, so it need not wait as long as in production."""
_FULL_RATE = 200
"""Requests a second from which on a sample has all its players."""
_DATA = "/kv"
"""The path of every sample's data."""
_AUTHORITY = "SNAKETRON_DB_CA"
"""Whom a task believes that the database is the database: on AWS its image brings that along."""


@dataclass(frozen=True, slots=True)
class Options:
    """What the command line asked for, checked. ``writes``: percent of the requests.
    ``functions``: name and code of the team's own. ``command``: their own program. ``shape``,
    ``network``, ``bakes``, ``ec2`` (the network mode on instances): of a rolling deployment."""

    nodes: int
    rate: int
    writes: int
    speed: float
    fault: Fault | None
    configuration: Path
    way: Way = QUORUMSHIFT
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
        return self._engine == ROLLING

    @property
    def per_node(self) -> bool:
        """Whether each node has a service of its own."""
        if self.shape:
            return self.shape == SERVICE_PER_NODE
        plain = load(self.configuration)
        return self.rolls and bool(plain.cluster.services) and not plain.pooled

    @property
    def teams_own(self) -> bool:
        """Whether the team has created the services, as it must for a declared server."""
        return self.per_node or (self.rolls and not load(self.configuration).counts_votes)

    @property
    def program(self) -> Program:
        """What plays the service. Raises ``InvalidConfiguration`` and ``CannotStart``."""
        if self.teams_own:
            return Program(sample_of(load(self.configuration)), stock=True)
        fault = self.fault or Fault("", "nothing")
        behaviours, wants = {fault.behaviour, fault.blue_behaviour}, f"--fault {fault.name}"
        if self.way.self_joining:
            behaviours, wants = {"self-join"}, "--baseline"
        file = self.configuration
        return choose(file, load(file), self.command, behaviours, wants)

    @property
    def spoken(self) -> Contract:
        """The contract of the nodes; a way in which green votes by itself has only the first."""
        return CONTRACTS[LEGACY] if self.way.self_joining else self.contract

    @property
    def _engine(self) -> str:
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
        """Whether the service's own schedule has a part in it."""
        return self.way is SCHEDULED or bool(
            self.fault and self.fault.action is Action.FIRE_SCHEDULE
        )

    @property
    def overrides(self) -> dict[str, Any]:
        """What to change in the file; nothing where it says so anyway, so that the template which
        was kept for the file as it is serves again. Raises ``InvalidConfiguration``."""
        plain = load(self.configuration)
        changed: dict[str, Any] = {
            **greenfield(plain),
            **({} if self.rolls else in_the_clear(plain)),
            **self.contract.overrides,
            **({} if self.teams_own else self.program.overrides(plain)),
        }
        if self.way.self_joining and plain.raft.reconcile and not self.rolls:
            changed["raft.reconcile"] = False  # nobody has that today
        if self.scheduled and not plain.schedule.enabled:
            changed["schedule.enabled"] = True
        if plain.deployment.approve:
            changed["deployment.approve"] = []  # nobody is there to approve
        if plain.alarms.own:
            changed["alarms.own"] = []  # they are not on this machine
        if plain.checks:
            changed["checks"] = to_json(tuple(self._checks(plain)))
        # The hook waits for the listener in real time.
        if (plain.checks or plain.trial.requests) and not self.rolls:
            changed["trial.listener_seconds"] = math.ceil(plain.trial.listener_seconds / self.speed)
        if plain.notifications.slack_secret:
            # Nothing leaves the machine.
            changed["notifications.slack_secret"] = ""
        if plain.raft.tls != TLS_OFF or plain.raft.secret:  # the sample's etcds are plain
            changed |= {"raft.tls": TLS_OFF, "raft.tls_name": "", "raft.secret": ""}
        if self.fault and self.fault.action in INTERRUPTS:
            changed |= ON_SPOT
        if self.fault and self.fault.action is Action.WITHOUT_FUNCTIONS:
            changed |= SHORT_LOCKS
        moves_tag = self.fault and self.fault.action is Action.MOVE_TAG
        if moves_tag and self.configuration == sample_of(plain).file():
            changed["deployment.roll_back_others"] = True  # as in a file that `init` writes
        if self.way.scenario is not None:
            changed |= self.way.scenario.overrides(plain)
        if self.rolls:
            changed |= for_rolling(plain, self.speed, bakes=self.bakes)
        else:
            changed |= for_blue_green(plain)
        if self.teams_own:
            changed |= for_node_services(plain, self.nodes if self.per_node else 1, self.network)
        changed |= {f"deployment.{key}": value for key, value in self._deployment(plain).items()}
        if plain.service.desired_count != self.nodes:
            changed["service.desired_count"] = self.nodes
        if server := self.program.server:
            if self.configuration == sample_of(plain).file():
                changed["raft.stabilisation_seconds"] = _STOCK_STABILISATION
            changed |= server.overrides(plain, per_node=self.per_node)
        if sample_of(plain).database:
            changed["database.ca_file"] = str(ca_file())
            changed[f"service.environment.{_AUTHORITY}"] = str(ca_file())
        return changed

    def _checks(self, plain: Configuration) -> Iterator[OwnCheck]:
        """The team's checks that can be asked on this machine."""
        given = dict(self.functions)
        for check in plain.checks:
            name = parse_function_name(check.function)
            if name in given:
                yield replace(check, function=name)
            elif check.command:
                # It's written for a container, and its variables could point at a real database.
                if self.run_pre_deploy:
                    yield check
            elif _is_measured(check) or (check.path and self._answers(check.path, plain)):
                yield check

    def _answers(self, path: str, plain: Configuration) -> bool:
        if self.program.server:
            return False
        return self.program.protocol != KV or path in (plain.service.trial, _DATA)

    @property
    def left_out(self) -> str:
        """What to say of the checks that cannot be asked; empty: all can."""
        plain = load(self.configuration)
        asked = {check.name for check in self._checks(plain)}
        missing = [check.name for check in plain.checks if check.name not in asked]
        return (
            f"skipping [[checks]] that can't run locally: {', '.join(missing)}. Function checks "
            "need --function NAME=FILE, and commands need --run-pre-deploy. Path checks can use "
            f"only {_DATA} and service.trial_path, "
            f"and metric checks can use only {LOAD_BALANCER_NAMESPACE} "
            "metrics, without percentiles"
            if missing
            else ""
        )

    def _deployment(self, plain: Configuration) -> dict[str, str | int]:
        """What the command line says of ``[deployment]`` otherwise than the file."""
        said: dict[str, str | int | None] = {"engine": self.engine, "config": self.strategy}
        if self.fault and self.fault.moment == Moment(Phase.HANDED_OVER) and self._engine == ECS:
            said["bake_minutes"] = plain.deployment.bake_minutes or _BAKE_MINUTES
        return {
            key: value
            for key, value in said.items()
            if value and getattr(plain.deployment, key) != value
        }

    @property
    def adopts(self) -> bool:
        """Whether the file names what is there already. Raises ``InvalidConfiguration``."""
        return not self.teams_own and bool(greenfield(load(self.configuration)))

    def described(self, folder: Path) -> Path:
        """The service's configuration for the other commands: the file itself, or, where the
        rehearsal differs from it, a copy in ``folder`` that says what runs."""
        file = self.configuration
        if not (changed := {**self.overrides, **self.way.leaves}):
            return file
        _, tables = read_toml(file)
        if authority := load(file).database.ca_file:  # relative to the file
            override(tables, {"database.ca_file": authority})
        override(tables, changed)
        copy = folder / file.name
        copy.write_bytes(tomli_w.dumps(tables).encode())
        return copy

    def crowd(self, sample: Sample) -> tuple[int, float]:
        """How many players, and their commands a second. They are load too, so they follow the
        rate, unless their number is given."""
        if self.players is not None:
            return self.players, PACE
        share = min(1.0, self.rate / _FULL_RATE)
        return round(sample.players * share), PACE * share

    def check(self, sample: Sample) -> None:
        """Raise :class:`CannotStart` for what this sample does not have."""
        self._check_rolling(sample)
        self._check_command()
        wrong, server = "", self.program.server
        str(self.program)  # raises if the server is not installed
        if self.contract.name != EXTENDED and not sample.contracts:
            wrong = f"the {sample.name} sample doesn't support --contract {self.contract.name}"
        elif self.players and not sample.players:
            wrong = f"the {sample.name} sample doesn't support --players {self.players}"
        elif self.way.self_joining and not (sample.etcd or (server and server.joins_itself)):
            wrong = (
                f"the {sample.name} sample doesn't support --baseline, because its nodes can't "
                "join the cluster on their own"
            )
        elif not sample.etcd and self.fault and self.fault.action in _NEED_ETCD:
            wrong = (
                f"--fault {self.fault.name} requires etcd, which the {sample.name} sample doesn't "
                "run"
            )
        elif self.fault and self.nodes < self.fault.nodes:
            least = self.fault.nodes
            raise CannotStart(f"--fault {self.fault.name} requires --nodes {least} or more")
        elif self.fault and self.fault.engine not in ("", self._engine) and not self.rolls:
            raise CannotStart(f"--fault {self.fault.name} requires --engine {self.fault.engine}")
        elif (played := self.way.scenario) and played.sample not in ("", sample.name):
            raise CannotStart(f"--between {played.name} requires --service {played.sample}")
        elif self.build and not load(self.configuration).build.repository:
            raise CannotStart(
                f"--build requires a [build] repository; add one to {self.configuration}"
            )
        if wrong:
            raise CannotStart(f"{wrong}; remove the option, or use --service snaketron")
        for name, code in self.functions:
            try:
                read_text(code, comment="#")
            except BadFile as error:
                raise CannotStart(f"--function {name}={code}: {error.located}") from None
        if self.way.deploys != VERSION_2:
            self._check_without_version_2()

    def _check_rolling(self, sample: Sample) -> None:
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
            which = f"--shape {SERVICE_PER_NODE}" if self.per_node else f"--engine {ROLLING}"
            raise CannotStart(
                f"the {sample.name} sample doesn't support {which}; use --service {ETCD.name}"
            )
        server = self.program.server if self.teams_own and not self.per_node else None
        if server and not server.pool("", self.nodes):
            raise CannotStart(f"{sample.name} requires --shape {SERVICE_PER_NODE}")
        if self.per_node and sample.stock and not can_mount():
            raise CannotStart(
                f"{sample.name} with --shape {SERVICE_PER_NODE} needs user namespaces, which this "
                f"machine does not allow; use --service {ETCD.name}, or see "
                "`quorumshift manual try-it#user-namespaces`"
            )
        if self.teams_own and self.command:
            raise CannotStart(
                f"--command can't be combined with --shape {SERVICE_PER_NODE}, which runs an "
                "unmodified server"
            )
        if self.strategy or (self.way.scenario and not self.way.scenario.is_maintenance):
            raise CannotStart(
                f"--engine {ROLLING} doesn't support --strategy, and its only --between scenarios "
                "are " + " and ".join(name for name, one in SCENARIOS.items() if one.is_maintenance)
            )
        if self.ec2 not in (None, AWSVPC) and not self.per_node:
            raise CannotStart(
                f"--ec2 {self.ec2} requires --shape {SERVICE_PER_NODE}, because the launcher "
                "supports only awsvpc networking"
            )
        if self.ec2 and self.way.scenario and self.way.scenario.trigger is Trigger.RETIRE_ALL:
            raise CannotStart("task retirement applies only to Fargate; remove --ec2")
        if self.fault:
            check_fault(self.fault, per_node=self.per_node, declared=self.teams_own)

    def _check_command(self) -> None:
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

    def _check_without_version_2(self) -> None:
        wrong = ""
        if self.fault and (
            self.fault.behaviour != self.fault.blue_behaviour or self.fault.engine == ROLLING
        ):
            wrong = f"--fault {self.fault.name}"
        elif self.contract.blue != self.contract.green:
            wrong = f"--contract {self.contract.name}"
        elif self.build:
            wrong = "--build"
        if wrong:
            raise CannotStart(
                f"{wrong} can't be combined with --start schedule, which redeploys the current "
                "revision instead of a new version"
            )


def _is_measured(check: OwnCheck) -> bool:
    """Whether it compares metrics, and only such as the embedded load balancer has."""
    metrics = [parse_metric(text) for text in check.metrics.values()]
    known = (
        one.namespace == LOAD_BALANCER_NAMESPACE and one.statistic in STATISTICS for one in metrics
    )
    return bool(metrics) and all(known)
