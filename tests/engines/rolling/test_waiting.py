"""``quorumshift wait`` ends with the verdict on what its command has deployed."""

import re
from types import SimpleNamespace

import pytest

from quorumshift.cli.commands import wait
from tests.crash.faults import Fault
from tests.crash.rolling.invariants import OLD
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.scenarios import applying
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


@pytest.mark.parametrize(
    ("shape", "faults", "lasts", "code", "said"),
    [
        ("static,unbaked", "", 0, 0, "Deployed"),
        ("double,unbaked,deaf", "", 0, 0, "Deployed"),
        ("double", "bad:voter@0+8", 0, 3, r"Rolled back to [^()]+ \(VoterCrashed\)"),
        ("double", "bad:voter@0+8", 600, 3, r"Rolled back to [^()]+ \(VoterCrashed\)"),
        ("double,hold", "bad:voter@0+8", 0, 1, "Held"),
    ],
)
def test_it_ends_as_the_deployment_does(shape, faults, lasts, code, said, tmp_path, monkeypatch):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal(shape, tmp_path, faults) as at:
        applying(at, monkeypatch, lasts=lasts)
        assert re.search(said, at.run(code, "wait apply"))
        assert set(at.revisions()) == {"12"} or code


def test_a_version_that_ecs_rolled_back_unseen_is_no_success(tmp_path, monkeypatch):
    with terminal("double,deaf", tmp_path, "bad:crashes@0") as at:
        at.world.deeds.do(Fault("breaker", 0))
        applying(at, monkeypatch)
        assert "Deployed" not in at.run(3, "wait apply")


def test_an_earlier_rollback_does_not_count_if_nothing_is_deployed(tmp_path, monkeypatch):
    with terminal("double", tmp_path, "bad:crashes@0") as at:
        at.somebody_deploys()
        at.until_ended()
        applying(at, monkeypatch, deploys=False)
        assert at.json(0, "wait apply") == {"unchanged": True}
        applying(at, monkeypatch, deploys=False, code=7)
        assert "apply exited with code 7" in at.run(1, "wait apply")
        assert at.json(1, "wait apply") == {"unchanged": True, "toolExitCode": 7}


@pytest.mark.parametrize(
    ("shape", "faults", "code", "verdict"),
    [
        ("static,unbaked", "", 1, "Deployed execution follow-"),
        ("double", "bad:voter@0+8", 3, r"Rolled back to [^()]+ \(VoterCrashed\)"),
    ],
)
def test_a_tool_that_fails_still_gets_its_verdict(
    shape, faults, code, verdict, tmp_path, monkeypatch
):
    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal(shape, tmp_path, faults) as at:
        applying(at, monkeypatch, lasts=3, code=255)
        said = at.run(code, "wait apply")
    assert re.search(verdict, said)
    assert "quorumshift wait: apply exited with code 255" in said


@pytest.mark.parametrize("code", [0, 7])
def test_a_tool_that_deploys_nothing_during_a_hold_is_red_soon(code, tmp_path, monkeypatch):
    with terminal("double,hold", tmp_path, "bad:voter@0+8") as at:
        at.somebody_deploys()
        at.until_ended()
        applying(at, monkeypatch, deploys=False, code=code)
        began = at.world.hub.now
        assert "is still held" in at.run(1, "wait apply")
        assert at.world.hub.now - began < 60


@pytest.mark.slow
def test_a_rerun_waits_for_a_deployment_whose_event_was_lost(tmp_path, monkeypatch):
    with terminal("double,unbaked,deaf", tmp_path) as at:
        at.world.update_all(at.world.register(FIRST))
        at.wait(20)
        applying(at, monkeypatch, deploys=False)
        assert "Deployed" in at.run(0, "wait apply")


