"""The load on the service, from a process of its own."""

from __future__ import annotations

from typing import TYPE_CHECKING

from awsstage.core.limits import LoadAwareTimeout
from quorumshift_rehearsal.counting.failures import Failure
from quorumshift_rehearsal.counting.read_back import final_count
from quorumshift_rehearsal.load.tally import LoadResult, LoadSnapshot, Second
from quorumshift_rehearsal.reporting import Reporter, ReporterFailed

if TYPE_CHECKING:  # this package is also the child, which needs no AWS client
    from awsstage.core.world import World

__all__ = ["Failure", "Load", "LoadResult", "LoadSnapshot", "Second"]

_START_SECONDS = 120.0
"""For its process to report at all. A service that does not answer is noticed sooner."""
_FIRST_ANSWER_SECONDS = 1.0


class Load:
    """A steady rate of requests a second to ``url`` (``http://host:port``); ``writes``: percent
    of them that write, the others read back what was written. ``service``: more options of
    its process."""

    def __init__(
        self, world: World, url: str, rate: int, writes: int = 50, **service: object
    ) -> None:
        self._url = url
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
                *(f"--{name}={value}" for name, value in service.items()),
            ),
            LoadSnapshot,
            LoadResult,
        )

    def start(self) -> None:
        """Returns once a request has been answered well. Raises ``ReporterFailed``."""
        self._child.start()
        self.snapshot()
        first_answer = LoadAwareTimeout(_FIRST_ANSWER_SECONDS)
        seen = self._child.wait_for(
            lambda seen: seen.total > seen.failed or (seen.failed > 0 and first_answer.is_over()),
            "a successful request",
            _START_SECONDS,
        )
        if seen.total == seen.failed:
            raise ReporterFailed(
                f"no request to {self._url} succeeded within {seen.at:.1f} s "
                f"({seen.last_error or 'all are still pending'}); check that the service is "
                "running"
            )

    def snapshot(self) -> LoadSnapshot:
        """What was counted so far; at most half a second old. Raises ``ReporterFailed`` when the
        process died."""
        return self._child.wait_for(lambda _seen: True, "a progress report", _START_SECONDS)

    def latest(self) -> LoadSnapshot | None:
        """For views; see :meth:`Reporter.latest`."""
        return self._child.latest()

    def finish(self, *, quorum: bool = True) -> LoadResult:
        """Stop, read every acknowledged write back, and return the counts.

        Without a ``quorum`` that could answer, what cannot be read is counted as unreadable. With
        one it raises ``ReporterFailed``, as it does when the process died.
        """
        return final_count(self._child, self._url, "writes", "the load generator's", quorum=quorum)
