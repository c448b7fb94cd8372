"""Tests the Autopilot adapter against real Consul and Nomad servers.

``bench`` is a running cluster, and ``bench.control`` is the adapter. A member list is ``CONFIRMED``
if a quorum has committed it, and ``LOCAL`` if it is only one server's view.

``name`` is "consul" or "nomad". ``bench.spare(n)`` is an address outside the cluster, and
``slowness`` multiplies Raft's timeouts. ``bench.kind.leave`` is set if a removed server is asked to
exit, as Consul is. A view's ``unsupported`` lists problems that an operator must fix, and
``unknown`` explains why the member list isn't confirmed.
"""

import gzip
import subprocess
import time

import pytest

from guard_tests.servers.autopilot.cluster import (
    AUTOPILOT_PATH,
    MANAGEMENT_TOKEN,
    MINIMAL_ACL_RULES,
    find_server_binary,
)
from quorumshift import registry
from quorumshift.adapters import http
from quorumshift.adapters.access import Access
from quorumshift.cli.main import main
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, SnapshotFailed, Transient
from quorumshift_guard.servers.autopilot.control import AutopilotRaft, AutopilotSnapshots
from quorumshift_guard.servers.autopilot.nodes import NO_VOTE
from tests.servers import member_ids
from tests.servers import test_contract as contract
from tests.servers.bench import (
    find_agreed_leader,
    get_ids_by_address,
    get_roles_by_address,
    retry_while_transient,
    until,
)
from tests.servers.restore_script import build_restore_script


@pytest.mark.parametrize(
    "server", [pytest.param(one, marks=pytest.mark.seam(one)) for one in ("consul", "nomad")]
)
def test_member_list_is_confirmed_by_a_write_that_changes_no_setting(start, server):
    bench = start(server, size=1)
    (at,) = bench.voters
    settings, before = bench.call(at, "GET", AUTOPILOT_PATH).body, bench.control.observe([at])

    view = bench.control.observe([at])

    assert (view.membership, view.unsupported) == (MemberListSource.CONFIRMED, ())
    assert view.reports[at].last_index > before.reports[at].last_index
    assert bench.call(at, "GET", AUTOPILOT_PATH).body == settings
    assert "bootstrap_expect" in " ".join(view.warnings)  # it's too low on a lone server
    # A lone server can't confirm the list, because the unreachable task may be the real cluster.
    assert bench.control.observe([at, bench.spare(0)]).membership is MemberListSource.LOCAL


@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [
        contract.test_healthy_voters_report_the_same_leader_term_and_members,
        contract.test_unknown_member_cannot_be_promoted_or_lead_and_its_removal_is_a_no_op,
        contract.test_change_skips_an_unreachable_address_and_fails_if_no_address_is_left,
        contract.test_the_leader_is_not_removed,
    ],
)
def test_adapter_passes_the_contract_tests_that_leave_the_cluster_unchanged(shared, case):
    case(shared)


@pytest.mark.slow
def test_wrong_dialect_is_reported_as_unsupported(shared):
    other = {"consul": "nomad", "nomad": "consul"}[shared.name]
    kind = registry.server_kind(other)
    view = AutopilotRaft(kind, shared.port, Access(), kind.full_capabilities).observe(shared.voters)
    assert view.membership is MemberListSource.UNKNOWN
    assert f"does not look like a {kind.title} server" in view.unsupported[0]
    assert "Check raft.dialect" in view.unsupported[0]


@pytest.mark.slow
@pytest.mark.parametrize(
    "case",
    [
        contract.test_dead_follower_can_be_removed_but_blocks_other_membership_changes,
        contract.test_another_voter_leads_after_the_leader_died,
        contract.test_without_quorum_nothing_is_confirmed_and_nothing_changes,
    ],
)
def test_adapter_passes_the_contract_tests_that_crash_servers(start, name, case):
    case(start(name))


