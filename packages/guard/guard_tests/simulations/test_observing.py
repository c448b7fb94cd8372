"""Tests observe-only mode, with the real handlers and commands in the simulation.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``each-joining`` (one service per
node, and new nodes vote automatically), ``pool`` (one service that stops an old task first),
``declared`` (a declared server), ``outside`` (another tool deploys) and ``deaf`` (ECS events are
lost). Faults include ``bad:crashes`` (new tasks crash), ``retire@0+N`` (AWS will retire every task
in N seconds) and ``twins`` (a deployment at 100/200, which starts twins). The fault
``outage:sns@0+400`` takes SNS down for 400 seconds. The first argument of ``run`` and ``json`` is
the expected exit code (4: refused or unhealthy).

In ``world``, ``first`` is the first ``deploy`` execution (status ``NONE`` if there is none),
``hub`` is the clock, ``service`` is ECS, and ``watcher.wrong`` has the violated invariants, which
fail the test unless cleared. ``message(TEXT)`` is the last notification with TEXT in its subject.
``register(FIRST)`` registers the new version. The periodic reconciler runs every 600 seconds.
"""

import re

import pytest

from guard_tests.crash.ecs import RollingAws
from guard_tests.crash.observing import ObservedWorld
from guard_tests.crash.world import FIRST, KINDS
from guard_tests.simulations.accounts import RollingAccount
from guard_tests.simulations.observe_only import (
    list_observer_subjects,
    open_observe_only_terminal,
    recover_all_nodes,
    switch_guard_mode,
)
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.terminal import terminal
from quorumshift.config import load
from quorumshift.config.reading import as_stored
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.observe_only_text import NOT_GUARDED
from tests.cli.running import run_in_account
from tests.crash.aws import when
from tests.crash.faults import read
from tests.crash.machines import DEPLOY, HANDOVER
from tests.crash.service import STARTS_SECONDS
from tests.synthesized import ROLLING

pytestmark = pytest.mark.extended

WAITS = "for node-1 before replacing node-2; for node-1 and node-2 before replacing node-3"


def simulate_observed_deployment(shape, faults=""):
    """Run an external deployment under an observe-only guard, check the invariants, and return the
    simulation."""
    world = ObservedWorld(read(faults, KINDS), engine=f"rolling:{shape},outside")
    assert not world.run().wrong
    return world


def test_report_lists_the_nodes_down_the_outage_and_where_a_guard_would_wait():
    world = simulate_observed_deployment("static")
    (report,) = world.reports
    assert "3 of 3 nodes were down at the same time" in report
    assert f"{WAITS}; 300 s for the first new node to bake" in report
    # The reported outage is at most 8 seconds shorter than the real one.
    assert 0 < world.watcher.down_seconds - 8 <= world.claimed_seconds
    assert {execution.status for execution in world.machines.all.values()} == {"SUCCEEDED"}


def test_report_is_inconclusive_if_the_deployment_finished_before_the_first_poll():
    (report,) = simulate_observed_deployment("static,deaf").reports
    assert "had already finished when the guard first polled" in report
    assert "cannot tell how many nodes were down or whether the quorum was lost" in report


def test_unobserved_outage_is_reconstructed_from_ecs_timestamps(monkeypatch):
    describe = RollingAws._task

    def with_times(aws, task):
        described = describe(aws, task)
        exits = [when(end) for end, stopped, _ in aws._stopped() if stopped is task]
        exited = {"executionStoppedAt": exits[0]} if exits else {}
        pull = when(described["createdAt"].timestamp() + STARTS_SECONDS - 1)
        return {**described, **exited, "pullStartedAt": pull}

    monkeypatch.setattr(RollingAws, "_task", with_times)
    world = simulate_observed_deployment("static,deaf")
    (report,) = world.reports
    assert "3 of 3 nodes were down at the same time" in report
    assert WAITS in report
    assert "were reconstructed from ECS timestamps" in report
    assert world.claimed_seconds > 0


