"""Says what a rehearsal of the engine ``rolling`` changes in a configuration."""

from __future__ import annotations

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
_LEAST_NODE_MINUTES = 2
"""A node takes real time, and a poll counts in it."""
_LEAST_BAKE_SECONDS = 5
"""A real server needs some seconds to lead, and the guard some polls to see it fail."""
_OF_BLUE_GREEN = (
    "load_balancer.* trial.* alarms.* service.trial_path service.websocket_path "
    "names.application names.deployment_group deployment.bake_minutes deployment.hook_minutes "
    "deployment.moved_from_codedeploy raft.drain_connections raft.drain_minutes "
    "raft.bake_before_majority cluster.*"
)
_OF_CREATED_TASKS = (
    "service.command service.health_command service.disk_gib service.architecture "
    "service.health_port service.environment service.secrets discovery.* scaling.* names.service "
    "raft.launcher raft.bootstrap_port raft.recovery_port raft.voters raft.max_learners "
    "service.kms_key_variable"
)
_OF_ETCD = {
    "service.port": CLIENT_PORT,
    "service.health_path": "/health",
    "raft.port": CLIENT_PORT,
    "raft.peer_port": PEER_PORT,
}


@dataclass(frozen=True, slots=True)
class Network:
    """The ids of what the team's services run in. The defaults only let a configuration load."""

    vpc: str = "vpc-00000000"
    subnets: tuple[str, ...] = ("subnet-00000001", "subnet-00000002")
    security_group: str = "sg-00000000"
    execution_role: str = "arn:aws:iam::000000000000:role/none"


def alarm_of(configuration: Configuration) -> str:
    """The name of the team's alarm, which the rehearsal creates."""
    return f"{configuration.service.name}-errors"


def for_blue_green(plain: Configuration) -> dict[str, Any]:
    """Overrides that remove the keys of the engine ``rolling``, which the others refuse."""
    changed = _defaults(plain, "deployment.node_minutes deployment.node_bake_seconds")
    if plain.deployment.roll_back_others:
        changed["deployment.roll_back_others"] = False  # TOML has no value for "not set"
    if plain.raft.launcher and plain.service.port == plain.raft.port:
        changed["service.port"] = HTTP_PORT  # a new task must serve before its server runs
    return changed


def for_rolling(plain: Configuration, speed: float, *, bakes: bool) -> dict[str, Any]:
    """Overrides with which ``plain`` is deployed by rolling, as one service."""
    bake = plain.deployment.node_bake_seconds if bakes else 0
    changed = _defaults(plain, _OF_BLUE_GREEN) | {
        "deployment.engine": ROLLING,
        "deployment.config": ROLLING,
        "deployment.termination_wait_minutes": 0,
        "deployment.node_minutes": max(
            _LEAST_NODE_MINUTES, math.ceil(plain.deployment.node_minutes / speed)
        ),
        "deployment.node_bake_seconds": min(
            bake, max(_LEAST_BAKE_SECONDS, math.ceil(bake / speed))
        ),
        "alarms.own": [alarm_of(plain)],
    }
    if not plain.discovery.cloud_map:
        changed["discovery.cloud_map"] = f"{plain.service.name}.internal"
    return changed


def for_node_services(plain: Configuration, count: int, network: Network) -> dict[str, Any]:
    """Further overrides, with which it adopts so many services of a stock server."""
    services = plain.cluster.services
    if len(services) != count:
        numbered = (f"{plain.service.name}-{number}" for number in range(1, count + 1))
        services = tuple(numbered) if count > 1 else (plain.service.name,)
    return (
        _defaults(plain, _OF_CREATED_TASKS)
        | ({} if sample_of(plain).stock else _OF_ETCD)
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


def _defaults(plain: Configuration, patterns: str) -> dict[str, Any]:
    """The defaults of those of these keys that ``plain`` sets."""
    changed = {}
    for pattern in patterns.split():
        table, wanted = pattern.split(".")
        values = getattr(plain, "given_names" if table == "names" else table)
        for name, key in get_key_fields(values).items():
            default = key.default if key.default_factory is MISSING else key.default_factory()
            if wanted in ("*", name) and getattr(values, name) != default:
                changed[f"{table}.{name}"] = to_json(default)
    return changed
