"""The input to each server kind's ``restore`` module, which only ``recover`` loads.

Such a module defines ``steps(target)``, which lists how an operator restores ``SNAPSHOT_FILE``.
"""

from collections.abc import Mapping
from typing import Any, NamedTuple

from quorumshift.domain.recovery.quorum_recovery import ManualStep

SNAPSHOT_FILE = "snapshot.db"


class RestoreTarget(NamedTuple):
    """The cluster to restore."""

    containers: Mapping[str, Mapping[str, Any]]
    """Each static node's service → its server's container definition. Empty with managed
    membership."""
    stop: ManualStep
    """The step that stops all static nodes."""
    start: ManualStep
    """The step that starts all static nodes."""
    stamp: str
    """Makes the names of new folders unique."""
    now: float
    """When the steps are printed, in epoch seconds."""
    print_secret: str = ""
    """A shell command that prints the JSON for ``quorumshift raft --secret-file``."""
    node_arguments: str = ""
    """The arguments with which ``quorumshift raft`` reaches the node at ``$NODE_IP``."""
