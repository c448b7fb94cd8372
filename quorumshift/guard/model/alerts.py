"""Says what each message of the guard is about, and how urgent it is.

A new message needs its title in ``KINDS``, and its event in docs/reference/monitoring.md. A kind
with an ``all_clear`` is a *trouble*. The executor stores that it was reported, and a duty ends it
with the action ``Over``; see ``decisions.duties.all_clear``.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum


class Severity(StrEnum):
    """Who should read a message, and when."""

    CRITICAL = "critical"
    """Wake somebody up. Only a trouble is critical, so that each page is resolved."""
    WARNING = "warning"
    """It can wait for the morning."""
    INFO = "info"


@dataclass(frozen=True, slots=True)
class Kind:
    """The messages of one ``event``. Teams filter by that name, so it never changes."""

    event: str
    severity: Severity
    titles: tuple[str, ...]
    """How their subjects begin, after the guard's name."""
    all_clear: str = ""
    """The title of the message which says that the trouble is over."""
    causes: tuple[str, ...] = ()
    """How the causes begin that keep its messages from being repeated. The all-clear forgets them,
    so that a trouble which returns is reported again."""
    all_clear_if_observing: str = ""
    """The title for a guard that only observes, where ``all_clear`` would promise protection."""


@dataclass(frozen=True, slots=True)
class Trouble:
    """One that was reported, first at ``since``, and has had no all-clear."""

    event: str
    since: float
    has_paged: bool


@dataclass(frozen=True, slots=True)
class Logged:
    """The open troubles that were reported while the table was down."""

    troubles: tuple[Trouble, ...] = ()


NO_QUORUM = "the Raft cluster has lost its quorum"
NODES_FAIL = "nodes are unreachable or not ready"
WAITS_FOR_NODES = "waits for nodes that are unreachable or not ready"
OBSERVED = "observed a deployment"
OBSERVED_OUTAGE = f"{OBSERVED} that lost the quorum"
OBSERVED_RISK = f"{OBSERVED} that may have lost the quorum"
STILL_HELD = "still held"
_OF_BOOTSTRAP = ("all members are lost", "the bootstrap nodes are lost", "the bootstrap is overdue")

OUTAGE = Kind(
    "outage",
    Severity.CRITICAL,
    (NO_QUORUM, NODES_FAIL, WAITS_FOR_NODES, *_OF_BOOTSTRAP),
    all_clear="enough nodes are healthy again",
    causes=("lost-quorum-", "bootstrap-"),
)
FAILED_LATE = Kind(
    "failed-late",
    Severity.CRITICAL,
    ("a voter of the new version has failed", "a restarted voter has failed"),
    all_clear="no voter fails any more",
)
NOT_GUARDED = Kind(
    "not-guarded",
    Severity.CRITICAL,
    ("the quorum is not guarded",),
    all_clear="the guard works again",
    causes=("cannot-observe-",),
    all_clear_if_observing="the cluster is observed",
)
HELD = Kind("held", Severity.WARNING, ("held", STILL_HELD), all_clear="the hold has ended")
NODES_DUE = Kind(
    "nodes-due", Severity.WARNING, ("voters must be replaced",), all_clear="no voter is due"
)
NO_SNAPSHOT = Kind(
    "no-snapshot",
    Severity.WARNING,
    ("the daily snapshot has failed",),
    all_clear="no daily snapshot is missing",
)
UNHEALTHY = Kind(
    "unhealthy",
    Severity.CRITICAL,
    ("the Raft cluster is not healthy",),
    all_clear="the Raft cluster is healthy again",
)
UNLOCKED = Kind(
    "unlocked",
    Severity.WARNING,
    ("nodes are unlocked",),
    all_clear="the guard is back",
    all_clear_if_observing="the unlock has ended",
)
KINDS = (
    OUTAGE,
    UNHEALTHY,
    FAILED_LATE,
    NOT_GUARDED,
    HELD,
    NODES_DUE,
    NO_SNAPSHOT,
    UNLOCKED,
    Kind("approval", Severity.WARNING, ("waits for your approval",)),
    Kind("waits", Severity.WARNING, ("waits", "can spare no node")),
    Kind("rolling-back", Severity.WARNING, ("rolling back", "stopping")),
    Kind("rolled-back", Severity.WARNING, ("rolled back", "restored")),
    Kind("failed", Severity.WARNING, ("failed",)),
    Kind("deployed-in-part", Severity.WARNING, ("deployed in part",)),
    Kind("cleaned-up", Severity.WARNING, ("cleaned up",)),
    Kind("observed-outage", Severity.WARNING, (OBSERVED_OUTAGE, OBSERVED_RISK)),
    Kind("observed", Severity.INFO, (OBSERVED,)),
    Kind("started", Severity.INFO, ("started",)),
    Kind("delayed", Severity.INFO, ("paused", "takes long")),
    Kind("superseded", Severity.INFO, ("superseded", "replaced")),
    Kind("deployed", Severity.INFO, ("deployed",)),
)
OTHER = Kind("other", Severity.WARNING, ())
"""An execution of an older release may send a message that this one does not know."""


def classify(subject: str) -> tuple[Kind, bool]:
    """Return the kind of a message, and whether it is the all-clear. The longest title decides.
    It goes by the subject, because a running execution stores its last message only as text."""
    said = subject.partition(": ")[2]
    kinds = {
        title: kind
        for kind in KINDS
        for title in (*kind.titles, kind.all_clear, kind.all_clear_if_observing)
        if title
    }
    if title := max(filter(said.startswith, kinds), key=len, default=""):
        return kinds[title], title not in kinds[title].titles
    return OTHER, False


def after_report(troubles: tuple[Trouble, ...], new: Trouble) -> tuple[Trouble, ...]:
    """Return the open troubles after a message. One that has paged once stays marked so."""
    old = next((trouble for trouble in troubles if trouble.event == new.event), new)
    merged = Trouble(new.event, old.since, old.has_paged or new.has_paged)
    return (merged, *after_all_clear(troubles, new.event))


def after_all_clear(troubles: tuple[Trouble, ...], event: str) -> tuple[Trouble, ...]:
    """Return the open troubles without this one."""
    return tuple(trouble for trouble in troubles if trouble.event != event)
