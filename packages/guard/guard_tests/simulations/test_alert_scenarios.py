"""Tests the alerts and advice for problems that a single observation would miss.

A *page* is a critical alert. ``unhealthy open`` is an alert, and ``unhealthy over`` resolves it.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``pool`` (one service that stops an
old task first), ``declared`` (a declared server), ``outside`` (another tool deploys), ``hold`` (a
failed deployment is held) and ``observes`` (observe-only mode). Faults include ``bad:voter@0+N``
(new voters crash after N seconds). The fault ``zone@0+900#1`` leaves node-2 without a task for 900
seconds. The first argument of ``run`` and ``json`` is the expected exit code (3: rolled back).

In ``world``, ``service`` is ECS (``staying``: the tasks that aren't stopping), ``aws.attributes``
has each notification's SNS attributes, and ``watcher.wrong`` has the violated invariants, which
fail the test unless cleared. ``message(TEXT)`` is the last notification with TEXT in its subject.
The periodic reconciler runs every 600 seconds.
"""

import pytest

from guard_tests.crash.ecs import RollingAws
from guard_tests.simulations.override_scenarios import hang_services
from guard_tests.simulations.scenarios import list_alerts
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.messages.guard import GuardSender
from tests.crash.aws import when


def test_notification_does_not_repeat_a_sentence():
    ready = "3 of 3 nodes are ready."
    # `ready` is passed twice: as the cluster's availability, and as the notification's text.
    (lines,) = GuardSender("shop", "main", "", ready).format_paragraphs(ready, "quorumshift status")
    assert lines == [ready, "Next: `quorumshift status --guard shop`."]


@pytest.mark.slow
def test_a_node_that_keeps_crashing_pages_once_although_it_is_mostly_up(tmp_path):
    with terminal("static,outside,hold", tmp_path, "bad:voter@0+60") as cli:
        cli.wait(30)
        cli.somebody_deploys()
        cli.wait(1900)
        assert list_alerts(cli) == ["unhealthy open"]
        assert "Tasks keep failing in node-2" in cli.message("not healthy")
        cli.run(3, "stop")
        cli.wait(600)
        assert list_alerts(cli) == ["unhealthy open", "unhealthy over"]


@pytest.mark.slow
def test_alert_and_status_report_a_node_without_a_task_even_during_a_deployment(
    tmp_path, monkeypatch
):
    describe = RollingAws._task

    def with_end(aws, task):
        ends = [when(end) for end, each, _ in aws._stopped() if each is task]
        return describe(aws, task) | ({"stoppedAt": ends[0]} if ends else {})

    monkeypatch.setattr(RollingAws, "_task", with_end)
    with terminal("static,declared,outside", tmp_path, "zone@0+1700#1") as cli:
        cli.wait(1300)
        advice = cli.json(0, "status")["next"]
        assert "why node-2 is missing a task" in advice
        assert advice in cli.message("not healthy")
        cli.somebody_deploys()
        cli.wait(60)
        assert cli.json(0, "status")["next"] == advice
        cli.until(lambda: len(cli.world.service.staying) == 3)
        cli.until(lambda: len(cli.world.service.staying) == 2)  # the next node's turn
        during_restart = cli.json(0, "status")["next"]
        assert "missing a task" not in during_restart
        assert "check the node logs if the cluster stays unhealthy" in during_restart


@pytest.mark.slow
def test_an_unlock_does_not_hide_an_outage_of_other_nodes(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.run(0, "unlock node-1 --yes")
        hang_services(cli, "node-1", "node-2")
        cli.wait(700)
        advice = cli.json(0, "status")["next"]
        assert advice.startswith("check the logs for node-2 (still locked and not responding)")
        assert advice in cli.message("")
        cli.world.watcher.wrong.clear()


@pytest.mark.slow
@pytest.mark.parametrize(
    "shape",
    [
        pytest.param("pool,declared", id="declared server in a shared service"),
        pytest.param("double", id="shared service that doubles"),
    ],
)
def test_an_observed_deployment_that_takes_most_nodes_out_is_a_warning(tmp_path, shape):
    with terminal(f"{shape},outside,observes", tmp_path) as cli:
        cli.wait(30)
        cli.world.deploy_as_team()
        cli.until(lambda: any("observed" in sent["event"] for sent in cli.world.aws.attributes))
        assert cli.world.aws.attributes[-1]["event"] == "observed-outage"
        assert cli.message("may have lost the quorum")
        cli.world.watcher.wrong.clear()  # the invariants assume an active guard


@pytest.mark.slow
def test_observe_only_status_reports_a_missing_node_without_claiming_to_replace_it(tmp_path):
    with terminal("static,declared,outside,observes", tmp_path, "zone@0+900#1") as cli:
        cli.wait(30)
        shown = cli.run(0, "status")
        assert "Not serving: node-2" in shown
        assert "is being replaced" not in shown  # an active guard's explanation of a missing lock
        cli.world.watcher.wrong.clear()
