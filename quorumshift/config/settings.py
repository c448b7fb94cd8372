"""What a deployed function knows of its service: its environment variables, read once.

The CDK app writes them from ``quorumshift.toml`` and from the resources that it owns. Nothing else
decides what a deployment acts on. No value here is a secret.
"""

from __future__ import annotations

import json
import operator
from collections.abc import Mapping
from dataclasses import MISSING, dataclass, field, fields
from typing import TYPE_CHECKING, Any

from quorumshift import registry
from quorumshift.config.keys import (
    DISCOVERIES,
    ETCD_PEER_PORT,
    TLS,
    TLS_OFF,
)
from quorumshift.config.tables.checks import OwnCheck
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.existing_service import ExistingService
from quorumshift.domain.errors import InvalidConfiguration

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration

PREFIX = "QUORUMSHIFT_"
_ONE_OF = {
    "dialect": registry.SERVERS,
    "discovery": DISCOVERIES,
    "engine": registry.ENGINES,
    "database_tls": TLS,
    "raft_tls": TLS,
}


def _described(path: str, default: Any = MISSING) -> Any:
    """A field that is copied from this place in the configuration."""
    return field(default=default, metadata={"path": path})


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Each field is one environment variable: ``service`` is ``QUORUMSHIFT_SERVICE``. A variable
    that equals its field's default is left out."""

    service: str = _described("names.service")
    """The ECS service."""
    cluster: str = _described("names.cluster")
    """The ECS cluster."""
    application: str = _described("names.application")
    """The CodeDeploy application."""
    deployment_group: str = _described("names.deployment_group")
    """The CodeDeploy deployment group."""
    family: str = _described("names.family")
    """The family of the task definitions."""
    dashboard: str = _described("names.root", "")
    """The name of the service's dashboard."""
    hook_prefix: str = _described("names.hook_prefix")
    """The function of a hook is called ``<hook_prefix><hook-name>``."""
    container: str = _described("service.container")
    """The container whose image is deployed."""
    port: int = _described("service.port")
    """The port of a task that the load balancer talks to."""
    health_url: str = _described("service.health_url")
    """Port and path of a task's health check, ``:8080/health``."""
    trial_path: str = _described("trial_path", "")
    """Answers 200 on ``port``; empty: the service only takes WebSockets there."""
    trial_grpc: bool = _described("load_balancer.grpc", default=False)
    """Whether that path is a gRPC method."""
    trial_requests: int = _described("trial.requests", 0)
    """How many requests green must answer before it gets users; 0: only a few."""
    trial_seconds: int = _described("trial.seconds", 10)
    """Over which time, in real seconds."""
    trial_p99_ms: int = _described("trial.p99_ms", 1000)
    """Within how many milliseconds 99 percent of them."""
    trial_listener_seconds: int = _described("trial.listener_seconds", 30)
    """How long the test listener may need to follow new weights, in real seconds."""
    checks: tuple[OwnCheck, ...] = _described("checks", ())
    """What the team checks itself; written as JSON."""
    websocket_path: str = _described("service.websocket_path")
    """Accepts WebSockets; empty: the service has none."""
    dialect: str = _described("raft.dialect")
    """The Raft that the service speaks."""
    raft_without: tuple[str, ...] = _described("raft.without", ())
    """What it lacks; written with spaces between them."""
    raft_port: int = _described("raft.port")
    """Where a node is asked."""
    raft_peer_port: int = _described("raft.peer_port", ETCD_PEER_PORT)
    """Where the nodes talk to each other."""
    recovery_port: int = _described("raft.recovery_port", 0)
    """Where a task can be asked to start its member again alone; 0: nowhere."""
    bootstrap_port: int = _described("raft.bootstrap_port", 0)
    """Where a task is told that it is a bootstrap node; 0: the service bootstraps itself."""
    raft_grpc: bool = _described("raft.grpc", default=False)
    """Whether etcd is asked over gRPC."""
    raft_max_learners: int = _described("raft.max_learners", 1)
    """How many learners etcd takes."""
    raft_tls: str = _described("raft.tls", TLS_OFF)
    """How to connect to etcd."""
    raft_tls_name: str = _described("raft.tls_name", "")
    """What the certificates of the nodes must name; empty: the node's address."""
    raft_secret: str = _described("raft.secret", "")
    """Name or ARN of the secret with what etcd wants to know of its clients; empty: nothing."""
    raft_http: Mapping[str, str] | None = _described("raft.admin_api", None)
    """The table ``[raft.http]``; written as JSON."""
    raft_waits_with: str = _described("raft.waits_with", "")
    """``NAME=value``, without which a new node takes a vote by itself; empty: there is none."""
    policy: Policy = _described("raft.policy")  # noqa: RUF009 # it makes a field
    """Written as JSON."""
    engine: str = _described("deployment.engine", next(iter(registry.ENGINES)))
    """Who replaces the tasks."""
    moved_from_codedeploy: bool = _described("deployment.moved_from_codedeploy", default=False)
    """Whether CodeDeploy deployed the service before ECS did."""
    brought_alarms: list[str] | None = _described("brought_alarms", None)  # noqa: RUF009 # a field
    """What each deployment adds to the alarms of an adopted deployment group; written as JSON."""
    deployment_config: str = _described("deployment.config")
    """How traffic moves, unless a request says otherwise."""
    termination_wait_minutes: int = _described("deployment.termination_wait_minutes", 5)
    """How long green serves before blue may end, in AWS's time, if ECS deploys. CodeDeploy has this
    from its deployment group."""
    bake_minutes: int = _described("deployment.bake_minutes", 0)
    """How long blue stays after the votes have left it, in AWS's time, if ECS deploys."""
    poll_seconds: int = _described("deployment.poll_seconds")
    """The time between two looks at a deployment, in AWS's time."""
    deadline_minutes: int = _described("deployment.deadline_minutes")
    """How long a deployment may take, in AWS's time."""
    irreversible: bool = _described("deployment.irreversible", default=False)
    """Whether deployments cannot be undone, unless a request says otherwise."""
    approve: tuple[str, ...] = _described("deployment.approve", default=())
    """Where deployments wait for a person, unless a request says otherwise."""
    freezes: str = _described("deployment.freezes", "")
    """When nothing new is deployed; several are divided by semicolons."""
    freeze_time_zone: str = _described("deployment.freeze_time_zone", "UTC")
    """On whose clock."""
    host: str = _described("load_balancer.host", "")
    """The name that users connect to; empty: the load balancer's own."""
    images_allow: tuple[str, ...] = _described("images.allow", ())
    """Other repositories whose images may be deployed; written with spaces between them."""
    project: str = _described("build_project")
    """The CodeBuild project; empty: the service has none."""
    slack_secret: str = _described("notifications.slack_secret", "")
    """Name or ARN of the secret that holds the webhook's URL; empty: nobody is told by Slack."""
    discovery: str = _described("discovery.kind", DISCOVERIES[0])
    """Who knows the nodes' Raft ids: the nodes (``ecs``), or the service's database
    (``postgres``)."""
    database_secret: str = _described("registry.secret_of_functions", "")
    """Name or ARN of the secret that says how to connect to that database."""
    database_tls: str = _described("registry.tls", TLS[0])
    """How to connect to it."""
    database_region: str = _described("registry.region", "")
    """The value in the table's column ``region``."""

    # What the CDK app knows.
    deploy: str
    """ARN of the state machine ``deploy``."""
    handover: str
    """ARN of the state machine ``handover``."""
    topic: str
    """ARN of the SNS topic."""
    repository: str
    """URI of the service's ECR repository."""
    listener: str
    """ARN of the production listener."""
    test_url: str
    """The test listener, ``https://name:port``."""
    waits: str = ""
    """URL of the queue with the task tokens, for the function that wakes executions."""
    balancer: str = ""
    """The load balancer as CloudWatch names it, ``app/name/id``, if checks compare metrics."""
    target_groups: tuple[str, ...] = ()
    """The same for both target groups, ``targetgroup/name/id``."""
    snapshots: str = ""
    """The bucket for snapshots; empty: none is saved."""
    existing: ExistingService | None = None
    """What ECS must know of a service that gets our hooks from no stack, for the function that
    starts deployments; written as JSON."""
    database_ca: str = ""
    """The file in the package with the certificates to trust; empty: the system's."""

    @property
    def evidence_group(self) -> str:
        """The log group in which the hooks keep what they saw."""
        return evidence_group(self.service)

    @classmethod
    def of(cls, configuration: Configuration, **resources: Any) -> Settings:
        """The settings of a service. ``resources``: the fields that the configuration does not
        have."""
        described = {
            one.name: operator.attrgetter(one.metadata["path"])(configuration)
            for one in fields(cls)
            if "path" in one.metadata
        }
        return cls(**described, **resources)

    def environment(self) -> dict[str, str]:
        """The variables that :meth:`read` reads."""
        return {
            PREFIX + one.name.upper(): _written(getattr(self, one.name))
            for one in fields(self)
            if getattr(self, one.name) != one.default
        }

    @classmethod
    def read(cls, environment: Mapping[str, str]) -> Settings:
        """Read the variables. Raises ``InvalidConfiguration`` that names the first bad one."""
        values: dict[str, Any] = {}
        for one in fields(cls):
            name = PREFIX + one.name.upper()
            if name not in environment:
                if one.default is not MISSING:
                    continue
                raise InvalidConfiguration(
                    f"the environment variable {name} is missing; deploy the stack again"
                )
            try:
                values[one.name] = _read(one.name, str(one.type), environment[name])
            except ValueError as error:
                raise InvalidConfiguration(f"environment variable {name}: {error}") from None
        return cls(**values)


