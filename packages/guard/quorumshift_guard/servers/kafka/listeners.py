"""Chooses the ports that ``init --from-service`` drafts, from the nodes' listeners."""

import re
from collections.abc import Iterable, Mapping, Sequence

from quorumshift_guard.servers.kafka.config import BROKER_PORT, CONTROLLER_PORT
from quorumshift_guard.servers.kafka.revisions import read_settings

_LISTENER = re.compile(r"([\w-]+)://([^,]*):(\d+)")
_LOOPBACK = ("localhost", "127.0.0.1", "[::1]")


def find_ports(environments: Iterable[Mapping[str, str]]) -> dict[str, int]:
    """Return ``port`` and ``peer_port``. A client listener is preferred to the inter-broker one,
    because the guard tests the advertised address of the listener that it uses.

    ``LISTENERS`` looks like ``CLIENT://:9092,CONTROLLER://:9093``.
    """
    brokers, controllers = [], []
    for settings in map(read_settings, environments):
        ports = {
            name: int(port)
            for name, host, port in _LISTENER.findall(settings.get("LISTENERS", ""))
            if host not in _LOOPBACK
        }
        controller_names = re.findall(
            r"[\w-]+", settings.get("CONTROLLER_LISTENER_NAMES", "CONTROLLER")
        )
        controllers.append([ports.pop(name) for name in controller_names if name in ports])
        inter_broker_port = ports.pop(settings.get("INTER_BROKER_LISTENER_NAME", ""), None)
        brokers.append(
            [*ports.values(), inter_broker_port] if inter_broker_port else [*ports.values()]
        )
    return {
        "port": _choose_common_port(brokers, BROKER_PORT),
        "peer_port": _choose_common_port(controllers, CONTROLLER_PORT),
    }


def _choose_common_port(ports_by_node: Sequence[Sequence[int]], default: int) -> int:
    """Return a port that all nodes share, ignoring nodes without ports. ``default`` is both the
    first choice and the fallback."""
    nodes = [ports for ports in ports_by_node if ports]
    candidates = (default, *(port for ports in nodes for port in ports))
    return next((port for port in candidates if all(port in ports for ports in nodes)), default)
