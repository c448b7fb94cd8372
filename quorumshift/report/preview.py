"""The page that shows what a deployment would do, before it starts."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.messages.findings import short
from quorumshift.domain.request.preview import Preview
from quorumshift.domain.request.revision_changes import Change
from quorumshift.domain.rollout.approval import HANDOVER, HANDOVER_MINUTES, TRAFFIC, Pause
from quorumshift.domain.rollout.strategy import risk_of_baking
from quorumshift.domain.rollout.traffic_steps import TrafficStep
from quorumshift.report.folding import folded

_HEAD = 11
_NO_WAY_BACK = (
    "this deployment cannot be undone: once the last old voter has left, neither an alarm nor "
    "`quorumshift stop` rolls it back, and `quorumshift rollback` refuses to"
)


_FIRST = "it is stopped and rolled back first, unless it cannot be undone any more"


def as_text(preview: Preview) -> str:
    """What changes, how traffic and votes move, and why it would be refused now."""
    bake = 0 if preview.irreversible else preview.bake_minutes
    rows = [
        ("account", preview.account and f"{preview.account} in {preview.region}"),
        ("asked for", preview.asked),
        ("stops", f"{preview.replaces}: {_FIRST}" if preview.replaces else ""),
        ("from", short(preview.before)),
        ("to", short(preview.after) or "a new revision"),
        *_changed(preview),
        ("approval", _asks(preview, TRAFFIC, "an hour")),
        ("traffic", f"{_traffic(preview.steps)} ({preview.config})"),
        ("blue", f"ends {preview.termination_minutes + bake} min after the last step"),
        ("approval", _asks(preview, HANDOVER, f"{HANDOVER_MINUTES} minutes")),
        ("votes", preview.handover),
        ("CAUTION", _NO_WAY_BACK if preview.irreversible else ""),
        ("CAUTION", risk_of_baking(bake) if bake else ""),
        *(("CAUTION", text) for text in preview.warnings),
        *(("note", text) for text in preview.notes),
        *(("REFUSED", text) for text in preview.refusals),
    ]
    return "\n".join(
        line for name, text in rows if text for line in folded(f"{name:<{_HEAD}}", text)
    )


def _changed(preview: Preview) -> list[tuple[str, str]]:
    if preview.changes is None:
        return [("changes", "the image, once it is built, and nothing else")]
    if not preview.changes:
        return [("changes", "none: the same revision is deployed again")]
    rows: list[tuple[str, str]] = []
    for change in preview.changes:
        rows += [("changes" if not rows else " ", f"{change.what}: {_sides(change)}")]
    return rows


def _sides(change: Change) -> str:
    if change.before is None:
        return f"added ({change.after})"
    if change.after is None:
        return f"removed ({change.before})"
    if change.before == change.after:
        return "changed"
    return f"{change.before} → {change.after}"


def _traffic(steps: Sequence[TrafficStep]) -> str:
    first, last = steps[0], steps[-1]
    if len(steps) == 1:
        return "all to green at once"
    if len(steps) == 2:
        return f"green {first.green} % at once, {last.green} % after {last.minute} min"
    more = steps[1].minute - first.minute
    return (
        f"green {first.green} % at once, {first.green} % more every {more} min, {last.green} % "
        f"after {last.minute} min"
    )


def _asks(preview: Preview, pause: Pause, within: str) -> str:
    if pause.name not in preview.approve:
        return ""
    return f"a person must approve it within {within}, before {pause.then}: `quorumshift approve`"
