"""Tests rolling deployments of a declared server under injected faults.

The server has a readiness check, and a ``spare`` check that reports whether a node can safely stop.
The guard sends ``drain`` before it releases a node, and ``done`` afterwards.

``world.py`` explains the notation. ``static`` has one service per node. ``pool`` (stop first) and
``pool-beside`` (start first) have one shared service without volumes. ``outside`` means that
another tool deploys, and ``bad:joins@0`` that new nodes never join. Three options make readiness
misleading:

- ``early``: a node reports ready as soon as its task runs.
- ``lone``: a node that hasn't joined reports ready, but counts only itself as a member.
- ``wide``: no node reports ready while any node is missing.

``ends`` checks the invariants, and returns each execution's final state. A result's ``wrong`` lists
the invariant violations, and ``forced`` is the known exception that the run needed. ``ATTENDED``
adds an operator who follows the guard's advice, and a comparison with an unguarded run.

``unbaked`` disables the bake. ``hang@0#2`` hangs two old voters at second 0, and ``cut`` partitions
them. ``late`` delays the deployment, ``checks`` adds a custom check, ``few`` sets the desired
count, and ``stop:deploy`` aborts the execution. ``first.ended.at`` is the first execution's final
state, and ``cli.run(0, ...)`` expects exit code 0.
"""

import json
import re
from dataclasses import replace

import pytest

from guard_tests.crash import world
from guard_tests.crash.attended import (
    ALL_SAY_YES,
    ATTENDED,
    ATTENDED_DECLARED,
    FAILED_MIDWAY,
    GUESSED,
)
from guard_tests.crash.declared import DECLARATION
from guard_tests.crash.runs import ends
from guard_tests.crash.scheduler import BAD, NEVER_JOINS, POOLS
from guard_tests.simulations.scenarios import cluster, hang_task, list_old_followers, list_voters
from quorumshift_guard.decisions.duties import reconciler
from tests.crash.campaign import run, tally_of_seeds
from tests.crash.faults import read

pytestmark = pytest.mark.extended

__all__ = ["cluster"]
OUTSIDE = "static,declared,outside"


def list_violations(engine, faults):
    """Run a scenario, and return the kinds of invariant that it violates."""
    return run(read(faults, world.KINDS), engine=f"rolling:{engine}").kinds


@pytest.mark.parametrize("size", [3, 5])
def test_each_node_is_drained_and_released_and_the_leader_is_last(size):
    scenario = world.RollingWorld(size=size, engine=f"rolling:{OUTSIDE}", strict=True)
    leader = scenario.cluster.nodes[scenario.cluster.leader].address
    assert scenario.run().wrong == ()
    steps = scenario.first.data["observation"]["steps"]
    assert [step["kind"] for step in steps if step["kind"] != "lock"] == [
        "done",
        *["drain", "release", "done"] * size,
    ]
    assert [step["address"] for step in steps if step["kind"] == "release"][-1] == leader


@pytest.mark.parametrize("bad", BAD)
def test_a_bad_version_is_rolled_back(bad):
    assert ends(OUTSIDE, f"{bad}@0+20") == ["RolledBack"]


@pytest.mark.parametrize(
    ("faults", "end"),
    [
        pytest.param("", "Deployed", id="good version"),
        pytest.param("bad:joins@0", "Held", id="the new version never joins"),
        pytest.param("bad:hangs@0+9", "RolledBack", id="the new version hangs as a voter"),
    ],
)
def test_spare_check_protects_the_quorum_if_nodes_report_ready_too_early(faults, end):
    assert ends(f"{OUTSIDE},early", faults) == [end]


def test_quorum_is_lost_without_a_spare_check_if_nodes_report_ready_too_early(monkeypatch):
    """The manual documents this limitation."""
    monkeypatch.setattr(world, "DECLARATION", replace(DECLARATION, spare=""))
    assert "quorum" in list_violations(f"{OUTSIDE},early", "bad:joins@0")


