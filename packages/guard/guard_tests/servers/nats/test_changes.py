"""Tests leadership and membership changes on real NATS servers, which must not lose a stream.

The ``bench`` fixture has the streams ``one`` and ``three``, named for their replica counts.
``bench.holder()`` is the server that has ``one``. A Debian release name selects the NATS version.

The contract suite's other cases need learners, or terms, which version 2.9 does not report.

``bench.control`` is the adapter, and ``bench.spare(n)`` is an address outside the cluster.
``bench.depose`` moves leadership off a server, and ``bench.wait_whole(n)`` waits for n healthy
servers.
"""

import contextlib
import signal

import pytest

from guard_tests.servers.nats.cluster import find_nats_binary
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.cluster.replica_consistency import Agreement
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift_guard.servers.nats.client import REMOVE, NoAnswerError
from tests.servers import test_contract as contract
from tests.servers.bench import (
    find_agreed_leader,
    get_ids_by_address,
    get_roles_by_address,
    retry_while_transient,
    until,
)
from tests.servers.member_ids import UNKNOWN_MEMBER_ID, list_followers


@pytest.mark.seam("nats")
def test_healthy_cluster_reports_consistent_members_and_rejects_invalid_changes(start):
    bench = start()
    view = bench.wait_whole()
    assert get_roles_by_address(view) == dict.fromkeys(bench.voters, RaftRole.VOTER)
    assert {at: report.raft_id for at, report in view.reports.items()} == get_ids_by_address(view)
    assert view.unknown == view.unsupported == ()

    control, via = bench.control, bench.voters
    control.remove(UNKNOWN_MEMBER_ID, [bench.spare(0), *via])  # an unknown member counts as removed
    with pytest.raises(ChangeRefused, match=UNKNOWN_MEMBER_ID):
        control.transfer(UNKNOWN_MEMBER_ID, via)
    for nobody in ([bench.spare(0)], []):
        for change in (control.transfer, control.drain, control.remove):
            with pytest.raises(Transient, match=UNKNOWN_MEMBER_ID):
                change(UNKNOWN_MEMBER_ID, nobody)
    assert control.compare(via).agreement is Agreement.AGREE
    assert control.compare([bench.spare(0), *via]).agreement is Agreement.UNKNOWN
    contract.test_the_leader_is_not_removed(bench)


@pytest.mark.slow
def test_transfer_moves_leadership_to_the_requested_member(start):
    bench = start()
    members = get_ids_by_address(bench.wait_whole())
    for at in (*bench.voters, *reversed(bench.voters)):
        retry_while_transient(
            bench, lambda at=at: bench.control.transfer(members[at], bench.voters)
        )
        until(
            bench, f"the lead of {at}", lambda at=at: find_agreed_leader(bench.wait_whole()) == at
        )


@pytest.mark.slow
def test_a_restart_and_a_removal_keep_the_stream_with_one_replica(bench):
    control, restarted = bench.control, bench.holder()
    members = get_ids_by_address(bench.view())
    assert bench.view().reports[restarted].sole_copies == ("stream APP/one",)
    with bench.writing() as acknowledged:
        retry_while_transient(bench, lambda: control.drain(members[restarted], bench.voters))
        until(bench, "the move", lambda: not bench.view().reports[restarted].sole_copies)
        bench.depose(restarted)
        bench.crash(restarted, signal.SIGTERM)
        view = control.observe(bench.voters)
        assert get_ids_by_address(view) == members
        assert any("stream APP/three" in text for text in view.incomplete)
        bench.boot(restarted)
        bench.boot(bench.spare(0))
        bench.wait_whole(4)

        removed = bench.holder()
        bench.depose(removed)
        retry_while_transient(bench, lambda: control.remove(members[removed], bench.running()))
        assert set(get_ids_by_address(bench.wait_whole())) == {*members, bench.spare(0)} - {removed}
    for stream, keys in acknowledged.items():
        assert keys
        assert keys - bench.keys(stream) == set()
    assert bench.as_app(bench.spare(0), lambda js: js.consumer_info("one", "worker"))
    with pytest.raises(ChangeRefused, match="after a server is removed"):
        control.admit(removed, bench.running())


@pytest.mark.slow
def test_unresponsive_server_is_removed_only_after_its_process_exits(bench):
    """While the server is frozen, no server reports its single-replica stream."""
    gone, control = bench.holder(), bench.control
    bench.depose(gone)
    members = get_ids_by_address(bench.wait_whole())
    rest = [at for at in bench.voters if at != gone]
    bench.freeze(gone)
    assert control.observe(rest).incomplete[-1].endswith("did not report their streams.")
    with pytest.raises(Transient, match="may still be connected"):
        control.remove(members[gone], rest)
    with pytest.raises(Transient, match="the member did not respond"):
        control.transfer(members[gone], rest)
    (healthy,) = set(rest) - {find_agreed_leader(control.observe(rest))}
    with pytest.raises(Transient, match="too few"):
        control.remove(members[healthy], rest)

    bench.crash(gone)
    retry_while_transient(bench, lambda: control.remove(members[gone], rest))
    until(bench, "the short stream", lambda: "2 replicas instead of 3" in str(bench.view()))
    bench.boot(bench.spare(0))
    assert set(get_ids_by_address(bench.wait_whole())) == {*rest, bench.spare(0)}


@pytest.mark.slow
@pytest.mark.parametrize("release", ["bookworm", "sid"])
def test_uncommitted_member_list_is_not_confirmed(start, release):
    bench = start(release)
    view = bench.wait_whole()
    at, (one, two) = find_agreed_leader(view), list_followers(bench)
    bench.freeze(one)
    bench.freeze(two)
    with contextlib.suppress(NoAnswerError):  # newer servers answer when it is committed
        bench.client.request(at, {REMOVE: {"peer_id": get_ids_by_address(view)[one]}})
    seen = bench.control.observe([at])
    assert (set(get_ids_by_address(seen)), seen.membership) == ({at, two}, MemberListSource.LOCAL)
    with pytest.raises(Transient, match="a quorum did not confirm"):
        bench.control.remove(get_ids_by_address(view)[two], [at])


@pytest.mark.slow
def test_new_server_is_unhealthy_if_its_version_skips_a_required_upgrade(start):
    """Streams can't move from the old servers to that version."""
    bench = start("trixie")  # NATS 2.10; "sid" is 2.15
    bench.wait_whole()
    bench.boot(new := bench.spare(0), find_nats_binary("sid"))
    until(bench, "its report", lambda: new in bench.view().reports)
    assert (
        "Deploy 2.14.7 or a later patch release first" in bench.view().reports[new].unhealthy_reason
    )
