"""Formats the text output of ``history``."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from datetime import UTC, datetime

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.logged_action import LoggedAction
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import one_line, quote_argument
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.render.record import format_elapsed
from quorumshift.report.tables import lay_out_rows
from quorumshift.report.wrapping import measure_width, wrap_with_prefix

_HISTORY_HEADER = ("started", "outcome", "revision", "took", "started by", "execution")
_MAX_REQUEST_CHARACTERS = 24


def format_history_page(records: Sequence[ExecutionRecord], width: int = 0) -> str:
    """Format a table of executions, newest first, with any remarks below each row.

    Columns that don't fit in ``width`` continue on further lines. A width of 0 means no limit.
    """
    if not records:
        return "Nothing has been deployed yet. Start with: quorumshift deploy"
    width = width or sys.maxsize
    lines, *rows = lay_out_rows([_HISTORY_HEADER, *map(_format_history_row, records)], width)
    for row, record in zip(rows, records, strict=True):
        lines += row
        lines += [
            line
            for text in _list_history_remarks(record)
            for line in wrap_with_prefix("  ", text, width)
        ]
    return "\n".join(lines)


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
    timestamp = f"{datetime.fromtimestamp(action.at, UTC):%Y-%m-%d %H:%M:%S}"
    return (
        timestamp,
        *(one_line(text) or "-" for text in (action.action, action.node, action.by)),
        one_line(action.why),
    )


def _list_history_remarks(record: ExecutionRecord) -> list[str]:
    """List why an automatic node-maintenance execution started, and who stopped the execution and
    why, where those apply."""
    maintenance_reason = record.description if record.execution.startswith(f"{DUE}-") else ""
    return list(filter(None, (maintenance_reason, record.stop.describe() if record.stop else "")))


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


def _format_history_row(record: ExecutionRecord) -> tuple[str, ...]:
    return (
        record.started.replace("T", " ").removesuffix("Z"),
        record.result_name,
        arn_suffix(record.revision.new) if record.revision else _truncate_request(record.requested),
        format_elapsed(record.seconds),
        record.initiator or "-",
        record.execution,
    )


def _truncate_request(text: str) -> str:
    return (
        text if len(text) <= _MAX_REQUEST_CHARACTERS else f"{text[: _MAX_REQUEST_CHARACTERS - 1]}…"
    )
