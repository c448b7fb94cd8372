"""Formats the preview of a deployment."""

from collections.abc import Callable, Sequence
from operator import attrgetter

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.deployment.approval import (
    HANDOVER,
    HANDOVER_APPROVAL_MINUTES,
    PAUSES,
    TRAFFIC,
    ApprovalPoint,
)
from quorumshift.domain.deployment.progress import TrafficStep
from quorumshift.domain.deployment.strategy import describe_bake_risk
from quorumshift.domain.request.preview import Change, Preview
from quorumshift.report.render.rows import format_labelled_rows

_IRREVERSIBLE_WARNING = (
    "this deployment is irreversible. Once the last old voter is removed, it cannot be rolled "
    "back by an alarm, `quorumshift stop` or `quorumshift rollback`"
)
_PREEMPTION_NOTE = "will be stopped and rolled back first, if that is still possible"


def format_preview_page(
    preview: Preview, after_approval: Callable[[ApprovalPoint], str] = attrgetter("effect")
) -> str:
    """Format a deployment's preview: what changes, how it rolls out, and any warnings or refusals.

    ``after_approval`` returns what follows an approval, as a clause.
    """
    # This is ECS's own bake time after the handover, which an irreversible deployment skips.
    bake_minutes = 0 if preview.irreversible else preview.bake_minutes
    rows = [
        ("env", preview.environment),
        ("account", f"{preview.account} in {preview.region}" if preview.account else ""),
        ("request", preview.asked),
        ("stops", f"{preview.replaces}: {_PREEMPTION_NOTE}" if preview.replaces else ""),
        ("from", arn_suffix(preview.before)),
        ("to", arn_suffix(preview.after) or "a new revision"),
        *_build_change_rows(preview),
        *(
            _build_traffic_and_handover_rows(preview, bake_minutes)
            if preview.steps
            else _build_node_rows(preview, after_approval)
        ),
        ("CAUTION", _IRREVERSIBLE_WARNING if preview.irreversible else ""),
        ("CAUTION", describe_bake_risk(bake_minutes) if bake_minutes else ""),
        *(("CAUTION", text) for text in preview.warnings),
        *(("note", text) for text in preview.notes),
        *(("REFUSED", text) for text in preview.refusals),
    ]
    return format_labelled_rows(rows)


def _build_node_rows(
    preview: Preview, after_approval: Callable[[ApprovalPoint], str]
) -> list[tuple[str, str]]:
    """Build the rows for a deployment that replaces one node at a time, and shifts no traffic."""
    return [
        ("others", preview.others),
        ("nodes", preview.handover or "one at a time, the leader last"),
        *(
            ("approval", f"required before {after_approval(point)}; run `quorumshift approve`")
            for point in PAUSES.values()
            if point.name in preview.approve
        ),
    ]


def _build_traffic_and_handover_rows(preview: Preview, bake_minutes: int) -> list[tuple[str, str]]:
    return [
        ("approval", _describe_required_approval(preview, TRAFFIC, "an hour")),
        ("traffic", f"{_describe_traffic_steps(preview.steps)} ({preview.config})"),
        ("blue", f"stops {preview.termination_minutes + bake_minutes} min after the last step"),
        (
            "approval",
            _describe_required_approval(preview, HANDOVER, f"{HANDOVER_APPROVAL_MINUTES} minutes"),
        ),
        ("votes", preview.handover),
    ]


def _build_change_rows(preview: Preview) -> list[tuple[str, str]]:
    """Build a row for each difference between the revisions, labelling only the first."""
    if preview.changes is None:
        return [("changes", "only the image, which has not been built yet")]
    if not preview.changes and preview.others:  # `others`: the effect on the other ECS services
        return [("changes", "none in the first service's revision")]
    if not preview.changes:
        return [("changes", "none: the same revision is deployed again")]
    rows: list[tuple[str, str]] = []
    for change in preview.changes:
        rows += [("changes" if not rows else " ", f"{change.what}: {_describe_change(change)}")]
    return rows


def _describe_change(change: Change) -> str:
    """Describe how a setting changes. If both values display the same, just report "changed"."""
    if change.before is None:
        return f"added ({change.after})"
    if change.after is None:
        return f"removed ({change.before})"
    if change.before == change.after:
        return "changed"
    return f"{change.before} → {change.after}"


def _describe_traffic_steps(steps: Sequence[TrafficStep]) -> str:
    """Describe an all-at-once (one step), canary (two steps) or linear traffic shift."""
    first, last = steps[0], steps[-1]
    if len(steps) == 1:
        return "all to green at once"
    if len(steps) == 2:
        return f"green {first.green}% immediately, {last.green}% after {last.minute} min"
    interval_minutes = steps[1].minute - first.minute
    return (
        f"green {first.green}% immediately, {first.green}% more every {interval_minutes} min, "
        f"{last.green}% after {last.minute} min"
    )


def _describe_required_approval(preview: Preview, point: ApprovalPoint, time_limit: str) -> str:
    if point.name not in preview.approve:
        return ""
    return f"run `quorumshift approve` within {time_limit}, before {point.effect}"
