"""Configuration overrides for resources that the simulator doesn't have: the existing ones in
``[adopt]``, and the load balancer's certificate."""

import dataclasses
from typing import Any

from quorumshift.config import Configuration
from quorumshift.launcher.task import CA, CA_KEY
from quorumshift.servers.etcd.launcher.client import USER

_MIN_UNPRIVILEGED_PORT = 1024
"""Only root can listen on lower ports."""
_PORT_OFFSET = 8000

ADOPT_IGNORED_MESSAGE = (
    "ignoring [adopt]: the rehearsal creates its own network, load balancer, cluster, service "
    "and secrets, using your names, ports and deployment settings"
)


def build_greenfield_overrides(configuration: Configuration) -> dict[str, Any]:
    """Return overrides for :func:`quorumshift.config.load` that reset ``[adopt]`` to its defaults,
    and replace adopted secrets with generated ones."""
    defaults = type(configuration.adopt)()
    overrides: dict[str, Any] = {}
    for field in dataclasses.fields(defaults):
        default = getattr(defaults, field.name)
        if getattr(configuration.adopt, field.name) != default:
            overrides[f"adopt.{field.name}"] = _to_toml_default(default)
    for number, variable in enumerate(configuration.adopt.secrets, 1):
        if variable not in (CA, CA_KEY, USER):  # see ``security.py``
            overrides[f"service.secrets.{variable}"] = f"adopted-{number}"
    return overrides


def build_access_overrides(configuration: Configuration) -> dict[str, Any]:
    """Return overrides that drop the clients' security groups, which don't exist here, and that
    spell out the defaults with which an older file can't create a service."""
    service = configuration.service
    ranges = [client for client in service.clients if "/" in client]
    if service.creation_refusal or len(ranges) < len(service.clients):
        internal = configuration.load_balancer.internal
        return {"service.clients": ranges, "load_balancer.internal": internal}
    return {}


def build_plain_http_overrides(configuration: Configuration) -> dict[str, Any]:
    """Return overrides that make the listeners use plain HTTP on unprivileged ports."""
    balancer = configuration.load_balancer
    overrides: dict[str, Any] = {}
    if balancer.certificate:
        overrides["load_balancer.certificate"] = ""
    if not balancer.plain_http:
        overrides["load_balancer.plain_http"] = True
    if balancer.grpc:  # the embedded load balancer speaks HTTP/1.1
        overrides["load_balancer.grpc"] = False
        overrides["service.trial_path"] = configuration.service.health_path
    for name in ("listener_port", "test_listener_port"):
        port = getattr(balancer, name)
        if port < _MIN_UNPRIVILEGED_PORT:
            overrides[f"load_balancer.{name}"] = port + _PORT_OFFSET
    return overrides


def _to_toml_default(default: Any) -> Any:
    """Convert an ``[adopt]`` field's default to a TOML or JSON value. Collections default to
    empty."""
    if isinstance(default, (str, bool)):
        return default
    return [] if isinstance(default, tuple) else {}
