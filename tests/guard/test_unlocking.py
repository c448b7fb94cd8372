"""The tags by which the operator overrules the guard, and the outage in which it advises that."""

from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import Membership
from quorumshift.domain.recovery.gaps import QUORUM_LOST, Gap
from quorumshift.guard.decisions.outage import Outage, outage, with_advice
from quorumshift.guard.decisions.state import State
from quorumshift.guard.decisions.unlocking import ENDED, TAG, WHO_TAG, Unlock, current
from tests.guard.observations import DOWN, observation, says
from tests.guard.situations import services

BOTH = Unlock(900.0, 4600.0, {"s0": (), "s1": ("ab12cd34", "ef")}, "kim@host", "it hangs.")


def tagged(*each):
    listed = ([{"key": key, "value": one} for key, one in tags.items()] for tags in each)
    found = zip(services("good0 | good0"), listed, strict=False)
    return [replace(one, described={**one.described, "tags": tags}) for one, tags in found]


def test_the_tags_say_all_of_it():
    assert BOTH.tags("s0") == {TAG: "until:4600 tasks:all", WHO_TAG: "kim@host: it hangs."}
    assert (TAG, WHO_TAG) == ("quorumshift:unlocked", "quorumshift:unlocked-by")
    assert current(None, tagged(BOTH.tags("s0"), BOTH.tags("s1")), 900.0) == BOTH
    said = "kim@host has unlocked s0, ab12cd34 and ef until 1970-01-01 01:16 UTC: it hangs."
    assert BOTH.text == said
    assert Unlock(0, 0, {"s0": ()}).text == "Somebody has unlocked s0 until 1970-01-01 00:00 UTC."


def test_a_reason_that_ecs_would_refuse_stays_whole_in_the_table():
    stored = replace(BOTH, reason="(50 %) " * 50)
    tags = stored.tags("s0")
    assert (tags[WHO_TAG][:21], len(tags[WHO_TAG]) <= 256) == ("kim@host:  50     50 ", True)
    assert current(stored, tagged(tags), 1000.0) == stored
    assert replace(BOTH, reason="").tags("s0")[WHO_TAG] == "kim@host"


def test_it_covers_whole_services_or_some_tasks():
    covers = [BOTH.covers(name, "arn:task/main/ab12cd34ff") for name in ("s0", "s1", "s2")]
    assert (covers, BOTH.covers("s1", "arn:task/main/99")) == ([True, True, False], False)


def test_a_later_one_keeps_the_nodes_of_the_earlier():
    later = Unlock(1000.0, 5000.0, {"s0": ("aa",), "s1": ("aa",), "s2": ()})
    tasks = {"s0": (), "s1": ("aa", "ab12cd34", "ef"), "s2": ()}
    assert later.after(BOTH) == replace(later, tasks=tasks)
    assert replace(later, tasks={"s1": ()}).after(BOTH).tasks == {"s0": (), "s1": ()}


@pytest.mark.parametrize(
    ("tags", "now", "until"),
    [
        ((), 1000.0, 4600.0),
        (({TAG: "until:500 tasks:all"},), 1000.0, 4600.0),
        (({TAG: "until:soon tasks:all"},), 1000.0, 4600.0),
        (({TAG: "until:5000"},), 1000.0, 4600.0),
        (({TAG: "until:5000 tasks:all"}, {TAG: "until:2000 tasks:all"}), 1000.0, 5000.0),
        (({}, {TAG: ENDED}), 1000.0, 1000.0),
        (({}, {TAG: ENDED}), 5000.0, 4600.0),
        ((), 4600.0 + 86399, 4600.0),
        ((), 4600.0 + 86400, None),
    ],
)
def test_what_is_stored_holds_unless_a_tag_says_otherwise(tags, now, until):
    found = current(BOTH, tagged(*tags), now)
    assert (found and found.until) == until
    assert (BOTH.is_on(4599.0), BOTH.is_on(4600.0)) == (True, False)


