"""Writes and reads the settings of a Lambda function: its environment variables.

The CDK app writes them from ``quorumshift.toml`` and from the resources that it owns. Nothing else
decides what a deployment acts on. No value here is a secret.

Every function imports this module, so it avoids importing the configuration's table classes. Its
annotations must be evaluated, because a field's type determines how the variable is decoded.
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
from quorumshift.names import VARIABLES

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.domain.deployment.existing_service import ExistingService


PREFIX = "QUORUMSHIFT_"
ENVIRONMENT_VARIABLE = f"{PREFIX}ENVIRONMENT_NAME"
LISTENER_VARIABLE = f"{PREFIX}LISTENER"
VARIABLES_REQUEST = json.dumps({VARIABLES: True})
"""Asks the ``Observe`` function for its settings."""
GRPC_TRIAL_METHOD = "/grpc.health.v1.Health/Check"
"""What the hooks call through gRPC target groups, unless ``service.trial_path`` names a method."""


def _copy_from(path: str, default: Any = MISSING) -> Any:
    """Declare a setting that is copied from the ``Configuration`` attribute at this dotted path.

    A variable whose value is ``default`` is omitted, to save space within Lambda's 4 KB limit. This
    default need not equal the configuration key's default.
    """
    return field(default=default, metadata={"path": path})


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Each field is one environment variable: ``service`` is ``QUORUMSHIFT_SERVICE``."""

    service: str = _copy_from("names.service")
    cluster: str = _copy_from("names.cluster")
    guard: str = _copy_from("names.guard", "")
    application: str = _copy_from("names.application")
    deployment_group: str = _copy_from("names.deployment_group")
    family: str = _copy_from("names.family")
    dashboard: str = _copy_from("names.root", "")
    environment_name: str = _copy_from("environment.name", "")
    by_region: bool = _copy_from("names.by_region", default=False)
    hook_prefix: str = _copy_from("names.hook_prefix")
    container: str = _copy_from("service.container")
    port: int = _copy_from("service.port")
    health_url: str = _copy_from("service.health_url")
    trial_path: str = _copy_from("trial_path", "")
    trial_grpc: bool = _copy_from("load_balancer.grpc", default=False)
    trial_requests: int = _copy_from("trial.requests", 0)
    trial_seconds: int = _copy_from("trial.seconds", 10)
    trial_p99_ms: int = _copy_from("trial.p99_ms", 1000)
    trial_listener_seconds: int = _copy_from("trial.listener_seconds", 30)
    checks: tuple[OwnCheck, ...] = _copy_from("checks", ())
    websocket_path: str = _copy_from("service.websocket_path")
    dialect: str = _copy_from("raft.dialect")
    raft_without: tuple[str, ...] = _copy_from("raft.without", ())
    raft_port: int = _copy_from("raft.port")
    raft_peer_port: int = _copy_from("raft.peer_port", 2380)
    recovery_port: int = _copy_from("raft.recovery_port", 0)
    bootstrap_port: int = _copy_from("raft.bootstrap_port", 0)
    launcher: bool = _copy_from("raft.launcher", default=False)
    daily_snapshot_days: int = _copy_from("raft.daily_snapshot_days", 0)
    declines_backups: bool = _copy_from("raft.declines_backups", default=False)
    requires_checksums: bool = _copy_from("raft.checksums", default=False)
    tests_restores: bool = _copy_from("tests_restores", default=False)
    raft_grpc: bool = _copy_from("raft.grpc", default=False)
    raft_max_learners: int = _copy_from("raft.max_learners", 1)
    raft_tls: str = _copy_from("nodes_tls", TLS_OFF)
    raft_tls_name: str = _copy_from("raft.tls_name", "")
    raft_secret: str = _copy_from("nodes_secret", "")
    raft_secure: bool = _copy_from("raft.secure", default=False)
    raft_http: Mapping[str, str] | None = _copy_from("raft.admin_api", None)
    raft_waits_with: str = _copy_from("raft.waits_with", "")
    raft_options: Any = _copy_from("raft.options", None)  # noqa: RUF009 # a field
    policy: Policy = _copy_from("raft.policy")  # noqa: RUF009 # it makes a field
    engine: str = _copy_from("deployment.engine", next(iter(choices.ENGINES)))
    engine_options: Any = _copy_from("deployment.options", None)  # noqa: RUF009 # a field
    moved_from_codedeploy: bool = _copy_from("deployment.moved_from_codedeploy", default=False)
    rule_groups: tuple[str, ...] = _copy_from("layout.rule_groups", ())
    brought_alarms: list[str] | None = _copy_from("layout.brought_alarms", None)  # noqa: RUF009 # a field
    deployment_config: str = _copy_from("deployment.config")
    termination_wait_minutes: int = _copy_from("deployment.termination_wait_minutes", 5)
    bake_minutes: int = _copy_from("deployment.bake_minutes", 0)
    leader_watch_seconds: int = _copy_from("leader_watch_seconds", 0)
    services: tuple[str, ...] = _copy_from("cluster.services", ())
    other_containers: tuple[str, ...] = _copy_from("cluster.other_containers", ())
    membership: str = _copy_from("membership", MANAGED)
    pooled: bool = _copy_from("pooled", default=False)
    may_scale_to_zero: bool = _copy_from("cluster.may_scale_to_zero", default=False)
    node_minutes: int = _copy_from("deployment.node_minutes", 15)
    node_bake_seconds: int = _copy_from("deployment.node_bake_seconds", 300)
    roll_back_others: bool | None = _copy_from("deployment.roll_back_others", None)
    replace_due_nodes: bool = _copy_from("deployment.replace_due_nodes", default=True)
    observe_only: bool | None = _copy_from("deployment.observe_only", None)
    watched_alarms: list[str] | None = _copy_from("layout.watched_alarms", None)  # noqa: RUF009 # a field
    poll_seconds: int = _copy_from("deployment.poll_seconds")
    deadline_minutes: int = _copy_from("deployment.deadline_minutes")
    irreversible: bool = _copy_from("deployment.irreversible", default=False)
    approve: tuple[str, ...] = _copy_from("deployment.approve", default=())
    freezes: str = _copy_from("deployment.freezes", "")
    freeze_time_zone: str = _copy_from("deployment.freeze_time_zone", "UTC")
    host: str = _copy_from("load_balancer.host", "")
    images_allow: tuple[str, ...] = _copy_from("images.allow", ())
    project: str = _copy_from("build_project")
    slack_secret: str = _copy_from("notifications.slack_secret", "")
    discovery: str = _copy_from("discovery.kind", FROM_NODES)
    database_secret: str = _copy_from("registry.secret_of_functions", "")
    database_tls: str = _copy_from("registry.tls", VERIFY_FULL)
    database_region: str = _copy_from("registry.region", "")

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
    """Both target groups as CloudWatch names them, ``targetgroup/name/id``, for metric checks."""
    own_routes: tuple[str, ...] = ()
    """The ARNs of the listeners or rules that our stacks own. Only ``Keep`` has this setting."""
    snapshots: str = ""
    """The bucket for snapshots, or empty if snapshots are turned off."""
    existing: ExistingService | None = None
    """The roles, target groups and listeners that each deployment sets on a service that our stacks
    don't define. Only the function that starts deployments has this setting."""
    database_ca: str = ""
    """The CA file's name in the Lambda package, or empty to trust the system's CAs."""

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
        """The name that identifies this service's DynamoDB tables, evidence log and metrics.
        ``guard`` is set only with ``names.by_guard``."""
        return self.guard or self.service

    @property
    def evidence_group(self) -> str:
        """The name of the evidence log group."""
        return evidence_group(self.store)

    @classmethod
    def of(cls, configuration: Configuration, **resources: Any) -> Self:
        """Build the settings from a configuration, and from values for the ``RESOURCE_FIELDS``."""
        copied_values = {
            setting.name: operator.attrgetter(setting.metadata["path"])(configuration)
            for setting in fields(cls)
            if "path" in setting.metadata
        }
        return cls(**copied_values, **resources)

    @classmethod
    def unprovisioned(cls, configuration: Configuration) -> Self:
        """Build the settings from a configuration alone, leaving the resources' ARNs and URLs
        empty."""
        required = (setting.name for setting in fields(cls) if setting.default is MISSING)
        return cls.of(configuration, **{name: "" for name in required if name in RESOURCE_FIELDS})

    def environment(self) -> dict[str, str]:
        """Encode the settings as environment variables, omitting those that have their default
        value."""
        return {
            PREFIX + setting.name.upper(): _encode_value(getattr(self, setting.name))
            for setting in fields(self)
            if getattr(self, setting.name) != setting.default
        }

    @classmethod
    def read(cls, environment: Mapping[str, str]) -> Self:
        """Parse the variables. Raises ``InvalidConfiguration`` for the first missing or invalid
        one."""
        values: dict[str, Any] = {}
        for setting in fields(cls):
            name = PREFIX + setting.name.upper()
            if name not in environment:
                if setting.default is not MISSING:
                    continue
                raise InvalidConfiguration(
                    f"the environment variable {name} is missing. Redeploy the stack"
                )
            try:
                values[setting.name] = _decode_value(
                    setting.name, _resolve_type(setting, values), environment[name]
                )
            except ValueError as error:
                raise InvalidConfiguration(f"environment variable {name}: {error}") from None
        return cls(**values)


