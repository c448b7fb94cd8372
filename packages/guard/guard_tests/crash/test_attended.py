"""Tests that a guarded cluster ends no worse than an unguarded one, if the operator follows advice.

``day(engine, faults)`` runs a scenario with a simulated operator, repeats it without a guard, and
returns the world and the result. ``result.wrong`` lists the invariant violations, ``kinds`` their
names, and ``forced`` is the known exception that the run needed, if any.

``world.py`` explains the notation. For example, ``static,outside`` is a cluster with static
membership that another tool deploys. In ``late@60 hang@0#2``, two old voters hang at second 0, and
the deployment starts at second 60.

``make soak ARGS='--engine attended'`` runs more scenarios.

Other layouts: ``double`` (100/200), ``one-more`` (100/134) and ``joining`` (new nodes vote
automatically) share one service, as do a declared server's ``pool`` and ``pool-beside``. ``each``
(100/200) and ``each-stop-first`` (0/100) have one service per node.

Options: ``hold`` and ``older`` hold instead of rolling back, ``deaf`` loses all events, ``one-way``
is irreversible, and ``tagged`` and ``forced`` reuse one image tag. With ``stingy``, ECS won't renew
outdated tasks' locks, and with ``anew`` its rollback replaces every task. ``lone`` and ``wide`` are
misleading readiness checks.

Faults: ``bad:`` is a flaw of the new version, ``cut`` partitions old voters, ``flaky`` loses 2% of
the nodes' responses, and ``secret`` makes every starting task fail. ``update`` deploys a third
revision, ``chain`` updates one service at a time, and ``pace`` is ECS's time per replacement.
``stop:deploy`` aborts the execution, ``save`` enables snapshots, and ``closed`` is a freeze.
"""

import pytest

from guard_tests.crash.attended import (
    ATTENDED_ENGINES,
    BOTH_VERSIONS_BAD,
    NO_EVENTS,
    SPOKEN_AGAINST,
    AttendedWorld,
)
from guard_tests.crash.runs import day
from guard_tests.crash.world import KINDS
from quorumshift.domain.cluster.observation import ClusterObservation
from quorumshift_guard.decisions import advice, problem_nodes, rescue, verdict
from quorumshift_guard.decisions.due_nodes import ReplacementPlanner
from quorumshift_guard.decisions.duties import warnings
from quorumshift_guard.report import status as commands
from tests.crash.campaign import tally_of_seeds
from tests.crash.faults import read

pytestmark = pytest.mark.extended

PARTS, SEEDS = 2, 30
KNOWN_EXCEPTIONS = {15: NO_EVENTS, 35: SPOKEN_AGAINST, 47: SPOKEN_AGAINST}
"""The seeds that end worse than without a guard, and the accepted reason for each."""


@pytest.mark.parametrize(
    ("engine", "faults", "typed"),
    [
        pytest.param(
            "static,outside", "late@60 hang@0#2", [], id="two voters hang and another tool deploys"
        ),
        pytest.param(
            "static,outside",
            "late@60 hang@0#3",
            ["unlock node-1 node-2 node-3", "resume"],
            id="all voters hang and another tool deploys",
        ),
        pytest.param(
            "static", "late@60 hang@0#2", [], id="two voters hang and quorumshift deploys"
        ),
        pytest.param(
            "static,outside",
            "late@60 hang@0#2 save@0 closed@0+900",
            [],
            id="two voters hang during a freeze with snapshots enabled",
        ),
        pytest.param(
            "static", "late@60 hang@0#2 save@0", [], id="two voters hang with snapshots enabled"
        ),
        pytest.param(
            "static",
            "late@60 hang@0#3",
            ["unlock node-1 node-2 node-3", "resume"],
            id="all voters hang and quorumshift deploys",
        ),
    ],
)
def test_fix_is_deployed_after_hung_voters_have_lost_the_quorum(engine, faults, typed):
    """``typed`` lists the operator's commands, which are only needed if all three voters hang."""
    world, result = day(engine, faults)
    assert (result.wrong, result.forced, world.operator.typed) == ((), "", typed)
    assert world.has_good_version()


