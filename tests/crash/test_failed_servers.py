"""Tests blue/green with servers that crash inside their tasks, or are halted or full."""

from dataclasses import replace

import pytest

from quorumshift.config.checks import OwnCheck
from quorumshift.domain.cluster.server_state import ServerState, Shortage
from quorumshift.ports.traffic import Reply, StatusProbeResult
from tests.crash.aws import ALARM
from tests.crash.calls import FaultyProbe
from tests.crash.scripted import BLUE, GREEN, GREEN_3, IMAGE, Scripted

pytestmark = [pytest.mark.extended, pytest.mark.parametrize("engine", ["codedeploy", "ecs"])]
RESTARTED, HALTED = ServerState(restarts=1), ServerState(halted_at=90)
FULL = ServerState(full=Shortage.MEMORY)


class Supervised(Scripted):
    """Each address reports its state in ``servers`` while it's a member. While ``failing`` leads,
    requests fail, except for the health check."""

    def __init__(self, engine, monkeypatch, servers, failing=()):
        super().__init__(engine=engine, strict=True)
        self.configure(dialect="http", trial_path="/trial", checks=(OwnCheck("order", "/order"),))
        self.request, self.servers = {"image": IMAGE}, servers

        def fails(url):
            leader = self.cluster.nodes.get(self.cluster.leader)
            return "/health" not in url and leader is not None and leader.address in failing

        monkeypatch.setattr(FaultyProbe, "get", lambda _, url: Reply(not fails(url), url))
        monkeypatch.setattr(
            FaultyProbe,
            "status",
            lambda _, url, __: StatusProbeResult(503 if fails(url) else 200, url),
        )

    def _wrapped(self, raft):
        return _Raft(raft, self.servers)

    def ends(self):
        result = self.run()
        assert set(result.kinds) <= {"deployed"}, result.wrong
        return self.end[0], self.voters


class _Raft:
    def __init__(self, raft, servers):
        self._raft, self._servers = raft, servers

    def __getattr__(self, name):
        return getattr(self._raft, name)

    def observe(self, addresses):
        view = self._raft.observe(addresses)
        servers = {at: server for at, server in self._servers.items() if at in view.reports}
        return replace(view, servers=servers)


@pytest.mark.parametrize("server", [RESTARTED, HALTED], ids=["restarted", "halted"])
def test_a_failed_new_server_rolls_the_deployment_back(engine, monkeypatch, server):
    world = Supervised(engine, monkeypatch, {GREEN_3: server})
    assert world.ends() == ("RolledBack", {*BLUE})
    told = " ".join(" ".join(world.messages).split())
    assert f"({GREEN_3}) has " in told
    assert "`quorumshift logs " in told


@pytest.mark.parametrize(
    ("full", "ending"),
    [(GREEN, ("RolledBack", {*BLUE})), ((*BLUE, *GREEN), ("Deployed", {*GREEN}))],
    ids=["only the new tasks", "the old tasks too"],
)
def test_a_release_that_would_start_refusing_writes_is_rolled_back(
    engine, monkeypatch, full, ending
):
    assert Supervised(engine, monkeypatch, dict.fromkeys(full, FULL)).ends() == ending


def test_a_restart_does_not_fail_a_rollback(engine, monkeypatch):
    world = Supervised(engine, monkeypatch, dict.fromkeys(GREEN, RESTARTED))
    world.configure(tests_restores=True)
    world.request = {"taskDefinition": "sample:11", "asServed": True}
    assert world.ends() == ("Deployed", {*GREEN})


def test_an_old_tasks_restart_does_not_block_a_deployment(engine, monkeypatch):
    world = Supervised(engine, monkeypatch, dict.fromkeys(BLUE, RESTARTED))
    assert world.ends() == ("Deployed", {*GREEN})


@pytest.mark.parametrize(
    ("server", "failing", "ending"),
    [
        (HALTED, BLUE, "Deployed"),
        (HALTED, (*BLUE, *GREEN), "RolledBack"),
        (FULL, (), "Deployed"),
        (RESTARTED, (), "RolledBack"),
    ],
    ids=["the fix", "no fix", "more memory", "alarms still count otherwise"],
)
def test_a_fix_needs_no_flags_although_the_old_leader_sets_off_the_alarms(
    engine, monkeypatch, server, failing, ending
):
    world = Supervised(engine, monkeypatch, dict.fromkeys(BLUE, server), failing)
    world.aws.alarms.add(ALARM)
    assert world.ends()[0] == ending
