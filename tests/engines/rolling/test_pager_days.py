"""Troubles that a single observation hides: each is reported, names its node, and ends."""

import pytest

from quorumshift.domain.messages.guard import GuardSender
from tests.crash.aws import when
from tests.crash.rolling.ecs import RollingAws
from tests.engines.rolling.override_scenarios import hang
from tests.engines.rolling.scenarios import troubles
from tests.engines.rolling.terminal import terminal


def test_a_message_says_no_sentence_twice():
    ready = "3 of 3 nodes are ready."
    (lines,) = GuardSender("shop", "main", "", ready).format_paragraphs(ready, "quorumshift status")
    assert lines == [ready, "Next: `quorumshift status --guard shop`."]


@pytest.mark.slow
def test_a_node_that_keeps_crashing_pages_once_although_it_is_mostly_up(tmp_path):
    with terminal("static,outside,hold", tmp_path, "bad:voter@0+60") as at:
        at.wait(30)
        at.somebody_deploys()
        at.wait(1900)
        assert troubles(at) == ["unhealthy open"]
        assert "Tasks keep failing in node-2" in at.message("not healthy")
        at.run(3, "stop")
        at.wait(600)
        assert troubles(at) == ["unhealthy open", "unhealthy over"]


@pytest.mark.slow
def test_the_page_and_status_name_a_node_without_a_task_also_in_a_deployment(tmp_path, monkeypatch):
    describe = RollingAws._task

    def with_end(aws, task):
        ends = [when(end) for end, each, _ in aws._stopped() if each is task]
        return describe(aws, task) | ({"stoppedAt": ends[0]} if ends else {})

    monkeypatch.setattr(RollingAws, "_task", with_end)
    with terminal("static,declared,outside", tmp_path, "zone@0+1700#1") as at:
        at.wait(1300)
        advice = at.json(0, "status")["next"]
        assert "why node-2 is missing a task" in advice
        assert advice in at.message("not healthy")
        at.somebody_deploys()
        at.wait(60)
        assert at.json(0, "status")["next"] == advice
        at.until(lambda: len(at.world.service.staying) == 3)
        at.until(lambda: len(at.world.service.staying) == 2)  # the next node's turn
        during_restart = at.json(0, "status")["next"]
        assert "missing a task" not in during_restart
        assert "check the node logs if the cluster stays unhealthy" in during_restart


@pytest.mark.slow
def test_an_unlock_does_not_hide_an_outage_of_other_nodes(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.run(0, "unlock node-1 --yes")
        hang(at, "node-1", "node-2")
        at.wait(700)
        advice = at.json(0, "status")["next"]
        assert advice.startswith("check the logs for node-2 (still locked and not responding)")
        assert advice in at.message("")
        at.world.watcher.wrong.clear()


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["pool,declared", "double"])
def test_an_observed_deployment_that_takes_most_nodes_out_is_a_warning(tmp_path, shape):
    with terminal(f"{shape},outside,observes", tmp_path) as at:
        at.wait(30)
        at.world.deploy_as_team()
        at.until(lambda: any("observed" in sent["event"] for sent in at.world.aws.attributes))
        assert at.world.aws.attributes[-1]["event"] == "observed-outage"
        assert at.message("may have lost the quorum")
        at.world.watcher.wrong.clear()  # those judges expect a guard


@pytest.mark.slow
def test_an_observer_names_the_missing_node_and_claims_to_hold_none_back(tmp_path):
    with terminal("static,declared,outside,observes", tmp_path, "zone@0+900#1") as at:
        at.wait(30)
        shown = at.run(0, "status")
        assert "Not serving: node-2" in shown
        assert "is being replaced" not in shown
        at.world.watcher.wrong.clear()
