"""Tests that observing etcd detects alarms, old versions and setups that the adapter can't work
with.

A view's ``unsupported`` explains such setups. Its member list is CONFIRMED by a quorum, only one
node's LOCAL copy, or UNKNOWN.
"""

import base64
import contextlib
import json
import socket
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from awsstage.core.block import take_block
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.http import JsonResponse, post
from quorumshift.domain.cluster.health import Decision, assess_health, assess_termination
from quorumshift.domain.cluster.matching import build_cluster_observation
from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    RaftRole,
    RaftView,
    Task,
)
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.goal import goal_for
from quorumshift.domain.handover.planner import plan_handover
from quorumshift.domain.handover.steps import PlanDecision
from quorumshift.servers.etcd.client import EtcdClient
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift_rehearsal.database.authority import issue_certificate
from tests.servers.bench import until
from tests.servers.etcd.cluster import CLIENT, ROOT_USER, EtcdBench, server_version
from tests.servers.etcd.fake_servers import build_http_response, read_http_request, run_fake_server
from tests.servers.etcd.fixtures import start_single_etcd

pytestmark = pytest.mark.extended

POLICY = Policy(tolerance=0, minimum_voters=1)


def build_observation(view: RaftView, *addresses: str) -> ClusterObservation:
    """Combine the view with a ready blue task at each address."""
    tasks = [Task(f"task/{address}", address, Colour.BLUE, ready=True) for address in addresses]
    return build_cluster_observation(at=0, tasks=tasks, desired=len(tasks), view=view)


def post_to_etcd(bench: EtcdBench, path: str, **body: object) -> JsonResponse:
    return post(bench.voters[0], CLIENT, f"/v3/{path}", body, 3.0)


def read_index_and_revision(bench: EtcdBench, root_client: EtcdClient) -> tuple[Any, Any]:
    status = root_client.post(bench.voters[0], "/v3/maintenance/status", {}, 3.0)
    return status.body["raftIndex"], status.body["header"].get("revision")


@pytest.mark.slow
def test_full_database_fails_the_health_and_termination_checks(tmp_path: Path) -> None:
    with start_single_etcd(tmp_path / "etcd", quota_backend_bytes="100000") as bench:
        bench.wait_ready()
        text = base64.b64encode(b"x" * 20_000).decode()
        key = base64.b64encode(b"key").decode()

        def full() -> bool:
            return post_to_etcd(bench, "kv/put", key=key, value=text).status == 429

        until(bench, "a full database", full)
        until(
            bench,
            "the alarm",
            lambda: bool(post_to_etcd(bench, "maintenance/status").body.get("errors")),
        )
        seen = build_observation(bench.control.observe(bench.voters), *bench.voters)

    assert seen.membership is MemberListSource.CONFIRMED
    for verdict in (assess_health(seen, POLICY), assess_termination(seen, Colour.GREEN, POLICY)):
        assert verdict.decision is Decision.ABORT
        assert "is rejecting some writes: alarm NOSPACE of member" in verdict.sentence
        assert "etcdctl alarm disarm" in verdict.sentence


@pytest.mark.slow
def test_missing_credentials_are_detected_without_a_write_and_block_the_handover(
    tmp_path: Path,
) -> None:
    with start_single_etcd(tmp_path / "etcd") as bench:
        bench.wait_ready()
        assert bench.control.observe(bench.voters).unsupported == ()
        assert post_to_etcd(
            bench, "auth/user/add", name="root", password="not-a-secret"
        ).ok  # not a real password
        assert post_to_etcd(bench, "auth/role/add", name="root").ok
        assert post_to_etcd(bench, "auth/user/grant", user="root", role="root").ok
        assert post_to_etcd(bench, "auth/enable").ok
        root = EtcdClient(CLIENT, Access(lambda: NodeCredentials(**ROOT_USER)))
        before = read_index_and_revision(bench, root)
        view = bench.control.observe(bench.voters)
        assert read_index_and_revision(bench, root) == before
        with pytest.raises(ChangeRefused, match="user name is empty"):
            bench.control.admit(bench.spare(0), bench.voters)

    (limit,) = view.unsupported
    assert limit.startswith(f"etcd authentication is enabled on {bench.voters[0]},")
    seen = build_observation(view, *bench.voters)
    assert assess_health(seen, POLICY).decision is Decision.ABORT
    found = plan_handover(seen, goal_for(seen, Colour.BLUE), bench.control.dialect, POLICY)
    assert (found.decision, found.reason) == (PlanDecision.BLOCKED, limit)


