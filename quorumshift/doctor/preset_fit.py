"""Finds settings in a task definition that a preset doesn't fit, for ``init`` and ``doctor``.

Only commands and variables are visible. The server may also read a configuration file in its image,
so a mismatch is a warning rather than a failure.

The *ready* and *spare* containers are sidecars. Their health checks report whether a node has
caught up, and whether the cluster can do without it.
"""

import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from quorumshift.config.keys import TLS_OFF
from quorumshift.domain.ecs.task_definitions import Container

_SENTINEL_SERVERS = ("redis", "valkey")
_CLUSTER_MODE_PATTERN = re.compile(
    r"cluster[-_]enabled\W+(yes|true)|\b(redis|valkey)_nodes=|bitnami\w*/(redis|valkey)-cluster",
    re.I,
)
_KEYCLOAK_OPTION = re.compile(r"--((?:https?|metrics)-[\w-]+)[= ]['\"]?([^\s'\"]+)")
_MIN_KAFKA_STABILISATION_SECONDS = 120
"""Two failed health checks, each with an interval and a timeout of 30 seconds."""
_MANUAL_PAGE = "docs/servers/any-server.md"


class PresetSettings(NamedTuple):
    """The relevant keys of ``[raft]`` and ``[raft.declared]``.

    ``ready``: the readiness check's HTTP path, such as ``/health/ready``.
    ``members``: where a node reports the cluster's size, such as ``/metrics#vendor_cluster_size``.
    """

    server: str
    port: int
    peer_port: int
    ready: str = ""
    tls: str = TLS_OFF
    stabilisation_seconds: float = 0
    members: str = ""


class Mismatch(NamedTuple):
    """A setting that the preset doesn't fit, and what to do about it."""

    name: str
    problem: str
    fix: str


CLUSTER_MODE = Mismatch(
    "cluster mode",
    "the server runs in cluster mode, but its preset supports only Sentinel",
    f"write your own commands for the ready and spare containers ({_MANUAL_PAGE})",
)


def is_in_cluster_mode(server: str, containers: Sequence[Container]) -> bool:
    """Whether this is Redis or Valkey in cluster mode, which has no Sentinel. The signs are a
    cluster setting or image, or the cluster bus port (16379) next to the client port."""
    return server in _SENTINEL_SERVERS and any(
        _CLUSTER_MODE_PATTERN.search(_build_searchable_text(container))
        or {6379, 16379} <= {*container.ports}
        for container in containers
    )


def find_preset_mismatches(
    settings: PresetSettings, containers: Sequence[Container]
) -> Iterator[Mismatch]:
    """Yield each conflict between a preset's settings and the containers of one task definition."""
    if settings.server in _SENTINEL_SERVERS:
        yield from _find_sentinel_mismatches(settings, containers)
    elif settings.server == "keycloak" and settings.ready:
        yield from _find_keycloak_mismatches(settings, containers)
    elif settings.server == "kafka":
        yield from _find_kafka_mismatches(settings, containers)


def _build_searchable_text(container: Container) -> str:
    variables = (f"{name}={value}" for name, value in container.environment.items())
    return " ".join((container.name, container.image, container.command, *variables))


def _collect_variables(containers: Sequence[Container]) -> dict[str, str]:
    """Return the variables of all containers. A secret's value is empty."""
    variables: dict[str, str] = {}
    for container in containers:
        variables |= {**dict.fromkeys(container.secrets, ""), **container.environment}
    return variables


def _find_sentinel_mismatches(
    settings: PresetSettings, containers: Sequence[Container]
) -> Iterator[Mismatch]:
    """Yield a mismatch if Redis or Valkey runs in cluster mode, or if no container appears to run
    Sentinel, whose port is ``peer_port``."""
    if is_in_cluster_mode(settings.server, containers):
        yield CLUSTER_MODE
    elif not any(
        settings.peer_port in container.ports
        or "sentinel" in _build_searchable_text(container).lower()
        for container in containers
    ):
        yield Mismatch(
            "Sentinel",
            "the preset needs Sentinel, but no container in the task definition appears to run it",
            "if Sentinel runs elsewhere, edit its URL in the sidecars' health checks. "
            f"In cluster mode, {CLUSTER_MODE.fix}",
        )


