"""Formats a rehearsal's result as text or JSON."""

from collections.abc import Sequence

from quorumshift.domain import text as shown
from quorumshift.domain.serialization import to_json
from quorumshift.report.wrapping import get_page_width, wrap_with_prefix, wrap_with_quoted_log
from quorumshift_rehearsal.counting.failures import Failure, Overwrites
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

OUTCOME_LABELS = {
    Outcome.DEPLOYED: "Deployed",
    Outcome.ROLLED_BACK: "Rolled back",
    Outcome.FAILED: "Failed",
    Outcome.SETTLED: "Settled",
}
COLUMNS, LINES = 80, 23
"""A standard terminal, without the line of the next prompt."""
_OPTIONAL_ROWS = (
    "hooks",
    "took",
    "bake",
    "leader",
    "hot keys",
    "etcdctl",
    "players",
    "initiator",
    "errors",
)
"""The rows to drop, in this order, if the text is too long. Losses have their own row, which
stays."""
_TOO_BUSY_PERCENT = 80
_NOT_OBSERVED = "not measured (requires etcd or GET /raft/status)"


def as_json(result: Result) -> str:
    return shown.as_json(to_json(result))


def as_text(result: Result, *, debug: bool = False) -> str:
    """Format the result as rows that end with the outcome. They fit an 80 by 24 terminal unless the
    cause is very long. With ``debug``, keep every row, and add the states and each hook's reason.
    """
    rows = {
        name: wrap_with_quoted_log(f"{name:<10}", text, min(get_page_width(), COLUMNS))
        for name, text in _build_rows(result)
        if text
    }
    for name in () if debug else _OPTIONAL_ROWS:
        if sum(map(len, rows.values())) > LINES:
            rows.pop(name, None)
    lines = [line for row in rows.values() for line in row]
    return "\n".join([*_format_debug_details(result), *lines] if debug else lines)


def _build_rows(result: Result) -> list[tuple[str, str]]:
    """Return each row's label and text. The text is empty if the row doesn't apply."""
    requests = result.requests
    rate = f" ({result.rate}/s)" if result.rate else ""
    return [
        ("ran", result.program),
        ("left out", result.left_out),
        ("initiator", result.initiator if result.initiator != INITIATOR else ""),
        ("took", f"{result.duration.seconds:.1f} s, with {result.api_calls:,} AWS API calls"),
        ("bake", str(result.bake or "")),
        ("logs", result.logs),
        ("report", result.report),
        ("hooks", _format_hooks(result.hooks)),
        (
            "requests",
            f"{requests.total:,} sent{rate}, {requests.failed:,} failed; median "
            f"{requests.p50_ms:.1f} ms, p99 {requests.p99_ms:.1f} ms",
        ),
        ("sent", _format_sent(requests.sent)),
        ("errors", _format_errors(requests.errors)),
        ("writes", _format_writes(result.writes)),
        ("restore", _format_restore(result)),
        ("hot keys", _format_overwrites(result.overwrites) if result.overwrites else ""),
        ("etcdctl", _format_grpc(result.grpc) if result.grpc else ""),
        ("players", format_players(result.players) if result.players else ""),
        ("quorum", _format_quorum(result.quorum)),
        ("leader", _format_leader(result.leader)),
        *(_build_scenario_rows(result.between) if result.between else ()),
        ("fault", result.fault or ""),
        ("serving", f"version {result.version_served}"),
        ("machine", _explain_overload(result)),
        ("cause", result.cause),
        ("LOST", "; ".join(result.losses)),
        ("outcome", OUTCOME_LABELS[result.outcome] + (", with LOSSES" if result.losses else "")),
    ]


def _format_hooks(hooks: Sequence[Hook]) -> str:
    failed = [f"{hook.name} failed" for hook in hooks if hook.verdict != "proceed"]
    return "; ".join([f"{len(hooks) - len(failed)} passed", *failed]) if hooks else ""


def _format_debug_details(result: Result) -> list[str]:
    lines = []
    if result.states:
        lines += ["states", *wrap_with_prefix("  ", " → ".join(result.states)), ""]
    for hook in result.hooks:
        lines += wrap_with_prefix(f"{hook.name:<23}{hook.verdict:<9}", hook.reason)
    return [*lines, ""] if result.hooks else lines


def _format_sent(sent: Sequence[str]) -> str:
    return f"only {sent[0]}" if len(sent) == 1 else " and ".join(sent)


def _format_errors(errors: Sequence[Failure]) -> str:
    if not errors:
        return ""
    commonest = max(errors, key=lambda error: error.count)
    return f"most often ({commonest.count:,}): {' '.join(commonest.what.split())}"


