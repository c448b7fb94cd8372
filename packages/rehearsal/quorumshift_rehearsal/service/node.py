"""Reads a sample task's settings from the launcher's and the image's environment variables."""

import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # the command's help reads this module
    from quorumshift.launcher.task import Task

HTTP_PORT = 8080
CLIENT_PORT = 2379
PEER_PORT = 2380
RECOVERY_PORT = 2381
"""The default port for bootstrap and recovery requests."""
RELAYED_PEER_PORT = 2390
"""etcd's peer port when a relay, which simulates network faults, listens on ``PEER_PORT``."""
NETWORK_VARIABLE = "QUORUMSHIFT_IMAGE_NETWORK"
"""Names the folder from which a relay reads the network faults to simulate (``peer_files.py``)."""
LAST_SECONDS_VARIABLE = "QUORUMSHIFT_IMAGE_LAST_SECONDS"
"""Sets how long a voter keeps running after SIGTERM, in real seconds."""
BEHAVIOURS = (
    "normal",
    "exit",
    "unhealthy",
    "slow",
    "failing",
    "self-join",
    "relayed",
    "slow-learner",
)

LEGACY, EXTENDED = CONTRACTS = ("legacy", "extended")
"""The versions of SnakeTron's gRPC API: the original, and the one with additional calls."""


class InvalidNode(Exception):
    """The task's environment cannot be used; the message names the variable and the fix."""


@dataclass(frozen=True, slots=True)
class Node:
    """This task's settings.

    ``last_seconds``: how long the task waits after SIGTERM to be removed from the cluster.
    ``network``: the folder that describes the simulated network faults.
    """

    task: Task
    version: str
    behaviour: str
    last_seconds: float = 0.0
    network: Path = Path()

    @property
    def address(self) -> str:
        """The task's IP address."""
        return self.task.address

    @property
    def relayed(self) -> bool:
        """Whether peers reach this node's etcd through a relay that simulates network faults."""
        return self.behaviour in ("relayed", "slow-learner")

    @property
    def slow_learner(self) -> bool:
        """Whether traffic from peers is throttled so much that this node never catches up."""
        return self.behaviour == "slow-learner"


def read_node(environment: Mapping[str, str] = os.environ) -> Node:
    """Read the task's environment. Raises :class:`InvalidNode`."""
    from quorumshift.launcher.task import LaunchError, read_task

    behaviour = environment.get("QUORUMSHIFT_IMAGE_BEHAVIOUR") or "normal"
    if behaviour not in BEHAVIOURS:
        raise InvalidNode(
            f"QUORUMSHIFT_IMAGE_BEHAVIOUR is {behaviour!r}; allowed: {', '.join(BEHAVIOURS)}"
        )
    version = require_variable(environment, "QUORUMSHIFT_IMAGE_VERSION")
    last_seconds = _read_last_seconds(environment)
    network = Path(environment.get(NETWORK_VARIABLE, ""))
    try:
        return Node(read_task(environment), version, behaviour, last_seconds, network)
    except LaunchError as error:
        raise InvalidNode(str(error)) from None


def require_variable(environment: Mapping[str, str], name: str) -> str:
    """Return an environment variable. Raises :class:`InvalidNode` if it's missing or empty."""
    if not environment.get(name):
        raise InvalidNode(f"environment variable {name} is missing: the task cannot start")
    return environment[name]


def _read_last_seconds(environment: Mapping[str, str]) -> float:
    text = environment.get(LAST_SECONDS_VARIABLE) or "0"
    try:
        return float(text)
    except ValueError:
        raise InvalidNode(
            f"{LAST_SECONDS_VARIABLE} is {text!r}; set it to a number of seconds"
        ) from None