def test_a_last_service_that_ecs_shows_late_is_waited_for(tmp_path, monkeypatch):
    with terminal("static,unbaked", tmp_path) as at:
        ecs, hub, revision = at.world.service, at.world.hub, at.world.register(FIRST)

        def in_turn(*_, **__):
            ecs.update("node-1", revision)
            ecs.update("node-2", revision)
            hub.sleep(300)
            hub.after(6, lambda: ecs.update("node-3", revision))
            return SimpleNamespace(returncode=0)

        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=in_turn))
        at.run(0, "wait apply")
        assert at.revisions() == ["12"] * 3


@pytest.mark.slow
@pytest.mark.parametrize("apart", [4, 200])
def test_a_loop_that_outlasts_the_rollback_is_red_and_its_fix_gets_in(apart, tmp_path, monkeypatch):
    def looping(version, pauses):
        def run(*_, **__):
            revision = at.world.register(version)
            for name, seconds in zip(at.world.service.counts, pauses, strict=True):
                at.world.hub.sleep(seconds)
                at.world.service.update(name, revision)
            return SimpleNamespace(returncode=0)

        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=run))

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal("static,outside,unbaked", tmp_path, "bad:crashes@0") as at:
        looping(FIRST, (0, 20, 400))
        assert "is still in progress or held" in at.run(3, "wait apply")
        at.wait(20)
        looping("fix", (0, apart, apart))
        at.run(0, "wait apply")
        assert at.revisions() == ["13"] * 3


@pytest.mark.slow
def test_a_version_that_an_operator_rolls_back_before_the_tool_ends_is_red(tmp_path, monkeypatch):
    def rolling_back(*_, **__):
        return SimpleNamespace(returncode=at.typed("rollback --yes")[0])

    def undone(*_, **__):
        at.world.update_all(at.world.register(FIRST))
        at.world.hub.sleep(200)
        return rolling_back()

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    with terminal("static,unbaked", tmp_path) as at:
        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=undone))
        assert re.search(
            r"\(follow-.+\) succeeded, but .+ then rolled it back", at.run(3, "wait apply")
        )
        assert at.revisions() == ["11"] * 3
        # A rollback that is the tool's whole job is a success.
        monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=rolling_back))
        at.run(0, "wait apply")


@pytest.mark.slow
@pytest.mark.parametrize(("faults", "code", "runs"), [("", 0, "12"), ("bad:crashes@0", 3, "11")])
def test_a_retirement_that_the_tool_supersedes_does_not_decide(
    faults, code, runs, tmp_path, monkeypatch
):
    def after_a_notice(*_, **__):
        at.world.deeds.do(Fault("notice", 0))
        at.world.hub.sleep(30)
        at.world.update_all(at.world.register(FIRST))
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=after_a_notice))
    with terminal("static,unbaked", tmp_path, faults) as at:
        assert at.json(code, "wait apply")["execution"].startswith("follow-")
        assert set(at.revisions()) == {runs}


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["static,hold", "double,hold"])
def test_a_revert_that_ends_a_hold_is_green(shape, tmp_path, monkeypatch):
    def reverting(*_, **__):
        at.world.update_all(OLD)
        at.world.hub.sleep(10)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=reverting))
    with terminal(shape, tmp_path, "bad:voter@0+8") as at:
        at.somebody_deploys()
        at.until_ended()
        assert "Restored" in at.run(0, "wait apply")
        assert set(at.revisions()) == {"11"}


@pytest.mark.slow
def test_a_fix_of_a_hold_that_its_tool_takes_back_is_red(tmp_path, monkeypatch):
    def giving_up(*_, **__):
        for revision in (at.world.register("fix"), OLD):
            at.world.update_all(revision)
            at.world.hub.sleep(60)
        return SimpleNamespace(returncode=0)

    monkeypatch.setattr("quorumshift.cli.commands.watch.PAUSE_SECONDS", 30)
    monkeypatch.setattr(wait, "subprocess", SimpleNamespace(run=giving_up))
    with terminal("static,hold", tmp_path, "bad:voter@0+8") as at:
        at.somebody_deploys()
        at.until_ended()
        at.run(3, "wait apply")