@pytest.mark.parametrize(
    ("faults", "exception"),
    [
        pytest.param(
            "decayed@0+240#2 values@0#2 bad:hangs@0+240",
            BOTH_VERSIONS_BAD,
            id="restarted old tasks crash and the last node's new value hangs",
        ),  # seed 2710407
        pytest.param("decayed@0+240#2 values@0#2", "", id="only restarted old tasks crash"),
        pytest.param("values@0#2 bad:hangs@0+240", "", id="only the last node's new value hangs"),
    ],
)
def test_rolling_good_nodes_back_loses_the_quorum_only_if_both_versions_fail(faults, exception):
    world, result = day("each,outside,forced", faults)
    assert (result.wrong, result.forced) == ((), exception)
    assert world.cluster.has_quorum() is not bool(exception)


def test_operator_fixes_a_last_node_that_keeps_crashing_in_an_irreversible_deployment():
    world, result = day("static,outside,one-way", "values@0#2 bad:crashes@0+60")  # seed 3110422
    assert (result.wrong, result.forced, world.operator.typed) == ((), "", ["a fix"])


UNREACHABLE_LEADER = "leader@0#2 unreachable@0+600 anonymous@0 bad:hangs@0+200 chain@0+20"
FAILURE_SCENARIOS = {
    "only the guard can't reach the leader": ("static,outside", 3, UNREACHABLE_LEADER),
    "AWS is down for longer than a node may take": ("static,outside", 3, "outage:all@166+1094"),
    "all members change while the table is down": (
        "each-stop-first,outside",
        3,
        "late@60 revert@308.7 outage:dynamodb@121+1800",
    ),
    "a reply is lost beside a voter that hangs": (
        "double,outside,tagged",
        3,
        "late@700 hang@0#1 flaky@0#1054 checks@700",
    ),
    "the fix of a held version reaches one service after the other": (
        "static,declared,outside,older",
        3,
        "bad:crashes@0 update@74.8",
    ),
    "the fix hangs too, once all nodes have it": (
        "static,declared,outside",
        3,
        "late@60 hang@0#3 bad:hangs@0+180 second@79.6#2",
    ),
    "the fix is forced under the same tag just as the rollback begins": (
        "static,outside,forced",
        5,
        "hang@0#1 bad:crashes@0 update@75.4",
    ),
    "all voters answer, and none reaches another": ("static,outside,one-way", 5, "cut@0#5"),
    "a declared node stays up, and is not ready": (
        "static,declared,outside",
        3,
        "cut@324.5#2 bad:crashes@0",
    ),
    "the old nodes hang while a bad version is held": (
        "static,declared,outside,older",
        5,
        "hang@188#3 bad:voter@0+180",
    ),
    "the fix never answers, and all nodes have it": (
        "static,outside,tagged",
        3,
        "late@720 cut@0#3 bad:joins@0 second@1077.2#5",
    ),
    "an alarm rolls the fix back, and the nodes stay cut off": (
        "static,outside",
        3,
        "late@60 cut@0#3 bad:alarm@0",
    ),
    "a version is held while the old nodes are down": (
        "static,outside,older,stingy",
        5,
        "hang@0#4 bad:alarm@0",
    ),
    "an execution is aborted just as an old node hangs": (
        "pool-beside,declared,outside",
        3,
        "hang@374#1 flaky@0#900037 stop:deploy@372.6",
    ),
    "a retirement follows a rollback whose task has a bad secret": (
        "double,outside,hold",
        3,
        "update@93.4 alarm@117.9+400 idle@0 secret@0+400#3 notice@0",
    ),
    "a script goes on while its fix is rolled back, and the nodes stay cut off": (
        "static,declared,outside,lone",
        5,
        "cut@0#3 bad:alarm@0 chain@0+400",
    ),
    "a secret turns bad while the first node of a retirement bakes": (
        "static,outside",
        3,
        "idle@0 secret@120.9+1200#3 notice@0 pace@0+60",
    ),
    "two voters are cut off": ("one-more,outside", 5, "cut@379#2 skip@25.5 outage:ecs@26.5+120"),
}
"""Each scenario's engine string, cluster size and faults."""


