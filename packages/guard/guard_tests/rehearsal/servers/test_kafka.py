"""Upgrades real Kafka under an ``acks=all`` producer, and reads every acknowledged record back.

A process can start the simulated AWS only once, so run one test at a time.
"""

import re
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift_rehearsal import ROLLING
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.result import Outcome
from quorumshift_rehearsal.rolling.deploying import OUTSIDE, build_baseline_mode
from quorumshift_rehearsal.rolling.shapes import SERVICE_PER_NODE
from quorumshift_rehearsal.run import Rehearsal
from quorumshift_rehearsal.samples import SAMPLES
from quorumshift_rehearsal.stock.kafka import SERVER, replication_login

pytestmark = [pytest.mark.slow, pytest.mark.timeout(1800)]

OLD, NEW = "4.3.2", "4.4.0"


def rehearse(nodes=3, way=OUTSIDE):
    sample = SAMPLES["kafka"]
    how = {"engine": ROLLING, "shape": SERVICE_PER_NODE, "way": way}
    with Rehearsal(Options(nodes, 20, 80, sample.speed, None, sample.file(), **how)) as rehearsal:
        result = rehearsal.run()
    print(result)
    assert result.writes.acknowledged > 50
    return result


def list_started_versions(result):
    logs = sorted(Path(result.logs, "tasks").glob("*.log"))
    return [re.findall(r"Kafka version: (\S+)", log.read_text())[0] for log in logs]


def assert_nothing_was_lost(result):
    assert result.writes.lost == 0
    assert result.writes.unreadable == 0
    assert result.quorum.lost_seconds == 0


@pytest.mark.parametrize("nodes", [3, 6], ids=["combined", "separate-controllers"])
def test_a_guarded_upgrade_keeps_the_quorum_and_every_record(nodes):
    result = rehearse(nodes)
    assert result.outcome is Outcome.DEPLOYED, result.cause
    assert list_started_versions(result) == [OLD] * nodes + [NEW] * nodes
    assert_nothing_was_lost(result)


def test_a_version_that_cannot_replicate_is_rolled_back_after_one_node(monkeypatch):
    build_image = SERVER.image

    def with_wrong_password(world, version, *, per_node):
        image = build_image(world, version, per_node=per_node)
        return image if version == "1" else image._replace(environment=replication_login("wrong"))

    monkeypatch.setattr(SERVER, "image", with_wrong_password)
    result = rehearse()
    assert result.outcome is Outcome.ROLLED_BACK, result.cause
    assert "out of sync for partition orders-0" in result.cause
    # The three original tasks, the canary, and the canary's replacement.
    assert list_started_versions(result) == [OLD, OLD, OLD, NEW, OLD]
    assert_nothing_was_lost(result)


def test_the_same_upgrade_without_the_guard_loses_the_quorum():
    # ECS is done long before Kafka has recovered, and only then can the records be read.
    result = rehearse(way=replace(build_baseline_mode(per_node=True), seconds_after=90))
    assert list_started_versions(result) == [OLD] * 3 + [NEW] * 3
    assert result.quorum.lost_seconds > 1
    assert result.writes.unreadable == 0