@pytest.mark.parametrize(
    "faults",
    [
        pytest.param("bad:joins@0", id="the new version never joins"),
        pytest.param("stop:deploy@20", id="the execution is aborted"),
    ],
)
def test_reconciler_sends_done_to_undo_a_drain_after_a_hold(faults, monkeypatch):
    """With ``older``, the guard holds instead of rolling back. The second run disables ``done``, to
    show that a leftover drain is detected as the ``astray`` violation."""
    assert list_violations(f"{OUTSIDE},older", faults) == ()
    monkeypatch.setattr(reconciler, "build_done_step", lambda *_: None)
    assert "astray" in list_violations(f"{OUTSIDE},older", faults)


def test_no_node_is_released_while_both_followers_are_unresponsive(cluster):
    cli = cluster(OUTSIDE)
    original, down = list_voters(cli), list_old_followers(cli)
    for task in down:
        cli.world.server.state = _make_unresponsive(cli.world.server.state, task.address)
    cli.somebody_deploys()
    cli.wait(600)
    assert (
        list_voters(cli)
        == original
        == [voter for voter in original if voter.locked(cli.world.hub.now)]
    )
    assert "1 node is ready" in cli.run(0, "status")


def _make_unresponsive(state, address):
    """Wrap the server's ``state`` method so that the node at ``address`` doesn't respond."""
    return lambda asked, reports: None if asked == address else state(asked, reports)


def test_hung_node_is_replaced_first(cluster):
    """``stopped[0][1]`` is the first task that stopped."""
    cli = cluster(OUTSIDE)
    hang_task(cli, down := list_old_followers(cli)[-1])
    cli.somebody_deploys()
    cli.until_ended()
    assert (cli.world.service.stopped[0][1], cli.world.first.ended.at) == (down, "Deployed")


def test_task_retirement_replaces_one_node_at_a_time():
    """The first execution is the initial deployment. Each of the three nodes then gets its own."""
    assert ends("static,declared", "retire@900+7200") == ["Deployed"] * 4


def test_no_command_or_notification_claims_to_know_a_declared_servers_quorum(cluster):
    """``claims`` matches the wording that's used for servers whose quorum is known."""
    cli = cluster(OUTSIDE)
    status = cli.json(0, "status")
    assert (status["quorum"], status["tolerance"], status["next"]) == (None, None, "nothing")
    assert cli.json(0, "plan")["plan"]["path"] == []
    for command in ("status", "plan", "verify", "replace node-2 --yes"):
        cli.run(0, command)
    cli.world.update_all(cli.world.register("next"))
    cli.wait(100)
    for command in ("status", "plan", "watch", "history", f"report -o {cli.folder}/page.html"):
        cli.run(0, command)
    output = " ".join([cli.printed, *(text for _, _, text in cli.world.aws.messages)])
    claims = (
        r".{30}(?:tolerance is|fault tolerance|can tolerate|\d required|term \d|quorum unconfirmed"
        r"|voters (?:are|healthy)|can fail|\d to spare).*"
    )
    assert re.findall(claims, output) == []
    assert "quorum unknown for this server type: 3 nodes are ready" in " ".join(output.split())


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2))
def test_random_fault_schedules_violate_no_invariant(part):
    tally = tally_of_seeds(range(part * 15, (part + 1) * 15), world.DECLARED_ENGINES)
    assert not tally.wrong, "\n".join(tally.wrong)
    assert tally.forced == []


# Shared services, and misleading readiness checks


@pytest.mark.parametrize("answers", ["", ",wide", ",lone"])
@pytest.mark.parametrize("shape", POOLS)
def test_shared_service_deploys_whether_tasks_stop_first_or_start_first(shape, answers):
    assert ends(f"{shape},declared,outside,unbaked{answers}", "") == ["Deployed"]


