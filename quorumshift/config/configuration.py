"""The whole of ``quorumshift.toml``: a key exists in these dataclasses or not at all."""

from __future__ import annotations

from dataclasses import asdict, dataclass, field

from quorumshift.config.keys import ECS
from quorumshift.config.tables.adopt import Adopt
from quorumshift.config.tables.checks import OwnCheck
from quorumshift.config.tables.deployment import (
    Alarms,
    Deployment,
    Functions,
    Notifications,
    Schedule,
    Trial,
)
from quorumshift.config.tables.load_balancer import (
    GRPC_TRIAL_METHOD,
    REDIRECTING_PORT,
    LoadBalancer,
)
from quorumshift.config.tables.raft import Database, Discovery, Raft
from quorumshift.config.tables.service import (
    Build,
    Environment,
    GitHub,
    GivenNames,
    Images,
    Rehearsal,
    Scaling,
    Service,
)
from quorumshift.names import Names


@dataclass(frozen=True, slots=True)
class Configuration:
    """One service and how it is deployed. Each field is the table of that name, or all
    tables of that name."""

    service: Service
    environment: Environment = field(default_factory=Environment)
    scaling: Scaling = field(default_factory=Scaling)
    schedule: Schedule = field(default_factory=Schedule)
    raft: Raft = field(default_factory=Raft)
    load_balancer: LoadBalancer = field(default_factory=LoadBalancer)
    deployment: Deployment = field(default_factory=Deployment)
    trial: Trial = field(default_factory=Trial)
    checks: tuple[OwnCheck, ...] = ()
    alarms: Alarms = field(default_factory=Alarms)
    notifications: Notifications = field(default_factory=Notifications)
    build: Build = field(default_factory=Build)
    images: Images = field(default_factory=Images)
    functions: Functions = field(default_factory=Functions)
    discovery: Discovery = field(default_factory=Discovery)
    database: Database = field(default_factory=Database)
    github: GitHub = field(default_factory=GitHub)
    adopt: Adopt = field(default_factory=Adopt)
    rehearsal: Rehearsal = field(default_factory=Rehearsal, kw_only=True)
    given_names: GivenNames = field(default_factory=GivenNames, metadata={"table": "names"})

    @property
    def created_for_ecs(self) -> bool:
        """Whether the stack of deployments creates the service, with its rules and hooks."""
        return self._always_of_ecs and not self.adopt.service

    @property
    def adopted_from_ecs(self) -> bool:
        """Whether somebody else has created the service for ECS's own deployments."""
        return self._always_of_ecs and self.adopt.service

    @property
    def brings_hooks(self) -> bool:
        """Whether each deployment gives the service our hooks, because no stack does."""
        return self.deployment.engine == ECS and not self.created_for_ecs

    @property
    def _always_of_ecs(self) -> bool:
        return self.deployment.engine == ECS and not self.deployment.moved_from_codedeploy

    @property
    def brought_alarms(self) -> list[str] | None:
        """The alarms that each deployment adds to those of an adopted deployment group. ``None``:
        CodeDeploy deploys with no such group."""
        if not self.adopt.deployment_group or self.deployment.engine == ECS:
            return None
        return [*self.names.alarms, *self.alarms.own]

    @property
    def redirecting_port(self) -> int | None:
        """The port that sends users from HTTP to HTTPS. ``None``: there is no such listener; port
        80 of an adopted load balancer belongs to its owner."""
        secured = self.load_balancer.certificate and not self.adopt.load_balancer
        return REDIRECTING_PORT if secured else None

    @property
    def trial_path(self) -> str:
        """The path or gRPC method that the hooks try through the test listener; empty: only
        WebSockets."""
        if self.load_balancer.grpc:
            return self.service.trial_path or GRPC_TRIAL_METHOD
        return self.service.trial

    @property
    def names(self) -> Names:
        """The names of everything that belongs to the service."""
        return Names(self.service.name, **asdict(self.given_names))

    @property
    def peers_name(self) -> str:
        """The DNS name that resolves to the tasks; empty: they are not in Cloud Map."""
        namespace = self.discovery.cloud_map
        return f"{self.service.name}.{namespace}" if namespace else ""

    @property
    def provided_variables(self) -> dict[str, str]:
        """The variables that the stacks give the container, beside the user's own."""
        provided = {"QUORUMSHIFT_PEERS": self.peers_name} if self.peers_name else {}
        if self.raft.bootstrap_port:
            provided |= {
                "QUORUMSHIFT_SERVICE_PORT": str(self.service.port),
                "QUORUMSHIFT_RAFT_PORT": str(self.raft.port),
                "QUORUMSHIFT_PEER_PORT": str(self.raft.peer_port),
                "QUORUMSHIFT_BOOTSTRAP_PORT": str(self.raft.bootstrap_port),
                "QUORUMSHIFT_STOP_SECONDS": str(self.service.stop_timeout_seconds),
            }
        return provided

    @property
    def build_project(self) -> str:
        """The CodeBuild project; empty: nothing is built."""
        return self.names.project if self.build.repository else ""

    @property
    def registry(self) -> Database:
        """The database in which the functions read the nodes' Raft ids. Its defaults where the
        nodes tell their ids themselves: then the functions have no access to any database."""
        return self.database if self.discovery.kind == "postgres" else Database()

    @property
    def secrets_of_functions(self) -> tuple[str, ...]:
        """The secrets without which the functions cannot ask the nodes: names or ARNs."""
        return tuple(filter(None, (self.registry.secret_of_functions, self.raft.secret)))

    @property
    def functions_of_checks(self) -> tuple[str, ...]:
        """The functions that the team's own checks name, each once: names or ARNs."""
        return tuple(dict.fromkeys(one.function for one in self.checks if one.function))

    @property
    def compares_metrics(self) -> bool:
        """Whether one of the team's own checks is about metrics."""
        return any(one.holds for one in self.checks)