def test_a_tool_that_goes_from_service_to_service_gets_one_report_without_an_outage(tmp_path):
    with open_observe_only_terminal(tmp_path) as cli:
        revision = cli.world.register(FIRST)
        for name in cli.world.service.counts:
            cli.world.service.update(name, revision)
            cli.wait(80)
        cli.wait(120)
        assert list_observer_subjects(cli) == ["observed a deployment"]
        report = cli.json(0, "status")["observed"]
        assert report in cli.message("observed")
        assert "At most one node was observed down at a time" in report
        # The report lists no outage, and no node for which a guard would have waited (see `WAITS`).
        assert "NO QUORUM" not in report
        assert "before replacing node" not in report


@pytest.mark.slow
@pytest.mark.parametrize(
    ("shape", "faults", "said"),
    [
        pytest.param("static", "bad:crashes@0", "has NOT stabilized", id="the new version crashes"),
        pytest.param(
            "static",
            "outage:dynamodb@70+200",
            "s during the deployment",
            id="a DynamoDB outage leaves a gap in the polls",
        ),
        pytest.param(
            "static",
            "outage:sns@0+400",
            "NO QUORUM",
            id="the usual report still arrives after an SNS outage",
        ),
        pytest.param(
            "static",
            "twins@30",
            "with the same member ID",
            id="another tool deploys with ECS's default percentages",
        ),
        pytest.param(
            "static,declared",
            "",
            "does not report its quorum status",
            id="declared server with static nodes",
        ),
        pytest.param(
            "pool,declared",
            "",
            "does not report its quorum status",
            id="declared server in a shared service",
        ),
        pytest.param("double", "", "has NOT stabilized", id="shared service that doubles"),
        pytest.param("each-joining", "", "would have waited", id="new nodes vote automatically"),
    ],
)
def test_troubled_deployment_gets_one_report_and_the_guard_changes_nothing(shape, faults, said):
    (report,) = simulate_observed_deployment(shape, faults).reports
    assert said in report


def test_unhealthy_node_and_lost_quorum_are_reported_and_then_resolved(tmp_path):
    with open_observe_only_terminal(tmp_path) as cli:
        hang_services(cli, "node-3")
        cli.until(lambda: list_observer_subjects(cli))
        assert "Unreachable: node-3." in cli.message("not healthy")
        hang_services(cli, "node-2")
        cli.wait(120)
        status = cli.json(0, "status")
        assert (status["quorum"], status["nextCommand"]) == (False, None)
        assert status["next"] in cli.message("lost its quorum")
        recover_all_nodes(cli)
        cli.wait(120)
        assert list_observer_subjects(cli) == [
            "the Raft cluster is not healthy",
            "the Raft cluster has lost its quorum",
            "enough nodes are healthy again",
            "the Raft cluster is healthy again",
        ]


def test_nodes_are_reported_as_unreachable_instead_of_down_if_none_responds(tmp_path):
    with open_observe_only_terminal(tmp_path) as cli:
        hang_services(cli, "node-1", "node-2", "node-3")
        cli.until(lambda: list_observer_subjects(cli))
        assert list_observer_subjects(cli) == ["nodes are unreachable or not ready"]
        assert "Not serving" not in cli.message("unreachable")  # the label for nodes that are down
        assert cli.json(0, "status")["nextCommand"] == "quorumshift doctor"


def test_retirement_is_reported_once_and_resolved_by_an_external_deployment(tmp_path):
    with open_observe_only_terminal(tmp_path, "retire@0+604800") as cli:
        cli.wait(1300)
        assert len(list_observer_subjects(cli)) == 1
        assert "restart these nodes yourself" in cli.message("must be replaced")
        assert not cli.world.machines.all  # no execution has started
        cli.world.update_all(cli.world.register(FIRST))
        cli.wait(900)
        assert list_observer_subjects(cli).count("no voter is due") == 1


