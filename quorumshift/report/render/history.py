"""Formats the text output of ``history``."""

import sys
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime
from typing import NamedTuple

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.request import FOLLOWS
from quorumshift.domain.snapshots.occasions import CompletedRestore
from quorumshift.domain.text import one_line, quote_argument
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.render.record import format_elapsed
from quorumshift.report.tables import lay_out_rows
from quorumshift.report.wrapping import measure_width, wrap_with_prefix

_HISTORY_HEADER = ("started", "outcome", "revision", "took", "started by", "execution")
_MAX_REQUEST_CHARACTERS = 24


class _Entry(NamedTuple):
    cells: tuple[str, ...]
    remarks: tuple[str, ...]


def format_history_page(
    records: Sequence[ExecutionRecord], width: int = 0, restores: Sequence[CompletedRestore] = ()
) -> str:
    """Format a table of executions and restores, newest first, with any remarks below each row.

    Columns that don't fit in ``width`` continue on further lines. A width of 0 means no limit.
    """
    entries = [*map(_describe_execution, records), *map(_describe_restore, restores)]
    if not entries:
        return "Nothing has been deployed yet. Start with: quorumshift deploy"
    entries.sort(key=lambda entry: entry.cells[0], reverse=True)
    width = width or sys.maxsize
    lines, *rows = lay_out_rows([_HISTORY_HEADER, *(entry.cells for entry in entries)], width)
    for row, entry in zip(rows, entries, strict=True):
        lines += row
        for text in filter(None, entry.remarks):
            lines += wrap_with_prefix("  ", text, width)
    return "\n".join(lines)


def _describe_execution(record: ExecutionRecord) -> _Entry:
    cells = (
        record.started.replace("T", " ").removesuffix("Z"),
        record.result_name,
        arn_suffix(record.revision.new) if record.revision else _truncate_request(record.requested),
        format_elapsed(record.seconds),
        record.initiator or "-",
        record.execution,
    )
    # The guard gives the same description to every deployment that it follows.
    description = "" if record.requested == FOLLOWS else record.description
    return _Entry(cells, (description, record.stop.describe() if record.stop else ""))


def _describe_restore(restore: CompletedRestore) -> _Entry:
    cells = (_format_time(restore.at), "Snapshot restored", "-", "-", "-", "-")
    return _Entry(
        cells, (f"from {restore.snapshot.location}, saved at {restore.snapshot.saved_at}",)
    )


def format_actions_page(actions: Sequence[LoggedAction], width: int = 0) -> str:
    """Format a table of the guard's actions, newest first, with the error below each failed one.

    A reason that's too long for even a line of its own is wrapped. A ``width`` of 0 means no limit.
    """
    if not actions:
        return "The guard has not logged any actions yet."
    width = width or sys.maxsize
    header = ("time (UTC)", "action", "node", "by", "why")
    lines, *rows = lay_out_rows([header, *map(_format_action_row, actions)], width)
    for row_lines, action in zip(rows, actions, strict=True):
        *leading_lines, last_line = row_lines
        lines += leading_lines
        if measure_width(last_line) > width:
            lines += wrap_with_prefix("  ", action.why, width)
        elif last_line:
            lines.append(last_line)
        if action.result != "ok":
            lines += wrap_with_prefix("  ", f"FAILED: {action.detail}".rstrip(": "), width)
    return "\n".join(lines)


def _format_action_row(action: LoggedAction) -> tuple[str, ...]:
    return (
        _format_time(action.at),
        *(one_line(text) or "-" for text in (action.action, action.node, action.by)),
        one_line(action.why),
    )


def _format_time(at: float) -> str:
    return f"{datetime.fromtimestamp(at, UTC):%Y-%m-%d %H:%M:%S}"


def describe_previous_rollback(records: Iterable[ExecutionRecord], image: str) -> str:
    """Return a warning if the latest deployment of ``image`` was rolled back, or an empty string.

    ``records`` must be newest first. Being superseded by another deployment doesn't count.
    """
    last = next((one for one in records if one.revision and one.revision.image == image), None)
    if last is None or last.ending is not ExecutionResult.ROLLED_BACK or last.is_superseded:
        return ""
    minute = last.started.replace("T", " ")[:16]
    error_note = f" ({last.error})" if last.error else ""
    return (
        f"this image was rolled back when it was deployed on {minute} UTC{error_note}; "
        f"`quorumshift report {quote_argument(last.execution)}` shows what happened"
    )


def _truncate_request(text: str) -> str:
    return (
        text if len(text) <= _MAX_REQUEST_CHARACTERS else f"{text[: _MAX_REQUEST_CHARACTERS - 1]}…"
    )
