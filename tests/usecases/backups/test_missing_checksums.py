"""Tests that nothing replaces the healthy copies of a server without checksums unprompted."""

from dataclasses import replace
from types import SimpleNamespace

import pytest

from quorumshift.config import Raft
from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.cluster.warnings import NO_CHECKSUMS
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.handover.cluster_analysis import analyse_cluster
from quorumshift.domain.maintenance.plan import Circumstances, Placement, plan_due_replacements
from quorumshift.domain.rules import Rule
from quorumshift.registry import server_kind
from quorumshift.usecases.cluster.alerts import Alerter
from quorumshift.usecases.cluster.cluster_warnings import ClusterWarnings
from quorumshift.usecases.cluster.observer import HealthCheck
from quorumshift.usecases.deployment.verify_raft import RaftVerifier
from quorumshift.wiring.cluster import ClusterWiring
from tasks import keep
from tests.domain.cluster_builder import cluster

SITUATIONS = pytest.mark.parametrize(
    ("lacks_checksum", "declines_backups", "is_kept"),
    [(True, False, True), (True, True, False), (False, False, False)],
    ids=["no checksums", "declines backups", "has checksums"],
)


def observe(lacks_checksum):
    """Return a healthy cluster with two voters in one zone."""
    observation = cluster()
    nodes = (
        replace(node, zone=zone, report=replace(node.report, lacks_checksum=lacks_checksum))
        for node, zone in zip(observation.nodes, "aab", strict=True)
    )
    return replace(observation, nodes=tuple(nodes))


def verify(observation, initiator, *, declines_backups=False):
    health = HealthCheck(observation, assess_health(observation, Policy()))
    verifier = RaftVerifier(
        observer=SimpleNamespace(wait_until_whole=lambda **_: health, compare=None),
        find_active_deployment=lambda: None,
        read_alarms=tuple,
        find_blue_alarms=tuple,
        search_for_data=lambda: None,
        list_other_routes=tuple,
        is_blue_green=True,
        declines_backups=declines_backups,
    )
    request = {"deploymentConfig": "any", "initiator": initiator}
    return verifier.verify(DeployState.read({"request": request}))


def plan(observation, placements, *, declines_backups=False):
    analysis = analyse_cluster(observation, server_kind("http").full_capabilities, Policy())
    circumstances = Circumstances(enabled=True, declines_backups=declines_backups)
    return plan_due_replacements(analysis, placements, (), circumstances)


@SITUATIONS
def test_the_canary_is_skipped(lacks_checksum, declines_backups, is_kept):
    result = verify(observe(lacks_checksum), "schedule", declines_backups=declines_backups)
    assert ("skipped" in result) is is_kept


def test_an_operator_can_still_deploy():
    assert "skipped" not in verify(observe(lacks_checksum=True), "alice")


@SITUATIONS
def test_zones_are_not_rebalanced(lacks_checksum, declines_backups, is_kept):
    observation = observe(lacks_checksum)
    placements = [Placement(node.task, "orders", 0, unbalanced=True) for node in observation.nodes]
    due = plan(observation, placements, declines_backups=declines_backups)
    assert len(due.nodes) == 2
    assert due.rule is (Rule.COPIES_UNKNOWN if is_kept else None)
    assert not (is_kept and due.build_alert_key())  # the warning is the only alert


def test_a_node_that_aws_will_stop_anyway_is_still_replaced():
    observation = observe(lacks_checksum=True)
    due = plan(observation, [Placement(observation.nodes[1].task, "orders", 0, draining=True)])
    assert (len(due.nodes), due.rule) == (1, None)


@SITUATIONS
def test_a_warning_says_why(lacks_checksum, declines_backups, is_kept):
    warnings = ClusterWarnings(SimpleNamespace(abilities=()), wants_checksums=not declines_backups)
    found = warnings.find(lambda: observe(lacks_checksum))
    assert [warning.code for warning in found] == [NO_CHECKSUMS] * is_kept


def test_the_alert_is_not_repeated_on_later_days(monkeypatch):
    sent, notices = set(), []
    record = SimpleNamespace(was_sent=sent.__contains__, claim=sent.add)
    reports = SimpleNamespace(
        warnings=ClusterWarnings(SimpleNamespace(abilities=()), wants_checksums=True),
        alerter=Alerter("orders", SimpleNamespace(notify=notices.append), record),
    )
    app = SimpleNamespace(
        job={ClusterWiring: reports}.get,
        observer=SimpleNamespace(observe=lambda deployment: observe(lacks_checksum=True)),
        messages=SimpleNamespace(service="orders"),
        clock=SimpleNamespace(now=iter((0, 86_400, 864_000)).__next__),
    )
    monkeypatch.setattr(keep, "wiring", lambda: app)
    for _ in range(3):
        keep.send_warnings()
    assert ["POST /raft/checksum" in notice.message for notice in notices] == [True]


def test_only_an_explicit_zero_declines_backups():
    assert Raft(snapshot_days=0).declines_backups
    assert not Raft().declines_backups
    assert not Raft(snapshot_days=30).declines_backups
