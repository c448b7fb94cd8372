"""Builds the configuration overrides for rehearsing with or without the ``rolling`` engine.

Overrides map dotted keys to values, and ``original`` is the configuration that they apply to. A
cluster's *shape* is either a single service or one service per node.
"""

import math
from dataclasses import MISSING, dataclass
from typing import TYPE_CHECKING, Any

from quorumshift.config.keys import get_key_fields
from quorumshift.domain.serialization import to_json
from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.samples import sample_of
from quorumshift_rehearsal.service.node import CLIENT_PORT, HTTP_PORT, PEER_PORT

if TYPE_CHECKING:
    from quorumshift.config import Configuration

ONE_SERVICE, SERVICE_PER_NODE = SHAPES = ("one-service", "service-per-node")
QUORUMSHIFT, OUTSIDE = DEPLOYERS = ("quorumshift", "outside")
AWSVPC = "awsvpc"
NETWORK_MODES = (AWSVPC, "host", "bridge")
_MIN_NODE_MINUTES = 2
"""Replacing a node takes real time, and the guard's polls measure this timeout in real time."""
_MIN_BAKE_SECONDS = 5
"""A real server needs a few seconds to become leader, and the guard a few polls to see it fail."""
_BLUE_GREEN_KEYS = (
    "load_balancer.* trial.* alarms.* service.trial_path service.websocket_path "
    "names.application names.deployment_group deployment.bake_minutes deployment.hook_minutes "
    "deployment.moved_from_codedeploy raft.drain_connections raft.drain_minutes "
    "raft.bake_before_majority cluster.*"
)
_CREATED_SERVICE_KEYS = (
    "service.command service.health_command service.disk_gib service.architecture "
    "service.health_port service.environment service.secrets discovery.* scaling.* names.service "
    "raft.launcher raft.bootstrap_port raft.recovery_port raft.voters raft.max_learners "
    "service.kms_key_variable"
)
_ETCD_OVERRIDES = {
    "service.port": CLIENT_PORT,
    "service.health_path": "/health",
    "raft.port": CLIENT_PORT,
    "raft.peer_port": PEER_PORT,
}


@dataclass(frozen=True, slots=True)
class Network:
    """The IDs of the team's existing resources. The defaults are placeholders that pass
    validation."""

    vpc: str = "vpc-00000000"
    subnets: tuple[str, ...] = ("subnet-00000001", "subnet-00000002")
    security_group: str = "sg-00000000"
    execution_role: str = "arn:aws:iam::000000000000:role/none"


def get_alarm_name(configuration: Configuration) -> str:
    """Return the name of the team's own alarm, which the rehearsal creates."""
    return f"{configuration.service.name}-errors"


def build_blue_green_overrides(original: Configuration) -> dict[str, Any]:
    """Return overrides that reset the ``rolling`` engine's settings, which other engines reject."""
    overrides = _reset_to_defaults(
        original, "deployment.node_minutes deployment.node_bake_seconds deployment.roll_back_others"
    )
    if original.raft.launcher and original.service.port == original.raft.port:
        overrides["service.port"] = HTTP_PORT  # a new task must serve before its server runs
    return overrides


def build_rolling_overrides(
    original: Configuration, speed: float, *, bakes: bool
) -> dict[str, Any]:
    """Return overrides that switch to the ``rolling`` engine with a single service.

    The node timeout and bake time are divided by ``speed``. Without ``bakes``, there's no bake.
    """
    bake = original.deployment.node_bake_seconds if bakes else 0
    overrides = _reset_to_defaults(original, _BLUE_GREEN_KEYS) | {
        "deployment.engine": ROLLING,
        "deployment.config": ROLLING,
        "deployment.termination_wait_minutes": 0,
        "deployment.node_minutes": max(
            _MIN_NODE_MINUTES, math.ceil(original.deployment.node_minutes / speed)
        ),
        "deployment.node_bake_seconds": min(bake, max(_MIN_BAKE_SECONDS, math.ceil(bake / speed))),
        "alarms.own": [get_alarm_name(original)],
    }
    if not original.discovery.cloud_map:
        overrides["discovery.cloud_map"] = f"{original.service.name}.internal"
    return overrides


def build_adoption_overrides(
    original: Configuration, count: int, network: Network
) -> dict[str, Any]:
    """Return the extra overrides that adopt ``count`` existing services of an unmodified server."""
    services = original.cluster.services
    if len(services) != count:
        numbered = (f"{original.service.name}-{number}" for number in range(1, count + 1))
        services = tuple(numbered) if count > 1 else (original.service.name,)
    return (
        _reset_to_defaults(original, _CREATED_SERVICE_KEYS)
        | ({} if sample_of(original).stock else _ETCD_OVERRIDES)
        | {
            "discovery.cloud_map": "",
            "names.family": services[0],
            "cluster.services": list(services) if count > 1 else [],
            "adopt.service": True,
            "adopt.cluster": True,
            "adopt.vpc": network.vpc,
            "adopt.private_subnets": list(network.subnets),
            "adopt.tasks_security_group": network.security_group,
            "adopt.execution_role": network.execution_role,
        }
    )


def _reset_to_defaults(original: Configuration, patterns: str) -> dict[str, Any]:
    """Return overrides that restore the default of each matching key that has another value.

    ``patterns`` is a space-separated list of ``table.key`` or ``table.*``.
    """
    overrides = {}
    for pattern in patterns.split():
        table, key_pattern = pattern.split(".")
        values = getattr(original, "given_names" if table == "names" else table)
        for name, key in get_key_fields(values).items():
            default = key.default if key.default_factory is MISSING else key.default_factory()
            if default is None and isinstance(getattr(values, name), bool):
                default = False  # TOML has no value for "not set"
            if key_pattern in ("*", name) and getattr(values, name) != default:
                overrides[f"{table}.{name}"] = to_json(default)
    return overrides
