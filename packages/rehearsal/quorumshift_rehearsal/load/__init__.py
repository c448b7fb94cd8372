"""Runs the load generator in a child process, and collects its statistics."""

from typing import TYPE_CHECKING

from awsstage.core.limits import LoadAwareTimeout
from quorumshift_rehearsal.counting.failures import Failure
from quorumshift_rehearsal.counting.read_back import collect_final_result
from quorumshift_rehearsal.load.tally import LoadResult, LoadSnapshot, Second
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed

if TYPE_CHECKING:  # this package is also the child, which needs no AWS client
    from awsstage.core.world import World

__all__ = ["Failure", "Load", "LoadResult", "LoadSnapshot", "Second"]

_START_SECONDS = 120.0
"""The timeout for the child's first report. An unresponsive service is detected sooner."""
_FIRST_ANSWER_SECONDS = 1.0


class Load:
    """Sends ``rate`` requests per second to ``url`` (``scheme://host:port``).

    ``writes`` is the percentage of writes. The other requests read earlier writes back. Extra
    keyword arguments become command-line options of the child process.
    """

    def __init__(
        self, world: World, url: str, rate: int, writes: int = 50, **service: object
    ) -> None:
        self._url = url
        self._write = service.get("write")
        self._child = Reporter(
            world,
            "quorumshift_rehearsal.load",
            (
                "--url",
                url,
                "--rate",
                str(rate),
                "--writes",
                str(writes),
                f"--folder={world.directory}",
                *(f"--{name}={value}" for name, value in service.items()),
            ),
            LoadSnapshot,
            LoadResult,
        )

    def start(self) -> None:
        """Start the process, and wait for a successful request. Raises ``ReporterFailed``."""
        self._child.start()
        self.snapshot()
        grace_period = LoadAwareTimeout(_FIRST_ANSWER_SECONDS)
        snapshot = self._child.wait_for(
            lambda snapshot: (
                snapshot.total > snapshot.failed or (snapshot.failed > 0 and grace_period.is_over())
            ),
            "a successful request",
            _START_SECONDS,
        )
        if snapshot.total == snapshot.failed:
            advice = f", and that it accepts rehearsal.write ({self._write})" if self._write else ""
            raise ReporterFailed(
                f"no request to {self._url} succeeded within {snapshot.at:.1f} s "
                f"({snapshot.last_error or 'all are still pending'}); check that the service is "
                f"running{advice}"
            )

    def snapshot(self) -> LoadSnapshot:
        """Return the counts, at most half a second old. Raises ``ReporterFailed`` if the child
        died."""
        return self._child.wait_for(lambda _snapshot: True, "a progress report", _START_SECONDS)

    def latest(self) -> LoadSnapshot | None:
        """Return the last snapshot, if any. This never waits or raises, so views can call it."""
        return self._child.latest()

    def finish(self, *, quorum: bool = True, snapshot_gap: tuple[float, ...] = ()) -> LoadResult:
        """Stop the load, read every acknowledged write back, and return the counts.

        After a restore, pass the epoch times at which the snapshot and the restore began as
        ``snapshot_gap``. The result then also counts the writes that had to survive.

        Raises ``ReporterFailed`` if the process died, or if writes are unreadable even though the
        cluster has a ``quorum``.
        """
        times = map(str, snapshot_gap)
        return collect_final_result(
            self._child, self._url, "writes", "the load generator's", *times, quorum=quorum
        )
