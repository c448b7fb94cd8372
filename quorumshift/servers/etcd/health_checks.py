"""Knows in which outages each of etcd's health checks fails, and which check to use instead.

The source is etcd's ``server/etcdserver/api/etcdhttp/health.go``. A *check* is either a command
line, or a port and a path such as ``:2379/health``.
"""

import re
from typing import TYPE_CHECKING
from urllib.parse import parse_qs

from quorumshift.domain.outage_risks import Outage

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration

SAFE_PATH = "/health?serializable=true&exclude=NOSPACE"
"""etcd 3.5.1 accepts ``serializable=true``, but still needs a quorum."""
_LAUNCHER_PATH = "/livez"
"""The only path that the launcher answers itself. It forwards the others to a member."""
_REQUEST = re.compile(r":(\d+|\$\{?\w+\}?)(/[\w/.-]*)(?:\\?\?([^\s'\"|;)]*))?")
"""Captures a URL's port, which may be a shell variable, and its path and query."""
_ENDPOINT_HEALTH = re.compile(r"endpoint\W+health")
"""Matches ``etcdctl endpoint health``, which reads a key and then lists the alarms."""


def find_failing_outages(configuration: Configuration, check: str) -> frozenset[Outage] | None:
    """Return the outages in which the check fails, or ``None`` if it isn't known to ask etcd."""
    results = [
        _judge_request(configuration, port, path, query.replace("\\", ""))
        for port, path, query in _REQUEST.findall(check)
    ]
    if _ENDPOINT_HEALTH.search(check):
        results.append({Outage.NO_QUORUM, Outage.FULL})
    known = [outages for outages in results if outages is not None]
    return frozenset[Outage]().union(*known) if known else None


def _judge_request(
    configuration: Configuration, port: str, path: str, query: str
) -> set[Outage] | None:
    parameters = parse_qs(query)
    if port == str(configuration.raft.port):
        return _judge_etcd_endpoint(path, parameters)
    if configuration.raft.launcher and port == str(configuration.service.port):
        if path == _LAUNCHER_PATH:
            return set()
        return {Outage.NO_MEMBER, *_judge_etcd_endpoint(path, parameters)}
    # Another port may be the application's, or etcd's metrics port. Only etcd has these options.
    if "serializable" in parameters or "NOSPACE" in parameters.get("exclude", ()):
        return _judge_etcd_endpoint(path, parameters)
    return None


def _judge_etcd_endpoint(path: str, parameters: dict[str, list[str]]) -> set[Outage]:
    excluded = parameters.get("exclude", ())
    outages = set()
    if path == "/health":
        if parameters.get("serializable", [""])[0] != "true":
            outages.add(Outage.NO_QUORUM)
        if "NOSPACE" not in excluded:
            outages.add(Outage.FULL)
    if path in ("/readyz", "/readyz/linearizable_read") and "linearizable_read" not in excluded:
        outages.add(Outage.NO_QUORUM)
    return outages


def suggest_setting(configuration: Configuration, key: str) -> str:
    """Say how to fix the check that ``key`` sets: ``service.health_path`` or ``health_command``."""
    service, raft = configuration.service, configuration.raft
    is_command = key == "service.health_command"
    if not raft.launcher:
        if is_command:
            return 'set service.health_command to ["etcdctl", "endpoint", "status"]'
        return f'set service.health_path to "{SAFE_PATH}" (etcd 3.5.3 or later)'
    if is_command or not configuration.is_blue_green:
        return 'set service.health_command to ["quorumshift-launcher", "health"]'
    port = (
        "" if service.health[0] == service.port else f" and service.health_port to {service.port}"
    )
    return f'set service.health_path to "{_LAUNCHER_PATH}"{port}'


def suggest_path(configuration: Configuration, port: int) -> str:
    """Return a path that passes on this port in every outage."""
    is_launcher = configuration.raft.launcher and port == configuration.service.port
    if is_launcher and port != configuration.raft.port:
        return _LAUNCHER_PATH
    return f"{SAFE_PATH} (etcd 3.5.3 or later)"


def suggest_command(configuration: Configuration) -> str:
    """Say what a container's health check should do, after "a health check that"."""
    if configuration.raft.launcher:
        return "runs `quorumshift-launcher health`"
    return f"runs `etcdctl endpoint status`, or requests {SAFE_PATH} (quote the URL in a shell)"
