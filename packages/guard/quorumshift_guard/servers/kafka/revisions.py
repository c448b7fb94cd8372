"""Checks the Kafka settings in a container's environment, before the node ever runs.

A ``Finding`` with a fix blocks the deployment, unless it's marked ``unsure``.
"""

import re
from collections.abc import Collection, Iterator, Mapping
from typing import TYPE_CHECKING

from quorumshift.config.keys import TLS_OFF
from quorumshift.domain.cluster.policy import Finding
from quorumshift.domain.cluster.storage import is_on_volume
from quorumshift.domain.ecs.task_definitions import Container
from quorumshift_guard.servers.containers import split_paths
from quorumshift_guard.servers.kafka.config import PAGE

if TYPE_CHECKING:
    from quorumshift.config.settings import Settings


def read_settings(environment: Mapping[str, str]) -> dict[str, str]:
    """Return Kafka's variables without their prefix. Bitnami's image has the longer one."""
    return {
        re.sub("^KAFKA_(CFG_)?", "", name): value
        for name, value in environment.items()
        if name.startswith("KAFKA_")
    }


def find_log_dirs(container: Container) -> tuple[str, ...]:
    """Return the directories that a container definition sets for the partitions."""
    variables = container.environment
    image = container.image
    prefixes = ["KAFKA_CFG_", "KAFKA_"]
    # After a change of image, a variable that the new one ignores may be left over.
    if "bitnami" in image:
        prefixes.remove("KAFKA_")
    elif "apache/" in image or "confluentinc/" in image:
        prefixes.remove("KAFKA_CFG_")
    values = (variables.get(prefix + key) for key in ("LOG_DIRS", "LOG_DIR") for prefix in prefixes)
    return split_paths(next(filter(None, values), ""))


def check_container(
    settings: Settings, container: Container, volumes: Collection[str]
) -> Iterator[Finding]:
    """Yield the problems with a container's storage and listener settings. ``volumes`` are its
    persistent mount points."""
    kafka_settings = read_settings(container.environment)
    yield from _check_storage(kafka_settings, volumes, empty_disk=settings.raft_options.empty_disk)
    yield from _check_listener(kafka_settings, settings)


def _check_storage(
    kafka_settings: Mapping[str, str], volumes: Collection[str], *, empty_disk: bool
) -> Iterator[Finding]:
    """Check that the data directories are on a persistent volume. ``empty_disk`` exempts
    broker-only nodes."""
    name = "Kafka storage"
    roles = kafka_settings.get("PROCESS_ROLES")
    if empty_disk and roles == "broker":
        return
    directories = kafka_settings.get("LOG_DIRS") or kafka_settings.get("LOG_DIR")
    if metadata_dir := kafka_settings.get("METADATA_LOG_DIR"):
        has_partitions = directories and roles != "controller"
        directories = f"{directories},{metadata_dir}" if has_partitions else metadata_dir
    fix = "set KAFKA_LOG_DIRS to a directory on the persistent volume"
    if not volumes:
        if empty_disk:  # otherwise the guard's own check of the disk fails
            yield Finding(
                name,
                "a controller that restarts with an empty disk can lose committed metadata",
                "add a persistent volume, or set KAFKA_PROCESS_ROLES=broker on a broker-only node",
            )
    elif not directories:
        problem = "KAFKA_LOG_DIRS is not set, and Kafka stores its data under /tmp by default"
        yield Finding(name, problem, f"{fix}, unless your image already does", unsure=True)
    elif not is_on_volume(directories.split(","), volumes):
        yield Finding(name, f"{directories} is not on a persistent volume", fix)


def _check_listener(kafka_settings: Mapping[str, str], settings: Settings) -> Iterator[Finding]:
    """Check that the node listens on the port that the guard uses, and that the guard has the TLS
    and SASL settings that the listener requires."""
    name = "Kafka listener"
    key, port = "raft.port", settings.raft_port
    if kafka_settings.get("PROCESS_ROLES") == "controller":
        key, port = "raft.peer_port", settings.raft_peer_port
    listeners = kafka_settings.get("LISTENERS", "")
    if not (listener := re.search(rf"([\w-]+)://[^,]*:{port}\b", listeners)):
        if listeners:
            problem = f"KAFKA_LISTENERS has no listener on port {port}"
            yield Finding(name, problem, f"set {key} to the listener's port", unsure=True)
        return
    mapping = kafka_settings.get("LISTENER_SECURITY_PROTOCOL_MAP", "")
    # The map looks like "CLIENT:SASL_SSL,...". An unmapped listener is named after its protocol.
    protocol = dict(re.findall(r"([\w-]+):(\w+)", mapping)).get(listener[1]) or listener[1]
    missing = []
    if protocol in ("SSL", "SASL_SSL") and settings.raft_tls == TLS_OFF:
        missing.append("raft.tls")
    if protocol.startswith("SASL_") and not settings.raft_secret:
        missing.append("raft.secret")
    if missing:
        fix = f"set {' and '.join(missing)} ({PAGE})"
        yield Finding(name, f"the listener on port {port} uses {protocol}", fix, unsure=True)
