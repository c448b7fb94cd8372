"""Tests membership changes on three real Vault servers.

It runs the shared contract tests, with variants for a server that promotes new nodes automatically.

``bench.control`` is the adapter, and ``bench.spare(n)`` is an address outside the cluster. Servers
run version ``OLD`` by default. ``bench.public`` calls Vault without a token.
"""

import contextlib

import pytest

from guard_tests.servers.vault.cluster import NEW, OLD, VaultBench
from quorumshift.adapters.connection import CallFailed
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift_guard.servers.vault.client import RAFT
from tests.servers.bench import find_agreed_leader, get_ids_by_address, retry_while_transient, until
from tests.servers.member_ids import UNKNOWN_MEMBER_ID, list_followers
from tests.servers.test_contract import (  # noqa: F401 # pytest collects them here
    test_another_voter_leads_after_the_leader_died,
    test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left,
    test_healthy_voters_report_the_same_leader_term_and_members,
    test_unknown_member_cannot_be_promoted_or_lead_and_its_removal_is_a_no_op,
)

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def founded(world, tmp_path_factory):
    """Start a cluster once, and save its disks so that each test can restore them."""
    with contextlib.closing(VaultBench(world, tmp_path_factory.mktemp("vault"), OLD)) as bench:
        bench.found()
        bench.save()
        yield bench


@pytest.fixture
def bench(founded):
    founded.restore()
    return founded


def test_leader_is_replaced_by_a_new_node_and_is_permanently_sealed(bench):
    control, new = bench.control, bench.spare(0)
    everybody = [*bench.voters, new]
    assert bench.write("before", "1", bench.voters[0])
    bench.boot(new)
    control.admit(new, bench.voters)
    control.admit(new, bench.voters)
    view = control.observe(everybody)
    assert view.reports[new].unhealthy_reason in ("is sealed", "is not a voter yet")
    members, old = get_ids_by_address(view), find_agreed_leader(control.observe(bench.voters))
    with pytest.raises(Transient, match="only 3 of 4 members are ready"):
        control.transfer(members[new], everybody)
    with pytest.raises(ChangeRefused, match="is now the leader"):
        control.remove(members[old], everybody)
    bench.wait_healthy(*everybody)

    retry_while_transient(bench, lambda: control.transfer(members[new], everybody))
    assert not bench.is_active(old)
    bench.wait_healthy(*everybody)
    with pytest.raises(Transient, match="has just become active"):
        control.transfer(members[old], everybody)
    control.remove(members[old], everybody)
    control.remove(members[old], everybody)

    assert set(get_ids_by_address(control.observe(everybody))) == set(everybody) - {old}
    until(bench, "its seal", lambda: bench.public(old, "sys/seal-status")["sealed"])
    with pytest.raises(ChangeRefused, match="permanently sealed"):
        control.admit(old, everybody)
    assert bench.read("before", new) == "1"


def test_with_a_dead_follower_only_that_follower_can_be_removed(bench):
    control, (dead, healthy) = bench.control, list_followers(bench)
    members = get_ids_by_address(control.observe(bench.voters))
    bench.crash(dead)
    with pytest.raises(Transient, match="only 1 of the other 2 voters are healthy"):
        control.remove(members[healthy], bench.voters)
    control.remove(members[dead], bench.voters)
    assert set(get_ids_by_address(control.observe(bench.voters))) == set(bench.voters) - {dead}


def test_standby_that_only_remembers_the_leader_from_disk_is_not_counted_as_following(bench):
    """This happens after a restart, until the node's name resolves to its new task."""
    control, (gone, healthy), moved = bench.control, list_followers(bench), bench.spare(0)
    before = control.observe(bench.voters)
    bench.move(gone, moved)
    until(bench, "its unsealing", lambda: not bench.public(moved, "sys/seal-status")["sealed"])
    until(bench, "its claim", lambda: bench.public(moved, "sys/leader")["leader_address"])

    everybody = [find_agreed_leader(before), healthy, moved]
    reports = control.observe(everybody).reports
    assert (reports[moved].raft_id, reports[moved].leader) == (
        get_ids_by_address(before)[gone],
        None,
    )
    assert reports[healthy].leader == get_ids_by_address(before)[find_agreed_leader(before)]
    with pytest.raises(Transient, match="only 1 of the other 2 voters are healthy"):
        control.remove(get_ids_by_address(before)[healthy], everybody)


def test_uncommitted_member_list_is_not_confirmed(bench):
    control, (one, two) = bench.control, list_followers(bench)
    before = control.observe(bench.voters)
    last = find_agreed_leader(before)
    bench.crash(one, two)
    with pytest.raises(CallFailed):
        bench.root.call_with_token(
            last, f"{RAFT}/remove-peer", {"server_id": get_ids_by_address(before)[one]}, 0.1
        )

    view = control.observe(bench.voters)
    assert set(get_ids_by_address(view)) == {last, two}, "Vault lists the removal"
    assert view.membership is MemberListSource.LOCAL
    assert "A quorum did not confirm" in view.unknown[0]

    until(bench, "its step-down", lambda: not bench.is_active(last))
    view = control.observe(bench.voters)
    assert (view.membership, view.unsupported) == (MemberListSource.UNKNOWN, ())
    for change, whom in ((control.admit, bench.spare(0)), (control.remove, UNKNOWN_MEMBER_ID)):
        with pytest.raises(Transient, match="Vault has no active node"):
            change(whom, bench.voters)


def test_transfer_and_join_are_refused_if_an_older_version_could_become_active(bench):
    """Two standbys are upgraded in place, and one of them takes over."""
    control, via = bench.control, bench.voters
    static = bench.raft(bench.client(bench.token), managed=False)
    members, old = (
        get_ids_by_address(control.observe(via)),
        find_agreed_leader(control.observe(via)),
    )
    for address in list_followers(bench):
        bench.crash(address)
        bench.boot(address, version=NEW)
        bench.wait_healthy(*via)
    assert not any(one.unhealthy_reason for one in static.observe(via).reports.values())
    retry_while_transient(bench, lambda: control.transfer(members[list_followers(bench)[0]], via))
    bench.wait_healthy(*via)

    refusal = f"runs Vault {OLD}, but the active node runs {NEW}"
    assert refusal in static.observe(via).reports[old].unhealthy_reason
    newer = next(one for one in list_followers(bench) if one != old)
    with pytest.raises(ChangeRefused, match=f"could elect any voter, and {old} {refusal}"):
        control.transfer(members[newer], via)
    bench.boot(bench.spare(0))
    with pytest.raises(ChangeRefused, match=refusal):
        control.admit(bench.spare(0), via)
    assert get_ids_by_address(control.observe(via)) == members
