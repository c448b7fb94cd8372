"""Writes and reads the settings of a Lambda function: its environment variables.

The CDK app writes them from ``quorumshift.toml`` and from the resources that it owns. Nothing else
decides what a deployment acts on. No value here is a secret.

Every function imports this module, so it does not import the tables. Its annotations are evaluated:
a field's type says how its variable is read.
"""

import json
import operator
from collections.abc import Mapping
from dataclasses import MISSING, Field, dataclass, field, fields
from types import UnionType
from typing import TYPE_CHECKING, Any, Self, get_args

from quorumshift.config import choices
from quorumshift.config.checks import OwnCheck
from quorumshift.config.keys import DISCOVERIES, FROM_NODES, MANAGED, TLS, TLS_OFF, VERIFY_FULL
from quorumshift.config.template_json import encode_for_template
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.serialization import from_json, to_json

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.domain.deployment.existing_service import ExistingService


PREFIX = "QUORUMSHIFT_"
GRPC_TRIAL_METHOD = "/grpc.health.v1.Health/Check"
"""What the hooks call through gRPC target groups, unless ``service.trial_path`` names a method."""


def _copied(path: str, default: Any = MISSING) -> Any:
    """Declare a setting that is a copy of this attribute of the configuration.

    ``default`` only saves space: Lambda takes 4 KB, and a variable with this value is left out. It
    need not equal the key's default.
    """
    return field(default=default, metadata={"path": path})


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Each field is one environment variable: ``service`` is ``QUORUMSHIFT_SERVICE``."""

    service: str = _copied("names.service")
    cluster: str = _copied("names.cluster")
    guard: str = _copied("names.guard", "")
    application: str = _copied("names.application")
    deployment_group: str = _copied("names.deployment_group")
    family: str = _copied("names.family")
    dashboard: str = _copied("names.root", "")
    by_region: bool = _copied("names.by_region", default=False)
    hook_prefix: str = _copied("names.hook_prefix")
    container: str = _copied("service.container")
    port: int = _copied("service.port")
    health_url: str = _copied("service.health_url")
    trial_path: str = _copied("trial_path", "")
    trial_grpc: bool = _copied("load_balancer.grpc", default=False)
    trial_requests: int = _copied("trial.requests", 0)
    trial_seconds: int = _copied("trial.seconds", 10)
    trial_p99_ms: int = _copied("trial.p99_ms", 1000)
    trial_listener_seconds: int = _copied("trial.listener_seconds", 30)
    checks: tuple[OwnCheck, ...] = _copied("checks", ())
    websocket_path: str = _copied("service.websocket_path")
    dialect: str = _copied("raft.dialect")
    raft_without: tuple[str, ...] = _copied("raft.without", ())
    raft_port: int = _copied("raft.port")
    raft_peer_port: int = _copied("raft.peer_port", 2380)
    recovery_port: int = _copied("raft.recovery_port", 0)
    bootstrap_port: int = _copied("raft.bootstrap_port", 0)
    daily_snapshot_days: int = _copied("raft.daily_snapshot_days", 0)
    raft_grpc: bool = _copied("raft.grpc", default=False)
    raft_max_learners: int = _copied("raft.max_learners", 1)
    raft_tls: str = _copied("raft.tls", TLS_OFF)
    raft_tls_name: str = _copied("raft.tls_name", "")
    raft_secret: str = _copied("raft.secret", "")
    raft_http: Mapping[str, str] | None = _copied("raft.admin_api", None)
    raft_waits_with: str = _copied("raft.waits_with", "")
    raft_options: Any = _copied("raft.options", None)  # noqa: RUF009 # a field
    policy: Policy = _copied("raft.policy")  # noqa: RUF009 # it makes a field
    engine: str = _copied("deployment.engine", next(iter(choices.ENGINES)))
    engine_options: Any = _copied("deployment.options", None)  # noqa: RUF009 # a field
    moved_from_codedeploy: bool = _copied("deployment.moved_from_codedeploy", default=False)
    rule_groups: tuple[str, ...] = _copied("layout.rule_groups", ())
    brought_alarms: list[str] | None = _copied("layout.brought_alarms", None)  # noqa: RUF009 # a field
    deployment_config: str = _copied("deployment.config")
    termination_wait_minutes: int = _copied("deployment.termination_wait_minutes", 5)
    bake_minutes: int = _copied("deployment.bake_minutes", 0)
    services: tuple[str, ...] = _copied("cluster.services", ())
    other_containers: tuple[str, ...] = _copied("cluster.other_containers", ())
    membership: str = _copied("membership", MANAGED)
    pooled: bool = _copied("pooled", default=False)
    may_scale_to_zero: bool = _copied("cluster.may_scale_to_zero", default=False)
    node_minutes: int = _copied("deployment.node_minutes", 15)
    node_bake_seconds: int = _copied("deployment.node_bake_seconds", 300)
    roll_back_others: bool | None = _copied("deployment.roll_back_others", None)
    replace_due_nodes: bool = _copied("deployment.replace_due_nodes", default=True)
    observe_only: bool | None = _copied("deployment.observe_only", None)
    watched_alarms: list[str] | None = _copied("layout.watched_alarms", None)  # noqa: RUF009 # a field
    poll_seconds: int = _copied("deployment.poll_seconds")
    deadline_minutes: int = _copied("deployment.deadline_minutes")
    irreversible: bool = _copied("deployment.irreversible", default=False)
    approve: tuple[str, ...] = _copied("deployment.approve", default=())
    freezes: str = _copied("deployment.freezes", "")
    freeze_time_zone: str = _copied("deployment.freeze_time_zone", "UTC")
    host: str = _copied("load_balancer.host", "")
    images_allow: tuple[str, ...] = _copied("images.allow", ())
    project: str = _copied("build_project")
    slack_secret: str = _copied("notifications.slack_secret", "")
    discovery: str = _copied("discovery.kind", FROM_NODES)
    database_secret: str = _copied("registry.secret_of_functions", "")
    database_tls: str = _copied("registry.tls", VERIFY_FULL)
    database_region: str = _copied("registry.region", "")

    # The resources, which only the CDK app knows.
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
    existing: "ExistingService | None" = None
    """The roles, target groups and listeners that each deployment gives a service which no stack
    of ours defines. Only the function that starts deployments has it."""
    database_ca: str = ""
    """The file in the package with the certificates to trust; empty: the system's."""

    @property
    def ecs_services(self) -> tuple[str, ...]:
        """The names of the ECS services that run the nodes."""
        return self.services or (self.service,)

    @property
    def manages_members(self) -> bool:
        """Whether the functions admit, promote and remove members."""
        return self.membership == MANAGED

    @property
    def store(self) -> str:
        """See ``Names.store``."""
        return self.guard or self.service

    @property
    def evidence_group(self) -> str:
        """The log group in which the hooks keep their observations."""
        return evidence_group(self.store)

    @classmethod
    def of(cls, configuration: "Configuration", **resources: Any) -> Self:
        """Return the settings of a service. ``resources``: the fields in ``RESOURCES``."""
        copied = {
            one.name: operator.attrgetter(one.metadata["path"])(configuration)
            for one in fields(cls)
            if "path" in one.metadata
        }
        return cls(**copied, **resources)

    @classmethod
    def unprovisioned(cls, configuration: "Configuration") -> Self:
        """Return the settings of a service without its resources."""
        required = (one.name for one in fields(cls) if one.default is MISSING)
        return cls.of(configuration, **{name: "" for name in required if name in RESOURCES})

    def environment(self) -> dict[str, str]:
        """Return the variables that :meth:`read` reads."""
        return {
            PREFIX + one.name.upper(): _written(getattr(self, one.name))
            for one in fields(self)
            if getattr(self, one.name) != one.default
        }

    @classmethod
    def read(cls, environment: Mapping[str, str]) -> Self:
        """Read the variables. Raises ``InvalidConfiguration`` that names the first bad one."""
        values: dict[str, Any] = {}
        for one in fields(cls):
            name = PREFIX + one.name.upper()
            if name not in environment:
                if one.default is not MISSING:
                    continue
                raise InvalidConfiguration(
                    f"the environment variable {name} is missing. Redeploy the stack"
                )
            try:
                values[one.name] = _read(one.name, _type_of(one, values), environment[name])
            except ValueError as error:
                raise InvalidConfiguration(f"environment variable {name}: {error}") from None
        return cls(**values)