@pytest.mark.slow
def test_member_list_with_an_uncommitted_removal_is_not_confirmed(start, name):
    """The leader's lease lasts two seconds, in which it lists the removal and claims to lead."""
    bench = start(name, slowness=4)
    before = bench.control.observe(bench.voters)
    at, gone = find_agreed_leader(before), member_ids.list_followers(bench)
    for address in gone:
        bench.crash(address)
    bench.call(
        at, "DELETE", f"operator/raft/peer?id={get_ids_by_address(before)[gone[0]]}", seconds=0.3
    )

    view = bench.control.observe([at])

    assert view.reports[at].leader == get_ids_by_address(before)[at]
    assert set(get_ids_by_address(view)) == {at, gone[1]}
    assert view.membership is MemberListSource.LOCAL
    with pytest.raises(Transient):
        bench.control.remove(get_ids_by_address(before)[gone[0]], [at])


READ_ONLY = {
    "consul": 'operator = "read"\nagent_prefix "" { policy = "read" }',
    "nomad": 'operator { policy = "read" }\nagent { policy = "read" }',
}


@pytest.mark.slow
def test_a_removed_consul_leaves_even_if_connecting_is_slow(start, monkeypatch):
    """TLS from a small Lambda function is slow. A server that doesn't leave is added again."""
    bench, connect = start("consul"), http.connect
    view = bench.control.observe(bench.voters)
    old = next(one for one in bench.voters if one != find_agreed_leader(view))

    def slowly(host, *rest):
        time.sleep(0.5 if host == old else 0)
        return connect(host, *rest)

    monkeypatch.setattr(http, "connect", slowly)
    retry_while_transient(
        bench, lambda: bench.control.remove(get_ids_by_address(view)[old], bench.voters)
    )
    assert bench.processes[old].wait(30) == 0


@pytest.mark.slow
def test_server_is_replaced_with_tls_and_minimal_acl_permissions(start, name, tmp_path):
    bench = start(name, secured=True)
    via, new = bench.voters, bench.spare(0)
    # Only the operator rule allows writes.
    no_changes = READ_ONLY[name].replace('"read"', '"write"', 1)
    weak = [bench.token(READ_ONLY[name]), bench.token(no_changes), MANAGEMENT_TOKEN[:-1] + "b", ""]
    for token in weak:
        (refusal,) = bench.client(bench.access(token)).observe(via).unsupported
        assert bench.kind.rights in refusal  # the list of required permissions
        assert token not in refusal if token else "is missing" in refusal
    assert "TLS is required by" in bench.client(Access()).observe(via).unsupported[0]
    assert "not trusted" in bench.client(Access(tls=True)).observe(via).unsupported[0]
    leads = find_agreed_leader(bench.control.observe(via))
    with pytest.raises(SnapshotFailed, match="management token"):
        list(AutopilotSnapshots(bench.kind, bench.port, bench.access(weak[0])).snapshot(leads, 9))

    control = bench.client(
        bench.access(
            bench.token(MINIMAL_ACL_RULES[name]) if name in MINIMAL_ACL_RULES else MANAGEMENT_TOKEN
        )
    )
    assert bench.write("before", "1", via[0])
    bench.boot(new)
    for _ in ("first", "repeated"):
        retry_while_transient(bench, lambda: control.admit(new, via))
    view = control.observe([*via, new])
    assert get_roles_by_address(view)[new] is RaftRole.VOTER
    bench.wait_whole([*via, new])
    old = find_agreed_leader(view)
    if control.dialect.leadership_transfer:
        retry_while_transient(bench, lambda: control.transfer(get_ids_by_address(view)[new], via))
        until(bench, "its lead", lambda: find_agreed_leader(control.observe([*via, new])) == new)
    else:
        with pytest.raises(ChangeRefused, match=r"raft\.without"):
            retry_while_transient(
                bench, lambda: control.transfer(get_ids_by_address(view)[new], via)
            )
        old = next(one for one in via if one != old)
    retry_while_transient(bench, lambda: control.remove(get_ids_by_address(view)[old], via))
    if not bench.kind.leave:
        bench.crash(old)  # as ECS does next; else it forces an election, and is added again
    left = [one for one in (*via, new) if one != old]
    retry_while_transient(bench, lambda: control.remove(get_ids_by_address(view)[old], left))
    assert set(get_ids_by_address(control.observe(left))) == set(left)
    assert bench.read("before", new) == "1"
    if bench.kind.leave:
        assert bench.processes[old].wait(30) == 0

    saved = tmp_path / "saved"
    source = AutopilotSnapshots(bench.kind, bench.port, bench.access(MANAGEMENT_TOKEN))
    leads = find_agreed_leader(control.observe(left))
    saved.write_bytes(b"".join(source.snapshot(leads, 9)))
    assert b"before" in gzip.decompress(saved.read_bytes())
    inspect = ["operator"] * (name == "nomad") + ["snapshot", "inspect", saved]
    subprocess.run([find_server_binary(name), *inspect], check=True, capture_output=True)


