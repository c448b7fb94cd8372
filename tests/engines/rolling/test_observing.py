"""A guard that only observes, with its real handlers and commands in the simulation."""

import re

import pytest

from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.observe_only_text import NOT_GUARDED
from tests.cli.running import run
from tests.crash.aws import when
from tests.crash.faults import read
from tests.crash.machines import DEPLOY, HANDOVER
from tests.crash.rolling.ecs import RollingAws
from tests.crash.rolling.observing import ObservedWorld
from tests.crash.rolling.world import FIRST, KINDS
from tests.crash.service import STARTS_SECONDS
from tests.engines.rolling.accounts import RollingAccount
from tests.engines.rolling.observe_only import mend, observed, switch, titles
from tests.engines.rolling.override_scenarios import hang
from tests.engines.rolling.terminal import terminal
from tests.synthesized import ROLLING

pytestmark = pytest.mark.extended

WAITS = "for node-1 before replacing node-2; for node-1 and node-2 before replacing node-3"


def day(shape, faults=""):
    world = ObservedWorld(read(faults, KINDS), engine=f"rolling:{shape},outside")
    assert not world.run().wrong
    return world


def test_the_report_has_the_nodes_the_true_outage_and_where_a_guard_would_have_waited():
    world = day("static")
    (report,) = world.reports
    assert "3 of 3 nodes were down at the same time" in report
    assert f"{WAITS}; 300 s for the first new node to bake" in report
    assert 0 < world.watcher.down_seconds - 8 <= world.claimed_seconds
    assert {execution.status for execution in world.machines.all.values()} == {"SUCCEEDED"}


def test_a_deployment_that_was_over_before_the_first_observation_gets_no_verdict():
    (report,) = day("static,deaf").reports
    assert "had already finished when the guard first polled" in report
    assert "cannot tell how many nodes were down or whether the quorum was lost" in report


def test_the_timestamps_of_ecs_prove_an_outage_that_no_observation_saw(monkeypatch):
    describe = RollingAws._task

    def with_times(aws, task):
        described = describe(aws, task)
        exits = [when(at) for at, each, _ in aws._stopped() if each is task]
        exited = {"executionStoppedAt": exits[0]} if exits else {}
        pull = when(described["createdAt"].timestamp() + STARTS_SECONDS - 1)
        return {**described, **exited, "pullStartedAt": pull}

    monkeypatch.setattr(RollingAws, "_task", with_times)
    world = day("static,deaf")
    (report,) = world.reports
    assert "3 of 3 nodes were down at the same time" in report
    assert WAITS in report
    assert "were reconstructed from ECS timestamps" in report
    assert world.claimed_seconds > 0


def test_a_tool_that_goes_from_service_to_service_gets_one_report_without_an_outage(tmp_path):
    with observed(tmp_path) as at:
        revision = at.world.register(FIRST)
        for name in at.world.service.counts:
            at.world.service.update(name, revision)
            at.wait(80)
        at.wait(120)
        assert titles(at) == ["observed a deployment"]
        report = at.json(0, "status")["observed"]
        assert report in at.message("observed")
        assert "At most one node was observed down at a time" in report
        assert "NO QUORUM" not in report
        assert "before replacing node" not in report


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shape", "faults", "said"),
    [
        ("static", "bad:crashes@0", "has NOT stabilized"),
        ("static", "outage:dynamodb@70+200", "s during the deployment"),
        ("static", "outage:sns@0+400", "NO QUORUM"),
        ("static", "twins@30", "with the same member ID"),
        ("static,declared", "", "does not report its quorum status"),
        ("pool,declared", "", "does not report its quorum status"),
        ("double", "", "has NOT stabilized"),
        ("each-joining", "", "would have waited"),
    ],
)
def test_a_bad_day_gets_one_report_and_nothing_is_changed(shape, faults, said):
    (report,) = day(shape, faults).reports
    assert said in report


def test_a_sick_node_and_a_lost_quorum_are_reported_and_so_are_their_ends(tmp_path):
    with observed(tmp_path) as at:
        hang(at, "node-3")
        at.until(lambda: titles(at))
        assert "Unreachable: node-3." in at.message("not healthy")
        hang(at, "node-2")
        at.wait(120)
        status = at.json(0, "status")
        assert (status["quorum"], status["nextCommand"]) == (False, None)
        assert status["next"] in at.message("lost its quorum")
        mend(at)
        at.wait(120)
        assert titles(at) == [
            "the Raft cluster is not healthy",
            "the Raft cluster has lost its quorum",
            "enough nodes are healthy again",
            "the Raft cluster is healthy again",
        ]