@pytest.mark.slow
@pytest.mark.parametrize("grpc", [False, True])
def test_user_with_access_to_every_key_still_needs_the_root_role(
    tmp_path: Path, grpc: bool
) -> None:
    def raft(name: str) -> EtcdRaft:
        known = NodeCredentials(username=name, password=ROOT_USER["password"])
        return EtcdRaft(EtcdClient(CLIENT, Access(lambda: known), grpc=grpc), timeout=30)

    with start_single_etcd(tmp_path / "etcd", bcrypt_cost="4") as bench:
        bench.wait_ready()
        # In etcd, the range from \0 to \0 covers every key.
        every_key = {"permType": "READWRITE", "key": "AA==", "range_end": "AA=="}
        assert post_to_etcd(bench, "auth/role/add", name="app").ok
        assert post_to_etcd(bench, "auth/role/grant", name="app", perm=every_key).ok
        assert post_to_etcd(bench, "auth/user/add", name="app", password=ROOT_USER["password"]).ok
        assert post_to_etcd(bench, "auth/user/grant", user="app", role="app").ok
        bench.require_user()
        with pytest.raises((ChangeRefused, Transient), match="permission denied"):
            raft("app").admit(bench.spare(0), bench.voters)
        root = raft("root")
        assert root.observe(bench.voters).unsupported == ()
        before = root.observe(bench.voters).reports
        assert root.observe(bench.voters).reports == before, "later looks add nothing to the log"
        (limit,) = raft("app").observe(bench.voters).unsupported
    assert "permission denied" in limit
    assert "grant the user the root role" in limit


@pytest.mark.slow
def test_tls_only_etcd_is_reported_as_requiring_tls(tmp_path: Path) -> None:
    pair = tmp_path / "pair.pem"
    pair.write_bytes(issue_certificate("127.0.0.1"))
    options = {
        "cert_file": str(pair),
        "key_file": str(pair),
        "listen_client_urls": "https://{at}:2379",
        "advertise_client_urls": "https://{at}:2379",
    }
    with start_single_etcd(tmp_path / "etcd", **options) as bench:
        until(bench, "it", lambda: bool(bench.control.observe(bench.voters).unsupported))
        view = bench.control.observe(bench.voters)
    (limit,) = view.unsupported
    assert limit.startswith(f"TLS is required by {bench.voters[0]},")
    assert "raft.tls" in limit
    assert assess_health(build_observation(view, *bench.voters), POLICY).decision is Decision.ABORT


@pytest.mark.slow
@pytest.mark.parametrize("grpc", [False, True])
def test_real_etcd_passes_the_health_check_only_from_version_3_5(
    tmp_path: Path, grpc: bool
) -> None:
    """``make etcds`` runs this against 3.4 too."""
    version = server_version()
    with start_single_etcd(tmp_path / "etcd") as bench:
        until(bench, "a write", lambda: bench.write("ready", "yes", bench.voters[0]))
        view = EtcdRaft(EtcdClient(CLIENT, grpc=grpc), timeout=30).observe(bench.voters)
    verdict = assess_health(build_observation(view, *bench.voters), POLICY)
    if version.startswith("3.4."):
        assert (view.membership, verdict.decision) == (MemberListSource.LOCAL, Decision.ABORT)
        assert f"older than 3.5: {bench.voters[0]} ({version})" in verdict.sentence
    else:
        assert (view.membership, verdict.decision) == (MemberListSource.CONFIRMED, Decision.PROCEED)


STATUS = {
    "header": {"cluster_id": "77", "member_id": "1", "raft_term": "5"},
    "version": "3.5.21",
    "leader": "1",
    "raftIndex": "100",
    "raftTerm": "5",
    "raftAppliedIndex": "100",
}


