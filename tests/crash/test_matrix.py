"""The crash matrix: every call × what can happen to it, every moment × what somebody may do, every
API out of order, and two thousand schedules of several. ``make soak`` runs a hundred thousand."""

from __future__ import annotations

import gc
import weakref
from collections.abc import Callable, Iterator

import pytest

from quorumshift.function_specs import FUNCTIONS
from quorumshift_rehearsal import CODEDEPLOY, ECS
from tests.crash import campaign
from tests.crash.__main__ import main
from tests.crash.by_ecs import BY_ECS
from tests.crash.campaign import (
    DRAINING,
    Tally,
    known_run,
    of_calls,
    of_deeds,
    of_outages,
    of_paths,
    plain,
    run,
    struck,
    tally,
    tally_of_seeds,
)
from tests.crash.faults import Schedule, read, tell
from tests.crash.recording import LATENCY, Call
from tests.crash.verdict import Wrong, judge
from tests.crash.world import BEGAN, Ran, World

pytestmark = pytest.mark.extended

SCHEDULES = 2000
PARTS = 20
SINGLES: dict[str, Callable[[], Iterator[Schedule]]] = {
    "calls": of_calls,
    "paths": of_paths,
    "deeds": of_deeds,
    "outages": of_outages,
}
Counted = Callable[[str, object], None]


def held(found: Tally, kind: str, counted: Counted) -> None:
    """Nothing was wrong; the counts go to the end of the run (``tests/conftest.py``)."""
    counted("crash", (kind, dict(found.ends)))
    assert not found.wrong, "\n".join(found.wrong)


@pytest.mark.parametrize("size", [3, 4, 5])
def test_without_a_fault_it_deploys_and_leaves_nothing(size: int) -> None:
    assert len(plain(size).calls) > 300


def test_the_calls_of_every_function_fail_in_some_run() -> None:
    """The keeper's did not any more once it was called less often than a run lasted. ``Recover`` is
    called by a person after the worst (``tests/usecases/test_recovering.py``), and ``SaveSnapshot``
    only for a service that wants snapshots (``tests/servers/etcd/test_snapshots.py``).
    The last two need a pre-deploy step, and are tested in ``tests/workflows``."""
    assert struck() == set(FUNCTIONS) - {
        "Recover",
        "SaveSnapshot",
        "RunPreDeploy",
        "RunCommandStep",
    }


def test_a_voter_lost_while_blue_ends_costs_no_deployment() -> None:
    """A person keeps one task of blue a while longer. The votes were called home to it for two
    hours, for which it was locked."""
    ran = run(read("protect@97.2+246.4 task@103.2#1"))
    assert (ran.ends["deploy/one"], ran.wrong) == ("Deployed", ())


def test_a_lost_vote_is_replaced_although_the_next_task_has_its_address() -> None:
    """People were told of a silent voter, and the cluster bore one failure less until the next
    deployment."""
    ran = run(read("outage:lambda@1.1+81.6 reused@58#2"), 5)
    (reconciled,) = (end for name, end in ran.ends.items() if "reconcile" in name)
    assert (reconciled, ran.wrong) == ("VotesInPlace", ())


def test_a_voter_that_came_back_while_no_function_ran_keeps_its_vote() -> None:
    """It was removed as silent, on a look that was minutes old, and two voters were left (seed
    33826)."""
    assert run(read("replace@70 freeze@70.2+10#1 outage:lambda@73.2+400")).wrong == ()


def test_a_voter_that_missed_an_entry_brings_the_quorum_back() -> None:
    """In the cluster in memory no leader could send it that entry (seed 68838)."""
    ran = run(read("freeze@82.5+120#2 outage:ecs@85.5+400 stop:deployment@86.5"), 5)
    assert ran.wrong == ()


def test_a_lost_learner_is_replaced_although_the_next_task_has_its_address() -> None:
    """No function ran in between. The way back waited for that learner for ever (seed 14477)."""
    assert run(read("stop:deploy@64.4 outage:lambda@72.4+400 reused@73.4#5")).wrong == ()


