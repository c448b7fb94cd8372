"""Tests the rehearsal's observer, which polls the nodes to measure quorum loss and leader changes.

A *sample* is one poll of the voters a, b and c. ``A2`` is a node's report that a is the leader in
term 2. A *gap* is a period without a leader.
"""

import os
import signal
import time
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift.domain.cluster.observation import RaftRole
from quorumshift_rehearsal.observer import Observer
from quorumshift_rehearsal.observer.record import (
    GONE_SECONDS,
    LeaderView,
    Outages,
    Sample,
    SampleTotals,
)
from tests.rehearsal.fleet import Fleet, change_membership, run_fleet, sees_leader, until

VOTERS = ("a", "b", "c")
A2 = LeaderView("a", 2)
B3 = LeaderView("b", 3)


def make_sample(
    at: float,
    reports: dict[str, LeaderView],
    heard: dict[str, float] | None = None,
    voters: tuple[str, ...] = VOTERS,
    blind: float = 0.0,
) -> Sample:
    """Return a poll at second ``at``, in which only the voters in ``reports`` responded.

    ``heard`` is when each of the others last responded (by default, just now). ``blind`` is how
    long the observer itself was stalled.
    """
    down = {voter: (heard or {}).get(voter, at) for voter in voters if voter not in reports}
    return Sample(at, frozenset(voters), reports, down, blind)


def make_healthy_sample(at: float, leader: LeaderView = A2) -> Sample:
    return make_sample(at, dict.fromkeys(VOTERS, leader))


def record_samples(*samples: Sample) -> SampleTotals:
    record = SampleTotals()
    for next_sample in samples:
        record.add(next_sample)
    return record


def test_time_before_the_first_quorum_is_not_an_outage() -> None:
    record = record_samples(
        make_sample(0, {}),
        make_sample(1, {"a": LeaderView(None, 1)}),
        make_healthy_sample(2),
        make_healthy_sample(3),
    )
    assert (record.quorum_lost_seconds, record.longest_gap_seconds) == (0, 0)


def test_one_follower_down_out_of_three_voters_is_not_an_outage() -> None:
    record = record_samples(
        make_healthy_sample(1), make_sample(1.1, {"a": A2, "b": A2}), make_healthy_sample(1.2)
    )
    assert (record.quorum_lost_seconds, record.longest_gap_seconds) == (0, 0)


def test_a_lost_quorum_lasts_from_the_last_good_sample_to_the_next() -> None:
    record = record_samples(
        make_healthy_sample(1),
        make_sample(1.5, {"a": A2}),
        make_sample(2, {"a": A2}),
        make_healthy_sample(2.5),
    )
    assert record.quorum_lost_seconds == 1.5


def test_ongoing_quorum_loss_is_counted_up_to_the_latest_sample() -> None:
    assert (
        record_samples(
            make_healthy_sample(1), make_sample(1.5, {"a": A2}), make_sample(3, {})
        ).quorum_lost_seconds
        == 2
    )


def test_quorum_loss_starts_at_the_last_response_of_the_voter_that_broke_it() -> None:
    """Of the two that are down the second one broke the quorum."""
    heard = {"b": 1.0, "c": 4.0}
    record = record_samples(
        make_healthy_sample(4.9), make_sample(5, {"a": A2}, heard), make_healthy_sample(6)
    )
    assert record.quorum_lost_seconds == 2


def test_slow_voter_that_accepts_connections_still_counts_toward_the_quorum() -> None:
    """A busy machine may schedule the observer but none of the voters for a while."""
    nobody = replace(make_sample(2, {}, dict.fromkeys(VOTERS, 1.0)), slow=frozenset(VOTERS))
    record = record_samples(make_healthy_sample(1), nobody, make_healthy_sample(3))
    assert (record.quorum_lost_seconds, record.longest_gap_seconds) == (0, 2)
    gone = replace(make_sample(5, {}, {"a": 3.0, "b": 4.0, "c": 3.5}), slow=frozenset("a"))
    record.add(gone)
    record.add(make_healthy_sample(6))
    assert record.quorum_lost_seconds == 3  # from the last good sample, at 3, until 6


def test_durations_of_two_quorum_losses_add_up() -> None:
    bad = {"a": A2}
    record = record_samples(
        make_healthy_sample(1),
        make_sample(1.1, bad),
        make_healthy_sample(1.2),
        make_healthy_sample(2),
        make_sample(2.1, bad),
        make_healthy_sample(2.2),
    )
    assert record.quorum_lost_seconds == 0.4


def test_terminating_half_of_six_loses_the_quorum() -> None:
    six = ("a", "b", "c", "d", "e", "f")
    record = record_samples(
        make_sample(1, dict.fromkeys(six, A2), voters=six),
        make_sample(2, dict.fromkeys("abc", A2), voters=six),
        make_sample(3, dict.fromkeys("abcd", A2), voters=six),
    )
    assert record.quorum_lost_seconds == 2


def test_election_counts_as_a_leader_gap_but_not_as_quorum_loss() -> None:
    nobody = LeaderView(None, 3)
    record = record_samples(
        make_healthy_sample(1),
        make_sample(1.1, dict.fromkeys("bc", nobody)),
        make_healthy_sample(2, B3),
    )
    assert (record.quorum_lost_seconds, record.longest_gap_seconds) == (0, 1)
    assert record.leader_changes == 1


def test_dead_node_is_not_the_leader_even_if_followers_still_report_it() -> None:
    record = record_samples(
        make_healthy_sample(1), make_sample(1.1, {"b": A2, "c": A2}, {"a": 0.9})
    )
    assert record.leader is None
    record.add(make_healthy_sample(2, B3))
    assert record.longest_gap_seconds == 1.1  # from a's last response, at 0.9, until 2


