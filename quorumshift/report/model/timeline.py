"""What happened during an execution, in order."""

from dataclasses import dataclass, field
from typing import Any

from quorumshift.states import STATES


@dataclass(frozen=True, slots=True)
class TimelineEntry:
    """One line of an execution's timeline.

    ``at``: epoch seconds.
    ``kind``: ``state``, ``request``, ``build``, ``revision``, ``raft``, ``deployment``, ``stage``,
    ``traffic``, ``hook``, ``alarm``, ``task``, ``votes``, ``error``, ``stop``, ``rollback``,
    ``metrics``, ``outcome``, ``redrive`` or ``end``; in a rolling deployment also ``step``,
    ``check``, ``phase`` and ``waits``.
    ``text``: one line.
    ``data``: the same as JSON values.
    ``chapter``: the part of the deployment that it belongs to, such as ``Deployment: Install``.
    """

    at: float
    kind: str
    text: str
    data: dict[str, Any] = field(default_factory=dict)
    chapter: str = ""

    @property
    def label(self) -> str:
        return "ERROR" if self.kind == "error" else self.kind

    @property
    def is_failure(self) -> bool:
        """Whether it reports an error, or a failed hook or check."""
        failed = self.kind in ("hook", "check") and not self.data.get("passed")
        return self.kind == "error" or failed

    @property
    def is_notable(self) -> bool:
        """Whether screens list it. They omit quiet states, and the end, which the record shows."""
        return self.kind != "end" and not (self.kind == "state" and is_quiet_state(self.text))


@dataclass(frozen=True, slots=True)
class Visit:
    """One period that the execution spent in a state.

    ``entered``, ``left``: epoch seconds. ``left`` is ``None`` if the execution is still there.
    ``failures``: how many attempts have failed.
    """

    state: str
    entered: float
    left: float | None = None
    failures: int = 0


def is_quiet_state(state: str) -> bool:
    """Whether screens omit this state, as they do waits and branches. Unknown states, from another
    release, are shown."""
    return state in STATES and STATES[state].is_hidden_in_reports
