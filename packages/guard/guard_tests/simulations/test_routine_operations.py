"""Tests repeated deployments, scaling, hung nodes and alert frequency, in the simulation.

Setups (see ``packages/guard/guard_tests/crash/world.py``): ``static`` (one service per node at
0/100, static membership), ``double`` (one service at 100/200), ``each`` (one service per node at
100/200),
``each-joining`` (one service per node, and new nodes vote automatically), ``outside`` (another tool
deploys), ``unbaked`` (no bake), ``forced`` (a moved tag is redeployed without a new revision) and
``sleeps`` (``may_scale_to_zero = true``). The fault ``bad:voter@0+8`` crashes each new voter after
8 seconds, and ``Fault(HANG, 0, which=2)`` hangs two voters. Revision 11 is the old one, and new
ones start at 12. The first argument of ``run`` and ``json`` is the expected exit code.

In ``world``, ``deeds`` injects faults, ``hub`` is the clock (``looks`` checks the invariants),
``service`` is ECS, and ``watcher.wrong`` has the violated invariants, which fail the test unless
cleared. ``message(TEXT)`` is the last notification with TEXT in its subject. ``register(FIRST)``
registers the new version. The periodic reconciler runs every 600 seconds.
"""

import re
from dataclasses import replace

import pytest

from guard_tests.crash.scheduler import CRASHES_AS_VOTER
from guard_tests.crash.world import CUT, FIRST, FLAKY, HANG
from guard_tests.simulations.override_scenarios import NEW, OLD, list_locked_services, list_subjects
from guard_tests.simulations.terminal import terminal
from quorumshift.domain.cluster.observation import RaftRole
from tests.crash.faults import Fault
from tests.servers.memory_cluster import MemoryNode

pytestmark = pytest.mark.extended

HOUR = 3600


def deploy_and_count_new_tasks(cli, revision):
    before = len(cli.world.service.created)
    cli.world.update_all(revision)
    cli.wait(30)
    cli.until_ended()
    cli.wait(90)
    return len(cli.world.service.created) - before


@pytest.mark.parametrize(
    "how",
    [
        pytest.param("static,outside", id="new revision"),
        pytest.param("static,outside,forced", id="forced deployment under the same tag"),
    ],
)
def test_version_that_was_rolled_back_twice_is_held_until_resume(tmp_path, how):
    with terminal(how, tmp_path, "bad:voter@0+8") as cli:
        bad = cli.world.register(FIRST)
        assert [bool(deploy_and_count_new_tasks(cli, bad)) for _ in range(4)] == [
            True,
            True,
            False,
            False,
        ]
        assert "this version was already rolled back 2 times" in cli.message("held")
        cli.world.service.bad.clear()
        cli.run(0, "resume --yes")
        assert list_subjects(cli)[-1] == "deployed"
        cli.world.watcher.wrong.clear()  # the invariants still treat this version as bad


@pytest.mark.parametrize(
    "how",
    [
        pytest.param("static,outside", id="new revision"),
        pytest.param("static,outside,forced", id="forced deployment under the same tag"),
    ],
)
def test_fix_is_deployed_after_two_rollbacks_even_under_the_same_tag(tmp_path, how):
    with terminal(how, tmp_path, "bad:voter@0+8") as cli:
        bad = cli.world.register(FIRST)
        assert cli.world.service.bad == dict.fromkeys(cli.world.bad_versions, CRASHES_AS_VOTER)
        for revision in (bad, bad):
            deploy_and_count_new_tasks(cli, revision)
        deploy_and_count_new_tasks(cli, cli.world.register("fix"))
        assert list_subjects(cli)[-1] == "deployed"


@pytest.mark.parametrize("how", ["each", "each-joining", "static"])
def test_voters_of_unguarded_services_are_reported_and_never_removed(tmp_path, how):
    """Their security group blocks the guard's Lambda functions."""
    with terminal(f"{how},outside", tmp_path) as cli:
        world, cluster, observe = cli.world, cli.world.cluster, cli.world._observe
        cli.wait(700)
        for number in "45":
            node = MemoryNode(f"10.9.0.{number}", number, True, cluster.now, len(cluster.log))
            cluster.nodes[number] = world.service.nodes[f"node-{number}"] = node
            cluster.commit({**cluster.config(), number: RaftRole.VOTER})
        hidden = ("10.9.", "node-4", "node-5")
        world._observe = lambda asked: observe([a for a in asked if not a.startswith(hidden)])
        world.event("ECS Task State Change")
        cli.wait(1300)
        assert len(cluster.voters()) == 5
        names = "node-4.sample.local and node-5" if how == "static" else "10.9.0.4 and 10.9.0.5"
        assert re.search(
            rf"Voters? {names}\S* do(es)? not belong to a guarded", cli.message("is not guarded")
        )
        assert "add their services to cluster.services" in cli.json(0, "status")["next"]


