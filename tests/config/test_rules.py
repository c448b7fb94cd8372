"""Tests the validation rules for listeners, discovery, the launcher, the container and gRPC.

``MINIMAL_TOML`` is two lines that define the service ``orders``. By default, ``service.port`` is
8080, ``raft.port`` is 2379 and ``raft.peer_port`` is 2380. ``ADOPTED`` adopts an existing service.
"""

from typing import Any

import pytest

from quorumshift.config import checked, load
from quorumshift_rehearsal.greenfield import build_plain_http_overrides
from tests.config.files import MINIMAL_TOML, load_expecting_error
from tests.config.sample_keys import ALL, BALANCER, CERTIFICATE, PUBLIC, VPC

HTTPS_TOML = f'certificate = "{CERTIFICATE}"\nhost = "play.example.com"\n'


@pytest.mark.parametrize(
    ("text", "line", "says"),
    [
        ("", 3, ["load_balancer.host is missing", "plain_http = true"]),
        ('host = "play.example.com"\nlistener_port = 80\n', 5, ["cannot be 80"]),
        (
            f'certificate = "{CERTIFICATE}"\n',
            3,
            ["load_balancer.host is missing", "clients connect to"],
        ),
        (
            f"{HTTPS_TOML}plain_http = true\n",
            4,
            ["plain_http = true", "Remove one of the two keys"],
        ),
        (f"{HTTPS_TOML}listener_port = 80\n", 6, ["cannot be 80", "443"]),
        (f"{HTTPS_TOML}test_listener_port = 80\n", 6, ["cannot be 80"]),
        (
            'plain_http = true\nhost = "*.example.com"\n',
            5,
            ["a lowercase hostname", "play.example.com"],
        ),
        ('plain_http = true\nhost = "10.0.0.1"\n', 5, ["a lowercase hostname"]),
    ],
)
def test_incomplete_or_conflicting_https_settings_are_reported_with_their_line(
    write: Any, text: str, line: int, says: list[str]
) -> None:
    path = write(f"{MINIMAL_TOML}[load_balancer]\n{text}")
    message = load_expecting_error(path, {"format": 3})
    assert message.startswith(f"{path}:{line}: ")
    for words in says:
        assert words in message


def test_a_certificate_selects_https_and_plain_http_selects_http(write: Any) -> None:
    secured = load(write(f"{MINIMAL_TOML}[load_balancer]\n{HTTPS_TOML}")).load_balancer
    assert (secured.scheme, secured.certificate) == ("https", CERTIFICATE)
    plain = f"{MINIMAL_TOML}[load_balancer]\nplain_http = true\nlistener_port = 80\n"
    assert load(write(plain)).load_balancer.scheme == "http"


def to_adopt_overrides(keys):
    return {f"adopt.{name}": value for name, value in keys.items()}


ADOPTED = to_adopt_overrides(ALL)
INTERNAL = {"load_balancer.internal": True}
HTTPS = {"load_balancer.plain_http": False, "load_balancer.host": "orders.example.com"}
GRPC = HTTPS | {"load_balancer.grpc": True, "load_balancer.certificate": CERTIFICATE}
RANGES = {"adopt.vpc_ranges": ["10.1.0.0/16"]}
WITH_LAUNCHER = {
    "raft.launcher": True,
    "raft.bootstrap_port": 2381,
    "raft.recovery_port": 2381,
    "discovery.cloud_map": "shop.internal",
}