@pytest.mark.parametrize(
    ("schedule", "size"),
    [
        ("task@58.2", 3),
        ("task@71.4#3", 3),
        ("slow@251 task@90.5#2", 4),
    ],
)
def test_what_was_found_by_looking_closer_ends_well(schedule: str, size: int) -> None:
    """A voter lost during a removal that came too early; one lost in the turn that moves a lock."""
    ran = run(read(schedule), size)
    assert (ran.ends["deploy/one"], ran.wrong) == ("Deployed", ())


def test_a_message_may_be_as_old_as_what_was_measured_for_it() -> None:
    """The listener changes right after the last look at it, and before people are told."""
    looked = last_call("describe_listeners", 3) + LATENCY
    ran = run(read(f"misled@{looked + 0.01:.2f}+60#1"))
    assert (ran.ends["deploy/one"], ran.wrong) == ("Deployed", ())


def test_a_message_leaves_the_traffic_to_the_deployment_that_is_under_way() -> None:
    """The listener leads to nobody when the first one ends, and the second one begins."""
    looked = last_call("describe_listeners", 5)
    ran = run(read(f"misled@{looked - 0.1:.2f}+60#1 skip@{looked + 10:.1f}#1"), 5)
    assert (ran.ends["deploy/one"], ran.wrong) == ("Deployed", ())


@pytest.mark.parametrize("also_slow", ["", "untag_resource"])
def test_scaling_that_is_suspended_after_a_stop_is_resumed(also_slow: str) -> None:
    """The watchdog removed the record while the call that suspends was still under way, and scaling
    stayed suspended for ever (seed 62788)."""
    (late,) = (call for call in plain().calls[:50] if call.operation == "register_scalable_target")
    schedule = read(f"stop:deploy@{late.at - BEGAN + 3:.1f} slow@{late.number}")
    if also_slow:
        made = known_calls(schedule)
        first = next(call for call in made if call.operation == also_slow)
        schedule = (*schedule, *read(f"slow@{first.number}"))
    assert run(schedule).wrong == ()


def test_an_end_that_is_repeated_leaves_the_next_deployment_its_record() -> None:
    """The SDK sent the removal of the record again, and the next deployment had written its own
    meanwhile. Scaling stayed suspended for ever (seed 39729)."""
    schedule = read("replace@33.4")
    made = known_calls(schedule, 4)
    resumed = next(c for c in made if (c.by, c.operation) == ("VerifyRollback", "untag_resource"))
    assert run((*schedule, *read(f"lost@{resumed.number}")), 4).wrong == ()


def known_calls(schedule: Schedule, size: int = 3) -> list[Call]:
    """Those of a run."""
    world = World(schedule, size)
    world.run()
    return world.calls.made


def lost_while_out(api: str, at: float, victim: int = 3) -> Schedule:
    """``api`` is out of order for ten minutes, and a task is lost right after that began."""
    return read(f"task@{at + 0.1:.2f}#{victim} outage:{api}@{at + 0.05:.2f}+600")


@pytest.mark.slow
@pytest.mark.parametrize("operation", ["promote", "remove"])
def test_a_lost_lock_is_replaced_though_no_node_answers(operation: str) -> None:
    """Nobody locked another voter, and then our own rollback ended it, and the quorum with it."""
    steps = [call.at - BEGAN for call in plain().calls if call.operation == operation]
    schedules = [lost_while_out("raft", at, victim) for at in steps for victim in range(6)]
    assert tally(iter(schedules)).wrong == []


@pytest.mark.parametrize("stop", ["alarm@{}+60", "stop:deployment@{}", "outage:lambda@{}+4000"])
@pytest.mark.parametrize("lost", [-0.5, 3])
def test_a_rollback_and_a_lost_task_cost_no_quorum_while_users_drain(
    stop: str, lost: float
) -> None:
    """A green voter stayed unlocked for the whole drain."""
    for victim in (3, 4, 5):
        ran = run(read(f"{DRAINING} {stop.format(195)} task@{195 + lost}#{victim}"))
        assert ran.ends["deploy/one"] != "Deployed"
        assert ran.wrong == ()


