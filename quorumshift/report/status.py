"""The pages of ``quorumshift status`` and ``quorumshift verify``."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Any

from quorumshift.domain.cluster.health import Decision, Verdict
from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.messages.console import execution_page
from quorumshift.domain.messages.ending import Ending
from quorumshift.domain.messages.findings import cluster_line, short, stop_request
from quorumshift.domain.recovery.gaps import Gap
from quorumshift.domain.rollout.marks import unread_text
from quorumshift.report.chronicle import HEADS, clock, what
from quorumshift.report.folding import WIDTH, folded
from quorumshift.report.nodes import NodeRow, lock_remarks, node_table

_HEADS = {
    Decision.PROCEED: "Healthy",
    Decision.WAIT: "Not settled",
    Decision.ABORT: "Not healthy",
}


def verdict_as_text(verdict: Verdict, busy: str = "") -> str:
    """The verdict on the Raft cluster. ``busy``: the deployment that is under way, or empty."""
    lines = folded(f"{_HEADS[verdict.decision]}: ", verdict.sentence)
    lines += folded("  cluster    ", cluster_line(to_json(verdict.evidence)))
    if busy:
        lines += folded("  deployment ", f"{busy} is under way, so another one would be refused")
    return "\n".join(lines)


def as_text(found: Mapping[str, Any], nodes: Sequence[NodeRow] = (), width: int = WIDTH) -> str:
    """The page of ``quorumshift status``: what was found, and then a table of the nodes."""
    rows = [
        ("service", found["service"]),
        ("revision", _revision(found["serving"])),
        ("users", found["serving"]["users"]),
        ("deployment", _deployment(found["deployment"], begun=found["execution"] is not None)),
        ("approval", _approval(found["deployment"] or {})),
        ("traffic", _traffic(found["deployment"])),
        ("execution", _execution(found["execution"])),
        ("console", execution_page((found["execution"] or {}).get("executionArn", ""))),
        ("last", "" if found["deployment"] or found["execution"] else _last(found["last"])),
        ("cluster", _cluster(found)),
        *(("unguarded", from_json(Gap, gap).sentence) for gap in found.get("gaps", ())),
        ("nodes", found["tasks"]),
        *(("locks", text) for text in lock_remarks(nodes)),
    ]
    lines = [
        line for name, text in rows if text for line in folded(f"{name:<11}", str(text), width)
    ]
    return "\n".join([*lines, *(["", *node_table(nodes)] if nodes else [])])


def _revision(serving: Mapping[str, Any]) -> str:
    return f"{short(serving['taskDefinition'])}, {serving['image']}"


def _deployment(deployment: Mapping[str, Any] | None, *, begun: bool) -> str:
    """``begun``: an execution runs, which has no deployment before and after the tasks change."""
    if deployment is None:
        return "none at this moment" if begun else "none is under way"
    undoes = f", rolls {deployment['undoes']} back" if deployment["undoes"] else ""
    unread = unread_text(deployment.get("unread", ()))
    return f"{deployment['id']} at {deployment['stage'] or 'its beginning'}{undoes}{unread}"


def _traffic(deployment: Mapping[str, Any] | None) -> str:
    traffic = (deployment or {}).get("traffic")
    return f"blue {traffic['blue']:g} %, green {traffic['green']:g} %" if traffic else ""


def _execution(execution: Mapping[str, Any] | None) -> str:
    if execution is None:
        return ""
    by = execution["request"].get("initiator")
    asked = f", asked by {by}" if by else ""
    asked += f"; {stop.text()}" if (stop := stop_request(execution)) else ""
    return (
        f"{execution['execution']} at {execution['state'] or 'its beginning'} for "
        f"{clock(execution['seconds'])}: {what(execution['request'])}{asked}; follow it with "
        f"`quorumshift watch {execution['execution']}`"
    )


def _last(last: Mapping[str, Any] | None) -> str:
    if last is None:
        return "nothing has been deployed yet"
    how = HEADS[Ending(last["ending"])].lower()
    return f"{last['execution']}, {last['started']}: {how}. {last['cause']}".strip()


def _cluster(found: Mapping[str, Any]) -> str:
    if found["cluster"] is None:
        return f"unknown: {found['trouble']}"
    return " ".join(found["cluster"]["reasons"])


def _approval(deployment: Mapping[str, Any]) -> str:
    if not (pause := deployment.get("waits")):
        return ""
    return f"the deployment waits for `quorumshift approve` or `quorumshift reject` ({pause})"