def test_start_first_service_keeps_every_old_node_if_the_replacement_never_joins():
    scenario = world.RollingWorld(
        read("bad:joins@0", world.KINDS), engine="rolling:pool-beside,declared,outside,lone"
    )
    old = {task.address for task in scenario.service.tasks}
    assert scenario.run().wrong == ()
    assert old & {address for _, address, _ in scenario.service.ended} == set()
    assert any("is alone" in " ".join(text.split()) for _, _, text in scenario.aws.messages)


def test_rollback_notification_has_the_address_of_the_node_that_never_joined():
    """Replacement tasks have addresses in 10.1.0.0/16."""
    scenario = world.RollingWorld(
        read("bad:joins@0", world.KINDS), engine="rolling:static,declared,outside,lone"
    )
    assert scenario.run().wrong == ()
    text = next(text for _, subject, text in scenario.aws.messages if "rolling back" in subject)
    assert re.search(r"(node-\d) is alone.* addresses: \1 at 10\.1\.", " ".join(text.split()))


@pytest.mark.parametrize(
    "bad",
    [
        pytest.param("bad:crashes@0", id="the new version crashes"),
        pytest.param("bad:hangs@0+20", id="the new version hangs as a voter"),
        pytest.param("bad:alarm@0", id="the new version triggers the alarm"),
    ],
)
@pytest.mark.parametrize("shape", ["static", *POOLS])
def test_bad_version_is_rolled_back_even_if_readiness_is_cluster_wide(shape, bad):
    assert ends(f"{shape},declared,outside,wide", bad) == ["RolledBack"]


@pytest.mark.parametrize(
    ("how", "faults", "size"),
    [
        pytest.param(
            "static,wide", "hang@0#1", 3, id="a static voter hangs with cluster-wide readiness"
        ),
        pytest.param(
            "pool,wide",
            "late@720 hang@0#1",
            3,
            id="a voter hangs long before the deployment with cluster-wide readiness",
        ),
        pytest.param(
            "pool-beside", "hang@0#2 checks@0", 5, id="two of five voters hang with a custom check"
        ),
        pytest.param(
            "pool-beside,lone",
            "hang@0#1 bad:check@0",
            3,
            id="a voter hangs and the new version fails the custom check",
        ),
        pytest.param(
            "pool-beside,lone",
            "late@60 hang@0#1 bad:alarm@0",
            3,
            id="a voter hangs and the new version triggers the alarm",
        ),
        pytest.param(
            "pool,early", "bad:joins@0", 3, id="the new version reports ready but never joins"
        ),
        pytest.param(
            "pool-beside,wide",
            "scaleIn@374.2#1",
            5,
            id="scale-in of five nodes with cluster-wide readiness",
        ),
        pytest.param(
            "pool-beside",
            "hang@100#1 bad:voter@0+180",
            3,
            id="an old voter hangs and the new version crashes as a voter",
        ),
        pytest.param(
            "pool",
            "hang@174.5#1 checks@0 stop:deploy@344.7#2",
            3,
            id="a voter hangs and the execution is aborted",
        ),
        pytest.param(
            "pool,wide",
            "few@25.6+40#2",
            3,
            id="the desired count drops to two with cluster-wide readiness",
        ),
    ],
)
def test_failure_scenario_ends_no_worse_than_without_a_guard(how, faults, size):
    engine = f"rolling:{how},declared,outside{ATTENDED}"
    assert run(read(faults, world.KINDS), size, engine=engine).wrong == ()


@pytest.mark.parametrize(
    ("how", "faults", "why"),
    [
        pytest.param(
            "pool,wide",
            "hang@361.5#1",
            FAILED_MIDWAY,
            id="an old node without a volume hangs mid-deployment",
        ),
        pytest.param(
            "static,early", "cut@0#3", ALL_SAY_YES, id="partitioned nodes keep reporting ready"
        ),
    ],
)
def test_following_the_advice_loses_no_data_in_an_unrecoverable_scenario(how, faults, why):
    """Either an old node without a volume hangs mid-deployment, or partitioned nodes keep reporting
    ready. Each run needs a known exception, but violates no invariant."""
    result = run(read(faults, world.KINDS), engine=f"rolling:{how},declared,outside{ATTENDED}")
    assert (result.wrong, result.forced) == ((), why)


