"""The crash matrix for a server that is only declared."""

from __future__ import annotations

import json
import re
from dataclasses import replace

import pytest

from quorumshift.guard.decisions.duties import reconciler
from tests.crash.campaign import run, tally_of_seeds
from tests.crash.faults import read
from tests.crash.rolling import world
from tests.crash.rolling.attended import (
    ALL_SAY_YES,
    ATTENDED,
    ATTENDED_DECLARED,
    FAILED_MIDWAY,
    GUESSED,
)
from tests.crash.rolling.declared import DECLARATION
from tests.crash.rolling.runs import ends
from tests.crash.rolling.scheduler import BAD, NEVER_JOINS, POOLS
from tests.engines.rolling.scenarios import cluster, followers, hang, voters

pytestmark = pytest.mark.extended

__all__ = ["cluster"]
OUTSIDE = "static,declared,outside"


def kinds(engine, faults):
    return run(read(faults, world.KINDS), engine=f"rolling:{engine}").kinds


@pytest.mark.parametrize("size", [3, 5])
def test_each_node_is_drained_and_released_and_the_leader_is_last(size):
    played = world.RollingWorld(size=size, engine=f"rolling:{OUTSIDE}", strict=True)
    leader = played.cluster.nodes[played.cluster.leader].address
    assert played.run().wrong == ()
    steps = played.first.data["observation"]["steps"]
    assert [one["kind"] for one in steps if one["kind"] != "lock"] == [
        "done",
        *["drain", "release", "done"] * size,
    ]
    assert [one["address"] for one in steps if one["kind"] == "release"][-1] == leader


@pytest.mark.parametrize("bad", BAD)
def test_a_bad_version_is_rolled_back(bad):
    assert ends(OUTSIDE, f"{bad}@0+20") == ["RolledBack"]


@pytest.mark.parametrize(
    ("faults", "end"),
    [("", "Deployed"), ("bad:joins@0", "Held"), ("bad:hangs@0+9", "RolledBack")],
)
def test_spare_makes_up_for_a_node_that_says_ready_too_early(faults, end):
    assert ends(f"{OUTSIDE},early", faults) == [end]


def test_without_spare_such_a_node_costs_the_quorum_as_the_manual_says(monkeypatch):
    monkeypatch.setattr(world, "DECLARATION", replace(DECLARATION, spare=""))
    assert "quorum" in kinds(f"{OUTSIDE},early", "bad:joins@0")


@pytest.mark.parametrize("faults", ["bad:joins@0", "stop:deploy@20"])
def test_what_a_drain_switches_off_is_switched_on_after_a_hold(faults, monkeypatch):
    assert kinds(f"{OUTSIDE},older", faults) == ()
    monkeypatch.setattr(reconciler, "build_done_step", lambda *_: None)
    assert "astray" in kinds(f"{OUTSIDE},older", faults)


def test_no_node_is_released_while_another_does_not_answer(cluster):
    at = cluster(OUTSIDE)
    first, down = voters(at), followers(at)
    for task in down:
        at.world.server.state = _silent(at.world.server.state, task.address)
    at.somebody_deploys()
    at.wait(600)
    assert voters(at) == first == [one for one in first if one.locked(at.world.hub.now)]
    assert "1 node is ready" in at.run(0, "status")


def _silent(state, address):
    return lambda asked, reports: None if asked == address else state(asked, reports)


def test_a_node_that_hangs_goes_first(cluster):
    at = cluster(OUTSIDE)
    hang(at, down := followers(at)[-1])
    at.somebody_deploys()
    at.until_ended()
    assert (at.world.service.stopped[0][1], at.world.first.ended.at) == (down, "Deployed")


def test_aws_s_retirement_replaces_one_node_at_a_time():
    assert ends("static,declared", "retire@900+7200") == ["Deployed"] * 4


def test_no_output_claims_a_quorum(cluster):
    at = cluster(OUTSIDE)
    status = at.json(0, "status")
    assert (status["quorum"], status["tolerance"], status["next"]) == (None, None, "nothing")
    assert at.json(0, "plan")["plan"]["path"] == []
    for command in ("status", "plan", "verify", "replace node-2 --yes"):
        at.run(0, command)
    at.world.update_all(at.world.register("next"))
    at.wait(100)
    for command in ("status", "plan", "watch", "history", f"report -o {at.folder}/page.html"):
        at.run(0, command)
    said = " ".join([at.printed, *(text for _, _, text in at.world.aws.messages)])
    claims = (
        r".{30}(?:tolerance is|fault tolerance|can tolerate|\d required|term \d|quorum unconfirmed"
        r"|voters (?:are|healthy)|can fail|\d to spare).*"
    )
    assert re.findall(claims, said) == []
    assert "quorum unknown for this server type: 3 nodes are ready" in " ".join(said.split())


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2))
def test_schedules_of_several_end_safely(part):
    found = tally_of_seeds(range(part * 15, (part + 1) * 15), world.DECLARED_ENGINES)
    assert not found.wrong, "\n".join(found.wrong)
    assert found.forced == []


# One service, and answers that are about the cluster, early, or from a lone node


@pytest.mark.parametrize("answers", ["", ",wide", ",lone"])
@pytest.mark.parametrize("shape", POOLS)
def test_one_service_is_deployed_in_either_order(shape, answers):
    assert ends(f"{shape},declared,outside,unbaked{answers}", "") == ["Deployed"]


