"""Tests the behaviour that every Raft adapter must have, against in-memory clusters and real etcd.

``bench`` is a fresh three-voter cluster, ``bench.control`` is the adapter, and ``bench.spare(n)``
is an address outside the cluster (see ``bench.py``). A change's last argument lists the nodes to
send it to. ``Transient`` means "retry later", and ``ChangeRefused`` is permanent.
"""

import pytest

from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from tests.servers.bench import (
    RaftBench,
    find_agreed_leader,
    get_ids_by_address,
    get_roles_by_address,
    retry_while_transient,
    until,
)
from tests.servers.member_ids import UNKNOWN_MEMBER_ID, list_followers

pytestmark = pytest.mark.extended


def test_healthy_voters_report_the_same_leader_term_and_members(bench: RaftBench) -> None:
    """Healthy voters report the same leader, term and members."""
    view = bench.control.observe([*bench.voters, bench.spare(0)])

    assert view.membership is MemberListSource.CONFIRMED
    assert view.unknown == ()
    assert get_roles_by_address(view) == dict.fromkeys(bench.voters, RaftRole.VOTER)
    assert set(view.reports) == set(bench.voters)
    assert find_agreed_leader(view) in bench.voters
    assert len({report.term for report in view.reports.values()}) == 1
    for address, report in view.reports.items():
        assert report.raft_id == get_ids_by_address(view)[address]
        if getattr(bench, "reports_voters", True):
            assert report.voters == frozenset(get_ids_by_address(view).values())
        assert 0 < report.applied_index <= report.last_index


def test_learner_that_never_started_can_be_removed_but_not_promoted(bench: RaftBench) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)

    retry_while_transient(bench, lambda: control.admit(new, via))
    control.admit(new, via)  # repeated: fine
    view = control.observe([*via, new])
    assert get_roles_by_address(view)[new] is RaftRole.LEARNER
    assert new not in view.reports
    learner = get_ids_by_address(view)[new]
    with pytest.raises(ChangeRefused, match="learner"):
        # One learner at a time.
        retry_while_transient(bench, lambda: control.admit(bench.spare(1), via))
    with pytest.raises(ChangeRefused, match=learner):
        retry_while_transient(bench, lambda: control.transfer(learner, via))
    with pytest.raises(Transient, match="in sync"):
        control.promote(learner, via)

    retry_while_transient(bench, lambda: control.remove(learner, via))
    retry_while_transient(bench, lambda: control.remove(learner, via))
    assert set(get_ids_by_address(control.observe(via))) == set(via)
    with pytest.raises(ChangeRefused, match=learner):
        retry_while_transient(bench, lambda: control.promote(learner, via))


def test_new_node_can_join_become_leader_and_replace_the_old_leader(bench: RaftBench) -> None:
    control, via, new = bench.control, bench.voters, bench.spare(0)
    assert bench.write("before", "1", via[0])
    retry_while_transient(bench, lambda: control.admit(new, via))
    bench.boot(new)

    until(bench, "its report", lambda: new in control.observe([*via, new]).reports)
    view = control.observe([*via, new])
    learner = get_ids_by_address(view)[new]
    assert get_roles_by_address(view)[new] is RaftRole.LEARNER
    assert control.observe([new]).membership is MemberListSource.UNKNOWN
    with pytest.raises(Transient, match=new):
        control.remove(learner, [new])  # a learner serves no change

    retry_while_transient(bench, lambda: control.promote(learner, via))
    control.promote(learner, via)
    view = control.observe([*via, new])
    assert get_roles_by_address(view)[new] is RaftRole.VOTER
    assert view.reports[new].raft_id == learner

    old = find_agreed_leader(view)
    assert old is not None
    rest = [address for address in via if address != old]
    retry_while_transient(bench, lambda: control.transfer(learner, via))
    until(bench, "its lead", lambda: find_agreed_leader(control.observe([*via, new])) == new)
    control.transfer(learner, via)  # repeating a finished transfer is not an error

    retry_while_transient(bench, lambda: control.remove(get_ids_by_address(view)[old], rest))
    control.remove(get_ids_by_address(view)[old], rest)
    after = control.observe([*via, new])
    assert after.membership is MemberListSource.CONFIRMED
    assert set(get_ids_by_address(after)) == {*rest, new}
    assert bench.read("before", new) == "1"
    assert bench.write("after", "2", new)


def test_the_leader_is_not_removed(bench: RaftBench) -> None:
    """A member may be elected after its removal was planned. etcd itself would allow the
    removal."""
    control, via = bench.control, bench.voters
    if control.dialect.learners_at_a_time:  # wait until the cluster allows changes
        retry_while_transient(bench, lambda: control.admit(bench.spare(0), via))
    before = control.observe(via)
    at = find_agreed_leader(before)
    assert at is not None
    with pytest.raises(ChangeRefused, match="is now the leader"):
        control.remove(get_ids_by_address(before)[at], via)
    with pytest.raises((ChangeRefused, Transient)):
        control.remove(get_ids_by_address(before)[at], list_followers(bench))
    assert get_ids_by_address(control.observe(via)) == get_ids_by_address(before)


