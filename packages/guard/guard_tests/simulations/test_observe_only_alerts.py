"""Tests an observe-only guard's alerts, and that ``status`` agrees with them.

A *page* is a critical alert. ``unhealthy open`` is an alert, and ``unhealthy over`` resolves it.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``observes`` (observe-only mode) and ``sleeps`` (``may_scale_to_zero =
true``). Faults include ``bad:crashes`` (new tasks crash). With the fault ``pace@0+800``, replacing
a task takes 800 seconds. The first argument of ``run`` and ``json`` is the expected exit code.

In ``world``, ``service`` is ECS, and ``watcher.wrong`` has the violated invariants, which fail the
test unless cleared. ``message(TEXT)`` is the last notification with TEXT in its subject.
``register(FIRST)`` registers the new version. The periodic reconciler runs every 600 seconds.
"""

from unittest import mock

import pytest

from guard_tests.crash.world import FIRST
from guard_tests.simulations.observe_only import (
    list_observer_subjects,
    open_observe_only_terminal,
    recover_all_nodes,
    switch_guard_mode,
)
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.scenarios import list_alerts
from guard_tests.simulations.terminal import terminal
from tests.adapters.aws.api import make_client_error

pytestmark = pytest.mark.extended


def test_switch_to_observe_only_ends_an_unlock_without_claiming_the_guard_is_back(tmp_path):
    with terminal("static", tmp_path) as cli:
        hang_services(cli, "node-3")
        cli.run(0, "unlock --all --yes")
        cli.wait(30)
        switch_guard_mode(cli, observes=True)
        cli.wait(600)
        assert list_alerts(cli, "warning") == ["unlocked open", "unlocked over"]
        # An active guard would announce "the guard is back".
        assert "is back" not in cli.message("the unlock has ended")
        cli.world.watcher.wrong.clear()


def test_guard_failure_alert_resolves_even_while_a_node_stays_unhealthy(tmp_path):
    with open_observe_only_terminal(tmp_path) as cli:
        hang_services(cli, "node-3")
        cli.until(lambda: list_alerts(cli))
        denied = mock.Mock(side_effect=make_client_error("AccessDeniedException"))
        with mock.patch.dict(cli.world.aws.operations["ecs"], list_tasks=denied):
            cli.wait(600)
        cli.wait(600)
        assert list_alerts(cli) == ["unhealthy open", "not-guarded open", "not-guarded over"]
        assert list_observer_subjects(cli)[-1] == "the cluster is observed"


def test_leaving_observe_only_mode_does_not_repeat_a_resolved_notification(tmp_path):
    with terminal("static", tmp_path) as cli:
        hang_services(cli, "node-3")
        cli.until(lambda: list_alerts(cli))
        cli.wait(30)
        recover_all_nodes(cli)
        for observes in (True, False):
            switch_guard_mode(cli, observes=observes)
            cli.wait(1200)
            assert list_alerts(cli) == ["unhealthy open", "unhealthy over"]


@pytest.mark.slow
def test_a_version_that_keeps_crashing_pages_after_five_minutes_and_is_in_the_report(tmp_path):
    with open_observe_only_terminal(tmp_path, "bad:crashes@0") as cli:
        cli.world.service.update("node-1", cli.world.register(FIRST))
        cli.wait(340)
        assert list_alerts(cli) == ["unhealthy open"]
        assert cli.message("not healthy").startswith("Not serving: node-1.")
        cli.until(lambda: "observed a deployment" in list_observer_subjects(cli))
        assert "A new task failed in node-1." in cli.message("observed")
        assert "would have waited for node-1 to become healthy" in cli.message("observed")


@pytest.mark.slow
def test_a_node_that_only_starts_slowly_pages_nobody(tmp_path):
    with terminal("static,observes", tmp_path, "pace@0+800") as cli:
        cli.wait(30)
        cli.world.service.update("node-2", cli.world.register(FIRST))
        cli.until(lambda: list_observer_subjects(cli))
        assert list_observer_subjects(cli) == ["observed a deployment"]
        cli.world.watcher.wrong.clear()


@pytest.mark.slow
def test_serial_deployment_shows_in_status_and_its_election_is_not_an_outage(tmp_path):
    with terminal("static,observes", tmp_path, "pace@0+180") as cli:
        cli.wait(30)
        service = cli.world.service
        revision = cli.world.register(FIRST)
        for name in service.counts:
            service.update(name, revision)
            cli.wait(60)
            assert cli.json(0, "status")["observing"][-1] == name
            assert "deployment in progress in node-1" in cli.run(0, "status")
            cli.until(lambda name=name: service.is_stable(name))
        cli.until(lambda: list_observer_subjects(cli))
        assert list_observer_subjects(cli) == ["observed a deployment"]
        assert "but no loss was observed" in cli.message("observed")
        assert "none in progress" in cli.run(0, "status")
        cli.world.watcher.wrong.clear()


def test_status_advises_nothing_for_a_cluster_that_is_scaled_to_zero(tmp_path):
    with terminal("static,observes,sleeps", tmp_path) as cli:
        file = tmp_path / "quorumshift.toml"
        text = file.read_text(encoding="utf-8")
        text = text.replace("[cluster]", "[cluster]\nmay_scale_to_zero = true")
        file.write_text(text, encoding="utf-8")
        service = cli.world.service
        service.counts.update(dict.fromkeys(service.counts, 0))
        service.sweep()
        cli.wait(700)
        assert cli.json(0, "status")["next"] == "nothing; the cluster is scaled to zero"
        assert list_observer_subjects(cli) == []
        cli.world.watcher.wrong.clear()