def test_beside_it_an_old_node_is_released_only_when_its_successor_is_ready():
    played = world.RollingWorld(
        read("bad:joins@0", world.KINDS), engine="rolling:pool-beside,declared,outside,lone"
    )
    old = {task.address for task in played.service.tasks}
    assert played.run().wrong == ()
    assert old & {address for _, address, _ in played.service.ended} == set()
    assert any("is alone" in " ".join(text.split()) for _, _, text in played.aws.messages)


def test_the_message_of_a_rollback_has_the_address_of_the_node_that_is_alone():
    played = world.RollingWorld(
        read("bad:joins@0", world.KINDS), engine="rolling:static,declared,outside,lone"
    )
    assert played.run().wrong == ()
    text = next(text for _, subject, text in played.aws.messages if "rolling back" in subject)
    assert re.search(r"(node-\d) is alone.* addresses: \1 at 10\.1\.", " ".join(text.split()))


@pytest.mark.parametrize("bad", ["bad:crashes@0", "bad:hangs@0+20", "bad:alarm@0"])
@pytest.mark.parametrize("shape", ["static", *POOLS])
def test_a_no_about_the_whole_cluster_keeps_no_bad_node(shape, bad):
    assert ends(f"{shape},declared,outside,wide", bad) == ["RolledBack"]


@pytest.mark.parametrize(
    ("how", "faults", "size"),
    [
        ("static,wide", "hang@0#1", 3),
        ("pool,wide", "late@720 hang@0#1", 3),
        ("pool-beside", "hang@0#2 checks@0", 5),
        ("pool-beside,lone", "hang@0#1 bad:check@0", 3),
        ("pool-beside,lone", "late@60 hang@0#1 bad:alarm@0", 3),
        ("pool,early", "bad:joins@0", 3),
        ("pool-beside,wide", "scaleIn@374.2#1", 5),
        ("pool-beside", "hang@100#1 bad:voter@0+180", 3),
        ("pool", "hang@174.5#1 checks@0 stop:deploy@344.7#2", 3),
        ("pool,wide", "few@25.6+40#2", 3),
    ],
)
def test_a_sick_day_is_no_worse_than_without_a_guard(how, faults, size):
    engine = f"rolling:{how},declared,outside{ATTENDED}"
    assert run(read(faults, world.KINDS), size, engine=engine).wrong == ()


@pytest.mark.parametrize(
    ("how", "faults", "why"),
    [("pool,wide", "hang@361.5#1", FAILED_MIDWAY), ("static,early", "cut@0#3", ALL_SAY_YES)],
)
def test_a_day_that_is_beyond_help_loses_no_data_by_our_advice(how, faults, why):
    ran = run(read(faults, world.KINDS), engine=f"rolling:{how},declared,outside{ATTENDED}")
    assert (ran.wrong, ran.forced) == ((), why)


def test_a_count_of_one_makes_no_twins_of_a_pool():
    assert ends("pool-beside,declared,outside,unbaked", "few@34+40#1") == ["Deployed"]


def test_the_last_node_must_leave_the_cluster_able_to_spare_one(cluster):
    at = cluster(f"{OUTSIDE},early,unbaked")
    service = at.world.service
    at.somebody_deploys()
    while len(service.ended) < 3:
        at.wait(1)
    service.of_moment = NEVER_JOINS
    at.wait(1000)
    assert "#/spare = false. The deployment has been blocked by the" in at.message("waits")
    assert at.world.first.status == "RUNNING"


def test_an_outage_that_outlasts_a_way_back_is_not_taken_for_an_echo():
    faults = read("cut@225.5#4 stop:deploy@309.6#4", world.KINDS)
    ran = run(faults, 5, engine=f"rolling:{OUTSIDE},lone{ATTENDED}")
    assert (ran.wrong, ran.forced) == ((), GUESSED)


def test_a_lasting_no_of_spare_is_reported_and_counts_not_against_the_version(cluster):
    at = cluster(f"{OUTSIDE},unbaked")
    state = at.world.server.state
    at.world.server.state = lambda *asked: state(*asked) | {"spare": False}
    at.somebody_deploys()
    at.wait(1000)
    assert "#/spare = false. The deployment has been blocked by the" in at.message(
        "can spare no node"
    )
    at.world.server.state = state
    at.until_ended()
    assert at.world.first.ended.at == "Deployed"


def test_no_unlock_is_advised_for_a_node_that_may_only_echo_and_has_no_volume(cluster):
    at = cluster("pool,declared,outside,wide")
    cut = at.world.cluster.at(followers(at)[0].address)
    cut.up, cut.cut = False, True
    at.somebody_deploys()
    at.wait(300)
    said = " ".join(at.run(0, "status").split())
    assert "unlock only the node" in said
    assert "quorumshift unlock" not in said
    assert at.world.service.ended == []


@pytest.mark.slow
def test_thirty_nodes_take_at_most_eleven_times_as_long_as_three():
    """The judges fail a history that is too long. A real task's ARN has 100 characters more."""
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
def test_every_shape_and_answer_ends_safely(engines):
    found = tally_of_seeds(range(2 * len(engines)), engines)
    assert not found.wrong, "\n".join(found.wrong)