def test_mutating_commands_are_refused_and_read_only_commands_work(tmp_path):
    acting = (
        *("deploy --image v2 --yes", "rollback --yes", "resume --yes", "stop", "pause"),
        *("approve", "reject", "replace node-1 --yes", "unlock --all --yes"),
        f"wait touch {tmp_path / 'deployed'}",
    )
    with open_observe_only_terminal(tmp_path) as cli:
        for line in acting:
            assert "guard is in observe-only mode" in cli.run(4, line)
        assert not cli.world.machines.all
        assert not (tmp_path / "deployed").exists()
        assert cli.run(0, "status").startswith(f"guard {NOT_GUARDED}")
        assert NOT_GUARDED in cli.run(0, "plan")
        assert "Healthy" in cli.run(0, "verify")
        cli.world.update_all(cli.world.register(FIRST))
        cli.wait(5)
        # An active guard prints this for a deployment that it hasn't picked up yet.
        assert "ECS cannot stop the locked tasks" not in cli.run(0, "status")
        # Nothing has compared the nodes' copies of the data.
        assert not any(call.operation == "compare" for call in cli.world.calls.made)


def test_directly_started_executions_change_nothing(tmp_path):
    with open_observe_only_terminal(tmp_path) as cli:
        deploy = cli.world.machines.start(DEPLOY, "console", "{}")
        repair = cli.world.machines.start(HANDOVER, "console", "{}")
        cli.wait(120)
        assert (deploy.status, repair.status) == ("FAILED", "SUCCEEDED")
        assert "guard is in observe-only mode" in deploy.ended.cause
        assert "Nothing was changed" in cli.message("failed")


def test_leaving_observe_only_mode_locks_the_current_tasks_without_a_deployment(tmp_path):
    with terminal("static", tmp_path) as cli:
        cli.wait(700)
        cli.run(0, "unlock --all --yes")
        cli.wait(30)
        switch_guard_mode(cli, observes=True)
        cli.wait(700)
        assert not any("observed" in subject for _, subject, _ in cli.world.aws.messages)
        cli.world.update_all(cli.world.register(FIRST))
        cli.wait(3600)
        assert "NO QUORUM" in cli.message("observed")
        cli.world.watcher.wrong.clear()
        switch_guard_mode(cli, observes=False)
        cli.wait(700)
        assert all(task.locked(cli.world.hub.now) for task in cli.world.service.tasks)
        assert cli.world.first.status == "NONE"
        cli.world.watcher.wrong.clear()


def test_running_execution_only_reads_the_nodes_after_a_switch_to_observe_only(tmp_path):
    with terminal("double", tmp_path) as cli:
        cli.somebody_deploys()
        cli.until(lambda: "NotifyStarted" in cli.world.first.states)
        switch_guard_mode(cli, observes=True)
        before = len(cli.world.calls.made)
        cli.wait(200)
        sent = {call.operation for call in cli.world.calls.made[before:] if call.api == "raft"}
        assert sent == {"observe"}
        cli.world.watcher.wrong.clear()


def test_init_observe_sets_observe_only_which_is_not_stored_by_default(tmp_path):
    file = tmp_path / "quorumshift.toml"
    account = RollingAccount("node-1", "node-2", "node-3")
    assert run_in_account(account, file, "init", "--observe")[0] == 2  # it needs --from-service
    assert (
        run_in_account(account, file, "init", "--observe", "--from-service", "main/node-1")[0] == 0
    )
    assert load(file).deployment.observe_only
    assert "observe_only" not in as_stored(load(ROLLING))


def test_observe_only_configuration_cannot_schedule_deployments():
    with pytest.raises(InvalidConfiguration, match="an observe-only guard doesn't deploy"):
        load(ROLLING, {"deployment.observe_only": True, "schedule.enabled": True})


@pytest.mark.slow
def test_idle_observe_only_guard_costs_under_two_and_a_half_dollars_a_month():
    from benchmarks.cost import measure

    text = measure("", observes=True).text
    assert float(re.search(r"sum \| \$([\d.]+)", text)[1]) < 2.5, text