def test_shared_service_deploys_despite_a_temporary_desired_count_of_one():
    """The desired count is 1 for 40 seconds. The service's tasks must not be mistaken for twins."""
    assert ends("pool-beside,declared,outside,unbaked", "few@34+40#1") == ["Deployed"]


def test_deployment_does_not_finish_while_the_spare_check_fails_after_the_last_node(cluster):
    """Once the third old task has stopped, its replacement reports ready but never joins."""
    cli = cluster(f"{OUTSIDE},early,unbaked")
    service = cli.world.service
    cli.somebody_deploys()
    while len(service.ended) < 3:
        cli.wait(1)
    service.of_moment = NEVER_JOINS
    cli.wait(1000)
    assert "#/spare = false. The deployment has been blocked by the" in cli.message("waits")
    assert cli.world.first.status == "RUNNING"


def test_partition_that_outlasts_a_rollback_is_treated_as_a_real_outage():
    """Four of five voters are partitioned, and then the execution is aborted. No node is ready,
    which must not be mistaken for a cluster-wide check that reflects one bad node. ``GUESSED``
    allows a longer outage, because the first node to unlock has to be guessed."""
    faults = read("cut@225.5#4 stop:deploy@309.6#4", world.KINDS)
    result = run(faults, 5, engine=f"rolling:{OUTSIDE},lone{ATTENDED}")
    assert (result.wrong, result.forced) == ((), GUESSED)


def test_persistently_failing_spare_check_is_reported_and_causes_no_rollback(cluster):
    cli = cluster(f"{OUTSIDE},unbaked")
    state = cli.world.server.state
    cli.world.server.state = lambda *asked: state(*asked) | {"spare": False}
    cli.somebody_deploys()
    cli.wait(1000)
    assert "#/spare = false. The deployment has been blocked by the" in cli.message(
        "can spare no node"
    )
    cli.world.server.state = state
    cli.until_ended()
    assert cli.world.first.ended.at == "Deployed"


def test_status_suggests_no_unlock_command_if_the_broken_node_cannot_be_identified(cluster):
    """One node is partitioned, so every node fails the cluster-wide readiness check. The nodes have
    no volumes, so unlocking a healthy node would lose its data."""
    cli = cluster("pool,declared,outside,wide")
    cut = cli.world.cluster.at(list_old_followers(cli)[0].address)
    cut.up, cut.cut = False, True
    cli.somebody_deploys()
    cli.wait(300)
    output = " ".join(cli.run(0, "status").split())
    assert "unlock only the node" in output
    assert "quorumshift unlock" not in output
    assert cli.world.service.ended == []


@pytest.mark.slow
def test_thirty_nodes_take_at_most_eleven_times_as_long_as_three():
    """The execution must also fit Step Functions' limits. The invariant checks cover its history,
    and the last assertion covers its payload, allowing 100 more characters for each real task ARN.
    """
    three, thirty = (
        world.RollingWorld(size=size, engine="rolling:pool,declared,outside,unbaked")
        for size in (3, 30)
    )
    quick, slow = three.run(), thirty.run()
    assert (slow.wrong, thirty.first.ended.at) == ((), "Deployed")
    assert slow.lasted <= 11 * quick.lasted
    payload = json.dumps(thirty.first.data)
    assert len(payload) + 100 * payload.count("arn:10.") < 256 * 1024


@pytest.mark.slow
@pytest.mark.parametrize("engines", [world.SHAPES_AND_ANSWERS, ATTENDED_DECLARED], ids=len)
def test_random_faults_violate_no_invariant_for_any_layout_or_readiness_behaviour(engines):
    tally = tally_of_seeds(range(2 * len(engines)), engines)
    assert not tally.wrong, "\n".join(tally.wrong)