@pytest.mark.parametrize("name", FAILURE_SCENARIOS)
def test_failure_scenario_ends_no_worse_than_without_a_guard(name):
    engine, size, faults = FAILURE_SCENARIOS[name]
    _, result = day(engine, faults, size)
    assert (result.wrong, result.forced) == ((), "")


@pytest.mark.parametrize(
    ("aborted", "function"),
    [
        pytest.param("", "PollRollback", id="the execution keeps running"),
        pytest.param("stop:deploy@90", "PollDeployment", id="the execution is aborted"),
    ],
)
def test_either_poll_function_can_stop_a_hung_old_task_after_an_ecs_rollback(aborted, function):
    """ECS rolls back at second 83, so it no longer intends to replace the hung old task. The
    operator does nothing. In the second case, the execution is also aborted at second 90."""
    world, result = day(
        "joining,outside", f"late@60 hang@0#1 stop:deployment@83 asleep@0 {aborted}"
    )
    assert [call.by for call in world.calls.made if call.operation == "stop_task"] == [function]
    assert (result.wrong, world.is_whole()) == ((), True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "faults"),
    [
        pytest.param(
            "static,declared,outside,older",
            "secret@0+1000#3 chain@0+5",
            id="a broken secret hangs new voters in a serial deployment",
        ),
        pytest.param(
            "static,outside,tagged,anew",
            "update@45.7 regroup@0",
            id="a security group change is followed by a new image under the same tag",
        ),
        pytest.param(
            "static,outside",
            "outage:dynamodb@252+600 chain@0+20",
            id="DynamoDB is down during a serial deployment",
        ),
        pytest.param(
            "static,outside",
            "idle@0 retire@0+10800 secret@0+300#1 asleep@0",
            id="tasks are retired while a secret is broken and the operator is asleep",
        ),
        pytest.param(
            "pool-beside,declared,outside",
            "late@60 hang@0#3 bad:crashes@60",
            id="all nodes of a shared service hang and the fix crashes",
        ),
        pytest.param(
            "static,outside",
            "outage:raft@267+1800",
            id="the nodes are unreachable for half an hour",
        ),
        pytest.param(
            "pool-beside,declared,outside,lone",
            "checks@0 stop:deploy@331.5#3 restart@0",
            id="the execution of a restart with a custom check is aborted",
        ),
        pytest.param(
            "static,outside,older,stingy",
            "late@60 hang@0#3 bad:crashes@60",
            id="all voters hang, the fix crashes and ECS won't renew locks",
        ),
        pytest.param(
            "pool,declared,outside,lone",
            "breaker@0 idle@0 secret@330.1+1200 notice@0 pace@0+180",
            id="tasks are retired while a secret is broken and ECS is slow",
        ),
        pytest.param(
            "static,outside,one-way",
            "hang@0#2 bad:joins@53.6 breaker@0",
            id="two voters hang and an irreversible upgrade never joins",
        ),
        pytest.param(
            "static,outside,tagged,anew",
            "replace@345.4#4 stop:deploy@345.6#3",
            id="the execution is aborted just after a request to replace it",
        ),
        pytest.param(
            "static,declared,outside,lone",
            "flaky@0#1 bad:joins@0",
            id="responses are lost and a node that never joins reports ready",
        ),
        pytest.param(
            "static,declared,outside",
            "cut@0#3 flaky@0#63033 chain@0+5 pace@0+60",
            id="voters are partitioned and responses are lost in a serial deployment",
        ),
        pytest.param(
            "pool,declared,outside,wide",
            "cut@56.2#1 flaky@0#60313 silenced@399.1+120#1",
            id="a partition and lost responses with cluster-wide readiness",
        ),
        pytest.param(
            "static,outside,one-way",
            "cut@0#2 bad:voter@0+280",
            id="voters are partitioned and an irreversible upgrade crashes",
        ),
        pytest.param(
            "static,outside",
            "late@60 restart@0 zone@0+300",
            id="a zone is lost just before a restart",
        ),
        pytest.param(
            "static,declared,outside",
            "idle@0 secret@0+1200#1 zone@0+300#2",
            id="a zone is lost while a secret is broken",
        ),
        pytest.param(
            "static,declared,outside,older",
            "late@720 cut@0#2 revert@740.9 restart@0 chain@0+400#1",
            id="a serial restart of partitioned voters is reverted",
        ),
    ],
)
def test_a_scenario_that_once_exposed_a_bug_passes_every_invariant_check(engine, faults):
    assert day(engine, faults)[1].wrong == ()


