"""Tests that ``quorumshift wait TOOL`` exits with the outcome of the deployment that the tool
started.

The tool is a fake named ``apply``. Exit code 1 means failed or held, and 3 means rolled back.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``outside`` (another tool deploys),
``deaf`` (ECS events are lost), ``unbaked`` (no bake) and ``hold`` (a failed deployment is held).
Faults include
``bad:crashes`` (new tasks crash), ``breaker`` (ECS's circuit breaker is on) and ``notice`` (AWS
announces a retirement). The fault ``bad:voter@0+8`` crashes each new voter after 8 seconds.
Revision 11 is the old one, and new ones start at 12. The first argument of ``run`` and ``json`` is
the expected exit code.

The tool exits with ``code`` after ``lasts`` seconds. An execution named ``follow-...`` tracks its
deployment. In ``world``, ``deeds`` injects faults, ``hub`` is the clock, and ``service`` is ECS.
``register(FIRST)`` registers the new version.
"""

import re
from types import SimpleNamespace

import pytest

from guard_tests.crash.invariants import OLD
from guard_tests.crash.world import FIRST
from guard_tests.simulations.scenarios import install_apply_tool
from guard_tests.simulations.terminal import terminal
from quorumshift_guard.cli import wait
from tests.crash.faults import Fault

pytestmark = pytest.mark.extended


@pytest.mark.parametrize(
    ("shape", "faults", "lasts", "code", "said"),
    [
        pytest.param("static,unbaked", "", 0, 0, "Deployed", id="deployed"),
        pytest.param("double,unbaked,deaf", "", 0, 0, "Deployed", id="deployed with events lost"),
        pytest.param(
            "double",
            "bad:voter@0+8",
            0,
            3,
            r"Rolled back to [^()]+ \(VoterCrashed\)",
            id="rolled back after the tool exits",
        ),
        pytest.param(
            "double",
            "bad:voter@0+8",
            600,
            3,
            r"Rolled back to [^()]+ \(VoterCrashed\)",
            id="rolled back while the tool runs",
        ),
        pytest.param("double,hold", "bad:voter@0+8", 0, 1, "Held", id="held"),
    ],
)
def test_wait_exits_with_the_outcome_of_the_deployment(
    shape, faults, lasts, code, said, tmp_path, monkeypatch
):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal(shape, tmp_path, faults) as cli:
        install_apply_tool(cli, monkeypatch, lasts=lasts)
        assert re.search(said, cli.run(code, "wait apply"))
        assert set(cli.revisions()) == {"12"} or code


def test_wait_reports_a_circuit_breaker_rollback_even_if_its_events_are_lost(tmp_path, monkeypatch):
    with terminal("double,deaf", tmp_path, "bad:crashes@0") as cli:
        cli.world.deeds.do(Fault("breaker", 0))
        install_apply_tool(cli, monkeypatch)
        assert "Deployed" not in cli.run(3, "wait apply")


def test_wait_ignores_an_earlier_rollback_if_the_tool_deploys_nothing(tmp_path, monkeypatch):
    with terminal("double", tmp_path, "bad:crashes@0") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        install_apply_tool(cli, monkeypatch, deploys=False)
        assert cli.json(0, "wait apply") == {"unchanged": True}
        install_apply_tool(cli, monkeypatch, deploys=False, code=7)
        assert "apply exited with code 7" in cli.run(1, "wait apply")
        assert cli.json(1, "wait apply") == {"unchanged": True, "toolExitCode": 7}


@pytest.mark.parametrize(
    ("shape", "faults", "code", "verdict"),
    [
        pytest.param("static,unbaked", "", 1, "Deployed execution follow-", id="good version"),
        pytest.param(
            "double",
            "bad:voter@0+8",
            3,
            r"Rolled back to [^()]+ \(VoterCrashed\)",
            id="the new version crashes as a voter",
        ),
    ],
)
def test_wait_reports_the_deployments_outcome_even_if_the_tool_fails(
    shape, faults, code, verdict, tmp_path, monkeypatch
):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal(shape, tmp_path, faults) as cli:
        install_apply_tool(cli, monkeypatch, lasts=3, code=255)
        said = cli.run(code, "wait apply")
    assert re.search(verdict, said)
    assert "quorumshift wait: apply exited with code 255" in said


@pytest.mark.parametrize("code", [0, 7])
def test_wait_fails_promptly_if_the_tool_deploys_nothing_during_a_hold(code, tmp_path, monkeypatch):
    with terminal("double,hold", tmp_path, "bad:voter@0+8") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        install_apply_tool(cli, monkeypatch, deploys=False, code=code)
        began = cli.world.hub.now
        assert "is still held" in cli.run(1, "wait apply")
        assert cli.world.hub.now - began < 60


@pytest.mark.slow
def test_a_rerun_waits_for_a_deployment_whose_event_was_lost(tmp_path, monkeypatch):
    with terminal("double,unbaked,deaf", tmp_path) as cli:
        cli.world.update_all(cli.world.register(FIRST))
        cli.wait(20)
        install_apply_tool(cli, monkeypatch, deploys=False)
        assert "Deployed" in cli.run(0, "wait apply")