@pytest.mark.parametrize(
    ("how", "left"),
    [
        pytest.param("static,outside,sleeps", 0, id="scaling to zero is allowed"),
        pytest.param("static,outside", 3, id="scaling to zero is not allowed"),
    ],
)
def test_cluster_scales_to_zero_and_restarts_empty_only_with_may_scale_to_zero(tmp_path, how, left):
    """``sleeps`` sets that key."""
    with terminal(how, tmp_path) as cli:
        world, service = cli.world, cli.world.service
        world.hub.looks = lambda: None
        cli.wait(700)
        service.counts |= dict.fromkeys(service.counts, 0)
        service.sweep()
        cli.wait(HOUR)
        assert len(service.tasks) == left
        if left:
            assert "set cluster.may_scale_to_zero" in cli.message("is not guarded")
            return
        del world.cluster.log[1:]  # the data is lost
        service.counts |= dict.fromkeys(service.counts, 1)
        service.sweep()
        cli.wait(HOUR)
        assert (len(list_locked_services(cli)), list_subjects(cli)) == (3, [])
        world.watcher.wrong.clear()


@pytest.mark.parametrize("how", ["static", "double", "each-joining"])
def test_replace_restarts_a_node_that_hangs(tmp_path, how):
    with terminal(f"{how},outside", tmp_path) as cli:
        cli.wait(700)
        cli.world.deeds.do(Fault(HANG, 0, which=1))
        cli.wait(1300)
        command = cli.json(0, "status")["nextCommand"]
        assert f"`{command}`" in cli.message("is not healthy")
        assert cli.json(0, f"{command.removeprefix('quorumshift ')} --yes")["ending"] == "replaced"
        cli.wait(60)
        assert (len(cli.world.watcher.voting()), cli.revisions()) == (3, OLD)


def test_deploy_takes_a_fix_while_most_nodes_hang(tmp_path):
    with terminal("static", tmp_path) as cli:
        cli.wait(700)
        cli.world.deeds.do(Fault(HANG, 0, which=2))
        cli.wait(30)
        cli.json(0, f"deploy --image sha256:{'a' * 64} --yes")
        assert len(cli.world.watcher.voting()) == 3
        assert not set(cli.revisions()) & set(OLD)
        cli.world.watcher.wrong.clear()


def test_deployment_waits_past_the_node_timeout_while_a_node_is_still_loading(tmp_path):
    with terminal("static,outside,unbaked", tmp_path) as cli:
        world, observe = cli.world, cli.world._observe
        until = world.hub.now + 1200  # the node timeout is 900 seconds

        def loading(addresses):
            view, left = observe(addresses), max(0, round(until - world.hub.now))
            reports = {
                address: replace(one, unhealthy_reason="loads", applied_index=1200 - left)
                for address, one in view.reports.items()
                if left and address.startswith("10.1.")  # the new tasks
            }
            return replace(view, reports={**view.reports, **reports})

        world._observe = loading
        cli.somebody_deploys()
        cli.until_ended()
        assert "increase deployment.node_minutes" in cli.message("waits for a node that loads")
        assert (cli.revisions(), len(world.service.stopped)) == (NEW, 3)


@pytest.mark.slow
def test_a_lasting_outage_is_reported_at_growing_intervals(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.world.hub.looks = lambda: None
        cli.world.deeds.do(Fault(CUT, 0, which=2))  # partition two voters from their peers
        for _ in range(6):
            cli.wait(HOUR)
        # The alert, and reminders after gaps of 1 and 4 hours.
        assert list_subjects(cli) == ["the Raft cluster has lost its quorum"] * 3
        cli.world.watcher.wrong.clear()


def test_dynamodb_outage_is_reported_once(tmp_path):
    with terminal("static,outside", tmp_path) as cli:
        cli.world.calls.outage("dynamodb", 4 * HOUR)
        cli.wait(2 * HOUR)
        assert list_subjects(cli) == ["the quorum is not guarded"]


@pytest.mark.slow
@pytest.mark.parametrize("how", ["static", "double", "each-joining"])
@pytest.mark.parametrize("dice", range(3))
def test_a_good_version_is_deployed_although_replies_are_lost(tmp_path, how, dice):
    """``FLAKY`` drops 2% of the nodes' responses, with ``dice`` as the random seed."""
    with terminal(f"{how},outside", tmp_path) as cli:
        cli.world.deeds.do(Fault(FLAKY, 0, which=dice))
        cli.somebody_deploys()
        cli.until_ended()
        assert cli.revisions() == NEW