@pytest.mark.slow
def test_hold_notification_and_reminder_warn_of_an_outage_if_the_quorum_is_lost():
    """An old voter and a new voter both hang, so the rollback is held."""
    world, result = day(
        "one-more,outside,forced", "hang@267.8#1 bad:hangs@0+180 chain@0+400 pace@0+180"
    )
    texts = [" ".join(text.split()) for _, subject, text in world.aws.messages if "held" in subject]
    assert (result.wrong, len(texts)) == ((), 2)
    assert all("may be DOWN" in text and "eave all tasks running" in text for text in texts)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
def test_random_failure_scenarios_end_no_worse_than_without_a_guard(part):
    seeds = range(part * SEEDS, (part + 1) * SEEDS)
    tally = tally_of_seeds(seeds, ATTENDED_ENGINES)
    assert not tally.wrong, "\n".join(tally.wrong)
    assert dict(tally.forced) == {
        seed: why for seed, why in KNOWN_EXCEPTIONS.items() if seed in seeds
    }


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "faults"),
    [
        ("each,outside", "decayed@0+200#3 values@0#2 bad:joins@0+200"),
        ("each,outside,deaf", "decayed@0+200#1 values@0#1 bad:crashes@0+200"),
    ],
    ids=["its node hangs", "its node never joins"],
)
def test_advice_recovers_a_managed_cluster_from_a_rollback_to_a_broken_version(engine, faults):
    """A serial deployment gives some services a bad setting (``values``), and newly started tasks
    of the old version fail too (``decayed``)."""
    _, result = day(engine, f"shift@0 {faults} chain@0+20 pace@0+120")
    assert (result.wrong, result.forced) == ((), "")


@pytest.mark.slow
def test_hung_old_nodes_do_not_fail_the_new_version_during_a_serial_deployment():
    """The tool updates one service at a time (``chain``). Two nodes hang before it reaches them."""
    world, result = day("static,outside,forced", "hang@194.1#2 shift@0#1 chain@0+400")
    assert (result.wrong, world.has_good_version()) == ((), True)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("engine", "faults", "exception"),
    [
        ("each,outside", "unreachable@0+600#2", ""),
        ("static,outside", "leader@0#2 unreachable@0+600 anonymous@0 chain@0+20", ""),
        ("static,outside", "leader@0#2 unreachable@100+600 chain@0+20", SPOKEN_AGAINST),
    ],
    ids=["an old follower", "the old leader", "the new node"],
)
def test_a_good_version_is_only_rolled_back_if_its_own_node_is_unreachable(
    engine, faults, exception
):
    """The guard can't reach one healthy node for 600 seconds. ``SPOKEN_AGAINST`` is the known
    exception for a good version that wasn't deployed because it appeared to fail."""
    _, result = day(engine, faults)
    assert (result.wrong, result.forced) == ((), exception)


def run_after_skipping(rule, faults):
    """Return the checks that fail although the operator has skipped this rule."""
    world = AttendedWorld(read(faults, KINDS), engine="rolling:static,outside,attended")
    world.watcher.note_command(f"resume --skip {rule}")
    return set(world.run().kinds)