@pytest.mark.parametrize(
    ("keys", "says"),
    [
        ({"discovery.cloud_map": "shop..internal"}, "a lowercase domain name"),
        ({"service.command": "etcd --name a"}, "must be a list of strings"),
        ({"service.health_command": ["CMD", "true"]}, 'not "CMD"'),
        ({"service.health_command": [""]}, "must start with a program"),
        ({"rehearsal.command": [" ", "x"]}, "must start with a program"),
        ({"raft.bootstrap_port": 2380}, "must differ from raft.peer_port"),
        ({"raft.bootstrap_port": 2379}, "must differ from raft.port"),
        ({"raft.bootstrap_port": 8080}, "must differ from service.port"),
        (WITH_LAUNCHER | {"raft.dialect": "http"}, 'requires raft.dialect = "etcd"'),
        (WITH_LAUNCHER | {"discovery.cloud_map": ""}, 'Add cloud_map = "orders.internal"'),
        (WITH_LAUNCHER | {"raft.bootstrap_port": 2382}, "got 2382 and 2381"),
        (WITH_LAUNCHER | {"raft.bootstrap_port": 0, "raft.recovery_port": 0}, "got 0 and 0"),
        (WITH_LAUNCHER | {"service.port": 2379}, "the launcher runs a proxy"),
        (
            WITH_LAUNCHER | {"service.environment.QUORUMSHIFT_PEERS": "a"},
            'to "orders.shop.internal"',
        ),
        (WITH_LAUNCHER | {"service.secrets.QUORUMSHIFT_RAFT_PORT": "port"}, "is set automatically"),
        (WITH_LAUNCHER | {"adopt.secrets.QUORUMSHIFT_PEER_PORT": "port"}, "is set automatically"),
        (INTERNAL | RANGES, "requires adopt.vpc"),
        (RANGES | to_adopt_overrides(VPC | PUBLIC), "applies only with load_balancer.internal"),
        (
            INTERNAL | RANGES | to_adopt_overrides(VPC | PUBLIC),
            "no effect with load_balancer.internal",
        ),
        (
            INTERNAL | to_adopt_overrides(VPC | BALANCER),
            "only to a load balancer that quorumshift creates",
        ),
        (ADOPTED | {"service.command": ["etcd"]}, "current task definition is used"),
        (ADOPTED | {"service.health_command": ["true"]}, "current task definition is used"),
        (ADOPTED | {"service.kms_key_variable": "KEY"}, "current task definition is used"),
        ({"service.kms_key_variable": "A", "service.environment.A": "b"}, "is set automatically"),
        (ADOPTED | {"service.disk_gib": 21}, "current task definition is used"),
        (ADOPTED | {"discovery.cloud_map": "a.internal"}, "you manage the service's Cloud Map"),
        (ADOPTED | {"discovery.list_tasks": True}, "you manage the task role's"),
        ({"load_balancer.grpc": True}, "only from HTTPS listeners"),
        (
            GRPC | {"load_balancer.certificate": "", "load_balancer.plain_http": True},
            "only from HTTPS listeners",
        ),
        (ADOPTED | {"load_balancer.grpc": True}, "only from HTTPS listeners"),
        (GRPC | {"service.websocket_path": "/ws"}, "with status 464. Remove the key"),
        (GRPC | {"checks": [{"name": "cart", "path": "/cart"}]}, "Use a `function` check"),
        (GRPC | {"service.trial_path": "/health"}, "a gRPC method such as /package.Service/Method"),
        (GRPC | {"service.health_port": 2379}, "must differ from service.health_port"),
    ],
)
def test_invalid_key_combinations_are_rejected_with_the_reason(write, keys, says):
    assert says in load_expecting_error(write(MINIMAL_TOML), keys)


@pytest.mark.parametrize(
    "keys",
    [
        ADOPTED | WITH_LAUNCHER | {"discovery.cloud_map": ""},
        ADOPTED | {"service.architecture": "arm64", "build.repository": "https://github.com/a/b"},
        INTERNAL | RANGES | to_adopt_overrides(VPC),
        {"service.environment.QUORUMSHIFT_PEERS": "mine"},  # reserved only with the launcher
        {"service.port": 2379},
        ADOPTED | HTTPS | {"load_balancer.grpc": True},
    ],
)
def test_valid_key_combinations_are_accepted(write, keys):
    """``load`` must not raise. Most rows are near misses of the invalid combinations above."""
    load(write(MINIMAL_TOML), keys)


def test_the_peers_dns_name_is_set_only_with_a_cloud_map_namespace(write):
    assert load(write(MINIMAL_TOML)).peers_name == ""
    assert load(write(MINIMAL_TOML), WITH_LAUNCHER).peers_name == "orders.shop.internal"


def test_a_command_may_contain_duplicate_arguments(write):
    command = ["node", "--peer", "a", "--peer", "b"]
    configuration = checked(load(write(MINIMAL_TOML), {"rehearsal.command": command}))
    assert configuration.rehearsal.command == tuple(command)


@pytest.mark.parametrize(
    ("keys", "method"),
    [
        # The default is gRPC's standard health check.
        ({"service.health_port": 8081, "trial.requests": 9}, "/grpc.health.v1.Health/Check"),
        ({"service.trial_path": "/shop.Orders/List"}, "/shop.Orders/List"),
    ],
)
def test_a_grpc_services_trial_path_is_a_grpc_method_except_in_a_rehearsal(write, keys, method):
    """The trial sends test requests to the green tasks. A rehearsal overrides the listeners to use
    plain HTTP."""
    configuration = load(write(MINIMAL_TOML), GRPC | keys)
    assert configuration.trial_path == method
    rehearsed = load(write(MINIMAL_TOML), GRPC | keys | build_plain_http_overrides(configuration))
    assert (rehearsed.load_balancer.grpc, rehearsed.trial_path) == (False, "/health")
