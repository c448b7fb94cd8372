"""Tests the behaviour that every Raft adapter must have, against in-memory clusters and real etcd.

``bench`` is a fresh three-voter cluster, ``bench.control`` is the adapter, and ``bench.spare(n)``
is an address outside the cluster (see ``bench.py``). A change's last argument lists the nodes to
send it to. ``Transient`` means "retry later", and ``ChangeRefused`` is permanent.
"""

from __future__ import annotations

import pytest

from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from tests.servers.bench import RaftBench, ids, leader, persist, standings, until
from tests.servers.member_ids import NOBODY, followers

pytestmark = pytest.mark.extended


def test_healthy_voters_report_the_same_leader_term_and_members(bench: RaftBench) -> None:
    """Healthy voters report the same leader, term and members."""
    view = bench.control.observe([*bench.voters, bench.spare(0)])

    assert view.membership is MemberListSource.CONFIRMED
    assert view.unknown == ()
    assert standings(view) == dict.fromkeys(bench.voters, RaftRole.VOTER)
    assert set(view.reports) == set(bench.voters)
    assert leader(view) in bench.voters
    assert len({report.term for report in view.reports.values()}) == 1
    for address, report in view.reports.items():
        assert report.raft_id == ids(view)[address]
        if getattr(bench, "reports_voters", True):
            assert report.voters == frozenset(ids(view).values())
        assert 0 < report.applied_index <= report.last_index


def test_learner_that_never_started_can_be_removed_but_not_promoted(bench: RaftBench) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)

    persist(bench, lambda: control.admit(new, via))
    control.admit(new, via)  # repeated: fine
    view = control.observe([*via, new])
    assert standings(view)[new] is RaftRole.LEARNER
    assert new not in view.reports
    learner = ids(view)[new]
    with pytest.raises(ChangeRefused, match="learner"):
        persist(bench, lambda: control.admit(bench.spare(1), via))
    with pytest.raises(ChangeRefused, match=learner):
        persist(bench, lambda: control.transfer(learner, via))
    with pytest.raises(Transient, match="in sync"):
        control.promote(learner, via)

    persist(bench, lambda: control.remove(learner, via))
    persist(bench, lambda: control.remove(learner, via))
    assert set(ids(control.observe(via))) == set(via)
    with pytest.raises(ChangeRefused, match=learner):
        persist(bench, lambda: control.promote(learner, via))


def test_new_node_can_join_become_leader_and_replace_the_old_leader(bench: RaftBench) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)
    assert bench.write("before", "1", via[0])
    persist(bench, lambda: control.admit(new, via))
    bench.boot(new)

    until(bench, "its report", lambda: new in control.observe([*via, new]).reports)
    view = control.observe([*via, new])
    learner = ids(view)[new]
    assert standings(view)[new] is RaftRole.LEARNER
    assert control.observe([new]).membership is MemberListSource.UNKNOWN
    with pytest.raises(Transient, match=new):
        control.remove(learner, [new])  # a learner serves no change

    persist(bench, lambda: control.promote(learner, via))
    control.promote(learner, via)
    view = control.observe([*via, new])
    assert standings(view)[new] is RaftRole.VOTER
    assert view.reports[new].raft_id == learner

    old = leader(view)
    assert old is not None
    rest = [address for address in via if address != old]
    persist(bench, lambda: control.transfer(learner, via))
    control.transfer(learner, via)
    until(bench, "its lead", lambda: leader(control.observe([*via, new])) == new)

    persist(bench, lambda: control.remove(ids(view)[old], rest))
    control.remove(ids(view)[old], rest)
    after = control.observe([*via, new])
    assert after.membership is MemberListSource.CONFIRMED
    assert set(ids(after)) == {*rest, new}
    assert bench.read("before", new) == "1"
    assert bench.write("after", "2", new)


def test_the_leader_is_not_removed(bench: RaftBench) -> None:
    """A member may be elected after its removal was planned. etcd itself would allow the
    removal."""
    control, via = bench.control, bench.voters
    if control.dialect.learners_at_a_time:  # wait until the cluster allows changes
        persist(bench, lambda: control.admit(bench.spare(0), via))
    before = control.observe(via)
    at = leader(before)
    assert at is not None
    with pytest.raises(ChangeRefused, match="is now the leader"):
        control.remove(ids(before)[at], via)
    with pytest.raises((ChangeRefused, Transient)):
        control.remove(ids(before)[at], followers(bench))
    assert ids(control.observe(via)) == ids(before)