RESOURCES = tuple(one.name for one in fields(Settings) if "path" not in one.metadata)
"""The fields that the configuration does not have."""


def _written(value: Any) -> str:
    if isinstance(value, tuple) and all(isinstance(each, str) for each in value):
        return " ".join(value)
    if isinstance(value, tuple):  # of checks, each of which uses few of its keys
        used = [{key: one for key, one in check.items() if one} for check in to_json(value)]
        return json.dumps(used, separators=(",", ":"))
    if isinstance(value, (Policy, ExistingService, Mapping, list)):
        return json.dumps(to_json(value), separators=(",", ":"))
    return str(value)


def _read(name: str, kind: str, text: str) -> Any:
    """A field's value, whose type is ``kind``. Raises ``ValueError`` for a value that is not
    allowed."""
    allowed = _ONE_OF.get(name)
    if allowed is not None and text not in allowed:
        raise ValueError(
            f"{text!r} is not known; allowed: {', '.join(allowed)}. "
            "Correct it in quorumshift.toml and deploy the stack"
        )
    if kind == "Policy":
        return from_json(Policy, json.loads(text))
    if kind.startswith("list"):
        return list(from_json(tuple[str, ...], json.loads(text)))
    if kind.startswith("Mapping"):
        return from_json(dict[str, str], json.loads(text))
    if "ExistingService" in kind:
        return from_json(ExistingService, json.loads(text))
    if "OwnCheck" in kind:
        return tuple(from_json(OwnCheck, one) for one in json.loads(text))
    if kind == "int":
        return int(text)
    if kind == "bool":
        return text == str(True)
    return tuple(text.split()) if kind.startswith("tuple") else text


def bootstrap_table(service: str) -> str:
    """The DynamoDB table with the record of a service's bootstrap."""
    return f"quorumshift-{service}-bootstrap"


def evidence_group(service: str) -> str:
    """The log group for a service's evidence. It holds one stream for each deployment."""
    return f"/quorumshift/{service}/evidence"
