"""Phrases that both the timeline's entries and the screens use."""

import re

from quorumshift.domain.cluster.health import HealthEvidence
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.rules import Phase, Rule


def format_phase(phase: Phase) -> str:
    """Convert a phase's name to words: ``rollingBack`` → ``rolling back``."""
    return re.sub("[A-Z]", lambda capital: f" {capital[0].lower()}", phase)


def format_wait(waits_for: str, rule: Rule | None) -> str:
    """Prefix the reason for a wait with the name of any rule that blocks the next node."""
    return f"{rule}: {waits_for}" if rule and waits_for else waits_for


def format_cluster_line(evidence: HealthEvidence) -> str:
    """Summarize the members, the leader and their health in one line."""
    voters, healthy = ", ".join(evidence.voters), len(evidence.healthy)
    if evidence.membership is MemberListSource.DECLARED:
        leader = f"; leader {evidence.leader}" if evidence.leader else ""
        return f"nodes {voters or 'none'}{leader}; {healthy} ready"
    learners = f"; learners {', '.join(evidence.learners)}" if evidence.learners else ""
    if not evidence.leader:  # health is measured against the leader
        health = "health unknown"
    elif evidence.is_changing:
        health = "membership changing"
    else:
        health = f"{healthy} of {len(evidence.voters)} healthy"
    return (
        f"voters {voters or 'unknown'}{learners}; "
        f"leader {evidence.leader or 'none'}, term {evidence.term}; {health}"
    )