def _format_restore(result: Result) -> str:
    if result.restore is None:
        return ""
    if result.restore.lost or result.writes.unreadable:
        return f"{result.restore.before_snapshot:,} writes preceded the snapshot"
    return (
        f"all {result.restore.before_snapshot:,} writes from before the snapshot were read back; "
        f"{result.writes.lost:,} later ones were lost, as expected"
    )


def _format_writes(writes: Writes) -> str:
    if not writes.measured:
        return "not measured (to send writes, set rehearsal.write and rehearsal.read)"
    return (
        f"{writes.acknowledged:,} acknowledged, {writes.failed:,} failed, "
        f"{format_lost_writes(writes)} lost; "
        f"longest stall {writes.longest_stall_ms:.0f} ms"
    )


def _format_overwrites(overwrites: Overwrites) -> str:
    return (
        f"{overwrites.reads:,} reads after an overwrite, {overwrites.stale_reads:,} stale; "
        f"{overwrites.lost_updates:,} updates lost"
    )


def _format_grpc(grpc: GrpcClient) -> str:
    return (
        f"{grpc.acknowledged:,} gRPC writes acknowledged, {grpc.failed:,} failed, {grpc.lost:,} "
        f"lost; {grpc.events_lost:,} watch events missed; lease "
        f"{'kept' if grpc.lease_kept else 'EXPIRED'}"
    )


def _format_quorum(quorum: Quorum) -> str:
    if not quorum.measured:
        return _NOT_OBSERVED
    was_lost = quorum.lost_seconds or quorum.lost_at_end
    return f"lost for {format_quorum_outage(quorum)}" if was_lost else "never lost"


def _format_leader(leader: Leader) -> str:
    if not leader.measured:
        return _NOT_OBSERVED
    return (
        f"{leader.changes} change{'' if leader.changes == 1 else 's'}; {leader.lost_seconds:.2f} "
        f"s without a leader (longest gap {leader.longest_gap_seconds:.2f} s)"
    )


def _explain_overload(result: Result) -> str:
    """Suggest reducing the load if a run without a fault failed on a busy machine. Otherwise,
    return an empty string."""
    ended_well = result.outcome in (Outcome.DEPLOYED, Outcome.SETTLED)
    if ended_well or result.fault or result.busy_percent < _TOO_BUSY_PERCENT:
        return ""
    rate = max(1, result.rate // 4) if result.rate else 50
    lighter_load = f"--rate {rate}{' --players 30' if result.players else ''}"
    return (
        f"CPU usage was {result.busy_percent}%, which can make healthy nodes time out. Stop other "
        f"programs, or reduce the load, for example with {lighter_load}"
    )


def _build_scenario_rows(between: Between) -> list[tuple[str, str]]:
    removal, settled = between.vote_left_seconds, between.settled_seconds
    timings = [
        f"last voter removal after {removal:.1f} s" if removal is not None else "",
        f"settled after {settled:.1f} s" if settled is not None else "",
    ]
    return [
        ("scenario", between.scenario),
        ("voters", f"{between.voters_before} before, {between.voters_after} after"),
        ("locks", f"{between.locks}"),
        ("timing", "; ".join(filter(None, timings))),
    ]


def format_lost_writes(writes: Writes) -> str:
    """Format the number of lost writes, which is unknown if some couldn't be read back."""
    return _format_loss_count(writes.lost, writes.unreadable)


def format_players(result: PlayersFound) -> str:
    """Summarize the players' connections and commands."""
    graceful = result.reconnects - result.broken
    missing = _format_loss_count(result.commands_lost, result.commands_unreadable)
    return (
        f"{result.connected:,} connected; {graceful:,} reconnected gracefully, "
        f"{result.broken:,} after a dropped connection; "
        f"longest gap {result.longest_gap_seconds:.2f} s; "
        f"{result.commands_acknowledged:,} commands acknowledged, {result.commands_refused:,} "
        f"rejected, {result.commands_unanswered:,} unanswered, {missing} lost"
    )


def format_quorum_outage(quorum: Quorum) -> str:
    """Format the time without a quorum, and note if the quorum never returned."""
    return f"{quorum.lost_seconds:.1f} s{', not regained' if quorum.lost_at_end else ''}"


def _format_loss_count(confirmed: int, unreadable: int) -> str:
    """Format a number of losses. It's only a lower bound if some items couldn't be read back."""
    if not unreadable:
        return f"{confirmed:,}"
    return f"unknown (at least {confirmed:,})" if confirmed else "unknown"
