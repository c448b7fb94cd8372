"""An outsider's eye on the Raft cluster, from a process of its own."""

from __future__ import annotations

from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift_rehearsal.observer.record import (
    LeaderAt,
    MemberSeen,
    ObserverResult,
    ObserverSnapshot,
    VotersAt,
)
from quorumshift_rehearsal.reporting import Reporter
from quorumshift_rehearsal.service.node import CLIENT_PORT

if TYPE_CHECKING:  # this package is also the child, which needs no AWS client
    from awsstage.core.world import World

__all__ = [
    "LeaderAt",
    "MemberSeen",
    "Observer",
    "ObserverResult",
    "ObserverSnapshot",
    "VotersAt",
]

_START_SECONDS = 20.0
_FINISH_SECONDS = 20.0


class Observer:
    """Watches the member of every task listed in the file ``instances``, which may not exist yet.
    With the stage's folder instead: of all services, and members may be listed by name.
    ``etcd``: whether they are etcd's, or answer ``GET /raft/status``, on ``port``.
    ``stock``: the name of the stock server that they are instead."""

    def __init__(
        self,
        world: World,
        instances: Path,
        port: int = CLIENT_PORT,
        *,
        etcd: bool = True,
        stock: str = "",
    ) -> None:
        self._child = Reporter(
            world,
            "quorumshift_rehearsal.observer",
            (
                f"--instances={instances}",
                f"--port={port}",
                f"--stock={stock}",
                *["--no-etcd"] * (not etcd),
            ),
            ObserverSnapshot,
            ObserverResult,
        )

    def start(self) -> None:
        """Returns once it watches, cluster or not. Raises ``ReporterFailed``."""
        self._child.start()
        self.snapshot()

    def snapshot(self) -> ObserverSnapshot:
        """What was seen last; at most half a second old, and not older than the last change.
        Raises ``ReporterFailed`` when the process died."""
        return self._child.wait_for(lambda _seen: True, "a progress report", _START_SECONDS)

    def latest(self) -> ObserverSnapshot | None:
        """For views; see :meth:`Reporter.latest`."""
        return self._child.latest()

    def finish(self) -> ObserverResult:
        """Stop, and return what was seen in all. Raises ``ReporterFailed``."""
        return self._child.finish(_FINISH_SECONDS)