@pytest.mark.parametrize(
    ("schedule", "engine"),
    [
        ("events@0 freeze@69.9+10#5 alarm@72.9+120#5", CODEDEPLOY),
        ("task@370.2#1 replace@370.4#4 freeze@371.4+400#4", "ecs:again,early"),
        ("outage:lambda@70.2+4000 task@1800#3", CODEDEPLOY),
    ],
)
def test_a_rollback_beside_one_failure_costs_no_quorum(schedule: str, engine: str) -> None:
    assert run(read(schedule), engine=engine).wrong == ()


def test_the_votes_go_back_once_the_desired_count_is_raised_again() -> None:
    """All three reverse handovers gave up within two minutes, and the rollback never ended."""
    ran = run(read(f"few@{last_call('remove', 3) - 5:.1f}+700#1"))
    assert (ran.ends["deploy/one"], ran.wrong) == ("RolledBack", ())


def test_a_failure_is_reported_although_sns_refuses_once() -> None:
    schedule = read("task@0.5")
    last = max(call.number for call in known_calls(schedule) if call.by == "NotifyFailed")
    assert run((*schedule, *read(f"throttled@{last}"))).wrong == ()


@pytest.mark.parametrize("who", ["poll", "stop:deploy", "replace"])
def test_no_stop_of_ours_ends_a_vote_that_a_lost_task_has_made_needed(who: str) -> None:
    """Three locked blue voters and a green one. A blue one is lost while the handover waits for
    its next admission, and before it looks again, we stop the deployment (seed 73092)."""
    schedule = "reused@26.8 reused@62.1#1"
    if who != "poll":
        made = World(read("task@26.8"), 4)
        made.run()
        at = next(call.at for call in made.calls.made if call.operation == "promote") - BEGAN
        schedule = f"task@26.8 task@{at + 0.4:.1f} {who}@{at + 0.5:.1f}"
    ran = run(read(schedule), 4)
    assert ran.ends["deploy/one"] != "Deployed"
    assert ran.wrong == ()


@pytest.mark.parametrize("after", ["promote", "remove"])
def test_the_way_back_ends_no_voter_when_a_person_has_taken_the_place_of_a_lock(after: str) -> None:
    """The person protects a green task that does not vote, and then stops the deployment."""
    second = [call.at - BEGAN for call in plain().calls if call.operation == after][1]
    ran = run(read(f"protect@64+3000#5 stop:deployment@{second + 0.3:.1f}"))
    assert (ran.ends["deploy/one"], ran.wrong) == ("RolledBack", ())


@pytest.mark.slow
@pytest.mark.parametrize("engine", [CODEDEPLOY, "ecs:early"])
@pytest.mark.parametrize("stop", ["stop:deployment", "stop:deploy"])
@pytest.mark.parametrize("old_voters", [0, 1])
def test_a_rollback_beside_a_frozen_voter_ends_no_vote_that_is_needed(
    old_voters: int, stop: str, engine: str
) -> None:
    """A locked green voter freezes, no place is free, and the deployment is stopped. The way back
    gave up that voter's lock to make a place. The rollback then ended it together with the voter
    that was to get the lock, and the quorum was lost for good."""
    removals = [one.at for one in plain(engine=engine).calls if one.operation == "remove"]
    at = max(removals) - BEGAN + (-0.2 if old_voters else 0.1)
    world = World(read(f"freeze@{at:.2f}+120#{old_voters + 1} {stop}@{at + 1:.2f}"), engine=engine)
    ran = world.run()
    assert ran.wrong == ()
    assert world.service.primary.revision.endswith(":11")


@pytest.mark.parametrize("api", ["lambda", "codedeploy"])
def test_a_lost_lock_is_replaced_as_soon_as_the_handover_can_look(api: str) -> None:
    ran = run(lost_while_out(api, last_call("remove", 3)))
    assert (ran.ends["deploy/one"], ran.wrong) == ("Deployed", ())


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["slow", "refused"])
def test_blue_may_not_end_on_an_old_look(kind: str) -> None:
    """AWS takes long to lock a vote or to log, and meanwhile the cluster runs out of space. Only
    the answer itself cannot be called back."""
    calls = [call for call in plain().calls if call.by == "AnswerSucceeded"]
    for call in (call for call in calls if call.api in ("ecs", "logs")):
        schedule = f"{kind}@{call.number} nospace@{call.at - BEGAN + 1:.2f}+96#1"
        assert run(read(schedule)).wrong == (), call


