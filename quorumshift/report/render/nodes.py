"""Formats the node table, and the notes about locks below it."""

import re
from collections.abc import Collection, Sequence
from dataclasses import replace
from datetime import UTC, datetime

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift.domain.text import comma_list, one_line
from quorumshift.report.model.nodes import NodeRow, apply_stable_names
from quorumshift.report.tables import format_table
from quorumshift.report.wrapping import DEFAULT_WIDTH

_HEADER = ("node", "address", "zone", "revision", "raft", "task", "waits for")
_ABBREVIATIONS = (
    ("task", r"\d{4}-"),
    ("zone", r"^[a-z-]+-(?=\d)"),
    ("revision", r"^.*(?=:)"),
    ("task", r" until .*"),
)
"""The (column, pattern) pairs to delete, in order, until the table fits: the year, the region, the
task definition family, and the lock's expiry."""


def _merge_duplicate_rows(rows: Sequence[NodeRow]) -> list[NodeRow]:
    """Apply stable names, and return one row for each node.

    With static membership, an unresponsive node is observed twice, as a task and as a member. Keep
    the task's row, and mark it unreachable.
    """
    rows = apply_stable_names(rows)
    duplicate_names = {row.name for row in rows if row.task} & {
        row.name for row in rows if not row.task
    }
    return [
        replace(row, readiness="unreachable") if row.name in duplicate_names else row
        for row in rows
        if row.task or row.name not in duplicate_names
    ]


def format_node_table(
    rows: Sequence[NodeRow], assumed: Collection[str] = (), width: int = DEFAULT_WIDTH
) -> list[str]:
    """Format the node table. ``assumed`` holds the addresses of tasks that don't exist yet.

    Cells are abbreviated until every row fits on one line of ``width``. Names never are, because
    commands take them as arguments, so a row that's still too long continues on another line.
    """
    lines = [
        _HEADER,
        *(_format_cells(row, row.address in assumed) for row in _merge_duplicate_rows(rows)),
    ]
    optional = {
        "revision": (row.revision for row in rows),
        "waits for": (row.waits_for for row in rows),
    }
    columns = [name for name in _HEADER if name not in optional or any(optional[name])]
    cells = [{name: one_line(line[_HEADER.index(name)]) for name in columns} for line in lines]
    for column, pattern in _ABBREVIATIONS:
        if column in columns and len(format_table(cells, columns, width)) > len(cells):
            cells = [line | {column: re.sub(pattern, "", line[column])} for line in cells]
    return format_table(cells, columns, width)


def describe_unusual_locks(rows: Sequence[NodeRow]) -> list[str]:
    """Report which voters are unlocked and why, and which tasks someone else protected."""
    rows = _merge_duplicate_rows(rows)
    names_by_reason: dict[str, list[str]] = {}
    for row in rows:
        if row.why_unlocked:
            names_by_reason.setdefault(row.why_unlocked, []).append(row.name)
    sentences = [
        f"{_join_with_verb(names)} not locked: {reason}."
        for reason, names in names_by_reason.items()
    ]
    externally_protected = [
        row.name for row in rows if row.locked_until is not None and not row.ours
    ]
    if externally_protected:
        subject = _join_with_verb(externally_protected)
        sentences.append(f"{subject} under scale-in protection that quorumshift did not set.")
    return sentences


def _join_with_verb(names: Sequence[str]) -> str:
    return f"{comma_list(names)} {'is' if len(names) == 1 else 'are'}"


def _format_cells(row: NodeRow, assumed: bool) -> tuple[str, ...]:
    """Format a node's cells in the order of ``_HEADER``."""
    role = "-" if row.standing is RaftRole.NON_MEMBER else row.standing.value
    role = row.readiness or role
    return (
        row.name,
        row.address,
        row.zone or "-",
        row.revision or "-",
        "leader" if row.leads else role,
        "assumed" if assumed else _describe_task_state(row),
        row.waits_for or "-",
    )


def _describe_task_state(row: NodeRow) -> str:
    if row.stopping:
        return "stopping"
    if row.task is None:
        return "stopped"
    if row.locked_until is not None:
        until = datetime.fromtimestamp(row.locked_until, UTC)
        return f"locked until {until:%Y-%m-%d %H:%M}Z"
    return "running" if row.ready else "not ready"
