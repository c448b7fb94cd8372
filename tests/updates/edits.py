"""A sample edit of every configuration key.

A number is raised by one and a boolean is flipped, unless ``VALUES`` lists the key. Each edit is
applied to the first of the ``CONTEXTS`` in which it's valid.
"""

from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorumshift.config import load
from quorumshift.config.reading import load_raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.updates.model import Revision, get_value
from quorumshift_rehearsal.database.authority import ca_file
from tests.config.sample_keys import (
    ALL,
    BALANCER,
    CERTIFICATE,
    GROUPS,
    LISTENERS,
    PUBLIC,
    ROLE,
    TRAFFIC,
    VPC,
)
from tests.synthesized import IN_A_COMPANY, PRIVATE_BUILD, PUBLIC_HOST, ROLLING, ROOT, SMALLEST
from tests.updates.services import ENGINES, FAMILY, ORDERS, REGISTRY, SECRETS, FakeService


def prefix_with_adopt(keys):
    return {f"adopt.{name}": value for name, value in keys.items()}


BASE = {
    **ORDERS,
    "service.kms_key_variable": "SEAL_KEY",
    "service.secrets": {"SESSION_KEY": "session"},
    "service.retired_secrets": {"LEGACY_KEY": "legacy"},
    "adopt.secrets": {"API_KEY": "team/api#key"},
    "adopt.retired_secrets": ["team/old"],
    "database.secret": "team/db",
    "database.environment": {"DB_HOST": "host"},
    "images.allow": [f"{REGISTRY}/proxy"],
    "scaling.enabled": True,
    "schedule.enabled": True,
    "build.repository": "https://github.com/owner/old",
    "github.repository": "owner/old",
}
"""Uses the optional features, so that editing their keys changes the templates."""
HTTPS = {
    "load_balancer.plain_http": False,
    "load_balancer.certificate": CERTIFICATE,
    "load_balancer.host": "orders.example.com",
}
LAUNCHER = {"discovery.cloud_map": "orders.internal", "raft.bootstrap_port": 2381}
POSTGRES = {"raft.dialect": "snaketron", "discovery.kind": "postgres", "database.region": "eu"}
CONTEXTS = [
    BASE,
    BASE | HTTPS,
    BASE | {"load_balancer.internal": True},
    BASE | {"service.desired_count": 5, "service.cpu": 512, "service.memory": 2048},
    BASE | {"service.trial_path": "/ready"},
    BASE | {"service.capacity_providers": {"FARGATE_SPOT": 1}},
    BASE | {"raft.tls": "verify-full", "raft.snapshot_days": 30},
    BASE | LAUNCHER | {"raft.recovery_port": 2381},
    BASE | LAUNCHER | {"raft.recovery_port": 2381, "raft.launcher": True},
    BASE | LAUNCHER | {"raft.recovery_port": 2381, "raft.launcher": True, "raft.secure": True},
    BASE | POSTGRES,
    BASE | {"raft.dialect": "http", "service.desired_count": 5, "scaling.minimum": 5},
    BASE | {"raft.dialect": "vault", "raft.vault.role": "guard"},
    BASE
    | LAUNCHER
    | {"raft.dialect": "zookeeper", "raft.launcher": True}
    | {"raft.snapshot_days": 30, "raft.secret": "team/zk"},
    BASE | prefix_with_adopt(VPC),
    BASE | prefix_with_adopt(VPC | PUBLIC),
    BASE
    | prefix_with_adopt(VPC | {"vpc_ranges": ["10.0.0.0/16"]})
    | {"load_balancer.internal": True},
    BASE | prefix_with_adopt(VPC | BALANCER),
    BASE | prefix_with_adopt(TRAFFIC),
    ORDERS | prefix_with_adopt(ALL),
]
GUARD_CONTEXTS = [
    {},
    {"raft.dialect": "kafka"},
    {"raft.dialect": "declared"}
    | {f"raft.declared.{name}": "/old" for name in ("ready", "leader")}
    | {f"raft.declared.{name}": "POST /old" for name in ("drain", "done")},
]
"""For the keys that only the guard of an adopted service accepts."""