def last_call(operation: str, size: int) -> float:
    """When a run without a fault makes it for the last time, in seconds."""
    calls = plain(size).calls
    return max(call.at for call in calls if call.operation == operation) - BEGAN


@pytest.mark.slow
@pytest.mark.parametrize("part", range(PARTS))
@pytest.mark.parametrize("kind", SINGLES)
def test_every_single_fault_ends_safely(kind: str, part: int, record_property: Counted) -> None:
    held(tally(campaign.part(SINGLES[kind](), part, PARTS)), kind, record_property)


@pytest.mark.slow
@pytest.mark.parametrize("part", range(2 * PARTS))
def test_schedules_of_several_end_safely(part: int, record_property: Counted) -> None:
    held(tally_of_seeds(range(part, SCHEDULES, 2 * PARTS)), "schedules", record_property)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("schedule", "size"),
    [
        ("stale@300", 3),
        ("killed@450", 3),
        ("task@71.4#3 twice@400", 4),
        ("outage:ecs@60.5+240", 3),
        ("stop:handover@90 lost@380", 5),
        ("alarm@80+30 refused@827", 3),
        ("build@0 denied@60", 3),
        ("twice@20 strange@95 ignored@30 outage:sns@20+30 outage:elbv2@10+300", 3),
    ],
)
def test_what_is_not_computed_again_makes_no_difference(schedule: str, size: int) -> None:
    faults = read(schedule)
    begun = known_run(faults, size)
    assert any(begun.shown(faults))
    assert run(faults, size, begun) == run(faults, size)


@pytest.mark.slow
@pytest.mark.parametrize(("engine", "variants"), [(CODEDEPLOY, [CODEDEPLOY]), (ECS, BY_ECS)])
@pytest.mark.parametrize("first", [0, 20])
def test_a_seed_is_run_again_as_the_matrix_ran_it(
    first: int, engine: str, variants: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """With every call and every message, though the matrix takes shortcuts. Under ECS two of three
    seeds went another way when they were run again."""
    shown: list[object] = []

    def judged(world: World) -> Iterator[Wrong]:
        shown.append((world.calls.made, world.aws.messages, world.aws.logs.streams))
        return judge(world)

    monkeypatch.setattr("tests.crash.world.judge", judged)
    for seed in range(first, first + 20):
        tally_of_seeds([seed], variants)
        in_the_matrix = shown[-1]
        monkeypatch.setattr("sys.argv", ["crash", "--engine", engine, "--seed", str(seed)])
        assert main() == 0
        assert shown[-1] == in_the_matrix, seed


@pytest.mark.slow
@pytest.mark.parametrize("by", ["BeforeInstall", "AfterAllowTraffic", "Act"])
def test_runs_that_go_on_alike_end_alike(by: str) -> None:
    """Every fault of the first three of its calls, each run to its end."""
    first = [call.number for call in plain().calls if call.by == by][:3]
    faults = [schedule for schedule in of_calls() if schedule[0].at in first]
    ends: dict[str, set[str]] = {}
    for schedule in faults:
        alone: dict[str, Ran] = {}
        ran = run(schedule, known=known_run(schedule), alike=alone)
        for each in alone:
            ends.setdefault(each, set()).add(f"{ran.ends} {ran.wrong}")
    assert 1 < len(ends) < len(faults)
    assert {len(each) for each in ends.values()} == {1}


def test_a_run_is_the_same_each_time() -> None:
    schedule = read("lost@200 outage:ecs@50+60 stop:handover@60 task@90#1")
    assert run(schedule) == run(schedule)


def test_a_schedule_is_read_as_it_is_told() -> None:
    text = "lost@137 outage:ecs@42.5+240 stop:deploy@80 task@90#2"
    assert tell(read(text)) == text
    with pytest.raises(ValueError, match="is no fault"):
        read("lost")


def test_nothing_is_left_of_a_run() -> None:
    """A hundred thousand of them must fit into one machine's memory."""
    world = World(read("stop:deploy@80"))
    left = weakref.ref(world)
    world.run()
    del world
    gc.collect()
    assert left() is None
