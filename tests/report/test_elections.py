"""Tests the screens while there's no leader, as for a moment in every handover.

A voter's health is measured against the leader, so none counts as healthy then.
"""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.health import assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.serialization import to_json
from quorumshift.report.read.frames import FrameSeries
from tests.domain.strategies import fleet
from tests.report.execution_data import build_rollout, findings_of
from tests.report.recorded import replay_recording
from tests.report.screens import build_latest_scene, render_screen


def build_election(silent=()):
    """Return an execution's data in which three voters have no leader, and some don't respond."""
    cluster = fleet(3, 0)
    nodes = tuple(
        replace(node, report=None if node.address in silent else replace(node.report, leader=None))
        for node in cluster.nodes
    )
    cluster = replace(cluster, nodes=nodes)
    verdict = assess_health(cluster, Policy())
    assert (verdict.evidence.leader, verdict.evidence.healthy) == (None, ())
    rollout = build_rollout(stages=[{"name": "node-1", "status": "running"}])
    poll = {"rollout": rollout, "cluster": to_json(cluster), "verdict": to_json(verdict)}
    return {"observation": poll}


def test_the_timeline_does_not_count_healthy_voters_without_a_leader():
    (line,) = (finding.text for finding in findings_of(build_election()) if finding.kind == "raft")
    assert line.startswith("voters b1, b2, b3; leader none, term 7; health unknown. ")


@pytest.mark.guard
def test_watch_does_not_count_healthy_voters_without_a_leader():
    replay = replay_recording("deployed", "VerifyRaft")
    replay.timeline.set_data(build_election() | {"nodeByNode": True})
    screen = render_screen(build_latest_scene(replay))
    assert "cluster  no leader is confirmed, so the voters' health is unknown" in screen


def test_the_web_page_marks_only_silent_voters_as_unhealthy_without_a_leader():
    series = FrameSeries(Policy())
    series.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", build_election({"b3"})))
    assert [node["healthy"] for node in series.frames[-1]["nodes"]] == [True, True, False]