def test_dead_follower_can_be_removed_but_blocks_other_membership_changes(bench: RaftBench) -> None:
    """A dead follower can be removed. Until then, no node can join and no healthy voter can
    leave."""
    control = bench.control
    dead, healthy = followers(bench)
    members = ids(control.observe(bench.voters))
    bench.crash(dead)

    view = control.observe(bench.voters)
    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == set(bench.voters) - {dead}
    assert leader(view) in view.reports
    with pytest.raises(Transient):
        control.transfer(members[dead], bench.voters)
    with pytest.raises(Transient):
        control.remove(members[healthy], bench.voters)
    with pytest.raises(Transient):
        control.admit(bench.spare(0), bench.voters)

    persist(bench, lambda: control.remove(members[dead], bench.voters))
    assert set(ids(control.observe(bench.voters))) == set(bench.voters) - {dead}


def test_another_voter_leads_after_the_leader_died(bench: RaftBench) -> None:
    before = bench.control.observe(bench.voters)
    old = leader(before)
    assert old is not None
    bench.crash(old)
    rest = [address for address in bench.voters if address != old]

    until(bench, "a new leader", lambda: leader(bench.control.observe(rest)) in rest)

    view = bench.control.observe(bench.voters)
    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == set(rest)
    assert min(r.term for r in view.reports.values()) > before.reports[old].term


def test_without_quorum_nothing_is_confirmed_and_nothing_changes(bench: RaftBench) -> None:
    control = bench.control
    members = ids(control.observe(bench.voters))
    one, two = followers(bench)
    last = next(address for address in bench.voters if address not in (one, two))
    bench.crash(one)
    bench.crash(two)

    def reports_no_leader() -> bool:
        report = control.observe(bench.voters).reports.get(last)  # missing if it didn't respond
        return report is not None and report.leader is None

    until(bench, "the loss of the leader", reports_no_leader)

    view = control.observe(bench.voters)
    assert view.membership is MemberListSource.LOCAL
    assert ids(view) == members
    assert len(view.unknown) == 1
    for change, whom in (
        (control.admit, bench.spare(0)),
        (control.transfer, members[last]),
    ):
        with pytest.raises(Transient):
            change(whom, bench.voters)
    assert not bench.write("lost", "1", last)

    bench.crash(last)
    view = control.observe(bench.voters)
    assert (view.members, view.membership, view.reports) == ((), MemberListSource.UNKNOWN, {})
    assert len(view.unknown) == 1


def test_unknown_member_cannot_be_promoted_or_lead_and_its_removal_is_a_no_op(
    bench: RaftBench,
) -> None:
    """An unknown member can't be promoted or made the leader, and removing it does nothing."""
    control, via = bench.control, bench.voters
    with pytest.raises(ChangeRefused, match=NOBODY):
        control.promote(NOBODY, via)
    with pytest.raises(ChangeRefused, match=NOBODY):
        control.transfer(NOBODY, via)
    control.remove(NOBODY, via)  # as good as gone
    assert set(ids(control.observe(via))) == set(via)


def test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left(
    bench: RaftBench,
) -> None:
    """A change skips an unreachable address, and fails if no address is left. ``ChangeRefused`` for
    the unknown member shows that the request reached the cluster."""
    control, nobody = bench.control, bench.spare(5)
    with pytest.raises(ChangeRefused):
        control.promote(NOBODY, [nobody, *bench.voters])
    for via in ([nobody], []):
        for change in (control.promote, control.transfer, control.remove):
            with pytest.raises(Transient, match=NOBODY):
                change(NOBODY, via)
        with pytest.raises(Transient, match=bench.spare(0)):
            control.admit(bench.spare(0), via)


def test_a_lost_reply_is_no_error_when_the_change_was_made(bench: RaftBench) -> None:
    control, new = bench.control, bench.spare(0)
    at = leader(control.observe(bench.voters))
    assert at is not None
    lossy = bench.losing_replies(at)
    persist(bench, lambda: control.admit(new, [lossy]))
    members = ids(control.observe([*bench.voters]))
    bench.boot(new)
    persist(bench, lambda: control.promote(members[new], [lossy]))
    assert standings(control.observe(bench.voters))[new] is RaftRole.VOTER
    until(bench, "its report", lambda: new in control.observe([*bench.voters, new]).reports)

    gone = next(address for address in bench.voters if address != at)
    persist(bench, lambda: control.remove(members[gone], [lossy]))
    assert set(ids(control.observe([at]))) == {*bench.voters, new} - {gone}
