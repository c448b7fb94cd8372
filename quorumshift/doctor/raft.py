"""Whether the Raft cluster is ready for a deployment, and can hand its votes over."""

from __future__ import annotations

from quorumshift.doctor.checks import Checklist, Group, because, listed
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.stage import AGAIN, Stage
from quorumshift.domain.cluster.health import Decision, assess
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Membership
from quorumshift.domain.cluster.policy import Capabilities, Policy
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.handover.forecast import Objective
from quorumshift.domain.handover.prospect import imagine_green
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.domain.recovery.gaps import MEMBERSHIP_UNKNOWN, QUORUM_LOST, find_gaps

_ANSWERS, _LIST, _HEALTH, _HANDOVER = "every node answers", "member list", "health", "handover"
_PAGES = {"etcd": "etcd", "snaketron": "snaketron"}


def raft(expected: Expected, facts: Facts, stage: Stage) -> Group:
    """The group ``Raft``: one look of the function Observe, judged as a deployment would judge
    it."""
    checks = Checklist("Raft")
    if expected.raft.snapshot_days:
        _snapshots(checks, facts, stage)
    seen = facts.seen.value
    if facts.failed:
        checks.ng(
            "look",
            facts.failed,
            "read the function's log; if it reached no node, check the security groups above",
        )
    if seen is None:
        observe = facts.functions.get(expected.observe)
        missing = observe is None or observe.value is None
        why = stage.deployment or facts.seen.unknown
        why = why or because("the function Observe does not exist" if missing else "it failed")
        checks.skip(why, _ANSWERS, _LIST, _HEALTH, _HANDOVER)
        return checks.group()
    if not seen.cluster.nodes:
        checks.ng(
            _ANSWERS, "there are no nodes", "first repair what is wrong with the service above"
        )
        checks.skip(because("there are no nodes"), _LIST, _HEALTH, _HANDOVER)
        return checks.group()
    running = facts.active.value or seen.busy
    moving = because(f"deployment {running} is running: see `quorumshift plan`") if running else ""
    check_nodes(checks, seen.cluster, moving, expected.raft.dialect)
    if moving:
        checks.skip(moving, _HEALTH, _HANDOVER)
    else:
        check_health(checks, seen.cluster, expected.dialect, expected.raft.policy)
    _guard(checks, seen, expected.raft.policy)
    return checks.group()


def _guard(checks: Checklist, seen: ClusterState, policy: Policy) -> None:
    """One check for each gap in the guard, except those that the member list has shown."""
    for gap in find_gaps(seen.cluster, policy, seen.unguarded):
        if gap.code not in (QUORUM_LOST, MEMBERSHIP_UNKNOWN):
            checks.ng("guard", gap.cause, gap.advice)


def _snapshots(checks: Checklist, facts: Facts, stage: Stage) -> None:
    name, missing = "bucket for snapshots", "there is none"
    closed = checks.value(facts.snapshots, name, missing, AGAIN, stage.deployment)
    if closed is not None:
        seen = "closed to the public" if closed else "its settings do not keep the public out"
        checks.require(closed, name, seen, "block all public access to it in the S3 console")


def check_nodes(
    checks: Checklist, cluster: ClusterObservation, moving: str = "", kind: str = ""
) -> None:
    """Whether every node answers, and the member list is confirmed. ``moving``: why a node may be
    silent for a moment; empty: it may not. ``kind``: ``raft.dialect``."""
    members = [node for node in cluster.nodes if node.raft_id is not None]
    silent = [node.address for node in members if node.report is None]
    outside = len(cluster.nodes) - len(members)
    also = f"; tasks that are not members: {outside}" if outside else ""
    if silent and moving:
        checks.skip(moving, _ANSWERS)
    else:
        answers = f"{listed(silent)} does not" if silent else f"all {len(members)} members do"
        fix = "start the node again; if its task is gone for good, remove it from the cluster"
        checks.require(not silent, _ANSWERS, answers + also, fix)
    told = cluster.membership.value
    checks.require(
        cluster.membership is Membership.CONFIRMED,
        _LIST,
        " ".join((f"{told}.", *cluster.unknown)) if cluster.unknown else told,
        "if no quorum answers, read docs/recovery.md; if nodes do not tell the list, read "
        f"docs/{_PAGES.get(kind, 'your-own-raft')}.md",
    )


def check_health(
    checks: Checklist,
    cluster: ClusterObservation,
    dialect: Capabilities,
    policy: Policy,
    *,
    path: bool = False,
) -> None:
    """Whether a deployment would begin, and could hand over the votes. ``path``: name the steps."""
    verdict = assess(cluster, policy, dialect.limited_contract)
    fix = "do what the sentence says; if an election is running, `quorumshift verify` waits for it"
    checks.require(verdict.decision is Decision.PROCEED, _HEALTH, verdict.sentence, fix)
    imagined, _ = imagine_green(cluster, Colour.GREEN)
    found = Objective(Colour.GREEN, dialect, policy).plan(imagined)
    least = min((row.tolerance for row in found.path), default=None)
    count = len(found.path) - 1
    possible = found.decision is not PlanDecision.BLOCKED and count > 0
    steps = f"possible in {count} step{'' if count == 1 else 's'}, tolerance never below {least}"
    if path:
        steps += ": " + ", ".join(row.step.kind for row in found.path if row.step)
    checks.require(
        possible,
        _HANDOVER,
        steps if possible else found.sentence,
        "do what the sentence says; `quorumshift plan` shows more",
    )
