"""Identifies what a notification is about, independently of its wording."""

from dataclasses import dataclass
from enum import StrEnum


class Event(StrEnum):
    """The ``event`` attribute of an SNS message. Subscribers filter on these values, so they
    never change. docs/guides/monitoring.md describes each one."""

    OUTAGE = "outage"
    UNHEALTHY = "unhealthy"
    FAILED_LATE = "failed-late"
    NOT_GUARDED = "not-guarded"
    HELD = "held"
    NODES_DUE = "nodes-due"
    NO_SNAPSHOT = "no-snapshot"
    AT_RISK = "at-risk"
    UNLOCKED = "unlocked"
    APPROVAL = "approval"
    WAITS = "waits"
    ROLLING_BACK = "rolling-back"
    ROLLED_BACK = "rolled-back"
    FAILED = "failed"
    DEPLOYED_IN_PART = "deployed-in-part"
    CLEANED_UP = "cleaned-up"
    OBSERVED_OUTAGE = "observed-outage"
    OBSERVED = "observed"
    STARTED = "started"
    DELAYED = "delayed"
    SUPERSEDED = "superseded"
    DEPLOYED = "deployed"
    OTHER = "other"
    # Only blue/green sends these.
    MISROUTED = "misrouted"
    UNFINISHED = "unfinished"


@dataclass(frozen=True, slots=True)
class Headline:
    """A notification's event, and the words that describe it in the subject."""

    event: Event
    title: str
    resolved: bool = False
    """The notification resolves an earlier alert with the same event."""
