"""Is this account ready for a deployment? Facts go in, a tree of checks comes out."""

from __future__ import annotations

from quorumshift.doctor.account import account, configuration, limits
from quorumshift.doctor.checks import Check, Checklist, CheckState, Fact, Group, because
from quorumshift.doctor.deployment import deployment
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.facts import Facts
from quorumshift.doctor.images import build, images
from quorumshift.doctor.network import network
from quorumshift.doctor.notifications import notifications, schedule
from quorumshift.doctor.raft import raft
from quorumshift.doctor.roles import roles
from quorumshift.doctor.secrets import database, secrets
from quorumshift.doctor.service import service
from quorumshift.doctor.stage import stage_of
from quorumshift.doctor.traffic import traffic
from quorumshift.doctor.voters import voters

__all__ = ["Check", "CheckState", "Expected", "Fact", "Facts", "Group", "diagnose"]

_REST = (
    *("network", "service", "voters", "traffic", "deployment", "roles", "images"),
    *("build", "secrets", "database", "notifications", "Raft", "schedule", "limits"),
)


def diagnose(expected: Expected, facts: Facts) -> tuple[Group, ...]:
    """All groups of checks. What others depend on comes first. Never raises."""
    first = (configuration(expected), account(expected, facts))
    if facts.identity.value is None:
        return first + tuple(_unchecked(name) for name in _REST)
    stage = stage_of(
        facts,
        adopted_balancer=bool(expected.adopt.load_balancer),
        adopted_group=expected.configuration.brings_hooks or expected.adopt.service,
    )
    return (
        *first,
        network(expected, facts, stage),
        service(expected, facts, stage),
        voters(expected, facts, stage),
        traffic(expected, facts, stage),
        deployment(expected, facts, stage),
        roles(expected, facts, stage),
        images(expected, facts),
        build(expected, facts, stage),
        secrets(expected, facts, stage),
        database(expected, facts),
        notifications(expected, facts, stage),
        raft(expected, facts, stage),
        schedule(expected, facts, stage),
        limits(expected, facts),
    )


def _unchecked(name: str) -> Group:
    checks = Checklist(name)
    checks.skip(because("the account is not known"), "all of it")
    return checks.group()