def test_nodes_that_only_we_may_not_reach_are_not_called_down(tmp_path):
    with observed(tmp_path) as at:
        hang(at, "node-1", "node-2", "node-3")
        at.until(lambda: titles(at))
        assert titles(at) == ["nodes are unreachable or not ready"]
        assert "Not serving" not in at.message("unreachable")
        assert at.json(0, "status")["nextCommand"] == "quorumshift doctor"


def test_a_retirement_is_reported_once_and_is_over_when_the_team_has_deployed(tmp_path):
    with observed(tmp_path, "retire@0+604800") as at:
        at.wait(1300)
        assert len(titles(at)) == 1
        assert "restart these nodes yourself" in at.message("must be replaced")
        assert not at.world.machines.all
        at.world.update_all(at.world.register(FIRST))
        at.wait(900)
        assert titles(at).count("no voter is due") == 1


def test_each_command_that_would_act_refuses_and_the_others_work(tmp_path):
    acting = (
        *("deploy --image v2 --yes", "rollback --yes", "resume --yes", "stop", "pause"),
        *("approve", "reject", "replace node-1 --yes", "unlock --all --yes"),
        f"wait touch {tmp_path / 'deployed'}",
    )
    with observed(tmp_path) as at:
        for line in acting:
            assert "guard is in observe-only mode" in at.run(4, line)
        assert not at.world.machines.all
        assert not (tmp_path / "deployed").exists()
        assert at.run(0, "status").startswith(f"guard {NOT_GUARDED}")
        assert NOT_GUARDED in at.run(0, "plan")
        assert "Healthy" in at.run(0, "verify")
        at.world.update_all(at.world.register(FIRST))
        at.wait(5)
        assert "ECS cannot stop the locked tasks" not in at.run(0, "status")
        assert not any(call.operation == "compare" for call in at.world.calls.made)


def test_an_execution_from_the_console_the_action_or_a_schedule_changes_nothing(tmp_path):
    with observed(tmp_path) as at:
        deploy = at.world.machines.start(DEPLOY, "console", "{}")
        repair = at.world.machines.start(HANDOVER, "console", "{}")
        at.wait(120)
        assert (deploy.status, repair.status) == ("FAILED", "SUCCEEDED")
        assert "guard is in observe-only mode" in deploy.ended.cause
        assert "Nothing was changed" in at.message("failed")


def test_a_guard_that_returns_takes_what_was_deployed_meanwhile_as_the_good_version(tmp_path):
    with terminal("static", tmp_path) as at:
        at.wait(700)
        at.run(0, "unlock --all --yes")
        at.wait(30)
        switch(at, observes=True)
        at.wait(700)
        assert not any("observed" in subject for _, subject, _ in at.world.aws.messages)
        at.world.update_all(at.world.register(FIRST))
        at.wait(3600)
        assert "NO QUORUM" in at.message("observed")
        at.world.watcher.wrong.clear()
        switch(at, observes=False)
        at.wait(700)
        assert all(task.locked(at.world.hub.now) for task in at.world.service.tasks)
        assert at.world.first.status == "NONE"
        at.world.watcher.wrong.clear()


def test_an_execution_from_the_time_as_a_guard_sends_the_nodes_nothing(tmp_path):
    with terminal("double", tmp_path) as at:
        at.somebody_deploys()
        at.until(lambda: "NotifyStarted" in at.world.first.states)
        switch(at, observes=True)
        before = len(at.world.calls.made)
        at.wait(200)
        sent = {call.operation for call in at.world.calls.made[before:] if call.api == "raft"}
        assert sent == {"observe"}
        at.world.watcher.wrong.clear()


def test_init_writes_the_key_and_a_file_without_it_stores_none(tmp_path):
    file = tmp_path / "quorumshift.toml"
    account = RollingAccount("node-1", "node-2", "node-3")
    assert run(account, file, "init", "--observe")[0] == 2
    assert run(account, file, "init", "--observe", "--from-service", "main/node-1")[0] == 0
    assert load(file).deployment.observe_only
    assert "observe_only" not in as_stored(load(ROLLING))


def test_a_file_that_observes_cannot_schedule_deployments():
    with pytest.raises(InvalidConfiguration, match="an observe-only guard doesn't deploy"):
        load(ROLLING, {"deployment.observe_only": True, "schedule.enabled": True})


@pytest.mark.slow
def test_at_rest_it_costs_less_than_two_and_a_half_dollars_a_month():
    from benchmarks.cost import measure

    text = measure("", observes=True).text
    assert float(re.search(r"sum \| \$([\d.]+)", text)[1]) < 2.5, text
