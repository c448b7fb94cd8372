"""What a team does besides good deployments, and how often the guard speaks. The commands and the
functions are real, and AWS and the nodes are simulated."""

import re
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from tests.crash.faults import Fault
from tests.crash.rolling.scheduler import CRASHES_AS_VOTER
from tests.crash.rolling.world import CUT, FIRST, FLAKY, HANG
from tests.engines.rolling.override_scenarios import NEW, OLD, locked, subjects
from tests.engines.rolling.terminal import terminal
from tests.servers.memory_cluster import MemoryNode

pytestmark = pytest.mark.extended

HOUR = 3600


def deploy(at, revision):
    """Returns how many tasks ECS has started for it."""
    before = len(at.world.service.created)
    at.world.update_all(revision)
    at.wait(30)
    at.until_ended()
    at.wait(90)
    return len(at.world.service.created) - before


@pytest.mark.parametrize("how", ["static,outside", "static,outside,forced"])
def test_a_version_that_was_rolled_back_twice_gets_no_node_until_resume(tmp_path, how):
    with terminal(how, tmp_path, "bad:voter@0+8") as at:
        bad = at.world.register(FIRST)
        assert [bool(deploy(at, bad)) for _ in range(4)] == [True, True, False, False]
        assert "this version was already rolled back 2 times" in at.message("held")
        at.world.service.bad.clear()
        at.run(0, "resume --yes")
        assert subjects(at)[-1] == "deployed"
        at.world.watcher.wrong.clear()  # the judge knows no version that has been mended


@pytest.mark.parametrize("how", ["static,outside", "static,outside,forced"])
def test_its_fix_is_deployed_as_usual_also_under_the_same_tag(tmp_path, how):
    with terminal(how, tmp_path, "bad:voter@0+8") as at:
        bad = at.world.register(FIRST)
        assert at.world.service.bad == dict.fromkeys(at.world.bad_versions, CRASHES_AS_VOTER)
        for revision in (bad, bad):
            deploy(at, revision)
        deploy(at, at.world.register("fix"))
        assert subjects(at)[-1] == "deployed"


@pytest.mark.parametrize("how", ["each", "each-joining", "static"])
def test_the_voters_of_new_services_are_named_and_never_removed(tmp_path, how):
    """Their security group does not admit the functions."""
    with terminal(f"{how},outside", tmp_path) as at:
        world, cluster, observe = at.world, at.world.cluster, at.world._observe
        at.wait(700)
        for number in "45":
            node = MemoryNode(f"10.9.0.{number}", number, True, cluster.now, len(cluster.log))
            cluster.nodes[number] = world.service.nodes[f"node-{number}"] = node
            cluster.commit({**cluster.config(), number: RaftRole.VOTER})
        hidden = ("10.9.", "node-4", "node-5")
        world._observe = lambda asked: observe([a for a in asked if not a.startswith(hidden)])
        world.event("ECS Task State Change")
        at.wait(1300)
        assert len(cluster.voters()) == 5
        names = "node-4.sample.local and node-5" if how == "static" else "10.9.0.4 and 10.9.0.5"
        assert re.search(
            rf"Voters? {names}\S* do(es)? not belong to a guarded", at.message("is not guarded")
        )
        assert "add their services to cluster.services" in at.json(0, "status")["next"]


@pytest.mark.parametrize(("how", "left"), [("static,outside,sleeps", 0), ("static,outside", 3)])
def test_only_with_the_key_a_cluster_scales_to_zero_and_comes_back_empty(tmp_path, how, left):
    with terminal(how, tmp_path) as at:
        world, service = at.world, at.world.service
        world.hub.looks = lambda: None
        at.wait(700)
        service.counts |= dict.fromkeys(service.counts, 0)
        service.sweep()
        at.wait(HOUR)
        assert len(service.tasks) == left
        if left:
            assert "set cluster.may_scale_to_zero" in at.message("is not guarded")
            return
        del world.cluster.log[1:]
        service.counts |= dict.fromkeys(service.counts, 1)
        service.sweep()
        at.wait(HOUR)
        assert (len(locked(at)), subjects(at)) == (3, [])
        world.watcher.wrong.clear()


@pytest.mark.parametrize("how", ["static", "double", "each-joining"])
def test_replace_restarts_a_node_that_hangs(tmp_path, how):
    with terminal(f"{how},outside", tmp_path) as at:
        at.wait(700)
        at.world.deeds.do(Fault(HANG, 0, which=1))
        at.wait(1300)
        command = at.json(0, "status")["nextCommand"]
        assert f"`{command}`" in at.message("is not healthy")
        assert at.json(0, f"{command.removeprefix('quorumshift ')} --yes")["ending"] == "replaced"
        at.wait(60)
        assert (len(at.world.watcher.voting()), at.revisions()) == (3, OLD)


def test_deploy_takes_a_fix_while_most_nodes_hang(tmp_path):
    with terminal("static", tmp_path) as at:
        at.wait(700)
        at.world.deeds.do(Fault(HANG, 0, which=2))
        at.wait(30)
        at.json(0, f"deploy --image sha256:{'a' * 64} --yes")
        assert len(at.world.watcher.voting()) == 3
        assert not set(at.revisions()) & set(OLD)
        at.world.watcher.wrong.clear()


def test_a_node_that_loads_for_longer_than_it_may_is_waited_for(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as at:
        world, observe = at.world, at.world._observe
        until = world.hub.now + 1200

        def loading(addresses):
            view, left = observe(addresses), max(0, round(until - world.hub.now))
            reports = {
                address: replace(one, unhealthy_reason="loads", applied_index=1200 - left)
                for address, one in view.reports.items()
                if left and address.startswith("10.1.")
            }
            return replace(view, reports={**view.reports, **reports})

        world._observe = loading
        at.somebody_deploys()
        at.until_ended()
        assert "increase deployment.node_minutes" in at.message("waits for a node that loads")
        assert (at.revisions(), len(world.service.stopped)) == (NEW, 3)


@pytest.mark.slow
def test_a_lasting_outage_is_reported_at_growing_intervals(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.world.hub.looks = lambda: None
        at.world.deeds.do(Fault(CUT, 0, which=2))
        for _ in range(6):
            at.wait(HOUR)
        assert subjects(at) == ["the Raft cluster has lost its quorum"] * 3
        at.world.watcher.wrong.clear()


def test_an_outage_of_the_table_is_reported_once(tmp_path):
    with terminal("static,outside", tmp_path) as at:
        at.world.calls.outage("dynamodb", 4 * HOUR)
        at.wait(2 * HOUR)
        assert subjects(at) == ["the quorum is not guarded"]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["static", "double", "each-joining"])
@pytest.mark.parametrize("dice", range(3))
def test_a_good_version_is_deployed_although_replies_are_lost(tmp_path, how, dice):
    with terminal(f"{how},outside", tmp_path) as at:
        at.world.deeds.do(Fault(FLAKY, 0, which=dice))
        at.somebody_deploys()
        at.until_ended()
        assert at.revisions() == NEW
