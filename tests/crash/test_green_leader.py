"""Tests how blue/green finds a release of a team's own server that fails only as the leader."""

from dataclasses import replace

import pytest

from quorumshift import starter
from quorumshift.config import load
from quorumshift.config.checks import OwnCheck
from quorumshift.ports.traffic import Reply, StatusProbeResult
from tests.crash.aws import ALARM
from tests.crash.calls import FaultyProbe
from tests.crash.scripted import BLUE, GREEN, IMAGE, Scripted

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
ALARM_DELAY_SECONDS = 360
"""Three minutes in which the requests fail, and three until their metrics arrive."""


class OwnServer(Scripted):
    """Requests fail while green leads, if their URL contains ``fails``."""

    def __init__(self, engine, monkeypatch, fails=None, watch_seconds=420):
        super().__init__(engine=engine, strict=True)
        self.configure(
            dialect="http",
            trial_path="/trial",
            leader_watch_seconds=watch_seconds,
            checks=(OwnCheck("order", "/order"),),
        )
        self.request = {"image": IMAGE}
        self.checked_as_leader = 0

        def is_failing(url):
            return fails is not None and fails in url and self.green_leads()

        def get(_, url):
            return Reply(not is_failing(url), f"{url} returned 500")

        def status(_, url, seconds):
            self.checked_as_leader += "/order" in url and self.green_leads()
            return StatusProbeResult(500 if is_failing(url) else 200, url)

        monkeypatch.setattr(FaultyProbe, "get", get)
        monkeypatch.setattr(FaultyProbe, "status", status)

    def green_leads(self):
        cluster = self.service.cluster
        return any(
            node.address in GREEN for key, node in cluster.nodes.items() if key == cluster.leader
        )

    def fire_the_alarm_late(self):
        if self.green_leads():
            self.after_seconds(ALARM_DELAY_SECONDS, lambda: self.aws.alarms.add(ALARM))
        else:
            self.after_seconds(1, self.fire_the_alarm_late)

    def run_to_end(self):
        result = self.run()
        assert set(result.kinds) <= {"deployed"}, result.wrong
        return self.end[0], self.voters


def test_a_good_release_is_deployed_after_the_checks_ran_once_under_it(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch)
    assert world.run_to_end() == ("Deployed", {*GREEN})
    assert world.checked_as_leader == 1


def test_a_failing_trial_path_rolls_back(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch, fails="/trial")
    assert world.run_to_end() == ("RolledBack", {*BLUE})
    assert "test requests fail while the new version leads" in world.cause


def serve_root(world, monkeypatch, old, new):
    """Leave the trial path at its default, and answer ``GET /`` with the leader's status."""
    world.configure(trial_path="/health", checks=())
    urls = []

    def status(_, url, seconds):
        urls.append(url)
        code = new if world.green_leads() else old
        return StatusProbeResult(code, f"GET {url}: {code}")

    monkeypatch.setattr(FaultyProbe, "status", status)
    return urls


@pytest.mark.parametrize(("old", "new"), [(200, 500), (404, 503), (401, 0)])
def test_without_a_trial_path_a_new_failure_of_the_root_rolls_back(engine, monkeypatch, old, new):
    world = OwnServer(engine, monkeypatch)
    serve_root(world, monkeypatch, old, new)
    assert world.run_to_end() == ("RolledBack", {*BLUE})
    assert f":8080/: {new}" in world.cause


@pytest.mark.parametrize(("old", "new"), [(200, 404), (401, 401), (501, 501), (0, 0), (500, 200)])
def test_without_a_trial_path_an_unknown_api_is_deployed(engine, monkeypatch, old, new):
    """No request goes through the load balancer, whose alarms would count it."""
    world = OwnServer(engine, monkeypatch)
    urls = serve_root(world, monkeypatch, old, new)
    assert world.run_to_end() == ("Deployed", {*GREEN})
    assert {*urls} <= {f"http://{address}:8080/" for address in (*BLUE, *GREEN)}


def test_a_trial_path_replaces_the_request_for_the_root(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch)
    serve_root(world, monkeypatch, 200, 500)
    world.configure(trial_path="/trial")
    assert world.run_to_end() == ("Deployed", {*GREEN})


def test_a_server_may_reject_requests_that_bypass_its_load_balancer(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch, fails="//10.1.0.")
    assert world.run_to_end() == ("Deployed", {*GREEN})


def test_a_failing_check_of_the_team_rolls_back(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch, fails="/order")
    assert world.run_to_end() == ("RolledBack", {*BLUE})
    assert 'your check "order" failed' in world.cause


@pytest.mark.parametrize(
    ("watch_seconds", "ending"), [(420, ("RolledBack", {*BLUE})), (0, ("Deployed", {*GREEN}))]
)
def test_blue_stays_until_a_late_alarm_could_fire(engine, monkeypatch, watch_seconds, ending):
    world = OwnServer(engine, monkeypatch, watch_seconds=watch_seconds)
    world.fire_the_alarm_late()
    assert world.run_to_end() == ending


def test_a_rollback_is_neither_tested_nor_delayed(engine, monkeypatch):
    world = OwnServer(engine, monkeypatch, fails="/")
    world.request = {"taskDefinition": "sample:11", "ignoreAlarms": True}
    assert world.run_to_end() == ("Deployed", {*GREEN})
    assert not any("Keeping blue" in str(vars(run)) for run in world.handovers.values())


def test_the_starter_keeps_blue_for_seven_minutes_after_the_handover(engine, tmp_path):
    file = tmp_path / starter.CONFIGURATION
    text = starter.build_files("http", "orders")[file.name].decode()
    file.write_text(text.replace("[deployment]", f'[deployment]\nengine = "{engine}"'))
    configuration = load(file)
    kept_by_engine = 60 * configuration.layout.minutes_after_handover
    assert configuration.leader_watch_seconds + kept_by_engine == 420
    etcd = replace(configuration, raft=replace(configuration.raft, dialect="etcd"))
    assert etcd.leader_watch_seconds == 0
