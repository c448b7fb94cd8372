"""Tests the screens after a poll that overlapped a membership change, as happens in handovers.

The nodes' member lists then differ from the confirmed one, so none of them counts as healthy.
"""

from dataclasses import replace

import pytest

from quorumshift.cli.listing import summarize_health
from quorumshift.domain.cluster.health import Decision, assess_health
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.messages.execution import Event, EventType
from quorumshift.domain.serialization import to_json
from quorumshift.report.model.status import ClusterHealth
from quorumshift.report.read.advice import advise_watching
from quorumshift.report.read.frames import FrameSeries
from tests.domain.strategies import fleet
from tests.report.execution_data import build_rollout, findings_of
from tests.report.recorded import replay_recording
from tests.report.screens import build_latest_scene, render_screen


def observe_promotion(**faults):
    """Return a cluster whose nodes answered just before g1 was promoted."""
    cluster = fleet(3, 1, voters="b1 b2 b3 g1", **faults)
    earlier = frozenset(node.raft_id for node in cluster.voters if node.address != "g1")
    nodes = (replace(node, report=replace(node.report, voters=earlier)) for node in cluster.nodes)
    return replace(cluster, nodes=tuple(nodes))


def build_data(cluster):
    rollout = build_rollout(stages=[{"name": "node-1", "status": "running"}])
    verdict = assess_health(cluster, Policy())
    poll = {"rollout": rollout, "cluster": to_json(cluster), "verdict": to_json(verdict)}
    return {"observation": poll}


def read_timeline_line(cluster):
    (line,) = (found.text for found in findings_of(build_data(cluster)) if found.kind == "raft")
    return line


def test_the_verdict_still_waits():
    verdict = assess_health(observe_promotion(), Policy())
    assert (verdict.decision, verdict.evidence.healthy) == (Decision.WAIT, ())


def test_the_timeline_reports_the_change_instead_of_no_healthy_voters():
    line = read_timeline_line(observe_promotion())
    assert "term 7; membership changing. 4 of 4 voters are in sync" in line


def test_a_change_does_not_hide_a_majority_that_has_fallen_behind():
    cluster = observe_promotion(behind="b2 b3")
    assert "0 of 4 healthy" in read_timeline_line(cluster)
    assert summarize_health(cluster, Policy())["quorum"] is False


@pytest.mark.guard
def test_watch_reports_the_change_instead_of_no_healthy_voters():
    replay = replay_recording("deployed", "VerifyRaft")
    replay.timeline.set_data(build_data(observe_promotion()) | {"nodeByNode": True})
    assert "cluster  the membership is changing" in render_screen(build_latest_scene(replay))


def test_the_web_page_marks_no_voter_as_unhealthy():
    series = FrameSeries(Policy())
    data = build_data(observe_promotion())
    series.add_event(Event(1, 0.0, EventType.LEFT, "PollDeployment", data))
    frame = series.frames[-1]
    assert [node["healthy"] for node in frame["nodes"]] == [True] * 4
    assert frame["cluster"]["isChanging"]


def test_list_does_not_report_a_lost_quorum():
    assert summarize_health(observe_promotion(), Policy())["quorum"] is None


def test_status_does_not_send_the_operator_to_every_voters_logs():
    verdict = assess_health(observe_promotion(), Policy())
    health = ClusterHealth(
        quorum=None, tolerance=None, verdict=verdict, tasks="", nodes=(), gaps=(), error=""
    )
    assert advise_watching(health).startswith("leave all tasks running, ")
