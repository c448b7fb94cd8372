"""Synthesizes the CloudFormation templates that tests read, and caches them by content.

The CDK takes several seconds to import and about one more for each configuration, so they are
synthesized in two batches. The quick suite uses only ``_common``. Add any new configuration to
``_variants``, and mark the tests that use it as ``extended``.
"""

import functools
import json
import sys
from collections.abc import Callable, Mapping
from pathlib import Path
from types import MappingProxyType
from typing import Any

from quorumshift.config import load
from quorumshift_rehearsal.database.authority import ca_file
from quorumshift_rehearsal.greenfield import build_plain_http_overrides
from quorumshift_rehearsal.synthesis import ROOT, ConfigInput, get_assemblies
from tests.config.sample_keys import ALL, CERTIFICATE, VPC
from tests.source_files import HAS_GUARD

LAUNCHED = ROOT / "examples" / "etcd" / "quorumshift.toml"
"""The etcd example, which uses the launcher."""
HTTP = ROOT / "examples" / "http" / "quorumshift.toml"
ETCD = ROOT / "tests" / "testdata" / "own_supervisor.toml"
SNAKETRON = ROOT / "quorumshift.toml"
ADOPT = ROOT / "examples" / "adopt" / "quorumshift.toml"
SMALLEST = ROOT / "tests" / "testdata" / "smallest.toml"
ROLLING = ROOT / "tests" / "testdata" / "rolling.toml"
SHIPPED = sorted((SNAKETRON, *ROOT.glob("examples/*/quorumshift.toml")))
SLACK_SECRET = {"notifications.slack_secret": "snaketron-prod/slack"}
ADOPTS_EVERYTHING = {f"adopt.{name}": value for name, value in ALL.items()}
OPEN_TO_GITHUB = {"github.repository": "owner/name", "github.environment": "staging"}
GITHUB_REGISTERS = {**OPEN_TO_GITHUB, "github.register": True}
WITHOUT_RECONCILE = {"raft.reconcile": False}
SECURED = {
    "raft.snapshot_days": 30,
    "raft.tls": "verify-full",
    "raft.secret": "sample/etcd",
    "service.health_path": "/health?serializable=true&exclude=NOSPACE",
}
WITHOUT_TRANSFER = {
    "raft.dialect": "http",
    "raft.without": ["transfer"],
    "service.desired_count": 5,
}
SECURE = {"service.name": "secure", "raft.secure": True}
BOOTSTRAPPED = {"raft.bootstrap_port": 2381}
FORMAT_3 = {"format": 3}
IDLE_TIMEOUT = {"load_balancer.idle_timeout_seconds": 4000}
BY_ECS = {"deployment.engine": "ecs"}
MOVED_TO_ECS_ENGINE = {**BY_ECS, "deployment.moved_from_codedeploy": True}
HOOK_ROLE = "arn:aws:iam::123456789012:role/its-hooks"
ADOPTED_FROM_ECS = {**BY_ECS, **ADOPTS_EVERYTHING, "adopt.hook_roles": [HOOK_ROLE]}
SLOW_CANARY = {
    "deployment.config": "canary:10%/30m",
    "deployment.bake_minutes": 20,
    "deployment.termination_wait_minutes": 40,
}
OTHER_IMAGES = {
    "images.allow": [
        "ghcr.io/owner/name",
        "210987654321.dkr.ecr.eu-west-1.amazonaws.com/built",
        "123456789012.dkr-ecr.us-east-1.on.aws/team/*",
    ]
}
DAILY_SNAPSHOTS = {"raft.snapshot_days": 30, "raft.snapshot_daily": True}
SCALING = {"scaling.enabled": True}
CUSTOM_ALARMS_AND_CHECKS = {
    "alarms.own": ["orders-errors"],
    "checks": [
        {"name": "smoke", "function": "orders-smoke:live"},
        {"name": "schema", "when": "pre-deploy", "command": ["/app", "migrate"]},
        {"name": "prices", "function": "arn:aws:lambda:us-east-1:123456789012:function:prices"},
        {"name": "time", "holds": "green.t < blue.t", "metrics": {"t": "Orders Time p99"}},
        {"name": "migrate", "when": "pre-deploy", "function": "migrate"},
    ],
}
PRIVATE_BUILD = {
    "build.repository": "https://github.com/owner/name",
    "build.connection": "arn:aws:codeconnections:us-east-1:123456789012:connection/1234-abcd",
    "build.context": "-it's $here",
    "build.target": "runtime",
    "build.args": {"EMPTY": "", "TEXT": "--a 'b' \"$HOME\" $(c) \\n é\n"},
    "build.submodules": True,
    "build.docker_hub_secret": "ci/hub",
    "build.size": "medium",
}
STOCK = {
    "service.name": "stock",
    "service.command": ["--log-level", "warn"],
    "service.health_command": ["/launcher", "health"],
    "service.disk_gib": 50,
    "service.kms_key_variable": "SEAL_KEY",
    "service.architecture": "arm64",
    "discovery.cloud_map": "shop.internal",
    "discovery.list_tasks": True,
    "raft.launcher": True,
    "raft.bootstrap_port": 2381,
    "raft.recovery_port": 2381,
    "load_balancer.internal": True,
    "build.repository": "https://github.com/owner/name",
    "rehearsal.command": ["./only-rehearsed"],
}
"""The keys that an unmodified third-party server image needs."""
STOCK_BY_ECS = {
    **STOCK,
    **BY_ECS,
    **{f"adopt.{name}": value for name, value in VPC.items()},
    "adopt.vpc_ranges": ["10.1.0.0/16", "100.64.0.0/20"],
    "service.name": "stock-by-ecs",
    "raft.launcher": False,
    "load_balancer.grpc": True,
    "load_balancer.plain_http": False,
    "load_balancer.certificate": CERTIFICATE,
    "load_balancer.host": "stock.example.com",
    "raft.bootstrap_port": 2382,
}
"""``STOCK`` with the ``ecs`` engine and gRPC, in an adopted VPC."""
READ_RECEIPTS = {"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::receipts/a"}
MANAGED_POLICY = "arn:aws:iam::123456789012:policy/orders-database"
PUBLIC_HOST = {
    "load_balancer.internal": False,
    "load_balancer.plain_http": False,
    "load_balancer.host": "play.example.com",
    "service.policies": [MANAGED_POLICY, json.dumps({"Statement": [READ_RECEIPTS]})],
}
"""The stacks create the certificate and the DNS record, and the tasks have their own policies."""
ACCOUNT_RESTRICTIONS = {
    **BY_ECS,
    **OPEN_TO_GITHUB,
    **PRIVATE_BUILD,
    "load_balancer.internal": True,
    "environment.vpc_range": "172.20.4.0/24",
    "environment.permissions_boundary": "team/boundary",
    "scaling.alarms_via_service": False,
    "deployment.hook_minutes": 580,
}
"""Settings that an account's policies or quotas may require."""
AT_THE_LIMITS = {
    "service.name": "n" * 25,
    "service.container": "TaskRole",
    "names.repository": "r" * 256,
    **{
        f"names.{key}": "s" * 100
        for key in ("service", "cluster", "family", "application", "topic")
    },
}
"""The longest valid names, and a container name that the CDK also uses internally."""
NINE_SERVICE_GUARD = {
    "service.name": "nine",
    "names.cluster": "c" * 40,
    "service.desired_count": 9,
    "cluster.services": [f"{'s' * 91}-{number}" for number in range(9)],
    "cluster.membership": "managed",
    "adopt.other_roles": [f"{HOOK_ROLE}-{'r' * 50}-{number}" for number in range(16)],
    "raft.snapshot_daily": True,
    "raft.snapshot_days": 30,
    "raft.bootstrap_port": 2382,
    "raft.recovery_port": 2381,
    "raft.secret": "nine/etcd",
    **PRIVATE_BUILD,
    "notifications.email": "someone@example.com",
    "schedule.enabled": True,
    "alarms.own": CUSTOM_ALARMS_AND_CHECKS["alarms.own"],
    "checks": [
        CUSTOM_ALARMS_AND_CHECKS["checks"][0],
        {"name": "cart", "path": "/cart"},
        CUSTOM_ALARMS_AND_CHECKS["checks"][2],
    ],
    **GITHUB_REGISTERS,
    **SLACK_SECRET,
}
"""The largest guard: everything that a rolling cluster can use, with the longest names."""
SINGLE_SERVICE_GUARD = {
    "service.name": "one",
    "names.family": "one",
    "cluster.services": [],
    "adopt.execution_role": "",
    "adopt.functions_security_group": "sg-0123456789abcdef1",
}
"""One service runs all nodes, and its tasks have no role. The user provides the functions' security
group."""
NAMED_AFTER_A_SERVICE = {"names.service": "zk-1"}
IN_A_COMPANY = {
    **NAMED_AFTER_A_SERVICE,
    "service.name": "staging",
    "names.cluster": "staging",
    "names.by_guard": True,
    "adopt.other_security_groups": ["sg-0123456789abcdef2", "sg-0123456789abcdef3"],
    "environment.tags": {"team": "data", "Environment": "production", "SERVICE": "payments"},
    "names.by_region": True,
    **OPEN_TO_GITHUB,
    "environment.cloudformation_role": HOOK_ROLE,
    "environment.upload_key": "arn:aws:kms:us-east-1:123456789012:key/1234abcd",
}
_DECLARED = {"raft.dialect": "declared", "raft.http": {}, "raft.without": []}
READY_BY_HTTP = {**_DECLARED, "raft.declared.ready": "/ready"}
OBSERVES = {"cluster.membership": "managed", "deployment.observe_only": True}
STATED_PRODUCTION = {"environment.name": "prod"}
NON_ASCII = {"service.environment.SITE": "München"}
TEAM_TOPIC = {
    **NINE_SERVICE_GUARD,
    "notifications.topic": "platform-alerts",
    "notifications.email": "",
    "notifications.slack_secret": "",
}
READY_BY_ECS = {**_DECLARED, "raft.declared.ready_container": "probe"}
CREATED_ROLLING = {
    "service.name": "created",
    "load_balancer.plain_http": False,
    "deployment.engine": "rolling",
    "discovery.cloud_map": "shop.internal",
    **BOOTSTRAPPED,
}
NO_OVERRIDES: Mapping[str, Any] = MappingProxyType({})