def test_dead_follower_can_be_removed_but_blocks_other_membership_changes(bench: RaftBench) -> None:
    """A dead follower can be removed. Until then, no node can join and no healthy voter can
    leave."""
    control = bench.control
    dead, healthy = list_followers(bench)
    members = get_ids_by_address(control.observe(bench.voters))
    bench.crash(dead)

    view = control.observe(bench.voters)
    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == set(bench.voters) - {dead}
    assert find_agreed_leader(view) in view.reports
    with pytest.raises(Transient):
        control.transfer(members[dead], bench.voters)
    with pytest.raises(Transient):
        control.remove(members[healthy], bench.voters)
    with pytest.raises(Transient):
        control.admit(bench.spare(0), bench.voters)

    retry_while_transient(bench, lambda: control.remove(members[dead], bench.voters))
    assert set(get_ids_by_address(control.observe(bench.voters))) == set(bench.voters) - {dead}


def test_another_voter_leads_after_the_leader_died(bench: RaftBench) -> None:
    before = bench.control.observe(bench.voters)
    old = find_agreed_leader(before)
    assert old is not None
    bench.crash(old)
    rest = [address for address in bench.voters if address != old]

    until(bench, "a new leader", lambda: find_agreed_leader(bench.control.observe(rest)) in rest)

    view = bench.control.observe(bench.voters)
    assert view.membership is MemberListSource.CONFIRMED
    assert set(view.reports) == set(rest)
    assert min(r.term for r in view.reports.values()) > before.reports[old].term


def test_without_quorum_nothing_is_confirmed_and_nothing_changes(bench: RaftBench) -> None:
    control = bench.control
    members = get_ids_by_address(control.observe(bench.voters))
    one, two = list_followers(bench)
    last = next(address for address in bench.voters if address not in (one, two))
    bench.crash(one)
    bench.crash(two)

    def reports_no_leader() -> bool:
        report = control.observe(bench.voters).reports.get(last)  # missing if it didn't respond
        return report is not None and report.leader is None

    until(bench, "the loss of the leader", reports_no_leader)

    view = control.observe(bench.voters)
    assert view.membership is MemberListSource.LOCAL
    assert get_ids_by_address(view) == members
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
    with pytest.raises(ChangeRefused, match=UNKNOWN_MEMBER_ID):
        control.promote(UNKNOWN_MEMBER_ID, via)
    with pytest.raises(ChangeRefused, match=UNKNOWN_MEMBER_ID):
        control.transfer(UNKNOWN_MEMBER_ID, via)
    control.remove(UNKNOWN_MEMBER_ID, via)  # as good as gone
    assert set(get_ids_by_address(control.observe(via))) == set(via)


def test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left(
    bench: RaftBench,
) -> None:
    """A change skips an unreachable address, and fails if no address is left. ``ChangeRefused`` for
    the unknown member shows that the request reached the cluster."""
    control, nobody = bench.control, bench.spare(5)
    with pytest.raises(ChangeRefused):
        control.promote(UNKNOWN_MEMBER_ID, [nobody, *bench.voters])
    for via in ([nobody], []):
        for change in (control.promote, control.transfer, control.remove):
            with pytest.raises(Transient, match=UNKNOWN_MEMBER_ID):
                change(UNKNOWN_MEMBER_ID, via)
        with pytest.raises(Transient, match=bench.spare(0)):
            control.admit(bench.spare(0), via)


def test_a_lost_reply_is_no_error_when_the_change_was_made(bench: RaftBench) -> None:
    control, new = bench.control, bench.spare(0)
    at = find_agreed_leader(control.observe(bench.voters))
    assert at is not None
    lossy = bench.losing_replies(at)  # an address that forwards changes but drops their responses
    retry_while_transient(bench, lambda: control.admit(new, [lossy]))
    members = get_ids_by_address(control.observe([*bench.voters]))
    bench.boot(new)
    retry_while_transient(bench, lambda: control.promote(members[new], [lossy]))
    assert get_roles_by_address(control.observe(bench.voters))[new] is RaftRole.VOTER
    until(bench, "its report", lambda: new in control.observe([*bench.voters, new]).reports)

    gone = next(address for address in bench.voters if address != at)
    retry_while_transient(bench, lambda: control.remove(members[gone], [lossy]))
    assert set(get_ids_by_address(control.observe([at]))) == {*bench.voters, new} - {gone}
