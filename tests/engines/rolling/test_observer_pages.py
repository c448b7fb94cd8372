"""The pages and all-clears of a guard that only observes, and whether ``status`` agrees."""

from unittest import mock

import pytest

from tests.adapters.aws.api import refusal
from tests.crash.rolling.world import FIRST
from tests.engines.rolling.observe_only import mend, observed, switch, titles
from tests.engines.rolling.override_scenarios import hang
from tests.engines.rolling.scenarios import troubles
from tests.engines.rolling.terminal import terminal

pytestmark = pytest.mark.extended


def test_an_unlock_ends_beside_a_sick_node_and_no_guard_is_said_to_be_back(tmp_path):
    with terminal("static", tmp_path) as at:
        hang(at, "node-3")
        at.run(0, "unlock --all --yes")
        at.wait(30)
        switch(at, observes=True)
        at.wait(600)
        assert troubles(at, "warning") == ["unlocked open", "unlocked over"]
        assert "is back" not in at.message("the unlock has ended")
        at.world.watcher.wrong.clear()


def test_its_own_failure_is_over_although_a_node_stays_sick(tmp_path):
    with observed(tmp_path) as at:
        hang(at, "node-3")
        at.until(lambda: troubles(at))
        denied = mock.Mock(side_effect=refusal("AccessDeniedException"))
        with mock.patch.dict(at.world.aws.operations["ecs"], list_tasks=denied):
            at.wait(600)
        at.wait(600)
        assert troubles(at) == ["unhealthy open", "not-guarded open", "not-guarded over"]
        assert titles(at)[-1] == "the cluster is observed"


def test_a_guard_that_returns_does_not_repeat_an_all_clear(tmp_path):
    with terminal("static", tmp_path) as at:
        hang(at, "node-3")
        at.until(lambda: troubles(at))
        at.wait(30)
        mend(at)
        for observes in (True, False):
            switch(at, observes=observes)
            at.wait(1200)
            assert troubles(at) == ["unhealthy open", "unhealthy over"]


@pytest.mark.slow
def test_a_version_that_keeps_crashing_pages_after_five_minutes_and_is_in_the_report(tmp_path):
    with observed(tmp_path, "bad:crashes@0") as at:
        at.world.service.update("node-1", at.world.register(FIRST))
        at.wait(340)
        assert troubles(at) == ["unhealthy open"]
        assert at.message("not healthy").startswith("Not serving: node-1.")
        at.until(lambda: "observed a deployment" in titles(at))
        assert "A new task failed in node-1." in at.message("observed")
        assert "would have waited for node-1 to become healthy" in at.message("observed")


@pytest.mark.slow
def test_a_node_that_only_starts_slowly_pages_nobody(tmp_path):
    with terminal("static,observes", tmp_path, "pace@0+800") as at:
        at.wait(30)
        at.world.service.update("node-2", at.world.register(FIRST))
        at.until(lambda: titles(at))
        assert titles(at) == ["observed a deployment"]
        at.world.watcher.wrong.clear()


@pytest.mark.slow
def test_an_election_is_no_outage_and_status_shows_the_deployment_meanwhile(tmp_path):
    with terminal("static,observes", tmp_path, "pace@0+180") as at:
        at.wait(30)
        service = at.world.service
        revision = at.world.register(FIRST)
        for name in service.counts:
            service.update(name, revision)
            at.wait(60)
            assert at.json(0, "status")["observing"][-1] == name
            assert "deployment in progress in node-1" in at.run(0, "status")
            at.until(lambda name=name: service.is_stable(name))
        at.until(lambda: titles(at))
        assert titles(at) == ["observed a deployment"]
        assert "but no loss was observed" in at.message("observed")
        assert "none in progress" in at.run(0, "status")
        at.world.watcher.wrong.clear()


def test_a_cluster_that_is_scaled_to_zero_is_not_advised_to_install(tmp_path):
    with terminal("static,observes,sleeps", tmp_path) as at:
        file = tmp_path / "quorumshift.toml"
        text = file.read_text(encoding="utf-8")
        text = text.replace("[cluster]", "[cluster]\nmay_scale_to_zero = true")
        file.write_text(text, encoding="utf-8")
        service = at.world.service
        service.counts.update(dict.fromkeys(service.counts, 0))
        service.sweep()
        at.wait(700)
        assert at.json(0, "status")["next"] == "nothing; the cluster is scaled to zero"
        assert titles(at) == []
        at.world.watcher.wrong.clear()
