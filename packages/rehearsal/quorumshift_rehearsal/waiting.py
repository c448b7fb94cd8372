"""Waiting for what an action has brought about, with an end."""

from __future__ import annotations

from collections.abc import Callable

from awsstage.core.limits import LoadAwareTimeout
from awsstage.core.world import World

POLL_SECONDS = 0.05
"""Real seconds between two polls."""


class NotSeen(RuntimeError):
    """What was waited for did not happen."""


def wait_for(
    world: World,
    holds: Callable[[], bool],
    what: str,
    seconds: float,
    left: Callable[[], str] = str,
) -> None:
    """Return when ``holds()`` does. Raises :class:`NotSeen` after a ``LoadAwareTimeout`` of
    ``seconds``, with what is ``left()`` to do, or when the rehearsal ends."""
    limit = LoadAwareTimeout(seconds)
    while not holds():
        if limit.is_over():
            why = f": {left()}" if left() else ""
            raise NotSeen(f"timed out after {seconds:.0f} s waiting for {what}{why}")
        if world.stopping.wait(POLL_SECONDS):
            raise NotSeen(f"the rehearsal stopped while waiting for {what}")