@contextlib.contextmanager
def observe_fake_etcd(peer_urls: str, **fields: object) -> Iterator[tuple[str, RaftView]]:
    """Yield a fake etcd's address and the adapter's view of it.

    ``peer_urls``: the members' URLs, separated by spaces. ``{at}`` stands for the fake's own
    address.
    ``fields``: overrides for ``STATUS``.
    """
    block = take_block()
    address = block.task(0)
    urls = [url.format(at=address) for url in peer_urls.split()]
    member_list = {"members": [{"ID": str(n), "peerURLs": [url]} for n, url in enumerate(urls, 1)]}

    def talk(connection: socket.socket) -> None:
        path, _ = read_http_request(connection)
        body = {**STATUS, **fields} if path.endswith("/status") else member_list
        connection.sendall(build_http_response(200, json.dumps(body).encode()))

    with contextlib.closing(block.lock), run_fake_server(address, talk):
        yield address, EtcdRaft(timeout=10).observe([address])


@pytest.mark.parametrize("version", ["3.4.23", "2.3.8", "", "?", "3"])
def test_old_or_unknown_version_is_unsupported_and_cannot_confirm_the_member_list(
    version: str,
) -> None:
    """Before 3.5, etcd returns the list from memory, without consulting a quorum."""
    with observe_fake_etcd("http://{at}:2380", version=version) as (address, view):
        assert view.membership is MemberListSource.LOCAL
        (limit,) = view.unsupported
        assert f"older than 3.5: {address} ({version or 'unknown version'})" in limit
        assert assess_health(build_observation(view, address), POLICY).decision is Decision.ABORT


@pytest.mark.parametrize("version", ["3.5.0", "3.5.21", "3.6.0-rc.1", "3.10.1", "4.0.0"])
def test_version_3_5_or_later_confirms_the_member_list(version: str) -> None:
    with observe_fake_etcd("http://{at}:2380", version=version) as (_, view):
        assert (view.membership, view.unsupported) == (MemberListSource.CONFIRMED, ())


@pytest.mark.parametrize(
    ("errors", "alarms"),
    [
        ([], ()),
        (["etcdserver: no leader"], ()),
        (["memberID:7 alarm:CORRUPT "], ("alarm CORRUPT of member 7 (its data differ",)),
        (["memberID:7 alarm:NEW "], ("alarm NEW of member 7 (read that node's log)",)),
        (["something \x1b[31mnew"], ("'something \\x1b[31mnew'",)),
    ],
)
def test_status_errors_other_than_no_leader_become_alarms_that_fail_the_health_check(
    errors: list[str], alarms: tuple[str, ...]
) -> None:
    with observe_fake_etcd("http://{at}:2380", errors=errors) as (address, view):
        got = view.reports[address].alarms
        assert len(got) == len(alarms)
        assert all(one.startswith(other) for one, other in zip(got, alarms, strict=True))
        decision = assess_health(build_observation(view, address), POLICY).decision
        assert decision is (Decision.ABORT if alarms else Decision.PROCEED)


def test_member_list_is_not_taken_from_a_voter_that_still_reports_being_a_learner() -> None:
    with observe_fake_etcd("http://{at}:2380", isLearner=True) as (address, view):
        assert view.reports[address].learns
        assert view.membership is MemberListSource.UNKNOWN  # learners aren't asked for the list


def test_member_listed_by_hostname_is_matched_to_a_task_only_if_it_responds() -> None:
    with observe_fake_etcd("http://node-1.internal:2380 http://node-2.internal:2380") as (
        address,
        view,
    ):
        seen = build_observation(view, address)
        assert [(n.address, n.task, n.role) for n in seen.nodes] == [
            (address, f"task/{address}", RaftRole.VOTER),
            ("node-2.internal", None, RaftRole.VOTER),
        ]
        (doubt,) = seen.unknown
        assert (
            "Member 2 did not respond. It is listed at 'node-2.internal', "
            "which is not an IP address" in doubt
        )