RESOURCES = tuple(one.name for one in fields(Settings) if "path" not in one.metadata)
"""The fields that the configuration does not have."""


def measure_environment(variables: Mapping[str, str]) -> int:
    """Return the bytes that count towards Lambda's 4 KB limit. Lambda measures the variables as one
    JSON object, including escapes (github-aws-runners/terraform-aws-github-runner#3594)."""
    return len(json.dumps(dict(variables), separators=(",", ":"), ensure_ascii=False).encode())


def _written(value: Any) -> str:
    """Return a text or a boolean as it is, texts with spaces between them, and the rest as JSON."""
    if isinstance(value, str | bool):
        return str(value)
    if isinstance(value, tuple) and all(isinstance(each, str) for each in value):
        return " ".join(value)
    plain = to_json(value)
    if isinstance(value, tuple):  # of checks, each of which uses few of its keys
        plain = [{key: one for key, one in check.items() if one} for check in plain]
    return encode_for_template(plain)


def _type_of(setting: Field[Any], earlier: Mapping[str, Any]) -> Any:
    """Return the type to read. ``earlier``: the settings before this one."""
    if setting.name == "existing":  # only one function has it
        from quorumshift.domain.deployment.existing_service import ExistingService

        return ExistingService
    if setting.name == "raft_options":
        return choices.kind_rules(earlier["dialect"]).own_keys.table
    if setting.name == "engine_options":
        return choices.engine_keys(earlier.get("engine", next(iter(choices.ENGINES)))).table
    return get_args(setting.type)[0] if isinstance(setting.type, UnionType) else setting.type


def _read(name: str, kind: Any, text: str) -> Any:
    """Return the value that :func:`_written` wrote. Raises ``ValueError``."""
    allowed = {
        "dialect": choices.SERVERS,
        "engine": choices.ENGINES,
        "discovery": DISCOVERIES,
        "database_tls": TLS,
        "raft_tls": TLS,
    }.get(name)
    if allowed is not None and text not in allowed:
        raise ValueError(
            f"unknown value {text!r} (valid values: {', '.join(allowed)}). Fix it in "
            "quorumshift.toml and redeploy the stack"
        )
    if kind in (str, int):
        return kind(text)
    if kind is bool:
        return text == str(True)
    return tuple(text.split()) if kind == tuple[str, ...] else from_json(kind, json.loads(text))


def bootstrap_table(service: str) -> str:
    """Return the DynamoDB table with the record of a service's bootstrap."""
    return f"quorumshift-{service}-bootstrap"


def owner_table(service: str) -> str:
    """Return the DynamoDB table that records which execution owns a blue/green service."""
    return f"quorumshift-{service}-owner"


def guard_table(service: str) -> str:
    """Return the DynamoDB table with all that a service's guard remembers."""
    return f"quorumshift-{service}-guard"


def evidence_group(service: str) -> str:
    """Return the log group for a service's evidence. It holds one stream for each deployment."""
    return f"/quorumshift/{service}/evidence"