PATH_CHECK = {"name": "cart", "path": "/cart"}
METRIC_CHECK = {"name": "time", "holds": "green.t < blue.t", "metrics": {"t": "Orders Time p99"}}
STEP = {"name": "migrate", "when": "pre-deploy"}
CHECKS = {
    "checks.name": PATH_CHECK,
    "checks.path": PATH_CHECK,
    "checks.status": PATH_CHECK | {"status": 204},
    "checks.seconds": PATH_CHECK | {"seconds": 20},
    "checks.function": {"name": "smoke", "function": "smoke"},
    "checks.holds": METRIC_CHECK,
    "checks.metrics": METRIC_CHECK,
    "checks.minutes": METRIC_CHECK | {"minutes": 3},
    "checks.when": STEP | {"function": "migrate"},
    "checks.command": STEP | {"command": ["migrate"]},
}
SAME_VALUE = {
    "new": "service.name service.id service.container service.image_tag environment.name "
    "environment.permissions_boundary names.service names.cluster names.family names.application "
    "names.deployment_group names.repository names.topic notifications.topic "
    "notifications.slack_secret build.branch build.dockerfile github.environment raft.secret "
    "raft.tls_name raft.vault.role raft.vault.mount raft.vault.server_id raft.declared.server "
    "raft.declared.ready_container raft.declared.spare_container raft.declared.leader_container "
    "raft.declared.token_header database.secret database.reader_secret database.region",
    "/new": "service.health_path service.trial_path service.websocket_path raft.declared.ready "
    "raft.declared.caught_up raft.declared.spare raft.declared.leader raft.declared.drain_if "
    "raft.declared.drained raft.declared.done_if",
    "/new#/id": "raft.declared.members raft.declared.id",
    "POST /new": "raft.declared.handover raft.declared.drain raft.declared.done",
    "PLAIN": "raft.kafka.sasl_mechanism raft.kafka.controller_sasl_mechanism",
    "Europe/Berlin": "schedule.time_zone deployment.freeze_time_zone",
    "new.example.com": "load_balancer.host adopt.load_balancer_dns_name discovery.cloud_map",
    "sg-99999999": "adopt.tasks_security_group adopt.functions_security_group "
    "adopt.load_balancer_security_group",
    f"{ROLE}-new": "adopt.task_role adopt.execution_role environment.cloudformation_role",
}
"""Maps a sample value to the space-separated keys that use it."""
VALUES = {
    **{key: value for value, keys in SAME_VALUE.items() for key in keys.split()},
    **PRIVATE_BUILD,
    **{key: f"{arn[:-4]}9999" for key, arn in prefix_with_adopt(GROUPS | LISTENERS).items()},
    "adopt.hook_roles": [ROLE],
    "adopt.host_ports": "32768-65535",
    "adopt.load_balancer": f"{BALANCER['load_balancer'][:-4]}9999",
    "adopt.other_roles": [ROLE],
    "adopt.other_security_groups": ["sg-99999999"],
    "adopt.outgoing_addresses": ["203.0.113.9"],
    "adopt.private_subnets": ["subnet-88888888", "subnet-99999999"],
    "adopt.public_subnets": ["subnet-88888888", "subnet-99999999"],
    "adopt.retired_secrets": [],
    "adopt.secrets": {"API_KEY": "team/new#key"},
    "adopt.vpc": "vpc-99999999",
    "adopt.vpc_ranges": ["10.9.0.0/16"],
    "service.clients": ["sg-99999999"],
    "alarms.own": ["errors"],
    "alarms.period_seconds": 120,
    "cluster.membership": "managed",
    "cluster.other_containers": ["new"],
    "cluster.services": ["zk-1", "zk-2", "zk-4"],
    "database.environment": {},
    "database.tls": "off",
    "deployment.approve": ["before-traffic"],
    "deployment.config": "CodeDeployDefault.ECSAllAtOnce",
    "deployment.engine": "ecs",
    "deployment.freeze": ["Fri 16:00 - Mon 06:00"],
    "deployment.hook_minutes": 600,
    "discovery.kind": "ecs",
    "environment.force_changes": ["raft.tls"],
    "environment.nat_gateways": 2,
    "environment.tags": {"team": "data"},
    "environment.upload_key": IN_A_COMPANY["environment.upload_key"],
    "environment.vpc_range": "10.9.0.0/16",
    "functions.architecture": "x86_64",
    "functions.snapshot_memory": 1769,
    "github.repository": "owner/new",
    "images.allow": [],
    "load_balancer.certificate": f"{CERTIFICATE[:-4]}9999",
    "load_balancer.health_timeout_seconds": 2,
    "notifications.email": "ops@example.com",
    "raft.client_secret": "etcd-app",
    "raft.dialect": "http",
    "raft.http": load_raft(ROOT / "examples/admin-apis/complete.toml").admin_api,
    "raft.lock_minutes": 100,
    "raft.port": 2479,
    "raft.tls": "verify-full",
    "raft.vault.sts_region": "eu-west-1",
    "raft.voters": 3,
    "raft.waits_with": "JOIN=off",
    "raft.without": ["transfer"],
    "rehearsal.command": ["new"],
    "rehearsal.read": "GET /kv/{key}",
    "rehearsal.write": "PUT /kv/{key} {value}",
    "scaling.maximum": 7,
    "schedule.expression": "cron(0 5 ? * MON *)",
    "service.architecture": "arm64",
    "service.capacity_providers": {"FARGATE": 1, "FARGATE_SPOT": 1},
    "service.command": ["new"],
    "service.cpu": 1024,
    "service.desired_count": 5,
    "service.environment": {"LEVEL": "debug"},
    "service.health_command": ["new"],
    "service.kms_key_variable": "",
    "service.memory": 1024,
    "service.not_secret": ["NEXT_TOKEN"],
    "service.policies": PUBLIC_HOST["service.policies"][1:],
    "service.retired_secrets": {},
    "service.secrets": {},
}
COMPANIONS = {
    "adopt.service": {"adopt.task_role": "", "adopt.execution_role": ""},
    "load_balancer.plain_http": HTTPS,
    "rehearsal.read": {"rehearsal.write": VALUES["rehearsal.write"]},
    "rehearsal.write": {"rehearsal.read": VALUES["rehearsal.read"]},
}
"""Other keys that have to change in the same edit."""