def with_database(**more: Any) -> dict[str, Any]:
    """Return overrides that make SnakeTron trust the rehearsal database's certificate."""
    return {"database.ca_file": str(ca_file()), **more}


def rehearsed_snaketron() -> dict[str, Any]:
    """Return the overrides that a rehearsal applies to SnakeTron's configuration."""
    return with_database(**build_plain_http_overrides(load(SNAKETRON)))


def synthesized(file: Path, overrides: Mapping[str, Any] = NO_OVERRIDES) -> Path:
    """Return the cloud assembly's folder for a configuration in ``_common`` or ``_variants``."""
    wanted = (file, dict(overrides))
    batch = _common if wanted in _common() else _variants
    return _synthesize_batch(batch)[batch().index(wanted)]


def list_assemblies() -> list[Path]:
    """Return the folders of all configurations' cloud assemblies."""
    return [*_synthesize_batch(_common), *_synthesize_batch(_variants)]


@functools.cache
def _common() -> list[ConfigInput]:
    return [
        *((ETCD, overrides) for overrides in ({}, BY_ECS, ADOPTS_EVERYTHING)),
        (SNAKETRON, with_database(**SLACK_SECRET)),
        (ADOPT, {}),
        *([(ROLLING, {})] if HAS_GUARD else []),
    ]