@pytest.mark.parametrize(("rule", "failures"), [("baking", set()), ("snapshot", {"unbaked"})])
def test_bake_invariant_is_waived_only_if_the_operator_skips_the_baking_rule(
    rule, failures, monkeypatch
):
    """The patch plants a bug: the guard never bakes."""
    monkeypatch.setattr("quorumshift_guard.decisions.baking.unproven", lambda *_: [])
    assert run_after_skipping(rule, "") == failures


def test_releasing_two_voters_violates_the_invariants_even_if_the_bake_is_skipped(monkeypatch):
    """The patches make the guard release a voter while another is missing (violation
    ``second``)."""
    monkeypatch.setattr("quorumshift_guard.decisions.baking.unproven", lambda *_: [])
    for rule in ("is_behind_another", "is_needed", "lacks_locks"):
        monkeypatch.setattr(ReplacementPlanner, rule, lambda *_: False)
    assert {"second", "quorum"} <= run_after_skipping("baking", "pace@0+120")


def _make_advice_patches(text):
    """Return patches that make both ``status`` and the notifications always give this advice."""
    return [(module, "next_step", lambda *_: text) for module in (commands, warnings)]


PLANTED = {
    "an unreachable leader counts as an outage": (
        ("static,outside", UNREACHABLE_LEADER, "unbaked"),
        [(ClusterObservation, "has_proven_quorum", False)],
    ),
    "the locks keep the fix out, and nobody is told": (
        ("static,outside", "hang@0#2", "longer"),
        [(rescue, "_release_first", lambda *_: None), (warnings, "next_step", lambda *_: "")],
    ),
    "a missed reply condemns the version": (
        ("static,outside", "flaky@0#1", "undeployed"),
        [(verdict, "SETBACK_LIMIT", 0)],
    ),
    "a rollback gives a converted volume to the old version": (
        ("static,outside,one-way", "bad:alarm@0", "data"),
        [("quorumshift_guard.decisions.change.stop.why_rollback_impossible", lambda *_: "")],
    ),
    "a retirement does not bake": (
        ("double,outside", "idle@0 secret@0+300#2 notice@0", "data"),
        [("quorumshift_guard.decisions.baking.unproven", lambda *_: [])],
    ),
    "the advice refuses": (
        ("static,outside", "hang@0#3", "refused"),
        _make_advice_patches("run `quorumshift unlock node-9`"),
    ),
    "the advice does not help": (
        ("static,outside", "hang@0#1", "sick"),
        [
            (ReplacementPlanner, "victim", None),
            (advice, "find_hung_nodes", lambda *_: []),
            (problem_nodes, "find_hung_nodes", lambda *_: []),
        ],
    ),
    "a message and status differ": (
        ("static,outside", "hang@0#3", "views"),
        [(commands, "next_step", lambda *_: "run `quorumshift unlock --all`")],
    ),
}
"""For each bug: the engine string, faults and expected violation, and the patches that plant it."""


@pytest.mark.slow
@pytest.mark.parametrize("bug", PLANTED)
def test_invariant_checks_detect_a_planted_bug(bug, monkeypatch):
    """Compared with an unguarded run, ``longer`` is a longer outage, ``data`` is lost data, and
    ``undeployed`` is a good version that wasn't deployed. ``refused``: the advised command failed.
    ``sick``: the advice didn't restore the cluster. ``views``: ``status`` and a notification
    disagree. ``unbaked``: a node was released before the bake had passed."""
    (engine, faults, kind), patches = PLANTED[bug]
    monkeypatch.setattr("guard_tests.crash.attended.DAY_SECONDS", 1500.0)
    for patch in patches:
        monkeypatch.setattr(*patch)
    assert kind in day(engine, faults)[1].kinds


def test_a_request_is_not_refused_because_of_an_execution_that_deployed_nothing():
    """The guard follows what is left of the stopped deployment while the new request waits."""
    _, result = day(
        "static,declared,outside",
        "late@60 stop:deploy@85.6#4 replace@88.6#4 scaleOut@96.6#4 earlier@0 expire@0",
    )
    assert (result.wrong, result.forced, result.ends["deploy/replace"]) == ((), "", "Deployed")