class SampleEdit(NamedTuple):
    file: Path
    before: dict
    changes: dict


@cache
def find_edit(key, engine):
    """Return a valid edit of the key, or ``None`` if this engine has no use for the key."""
    for file, before, configuration in _load_contexts(engine):
        if key.startswith("raft.client_") and not configuration.raft.secure:
            continue  # valid, but without an effect
        changes = _choose_changes(key, configuration)
        edited = _try_to_load(file, before | changes)
        if edited and edited != configuration:
            return SampleEdit(file, before, changes)
    return None


@cache
def _load_contexts(engine):
    contexts = [(SMALLEST, context | ENGINES[engine]) for context in CONTEXTS]
    if engine == "rolling":
        contexts += [(ROLLING, context) for context in GUARD_CONTEXTS]
    loaded = ((file, context, _try_to_load(file, context)) for file, context in contexts)
    return [
        (file, context, configuration) for file, context, configuration in loaded if configuration
    ]


def _try_to_load(file, overrides):
    try:
        return load(file, overrides)
    except InvalidConfiguration:
        return None


def _choose_changes(key, configuration):
    if key in CHECKS:
        return {"checks": [CHECKS[key]]}
    if key in VALUES:
        return {key: VALUES[key], **COMPANIONS.get(key, {})}
    if key == "database.ca_file":
        return {key: str(ca_file())}
    old = get_value(configuration, key)
    new = old + 1 if type(old) in (int, float) else not old
    return {key: new, **COMPANIONS.get(key, {})}


def make_fragile_service():
    """Return a service that depends on everything in ``BASE``, so that any check can refuse."""
    secrets = ("orders/session", "orders/legacy", "team/api", "team/old", "team/db")
    revision = Revision(
        f"{FAMILY}:1",
        images=(f"{REGISTRY}/orders:v1", f"{REGISTRY}/proxy:v1"),
        secrets=tuple(f"{SECRETS}:{name}" for name in secrets),
        kms_variables=("SEAL_KEY",),
    )
    return FakeService(desired_count=9, revisions=(revision,), listener_refusal="green is serving")