RESOURCE_FIELDS = tuple(
    setting.name for setting in fields(Settings) if "path" not in setting.metadata
)
"""The fields that the CDK app fills in from its resources, instead of from the configuration."""


def measure_environment(variables: Mapping[str, str]) -> int:
    """Return the bytes that count towards Lambda's 4 KB limit. Lambda measures the variables as one
    JSON object, including escapes (github-aws-runners/terraform-aws-github-runner#3594)."""
    return len(json.dumps(dict(variables), separators=(",", ":"), ensure_ascii=False).encode())


def _encode_value(value: Any) -> str:
    """Encode a setting for an environment variable. A string or boolean becomes plain text, a tuple
    of strings is joined with spaces, and anything else becomes JSON."""
    if isinstance(value, str | bool):
        return str(value)
    if isinstance(value, tuple) and all(isinstance(item, str) for item in value):
        return " ".join(value)
    json_value = to_json(value)
    if isinstance(value, tuple):  # the checks: drop their many unset keys to save space
        json_value = [{key: item for key, item in check.items() if item} for check in json_value]
    return encode_for_template(json_value)


def _resolve_type(setting: Field[Any], parsed_values: Mapping[str, Any]) -> Any:
    """Return the type to decode a setting as, without any ``| None``.

    The options' types depend on the dialect and engine, which are already in ``parsed_values``.
    Each is the dataclass of a subtable, such as ``[raft.kafka]``.
    """
    if setting.name == "existing":  # imported late, because only one function has this setting
        from quorumshift.domain.deployment.existing_service import ExistingService

        return ExistingService
    if setting.name == "raft_options":
        return choices.kind_rules(parsed_values["dialect"]).own_keys.table
    if setting.name == "engine_options":
        # The variable is omitted for the default engine, which is the first.
        return choices.engine_keys(parsed_values.get("engine", next(iter(choices.ENGINES)))).table
    return get_args(setting.type)[0] if isinstance(setting.type, UnionType) else setting.type


def _decode_value(name: str, value_type: Any, text: str) -> Any:
    """Decode the setting ``name``, reversing :func:`_encode_value`. Raises ``ValueError``."""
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
    if value_type in (str, int):
        return value_type(text)
    if value_type is bool:
        return text == str(True)
    return (
        tuple(text.split())
        if value_type == tuple[str, ...]
        else from_json(value_type, json.loads(text))
    )


def bootstrap_table(service: str) -> str:
    """Return the name of the DynamoDB table that records how a service's cluster was first
    formed."""
    return f"quorumshift-{service}-bootstrap"


def owner_table(service: str) -> str:
    """Return the name of the DynamoDB table that records which execution owns a blue/green
    service."""
    return f"quorumshift-{service}-owner"


def guard_table(service: str) -> str:
    """Return the name of the DynamoDB table that stores a guard's state."""
    return f"quorumshift-{service}-guard"


def evidence_group(service: str) -> str:
    """Return the name of a service's evidence log group, which has one stream per deployment."""
    return f"/quorumshift/{service}/evidence"
