"""Measures the cluster's quorum and leadership from outside, in a separate process."""

from pathlib import Path
from typing import TYPE_CHECKING

from quorumshift_rehearsal.observer.record import (
    LeaderAt,
    ObservedMember,
    ObserverResult,
    ObserverSnapshot,
    VotersAt,
)
from quorumshift_rehearsal.reporting import Reporter
from quorumshift_rehearsal.service.node import CLIENT_PORT

if TYPE_CHECKING:  # the child process imports this package too, and needs no AWS client
    from awsstage.core.world import World

__all__ = [
    "LeaderAt",
    "ObservedMember",
    "Observer",
    "ObserverResult",
    "ObserverSnapshot",
    "VotersAt",
]

_START_SECONDS = 20.0
_FINISH_SECONDS = 20.0


class Observer:
    """Controls the child process that polls every task's cluster member.

    ``instances``: the file that lists a service's tasks, which may not exist yet. Pass the
    simulator's folder instead to cover all services, and to resolve members that are listed by DNS
    name.
    ``etcd``: whether to use etcd's API on ``port``, instead of ``GET /raft/status``.
    ``stock``: the name of a server in the ``stock`` package, to use that server's API instead.
    """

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
                f"--folder={world.directory}",
                f"--stock={stock}",
                *([] if etcd else ["--no-etcd"]),
            ),
            ObserverSnapshot,
            ObserverResult,
        )

    def start(self) -> None:
        """Start the process and wait for its first report, even if there's no cluster yet. Raises
        ``ReporterFailed``."""
        self._child.start()
        self.snapshot()

    def snapshot(self) -> ObserverSnapshot:
        """Return the latest snapshot. The process sends one after each change, and every half
        second. Raises ``ReporterFailed`` if it has died."""
        return self._child.wait_for(lambda _snapshot: True, "a progress report", _START_SECONDS)

    def latest(self) -> ObserverSnapshot | None:
        """Return the latest snapshot, if any, without waiting or raising. Views use this."""
        return self._child.latest()

    def finish(self) -> ObserverResult:
        """Stop the process, and return the totals for the whole run. Raises ``ReporterFailed``."""
        return self._child.finish(_FINISH_SECONDS)