def test_a_service_whose_own_tag_has_run_out_is_locked_again():
    found = current(BOTH, tagged(BOTH.tags("s0"), {TAG: "until:950 tasks:all"}), 1000.0)
    assert found == replace(BOTH, tasks={"s0": ()})


def test_the_state_heeds_the_tags_until_their_time():
    state = State().heeding(tagged({TAG: "until:2000 tasks:all"})[::-1], 1000.0)
    assert (state.unlocked(1999.0), state.unlocked(2000.0)) == (
        Unlock(1000, 2000, {"s0": ()}),
        None,
    )


def test_the_nodes_are_named_in_order():
    both = current(None, tagged(BOTH.tags("s0"), BOTH.tags("s1"))[::-1], 900.0)
    many = replace(BOTH, tasks={"s1": tuple("hgfedc")}).after(BOTH)
    assert (both.nodes, many.tasks["s1"]) == (BOTH.nodes, ("ab12cd34", *"cde", "ef", *"fgh"))


def test_the_ended_tag_of_another_service_ends_nothing():
    first = replace(BOTH, tasks={"s0": ()})
    assert current(first, tagged({}, {TAG: ENDED}), 1000.0) == first
    assert current(None, tagged({TAG: ENDED}), 1000.0) is None


WAITS = "good0 > new1 | good0 > new1 | good0"
DECLARED = {"cluster": {"membership": Membership.DECLARED}}
TWO = {"n1": DOWN, "n2": DOWN}


def found(text=WAITS, **keys):
    seen = observation(text, **keys)
    return outage(seen.facts.observation, seen.tasks)


def test_an_outage_is_when_no_majority_answers():
    assert found(n1=DOWN) is found(n1=DOWN, n2=says(complaint="lags")) is None
    assert found(**TWO) == Outage(("s1", "s2"), (), ("s1",), leaderless=False)
    assert found(**TWO, n0=says(leader=None)).leaderless
    assert found("good0 | > good0 | > good0") == Outage((), ("s1", "s2"), (), leaderless=True)
    assert not found("good0 | good0 | > good0", n1=DOWN).leaderless
    assert found(**TWO, cluster={"unsupported": ("It is odd.",)}) is None
    assert outage(observation("good0:failed").facts.observation, []) is None


def test_or_two_declared_nodes_are_not_ready():
    five = " | ".join(["good0"] * 5)
    assert found(five, **TWO) is found(five, n1=DOWN, **DECLARED) is None
    down = found(five, n1=DOWN, n2=says(complaint="starts", leader=None), **DECLARED)
    assert down == Outage(("s1", "s2"), (), (), leaderless=False)


def test_what_is_unlocked_keeps_no_deployment_waiting():
    seen = observation(WAITS, **TWO)
    each = Unlock(0, 1, {"s1": ()}).marking(seen.tasks)
    assert outage(seen.facts.observation, each).waiting == ()


def test_it_says_what_is_down_with_ecss_own_reason():
    events = [{"message": "(service s1) was unable to place a task."}, {"message": "It is steady."}]
    listed = [replace(one, described={**one.described, "events": events}) for one in tagged({}, {})]
    down = Outage(("s2",), ("s0", "s1"), (), leaderless=True)
    assert down.text(listed) == (
        "s2 does not report healthy, and ECS runs no task of s0 and s1. ECS says: (service s1) was "
        "unable to place a task."
    )
    assert "says" not in down.text(tagged({}, {}))
    assert found(**TWO).text() == "s1 and s2 do not report healthy."


def test_the_advice_fits_it():
    assert "run `quorumshift unlock s1`" in found(**TWO).advice
    assert "why s1 and s2 cannot start" in found("good0 | > good0 | > good0").advice
    assert "read the logs of s1 and s2" in found("good0 | good0 | good0", **TWO).advice
    lost, other = Gap(QUORUM_LOST, "", "recover"), Gap("no-slots", "", "remove it")
    assert (with_advice(lost, found(**TWO)).fix, with_advice(other, None)) == (
        found(**TWO).advice,
        other,
    )
    assert "recover" not in with_advice(lost, None).fix
