"""Runs the shared contract tests and ZooKeeper's variants on a real ensemble with ``reconfig``.

The other contract tests need a leadership transfer, or a node that reports without a quorum.

``bench.control`` is the adapter, and ``bench.spare(n)`` is an address outside the cluster. A
ZooKeeper observer is a learner.
"""

import contextlib

import pytest
from kazoo.protocol.serialization import Reconfig

from guard_tests.servers.zookeeper.cluster import RECONFIG_OPTIONS, Ensemble, needs_zookeeper
from quorumshift.adapters.connection import Deadline, NoReply
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, Transient
from tests.servers import member_ids
from tests.servers import test_contract as contract
from tests.servers.bench import (
    find_agreed_leader,
    get_ids_by_address,
    get_roles_by_address,
    retry_while_transient,
    until,
)

pytestmark = needs_zookeeper
slow = pytest.mark.slow


@pytest.fixture(scope="module")
def ensemble(tmp_path_factory):
    with contextlib.closing(
        Ensemble(tmp_path_factory.mktemp("zookeeper"), *RECONFIG_OPTIONS)
    ) as cluster:
        yield cluster.found()


@pytest.fixture
def bench(ensemble):
    ensemble.heal()
    return ensemble


@pytest.mark.parametrize(
    "case",
    [
        pytest.param(
            contract.test_healthy_voters_report_the_same_leader_term_and_members,
            marks=pytest.mark.seam("zookeeper"),
        ),
        pytest.param(
            contract.test_unknown_member_cannot_be_promoted_or_lead_and_its_removal_is_a_no_op,
            marks=slow,
        ),
        pytest.param(
            contract.test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left,
            marks=slow,
        ),
        pytest.param(contract.test_the_leader_is_not_removed, marks=slow),
        pytest.param(contract.test_another_voter_leads_after_the_leader_died, marks=slow),
        pytest.param(contract.test_a_lost_reply_is_no_error_when_the_change_was_made, marks=slow),
    ],
)
def test_adapter_passes_the_shared_contract_tests(bench, case):
    case(bench)


@slow
def test_node_joins_as_an_observer_and_a_removed_node_keeps_serving_as_a_non_member(bench):
    control, via, new = bench.control, bench.voters, bench.spare(0)
    assert bench.write("before", "1", via[0])
    control.admit(new, via)
    control.admit(new, via)
    view = control.observe(via)
    assert get_roles_by_address(view) == {
        **dict.fromkeys(via, RaftRole.VOTER),
        new: RaftRole.LEARNER,
    }
    with pytest.raises(Transient, match="in sync"):
        control.promote(get_ids_by_address(view)[new], via)

    bench.boot(new)
    retry_while_transient(bench, lambda: control.promote(get_ids_by_address(view)[new], via))
    until(bench, "its vote", lambda: _is_voter(control.observe(via).reports.get(new)))
    old = next(one for one in via if one != find_agreed_leader(view))
    control.remove(get_ids_by_address(view)[old], via)

    assert "Mode: follower" in bench.client.run_command(old, "srvr", Deadline(5))
    after = control.observe([*via, new])
    assert get_roles_by_address(after) == dict.fromkeys({*via, new} - {old}, RaftRole.VOTER)
    assert after.reports[old].raft_id == get_ids_by_address(view)[old]
    assert bench.read("before", new) == "1"


def _is_voter(report):
    return report is not None and not report.learns


@slow
def test_change_based_on_a_stale_member_list_is_rejected(bench, monkeypatch):
    control, via = bench.control, bench.voters
    stale = control._nodes.observe(via)
    control.admit(bench.spare(0), via)
    with monkeypatch.context() as patched:
        patched.setattr(control._nodes, "observe", lambda _: stale)
        with pytest.raises(Transient, match="BadVersion"):
            control.admit(bench.spare(1), via)
    assert set(get_ids_by_address(control.observe(via))) == {*via, bench.spare(0)}


@slow
def test_healthy_follower_is_not_removed_while_another_is_frozen(bench):
    """ZooKeeper itself would begin to remove the healthy one, and then commit nothing."""
    control, members = bench.control, get_ids_by_address(bench.control.observe(bench.voters))
    frozen, healthy = member_ids.list_followers(bench)
    bench.freeze(frozen)
    with pytest.raises(Transient, match="1 of the 2 voters"):
        control.remove(members[healthy], bench.voters)
    with pytest.raises(ChangeRefused, match="Remove that member first"):
        control.admit(frozen, bench.voters)
    assert bench.write("still", "1", healthy)


@slow
def test_uncommitted_member_list_is_not_confirmed_even_if_srvr_reports_a_leader(bench):
    control = bench.control
    at, (one, two) = (
        find_agreed_leader(control.observe(bench.voters)),
        member_ids.list_followers(bench),
    )
    line = f"server.77={bench.spare(0)}:2888:3888:observer;{bench.spare(0)}:2181"
    with pytest.raises(NoReply), bench.client.session(at, Deadline(1)) as session:  # noqa: PT012 # the session must be older than the freeze
        bench.freeze(one)
        bench.freeze(two)
        session.call(Reconfig(line, None, None, -1))

    view = control.observe(bench.voters)

    assert "Mode: leader" in bench.client.run_command(at, "srvr", Deadline(5))
    assert (view.membership, view.members, view.reports) == (MemberListSource.UNKNOWN, (), {})
    assert f"{at} could not commit a test write" in view.unknown[0]
    with pytest.raises(Transient, match="No server confirmed"):
        control.remove("77", [at])