@pytest.mark.slow
def test_the_command_that_recover_prints_restores_a_snapshot(start, name, tmp_path):
    bench = start(name, size=1)
    (at,) = bench.voters
    until(bench, "a write", lambda: bench.write("key", "saved", at))
    source = AutopilotSnapshots(bench.kind, bench.port, Access())
    (tmp_path / "snapshot.db").write_bytes(b"".join(source.snapshot(at, 9)))
    assert bench.write("key", "damaged", at)
    variables = dict.fromkeys(("CONSUL_HTTP_ADDR", "NOMAD_ADDR"), f"http://{at}:{bench.port}")
    tool, *words = build_restore_script(name).split()
    variables["CHECKPOINT_DISABLE"] = "1"
    subprocess.run([find_server_binary(tool), *words], cwd=tmp_path, env=variables, check=True)
    until(bench, "the saved value", lambda: bench.read("key", at) == "saved")


@pytest.mark.slow
def test_non_voter_is_an_unhealthy_member_and_a_separate_cluster_is_excluded(start, name):
    bench = start(name)
    via, new, lone = bench.voters, bench.spare(0), bench.spare(1)
    settings = {**bench.call(via[0], "GET", AUTOPILOT_PATH).body, "LastContactThreshold": "1ns"}
    assert bench.call(
        via[0], "PUT", AUTOPILOT_PATH, settings
    )  # no server is healthy enough for a vote
    bench.boot(new)
    bench.boot(lone, [lone])
    retry_while_transient(bench, lambda: bench.control.admit(new, via))
    until(bench, "its own cluster", lambda: bench.control.observe([*via, lone]).other_cluster)

    view = bench.control.observe([*via, new, lone])

    assert view.membership is MemberListSource.CONFIRMED
    assert get_roles_by_address(view) == dict.fromkeys([*via, new], RaftRole.VOTER)
    assert {
        at: one.unhealthy_reason for at, one in view.reports.items() if one.unhealthy_reason
    } == {new: NO_VOTE}
    with pytest.raises(Transient, match="not a voter yet"):
        bench.control.transfer(get_ids_by_address(view)[new], via)
    with pytest.raises(ChangeRefused, match="separate cluster"):
        bench.control.admit(lone, via)
    assert "different Raft clusters" in bench.control.observe([via[0], lone]).unknown[0]


@pytest.mark.slow
def test_raft_check_adds_and_removes_a_server_and_warns_about_leave_on_terminate(
    start, name, capsys
):
    bench = start(name)
    bench.boot(bench.spare(0))
    urls = [f"{address}:{bench.port}" for address in bench.voters]

    code = main(["raft", "check", *urls, "--dialect", name, "--change", "--spare", bench.spare(0)])

    page = " ".join(capsys.readouterr().out.split())
    assert code == 0, page
    assert "leave_on_terminate is disabled" in page
    assert f"{bench.spare(0)} is no longer a member" in page
    # Leadership is transferred "and back". For Consul, transfers are off by default.
    assert ("and back" in page) == (name == "nomad")


@pytest.mark.slow
def test_nomad_server_more_than_two_releases_ahead_is_unhealthy(start):
    bench = start("nomad", version="1.7.7")
    near, far = bench.spare(0), bench.spare(1)
    bench.boot(near, version="1.9.7")
    retry_while_transient(bench, lambda: bench.control.admit(near, bench.voters))
    bench.wait_whole([*bench.voters, near])
    bench.boot(far, version="1.11.3")
    retry_while_transient(bench, lambda: bench.control.admit(far, bench.voters))

    view = bench.control.observe([*bench.voters, near, far])

    complaints = {
        at: one.unhealthy_reason for at, one in view.reports.items() if one.unhealthy_reason
    }
    gap = "more than two releases away from the other servers (1.7.7)"
    assert complaints == {far: f"runs Nomad 1.11.3, which is {gap}"}
    retry_while_transient(
        bench, lambda: bench.control.transfer(get_ids_by_address(view)[near], bench.voters)
    )