@pytest.mark.parametrize(
    ("said", "leads"),
    [
        ({"a": A2, "b": A2}, True),
        ({"a": A2, "b": B3, "c": B3}, True),
        ({"a": A2, "b": B3}, False),
        ({"a": A2, "b": LeaderView("a", 3), "c": LeaderView("a", 4)}, False),
        ({"a": LeaderView(None, 2), "b": LeaderView(None, 2), "c": LeaderView(None, 2)}, False),
        ({"a": LeaderView("x", 2), "b": LeaderView("x", 2), "c": LeaderView("x", 2)}, False),
    ],
)
def test_leader_must_be_a_voter_that_a_quorum_reports_in_the_same_term(
    said: dict[str, LeaderView], leads: bool
) -> None:
    assert (make_sample(1, said).leader is not None) is leads


def test_a_new_term_of_the_same_leader_is_a_change() -> None:
    record = record_samples(
        make_healthy_sample(1),
        make_healthy_sample(2, LeaderView("a", 3)),
        make_healthy_sample(3, LeaderView("a", 3)),
        make_healthy_sample(4, B3),
    )
    assert record.leader_changes == 2
    assert record.longest_gap_seconds == 0


def test_time_while_the_observer_was_stalled_is_not_counted_as_quorum_loss() -> None:
    asleep = record_samples(
        make_healthy_sample(1), make_sample(6, dict.fromkeys(VOTERS, A2), blind=5)
    )
    assert (asleep.quorum_lost_seconds, asleep.unmeasured) == (0, 5)
    woke_to_a_loss = record_samples(
        make_healthy_sample(1), make_sample(6, {"a": A2}, blind=4.9), make_healthy_sample(6.5)
    )
    assert woke_to_a_loss.quorum_lost_seconds == 0.5  # from 6 to 6.5
    asleep_within = record_samples(
        make_healthy_sample(1),
        make_sample(1.5, {}),
        make_sample(6, {}, blind=4),
        make_healthy_sample(6.5),
    )
    assert asleep_within.quorum_lost_seconds == 1.5  # from 1 to 6.5, less the 4 s stall


@pytest.mark.slow
def test_observer_tracks_a_real_node_that_starts_joins_leaves_and_stops(tmp_path: Path) -> None:
    fleet = Fleet(tmp_path, size=1)
    try:
        observer = Observer(fleet.world, fleet.instances)
        observer.start()
        assert observer.snapshot().members == ()
        first = fleet.start()
        fleet.bootstrap()
        until(lambda: observer.snapshot().leader == first)
        second = fleet.start()
        until(lambda: sees_leader(second))

        def seen(address: str) -> tuple[RaftRole, bool] | None:
            found = {m.address: m for m in observer.snapshot().members}.get(address)
            return None if found is None else (found.standing, found.answering)

        until(lambda: seen(second) == (RaftRole.NON_MEMBER, False))
        added = change_membership(first, "add", peerURLs=[f"http://{second}:2380"], isLearner=True)
        until(lambda: seen(second) == (RaftRole.LEARNER, True))
        change_membership(first, "remove", ID=added["member"]["ID"])
        until(lambda: seen(second) == (RaftRole.NON_MEMBER, False))
        fleet.terminate(second)
        until(lambda: seen(second) is None)
        whole = observer.finish()
        assert seen(first) == (RaftRole.VOTER, True)
        assert [at.voters for at in whole.voters] == [(first,)]
        assert (whole.quorum_lost_seconds, whole.leader_changes) == (0, 0)
        assert [led.leader for led in whole.leaders] == [first]
    finally:
        fleet.close()


@pytest.mark.slow
def test_a_slow_answer_is_not_a_lost_quorum_but_silence_is(tmp_path: Path) -> None:
    with run_fleet(tmp_path, size=1) as fleet:
        (address,) = fleet.tasks
        etcd = fleet.etcd(address)
        assert etcd is not None
        observer = Observer(fleet.world, fleet.instances)
        observer.start()
        until(lambda: observer.snapshot().leader)
        os.kill(etcd, signal.SIGSTOP)
        time.sleep(0.4)  # the length of the stall is what is tested
        os.kill(etcd, signal.SIGCONT)
        resumed = observer.snapshot().at
        until(lambda: observer.snapshot().at > resumed + 0.6)
        assert observer.snapshot().quorum_lost_seconds == 0
        os.kill(etcd, signal.SIGSTOP)
        until(lambda: not observer.snapshot().has_quorum)
        at_first = observer.snapshot().quorum_lost_seconds
        # What the observer itself slept through is not counted, so then the silence lasts longer.
        until(lambda: observer.snapshot().quorum_lost_seconds > GONE_SECONDS)
        os.kill(etcd, signal.SIGCONT)
        until(lambda: observer.snapshot().has_quorum)
        whole = observer.finish()
        assert whole.quorum_lost_seconds + whole.unmeasured_seconds > GONE_SECONDS
        assert at_first >= GONE_SECONDS or whole.unmeasured_seconds, "since it was last heard"


def test_a_second_outage_does_not_count_the_first_again():
    """The second outage may be attributed to a voter that last responded before the first."""
    outages = Outages()
    for at, good in ((1, True), (2, False), (10, True), (11, False), (12, True)):
        outages.add(at, good=good, since=1, blind=0)
    assert outages.total(12) == 11  # from 1 to 10, and from 10 to 12