def test_wait_includes_a_service_update_that_appears_after_the_tool_exits(tmp_path, monkeypatch):
    with terminal("static,unbaked", tmp_path) as cli:
        ecs, hub, revision = cli.world.service, cli.world.hub, cli.world.register(FIRST)

        def in_turn(*_, **__):
            ecs.update("node-1", revision)
            ecs.update("node-2", revision)
            hub.sleep(300)
            hub.after(6, lambda: ecs.update("node-3", revision))
            return SimpleNamespace(returncode=0)

        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=in_turn))
        cli.run(0, "wait apply")
        assert cli.revisions() == ["12"] * 3


@pytest.mark.slow
@pytest.mark.parametrize("apart", [4, 200])
def test_wait_fails_if_a_serial_tool_outlasts_the_rollback_and_passes_for_its_fix(
    apart, tmp_path, monkeypatch
):
    def looping(version, pauses):
        def run(*_, **__):
            revision = cli.world.register(version)
            for name, seconds in zip(cli.world.service.counts, pauses, strict=True):
                cli.world.hub.sleep(seconds)
                cli.world.service.update(name, revision)
            return SimpleNamespace(returncode=0)

        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal("static,outside,unbaked", tmp_path, "bad:crashes@0") as cli:
        looping(FIRST, (0, 20, 400))  # the bad version reaches node-3 after the rollback
        assert "is still in progress or held" in cli.run(3, "wait apply")
        cli.wait(20)
        looping("fix", (0, apart, apart))
        cli.run(0, "wait apply")
        assert cli.revisions() == ["13"] * 3


@pytest.mark.slow
def test_wait_fails_if_an_operator_rolls_back_before_the_tool_exits(tmp_path, monkeypatch):
    def rolling_back(*_, **__):
        return SimpleNamespace(returncode=cli.typed("rollback --yes")[0])

    def undone(*_, **__):
        cli.world.update_all(cli.world.register(FIRST))
        cli.world.hub.sleep(200)
        return rolling_back()

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal("static,unbaked", tmp_path) as cli:
        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=undone))
        assert re.search(
            r"\(follow-.+\) succeeded, but .+ then rolled it back", cli.run(3, "wait apply")
        )
        assert cli.revisions() == ["11"] * 3
        # A rollback that is the tool's whole job is a success.
        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=rolling_back))
        cli.run(0, "wait apply")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("faults", "code", "runs"),
    [
        pytest.param("", 0, "12", id="good version"),
        pytest.param("bad:crashes@0", 3, "11", id="the new version crashes"),
    ],
)
def test_wait_reports_the_tools_deployment_instead_of_a_superseded_retirement(
    faults, code, runs, tmp_path, monkeypatch
):
    def after_a_notice(*_, **__):
        cli.world.deeds.do(Fault("notice", 0))
        cli.world.hub.sleep(30)
        cli.world.update_all(cli.world.register(FIRST))
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=after_a_notice))
    with terminal("static,unbaked", tmp_path, faults) as cli:
        assert cli.json(code, "wait apply")["execution"].startswith("follow-")
        assert set(cli.revisions()) == {runs}


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("static,hold", id="static nodes"),
        pytest.param("double,hold", id="shared service"),
    ],
)
def test_wait_succeeds_if_the_tool_ends_a_hold_by_reverting(shape, tmp_path, monkeypatch):
    def reverting(*_, **__):
        cli.world.update_all(OLD)
        cli.world.hub.sleep(10)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=reverting))
    with terminal(shape, tmp_path, "bad:voter@0+8") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        assert "Restored" in cli.run(0, "wait apply")
        assert set(cli.revisions()) == {"11"}


@pytest.mark.slow
def test_wait_fails_if_the_tool_deploys_a_fix_for_a_hold_and_then_reverts_it(tmp_path, monkeypatch):
    def giving_up(*_, **__):
        for revision in (cli.world.register("fix"), OLD):
            cli.world.update_all(revision)
            cli.world.hub.sleep(60)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=giving_up))
    with terminal("static,hold", tmp_path, "bad:voter@0+8") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        cli.run(3, "wait apply")


@pytest.mark.extended
@pytest.mark.parametrize("command", ["stop --no-wait", "rollback --yes --no-wait"])
@pytest.mark.parametrize(
    ("fix_after", "code", "revision"),
    [
        pytest.param(None, 3, "11", id="the tool changes nothing"),
        pytest.param(20, 0, "13", id="the tool deploys a fix during the rollback"),
        pytest.param(600, 0, "13", id="the tool deploys a fix afterwards", marks=pytest.mark.slow),
    ],
)
def test_wait_does_not_take_someones_rollback_of_a_hold_for_the_tools_deployment(
    command, fix_after, code, revision, tmp_path, monkeypatch
):
    def tool(*_, **__):
        assert cli.typed(f"{command} --initiator on-call")[0] == 0
        cli.world.hub.sleep(fix_after or 10)
        if fix_after:
            cli.world.update_all(cli.world.register("fix"))
            cli.world.hub.sleep(10)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=tool))
    with terminal("static,hold", tmp_path, "bad:voter@0+8") as cli:
        cli.somebody_deploys()
        cli.until_ended()
        text = cli.run(code, "wait apply")
        assert ("your deployment tool didn't start" in text) is bool(code)
        assert set(cli.revisions()) == {revision}
