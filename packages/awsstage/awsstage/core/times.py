"""Normalizes the timestamps in API requests."""

from datetime import UTC, datetime
from typing import Any


def to_aware_datetime(time: Any) -> datetime | None:
    """Convert Unix time or a ``datetime`` from moto to a ``datetime`` with a time zone, by default
    UTC."""
    if time is None:
        return None
    if not isinstance(time, datetime):
        return datetime.fromtimestamp(float(time), UTC)
    return time if time.tzinfo else time.replace(tzinfo=UTC)