def _find_keycloak_mismatches(
    settings: PresetSettings, containers: Sequence[Container]
) -> Iterator[Mismatch]:
    """Yield a mismatch if Keycloak's metrics are off, or if it uses a path prefix or TLS that the
    preset doesn't expect.

    The management port inherits the main port's path and TLS, unless it has its own settings
    (Keycloak's guide, "Configuring the Management Interface"). Command-line options override
    variables.
    """
    options = _collect_variables(containers)
    for container in containers:
        for name, value in _KEYCLOAK_OPTION.findall(container.command):
            options[f"KC_{name.upper().replace('-', '_')}"] = value
    if "/metrics#" in settings.members and options.get("KC_METRICS_ENABLED") != "true":
        yield Mismatch(
            "metrics",
            "Keycloak's task definition doesn't enable metrics, and no node passes the members "
            "check without them",
            "unless the image already enables them, build and deploy it with "
            "KC_METRICS_ENABLED=true before you install or update the guard",
        )
    # Keycloak has no management port before version 25. The main port has only a path to check.
    if str(settings.port) == options.get("KC_HTTP_PORT", "8080"):
        options = {"KC_HTTP_RELATIVE_PATH": options.get("KC_HTTP_RELATIVE_PATH", "")}
    root = options.get("KC_HTTP_MANAGEMENT_RELATIVE_PATH") or options.get("KC_HTTP_RELATIVE_PATH")
    prefix = (root or "").strip("/")
    if prefix and f"/{prefix}/" not in settings.ready:
        yield Mismatch(
            "health path",
            f"Keycloak serves its health checks under /{prefix}",
            f'set raft.declared.ready = "/{prefix}/health/ready"',
        )
    if prefix and settings.members.startswith("/metrics#"):
        yield Mismatch(
            "metrics path",
            f"Keycloak serves its metrics under /{prefix}",
            f'set raft.declared.members = "/{prefix}{settings.members}"',
        )
    certificate_option = re.compile("KC_HTTPS_(MANAGEMENT_)?(CERTIFICATE|KEY_STORE)_FILE")
    is_plain_http = options.get("KC_HTTP_MANAGEMENT_SCHEME") == "http"
    if (
        any(map(certificate_option.fullmatch, options))
        and not is_plain_http
        and settings.tls == TLS_OFF
    ):
        yield Mismatch(
            "health TLS",
            "Keycloak has a certificate, so its management port serves HTTPS",
            'set raft.tls = "verify-full", and raft.tls_name to the name in the certificate',
        )


def _find_kafka_mismatches(
    settings: PresetSettings, containers: Sequence[Container]
) -> Iterator[Mismatch]:
    """Yield a mismatch for a controller-only node, a broker that uses ZooKeeper, a secured listener
    without client properties, or a stabilisation time that's too short."""
    options = {  # Bitnami's image has a longer prefix
        name.replace("KAFKA_CFG_", "KAFKA_"): value
        for name, value in _collect_variables(containers).items()
    }
    if options.get("KAFKA_PROCESS_ROLES") == "controller":
        yield Mismatch(
            "Kafka role",
            "the preset's checks need a broker, so they fail on a controller-only node",
            f"write your own commands for that node's ready and spare containers ({_MANUAL_PAGE})",
        )
    elif "KAFKA_ZOOKEEPER_CONNECT" in options:
        yield Mismatch(
            "Kafka mode",
            "the preset checks the KRaft quorum, but this broker uses ZooKeeper",
            "leave the kafka-metadata-quorum step out of the spare container's health check",
        )
    # The map looks like "CLIENT:SSL,…", and the listeners like "CLIENT://:9092,…". A listener that
    # isn't in the map is named after its protocol.
    protocols = dict(
        re.findall(r"([\w-]+):(\w+)", options.get("KAFKA_LISTENER_SECURITY_PROTOCOL_MAP", ""))
    )
    listeners = options.get("KAFKA_LISTENERS") or options.get("KAFKA_ADVERTISED_LISTENERS", "")
    listener = re.search(rf"([\w-]+)://[^,]*:{settings.port}\b", listeners)
    protocol = protocols.get(listener[1], listener[1]) if listener else ""
    if protocol in ("SSL", "SASL_SSL", "SASL_PLAINTEXT") and "CHECK_PROPERTIES" not in options:
        yield Mismatch(
            "Kafka listener",
            f"the listener on port {settings.port} uses {protocol}",
            "give the ready and spare containers a secret named CHECK_PROPERTIES that holds the "
            "Kafka client properties",
        )
    if settings.stabilisation_seconds < _MIN_KAFKA_STABILISATION_SECONDS:
        yield Mismatch(
            "stale checks",
            "the guard may unlock a broker based on a stale health check, which the spare "
            "container ran before the previous broker restarted",
            f"set raft.stabilisation_seconds = {_MIN_KAFKA_STABILISATION_SECONDS}",
        )
