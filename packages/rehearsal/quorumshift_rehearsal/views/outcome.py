"""A rehearsal's result, as text and as JSON."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain import text as shown
from quorumshift.domain.serialization import to_json
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix, wrap_with_quoted_log
from quorumshift_rehearsal.counting.failures import Overwrites
from quorumshift_rehearsal.result import (
    INITIATOR,
    Between,
    GrpcClient,
    Hook,
    Leader,
    Outcome,
    PlayersFound,
    Quorum,
    Result,
    Writes,
)

KINDLY = {
    Outcome.DEPLOYED: "Deployed",
    Outcome.ROLLED_BACK: "Rolled back",
    Outcome.FAILED: "Failed",
    Outcome.SETTLED: "Settled",
}
"""How an outcome reads."""
COLUMNS, LINES = 80, 23
"""A standard terminal, without the line of the next prompt."""
_DISPENSABLE = ("hooks", "took", "bake", "leader", "hot keys", "etcdctl", "players", "initiator")
"""The rows that give way to a long cause, in this order. Losses have their own row."""
_TOO_BUSY_PERCENT = 80
_NOT_OBSERVED = "not measured (requires etcd or GET /raft/status)"


def as_json(result: Result) -> str:
    """The result as one JSON object."""
    return shown.as_json(to_json(result))


def as_text(result: Result, *, debug: bool = False) -> str:
    """The result as text that ends with the verdict, and fits a terminal of 80 by 24 unless its
    cause is very long. ``debug``: with every row, each hook's reason, and the states."""
    rows = {
        name: wrap_with_quoted_log(f"{name:<10}", text, min(get_page_width(), COLUMNS))
        for name, text in _rows(result)
        if text
    }
    for name in () if debug else _DISPENSABLE:
        if sum(map(len, rows.values())) > LINES:
            rows.pop(name, None)
    lines = [line for row in rows.values() for line in row]
    return "\n".join([*_details(result), *lines] if debug else lines)


def _rows(result: Result) -> list[tuple[str, str]]:
    requests = result.requests
    rate = f" ({result.rate}/s)" if result.rate else ""
    return [
        ("ran", result.program),
        ("initiator", result.initiator if result.initiator != INITIATOR else ""),
        ("took", f"{result.duration.seconds:.1f} s, with {result.api_calls:,} AWS API calls"),
        ("bake", str(result.bake or "")),
        ("logs", result.logs),
        ("report", result.report),
        ("hooks", _hooks(result.hooks)),
        (
            "requests",
            f"{requests.total:,} sent{rate}, {requests.failed:,} failed; median "
            f"{requests.p50_ms:.1f} ms, p99 {requests.p99_ms:.1f} ms",
        ),
        ("writes", _writes(result.writes)),
        ("hot keys", _overwrites(result.overwrites) if result.overwrites else ""),
        ("etcdctl", _grpc(result.grpc) if result.grpc else ""),
        ("players", players(result.players) if result.players else ""),
        ("quorum", _quorum(result.quorum)),
        ("leader", _leader(result.leader)),
        *(_between(result.between) if result.between else ()),
        ("fault", result.fault or ""),
        ("serving", f"version {result.version_served}"),
        ("machine", _too_busy(result)),
        ("cause", result.cause),
        ("LOST", "; ".join(result.losses)),
        ("outcome", KINDLY[result.outcome] + (", with LOSSES" if result.losses else "")),
    ]


def _hooks(hooks: Sequence[Hook]) -> str:
    failed = [f"{hook.name} failed" for hook in hooks if hook.verdict != "proceed"]
    return "; ".join([f"{len(hooks) - len(failed)} passed", *failed]) if hooks else ""


def _details(result: Result) -> list[str]:
    lines = []
    if result.states:
        lines += ["states", *wrap_with_prefix("  ", " → ".join(result.states)), ""]
    for hook in result.hooks:
        lines += wrap_with_prefix(f"{hook.name:<23}{hook.verdict:<9}", hook.reason)
    return [*lines, ""] if result.hooks else lines


def _writes(writes: Writes) -> str:
    if not writes.measured:
        return "not measured (the load generator only requests service.trial_path)"
    return (
        f"{writes.acknowledged:,} acknowledged, {writes.failed:,} failed, {lost(writes)} lost; "
        f"longest stall {writes.longest_stall_ms:.0f} ms"
    )


def _overwrites(seen: Overwrites) -> str:
    return (
        f"{seen.reads:,} reads after an overwrite, {seen.stale_reads:,} stale; "
        f"{seen.lost_updates:,} updates lost"
    )


def _grpc(seen: GrpcClient) -> str:
    return (
        f"{seen.acknowledged:,} gRPC writes acknowledged, {seen.failed:,} failed, {seen.lost:,} "
        f"lost; {seen.events_lost:,} watch events missed; lease "
        f"{'kept' if seen.lease_kept else 'EXPIRED'}"
    )


def _quorum(quorum: Quorum) -> str:
    if not quorum.measured:
        return _NOT_OBSERVED
    was_lost = quorum.lost_seconds or quorum.lost_at_end
    return f"lost for {without_quorum(quorum)}" if was_lost else "never lost"


def _leader(leader: Leader) -> str:
    if not leader.measured:
        return _NOT_OBSERVED
    return (
        f"{leader.changes} change{'' if leader.changes == 1 else 's'}; {leader.lost_seconds:.2f} "
        f"s without a leader (longest gap {leader.longest_gap_seconds:.2f} s)"
    )


def _too_busy(result: Result) -> str:
    """A hint for an end that no fault explains."""
    ended_well = result.outcome in (Outcome.DEPLOYED, Outcome.SETTLED)
    if ended_well or result.fault or result.busy_percent < _TOO_BUSY_PERCENT:
        return ""
    rate = max(1, result.rate // 4) if result.rate else 50
    less = f"--rate {rate}{' --players 30' if result.players else ''}"
    return (
        f"CPU usage was {result.busy_percent}%, which can make healthy nodes time out. Stop other "
        f"programs, or reduce the load, for example with {less}"
    )


def _between(found: Between) -> list[tuple[str, str]]:
    left, settled = found.vote_left_seconds, found.settled_seconds
    took = [
        f"last voter removal after {left:.1f} s" if left is not None else "",
        f"settled after {settled:.1f} s" if settled is not None else "",
    ]
    return [
        ("scenario", found.scenario),
        ("voters", f"{found.voters_before} before, {found.voters_after} after"),
        ("locks", f"{found.locks}"),
        ("timing", "; ".join(filter(None, took))),
    ]


def lost(writes: Writes) -> str:
    """How many acknowledged writes are lost, as far as somebody could be asked."""
    return _lost(writes.lost, writes.unreadable)


def players(found: PlayersFound) -> str:
    """What they went through, and what became of their commands."""
    told = found.reconnects - found.broken
    missing = _lost(found.commands_lost, found.commands_unreadable)
    return (
        f"{found.connected:,} connected; {told:,} reconnected gracefully, {found.broken:,} after "
        f"a dropped connection; longest gap {found.longest_gap_seconds:.2f} s; "
        f"{found.commands_acknowledged:,} commands acknowledged, {found.commands_refused:,} "
        f"rejected, {found.commands_unanswered:,} unanswered, {missing} lost"
    )


def without_quorum(quorum: Quorum) -> str:
    """How long there was none, and whether that has ended."""
    return f"{quorum.lost_seconds:.1f} s{', not regained' if quorum.lost_at_end else ''}"


def _lost(known: int, unreadable: int) -> str:
    if not unreadable:
        return f"{known:,}"
    return f"unknown (at least {known:,})" if known else "unknown"
