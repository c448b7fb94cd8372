"""Remembers how automatic scaling was suspended before a rollout suspended all of it.

A tag on the scalable target holds the record, so that whoever finds scaling suspended can tell who
did it, and restore what was there before.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass

TAG = "quorumshift:suspended"
"""The key of that tag."""
SUSPENSIONS = (
    "DynamicScalingInSuspended",
    "DynamicScalingOutSuspended",
    "ScheduledScalingSuspended",
)
"""The three parts of ``SuspendedState`` in Application Auto Scaling."""
_LETTERS = dict(zip("ios", SUSPENSIONS, strict=True))


@dataclass(frozen=True, slots=True)
class Suspension:
    """``deployment``: the one that suspended scaling. ``before``: what was suspended before
    that."""

    deployment: str
    before: frozenset[str] = frozenset()

    def text(self) -> str:
        """The value of the tag: ``d-ABC123 before:is``, with a letter each for in, out and
        scheduled."""
        letters = "".join(letter for letter, name in _LETTERS.items() if name in self.before)
        return f"{self.deployment} before:{letters}"

    def after(self, now: frozenset[str]) -> frozenset[str]:
        """What stays suspended after the rollout: what was suspended before, unless somebody has
        resumed it meanwhile (``now``: what is suspended now)."""
        return self.before & now


def read_suspension(text: str | None) -> Suspension | None:
    """The record in the value of a tag, or ``None`` if it is not one of ours."""
    deployment, _, letters = (text or "").rpartition(" before:")
    if not deployment or not set(letters) <= set(_LETTERS):
        return None
    return Suspension(deployment, frozenset(_LETTERS[letter] for letter in letters))


def suspended(state: Mapping[str, object]) -> frozenset[str]:
    """The parts of a ``SuspendedState`` that are suspended. A part that is missing is not."""
    return frozenset(name for name in SUSPENSIONS if state.get(name))
