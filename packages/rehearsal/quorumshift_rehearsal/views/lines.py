"""Selects the events that the live views show, and formats events and statistics as lines."""

from typing import TYPE_CHECKING

from quorumshift.states import STATES

if TYPE_CHECKING:
    from awsstage.core.world import Event
    from quorumshift_rehearsal.load import LoadSnapshot
    from quorumshift_rehearsal.players import PlayersSnapshot

EVENT_LABELS = {
    "stage": "rehearsal",
    "state": "state",
    "deployment": "deployment",
    "hook": "hook",
    "traffic": "traffic",
    "task": "task",
    "raft": "raft",
    "schedule": "schedule",
    "alarm": "alarm",
    "fault": "fault",
    "notification": "message",
    "warning": "WARNING",
    "error": "ERROR",
}
"""The label of each kind of event that is shown."""

HIDDEN_TASK_STATUSES = (
    "PROVISIONING",
    "PENDING",
    "RUNNING, UNKNOWN",
    "DEACTIVATING",
    "STOPPING",
    "DEPROVISIONING",
)
"""Intermediate task statuses that don't help someone who is watching a deployment."""


def format_event_line(event: Event) -> str | None:
    """Format an event as one line, or return ``None`` if it isn't shown."""
    if event.kind not in EVENT_LABELS or not _should_show(event):
        return None
    return f"{EVENT_LABELS[event.kind]:<11} {event.text}"


def format_load_stats(snapshot: LoadSnapshot) -> str:
    return f"{snapshot.total:,} requests, {snapshot.failed:,} failed, p99 {snapshot.p99_ms:.1f} ms"


def format_player_stats(snapshot: PlayersSnapshot) -> str:
    """Summarize the players' connections and reconnects. Blue is version 1, and green is version
    2."""
    blue, green = snapshot.versions.get("1", 0), snapshot.versions.get("2", 0)
    return (
        f"{snapshot.connected:,} of {snapshot.count:,} connected ({blue:,} blue, {green:,} green), "
        f"{snapshot.reconnects:,} reconnects, longest gap {snapshot.longest_gap_seconds:.2f} s"
    )


def _should_show(event: Event) -> bool:
    """Return ``False`` for duplicate and routine events, such as a new alarm's first ``OK``."""
    if event.kind == "state":
        state = STATES.get(event.data.get("state", ""))
        return (
            event.data.get("verb") == "entered"
            and state is not None
            and not state.is_hidden_in_reports
        )
    if event.kind == "notification":
        return not event.text.startswith("{")  # JSON is an AWS event that was already shown
    if event.kind == "traffic":
        return "port" not in event.data  # a listener's event repeats the deployment's
    if event.kind == "alarm":
        return (event.data.get("before"), event.data.get("state")) != ("INSUFFICIENT_DATA", "OK")
    if event.kind == "task":
        return not event.text.endswith(HIDDEN_TASK_STATUSES)
    return True