@functools.cache
def _variants() -> list[ConfigInput]:
    return [
        *((file, {}) for file in SHIPPED),
        (SNAKETRON, rehearsed_snaketron()),
        (ADOPT, BY_ECS),
        *((ETCD, overrides) for overrides in (OPEN_TO_GITHUB, GITHUB_REGISTERS)),
        *((ETCD, overrides) for overrides in (WITHOUT_RECONCILE, SECURED, MOVED_TO_ECS_ENGINE)),
        (ETCD, {**MOVED_TO_ECS_ENGINE, **ADOPTS_EVERYTHING}),
        *((ETCD, {**BY_ECS, **more}) for more in (SCALING, CUSTOM_ALARMS_AND_CHECKS, SLOW_CANARY)),
        (ETCD, ADOPTED_FROM_ECS),
        (ETCD, CUSTOM_ALARMS_AND_CHECKS),
        *((LAUNCHED, overrides) for overrides in (BY_ECS, SECURE, FORMAT_3, IDLE_TIMEOUT)),
        (ETCD, WITHOUT_TRANSFER),
        (ETCD, OTHER_IMAGES),
        (SMALLEST, PUBLIC_HOST),
        (ETCD, DAILY_SNAPSHOTS),
        (ETCD, ACCOUNT_RESTRICTIONS),
        *((HTTP, BOOTSTRAPPED | more) for more in ({}, BY_ECS, BY_ECS | WITHOUT_RECONCILE)),
        *((SMALLEST, overrides) for overrides in (STOCK, STOCK_BY_ECS, AT_THE_LIMITS)),
        *(_list_guard_variants() if HAS_GUARD else []),
        (SMALLEST, NON_ASCII),
    ]


def _list_guard_variants() -> list[ConfigInput]:
    return [
        *((ROLLING, overrides) for overrides in (NINE_SERVICE_GUARD, SINGLE_SERVICE_GUARD)),
        *((ROLLING, overrides) for overrides in (READY_BY_HTTP, READY_BY_ECS)),
        *((ROLLING, overrides) for overrides in (NAMED_AFTER_A_SERVICE, IN_A_COMPANY)),
        (ROLLING, TEAM_TOPIC),
        (ROLLING, OBSERVES),
        (ROLLING, STATED_PRODUCTION),
        (SMALLEST, CREATED_ROLLING),
    ]


@functools.cache
def _synthesize_batch(batch: Callable[[], list[ConfigInput]]) -> list[Path]:
    return get_assemblies(batch(), lambda text: print(text, file=sys.stderr))
