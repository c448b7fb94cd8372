"""What a server kind's module ``restore`` gets and returns. Only ``recover`` loads these modules.

Each has ``steps(target)``, which lists how an operator restores the file ``FILE``.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from quorumshift.domain.recovery.quorum_recovery import ManualStep

FILE = "snapshot.db"


class Target(NamedTuple):
    """The cluster to restore."""

    containers: Mapping[str, Mapping[str, Any]]
    """The service of each static node → its server's container definition. Empty: the members are
    managed."""
    stop: ManualStep
    start: ManualStep
    """These two stop and start all static nodes."""
    stamp: str
    """Makes the names of new folders unique."""
