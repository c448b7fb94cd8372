"""The last deployments as a table."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from quorumshift.domain.messages.ending import Ending
from quorumshift.domain.messages.findings import short, stop_request
from quorumshift.domain.shown import one_line
from quorumshift.report.chronicle import HEADS, clock, what

_HEAD = ("started", "outcome", "revision", "took", "asked by", "execution")
_LONGEST = 24


def as_text(records: Sequence[Mapping[str, Any]]) -> str:
    """One row for each execution, the newest first, and below it who stopped it and why."""
    if not records:
        return "Nothing has been deployed yet. Start with: quorumshift deploy"
    rows = [_HEAD, *(tuple(map(one_line, _row(record))) for record in records)]
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = []
    for row, stop in zip(rows, (None, *map(stop_request, records)), strict=True):
        cells = (f"{cell:<{width}}" for cell, width in zip(row, widths, strict=True))
        lines += ["  ".join(cells).rstrip(), *([one_line(f"  {stop.text()}")] if stop else [])]
    return "\n".join(lines)


def last_rollback(records: Iterable[Mapping[str, Any]], image: str) -> str:
    """Says so if the newest of them that deployed this image was rolled back; else empty."""
    last = next((one for one in records if (one["revision"] or {}).get("image") == image), None)
    if last is None or last["ending"] != Ending.ROLLED_BACK:
        return ""
    why = f" ({last['error']})" if last["error"] else ""
    return (
        f"this image was rolled back when it was deployed on {_minute(last)} UTC{why}; "
        f"`quorumshift report {last['execution']}` shows what happened"
    )


def _minute(record: Mapping[str, Any]) -> str:
    return str(record["started"]).replace("T", " ")[:16]


def _row(record: Mapping[str, Any]) -> tuple[str, ...]:
    revision = record["revision"] or {}
    to = short(revision.get("to")) or _cut(what(record["request"]))
    return (
        str(record["started"]).replace("T", " ").removesuffix("Z"),
        HEADS[Ending(record["ending"])],
        to,
        clock(float(record["seconds"])),
        _cut(str(record["request"].get("initiator") or "-")),
        str(record["execution"]),
    )


def _cut(text: str) -> str:
    return text if len(text) <= _LONGEST else f"{text[: _LONGEST - 1]}…"
