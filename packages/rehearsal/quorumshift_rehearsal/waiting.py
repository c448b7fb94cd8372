"""Waits for a condition in a rehearsal, with a timeout."""

from collections.abc import Callable

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World

POLL_SECONDS = 0.05
"""Real seconds between two polls."""


class NotSeen(RuntimeError):
    """An expected event didn't happen."""


def wait_for(
    world: World,
    condition: Callable[[], bool],
    description: str,
    seconds: float,
    explain_wait: Callable[[], str] = str,
) -> None:
    """Poll until ``condition()`` is true.

    Raises :class:`NotSeen` if the rehearsal stops, or after ``seconds``, which is extended on a
    busy machine. The message includes ``description``, and after a timeout, the result of
    ``explain_wait()``.
    """
    timeout = LoadAwareTimeout(seconds)
    while not condition():
        if timeout.is_over():
            detail = f": {explain_wait()}" if explain_wait() else ""
            raise NotSeen(f"timed out after {seconds:.0f} s waiting for {description}{detail}")
        if world.stopping.wait(POLL_SECONDS):
            raise NotSeen(f"the rehearsal stopped while waiting for {description}")
