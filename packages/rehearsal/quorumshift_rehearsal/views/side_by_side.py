"""Formats the results of ``--baseline`` side by side, with one column for each run."""

from collections.abc import Callable, Mapping

from quorumshift.domain import text as shown
from quorumshift.domain.serialization import to_json
from quorumshift.report.wrapping import wrap_with_prefix
from quorumshift_rehearsal.deploying.modes import BASELINE
from quorumshift_rehearsal.result import PlayersFound, Result
from quorumshift_rehearsal.views.outcome import (
    COLUMNS,
    OUTCOME_LABELS,
    format_lost_writes,
    format_quorum_outage,
)

LABEL_WIDTH = 26
CELL_WIDTH = 24
ROWS: tuple[tuple[str, Callable[[Result], str]], ...] = (
    ("serving", lambda result: f"version {result.version_served}"),
    ("requests sent", lambda result: f"{result.requests.total:,}"),
    ("requests failed", lambda result: f"{result.requests.failed:,}"),
    ("p99 latency", lambda result: f"{result.requests.p99_ms:,.1f} ms"),
    ("writes acknowledged", lambda result: f"{result.writes.acknowledged:,}"),
    ("writes failed", lambda result: f"{result.writes.failed:,}"),
    ("acknowledged, then lost", lambda result: format_lost_writes(result.writes)),
    ("acknowledged, unreadable", lambda result: f"{result.writes.unreadable:,}"),
    ("longest write stall", lambda result: f"{result.writes.longest_stall_ms:,.0f} ms"),
    ("time without quorum", lambda result: format_quorum_outage(result.quorum)),
    ("time without a leader", lambda result: f"{result.leader.lost_seconds:.1f} s"),
)
"""Each row's label, and the function that formats its cells."""
PLAYER_ROWS: tuple[tuple[str, Callable[[PlayersFound], str]], ...] = (
    ("players connected", lambda players: f"{players.connected:,}"),
    ("connections dropped", lambda players: f"{players.broken:,}"),
    ("longest disconnection", lambda players: f"{players.longest_gap_seconds:.2f} s"),
    ("commands acknowledged", lambda players: f"{players.commands_acknowledged:,}"),
    ("commands unanswered", lambda players: f"{players.commands_unanswered:,}"),
)
"""The additional rows for a service that has players."""


def as_json(results: Mapping[str, Result]) -> str:
    """Format the results as one JSON object, keyed by the runs' names."""
    document = {name: to_json(result) for name, result in results.items()}
    return shown.as_json(document)


def as_text(results: Mapping[str, Result]) -> str:
    """Format the results as a table, followed by the causes and whether the cluster survived. Two
    results fit in 80 columns."""
    lines = []
    for name, result in results.items():
        lines += wrap_with_prefix(f"{name} ran ", result.program, COLUMNS)
    lines += [f"{name} logs: {result.logs}" for name, result in results.items()]
    lines += ["", _format_row("", results)]
    lines += [
        _format_row(name, [show(result) for result in results.values()]) for name, show in ROWS
    ]
    players = [result.players for result in results.values() if result.players]
    if len(players) == len(results):
        lines += [
            _format_row(name, [show(player_result) for player_result in players])
            for name, show in PLAYER_ROWS
        ]
    lines.append(
        _format_row("outcome", [OUTCOME_LABELS[result.outcome] for result in results.values()])
    )
    for name, result in results.items():
        lines += wrap_with_prefix(f"{name}: ", result.cause, COLUMNS)
        if result.quorum.lost_at_end:
            lines.append(f"{name}: the cluster never regained quorum, so all reads and writes fail")
        elif name == BASELINE.name and not (result.writes.lost or result.writes.unreadable):
            lost_seconds = result.quorum.lost_seconds
            summary = (
                f"regained quorum after {lost_seconds:.1f} s"
                if lost_seconds
                else "never lost quorum"
            )
            lines.append(f"{name}: the cluster survived and {summary}")
    return "\n".join(lines)


def _format_row(name: str, cells: Mapping[str, Result] | list[str]) -> str:
    """Format a table row. For the header, pass the results: their names become the cells."""
    return f"{name:<{LABEL_WIDTH}}{''.join(f'{cell:<{CELL_WIDTH}}' for cell in cells)}".rstrip()
