"""Tests the etcd adapter with TLS and authentication, including its messages about bad credentials.

A view's ``unsupported`` lists problems that an operator must fix, and ``unknown`` explains what
couldn't be observed.
"""

import contextlib
import json
import threading
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import trustme

from quorumshift.adapters import http as json_http
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.connection import NoReply
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.domain.errors import ChangeRefused, MissingResource, Transient
from quorumshift.servers.etcd.client import EtcdClient, EtcdSnapshots
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.wiring import Wiring
from tests.adapters.aws.api import Api, make_client_error
from tests.sample import SETTINGS
from tests.servers.bench import get_roles_by_address, retry_while_transient, until
from tests.servers.etcd.cluster import CLIENT, ROOT_USER, EtcdBench
from tests.servers.etcd.fixtures import issue_credentials, observe_with_credentials


@pytest.mark.slow
def test_a_token_that_etcd_has_forgotten_is_replaced(secured_etcd: EtcdBench) -> None:
    bench = secured_etcd
    bench.control.observe(bench.voters)  # signs in
    assert bench.client.post(bench.voters[0], "/v3/auth/disable", {}, 5.0).ok
    assert bench.client.post(bench.voters[0], "/v3/auth/enable", {}, 5.0).ok
    retry_while_transient(bench, lambda: bench.control.admit(bench.spare(0), bench.voters))
    view = bench.control.observe(bench.voters)
    assert get_roles_by_address(view)[bench.spare(0)] is RaftRole.LEARNER
    assert view.unsupported == ()


@pytest.mark.slow
def test_new_client_without_a_token_can_observe_a_learner(secured_etcd: EtcdBench) -> None:
    """The failure is intermittent (8 of 20 observations with etcd 3.5.30), so the test tries ten
    clients."""
    bench, learner = secured_etcd, secured_etcd.spare(0)
    retry_while_transient(bench, lambda: bench.control.admit(learner, bench.voters))
    bench.boot(learner)
    until(bench, "it", lambda: learner in bench.control.observe(bench.addresses()).reports)
    known = issue_credentials(bench, **ROOT_USER)
    for _ in range(10):
        raft = EtcdRaft(EtcdClient(CLIENT, Access(lambda: known, tls=True)), timeout=30)
        assert learner in raft.observe((learner, *bench.voters)).reports


@pytest.mark.slow
def test_snapshot_download_authenticates_with_a_secured_cluster(secured_etcd: EtcdBench) -> None:
    bench = secured_etcd
    client = EtcdClient(CLIENT, Access(lambda: issue_credentials(bench, **ROOT_USER), tls=True))
    pieces = list(EtcdSnapshots(client).snapshot(bench.voters[0], 60))
    assert sum(map(len, pieces)) > 10_000


@pytest.mark.slow
def test_missing_user_wrong_password_and_certificate_errors_are_each_explained(
    secured_etcd: EtcdBench,
) -> None:
    bench = secured_etcd
    first = bench.voters[0]

    nobody = observe_with_credentials(bench, issue_credentials(bench))
    (problem,) = nobody.unsupported
    assert f"{first}, " in problem
    assert "etcd authentication is enabled on" in problem

    wrong = {**ROOT_USER, "password": "hunter2"}
    (problem,) = observe_with_credentials(bench, issue_credentials(bench, **wrong)).unsupported
    assert "rejected the credentials in raft.secret: 'etcdserver: auth" in problem
    assert "hunter2" not in problem
    client = EtcdClient(CLIENT, Access(lambda: issue_credentials(bench, **wrong), tls=True))
    with pytest.raises(ChangeRefused, match="authentication failed"):
        EtcdRaft(client).admit(bench.spare(0), bench.voters)

    known = issue_credentials(bench, **ROOT_USER)
    (problem,) = observe_with_credentials(bench, replace(known, ca="")).unsupported
    assert problem.startswith(f"{first}: its certificate is not trusted: ")
    assert 'The "ca" key in raft.secret' in problem
    (problem,) = observe_with_credentials(bench, known, name="etcd.example").unsupported
    assert "etcd.example" in problem
    assert "raft.tls_name" in problem


@pytest.mark.slow
def test_wrong_password_is_reported_even_if_a_nodes_credential_check_times_out(
    secured_etcd: EtcdBench, monkeypatch: pytest.MonkeyPatch
) -> None:
    """If the timeout counted as success, the message would blame the other two nodes and suggest
    restarting them."""
    bench, post = secured_etcd, json_http.post

    def slow(address: str, port: int, path: str, *rest: Any, **more: Any) -> Any:
        if (address, path) == (bench.voters[0], "/v3/kv/range"):
            raise NoReply("timed out")
        return post(address, port, path, *rest, **more)

    monkeypatch.setattr(json_http, "post", slow)
    (problem,) = observe_with_credentials(
        bench, issue_credentials(bench, username="root", password="other")
    ).unsupported
    assert "Check the secret's username and password" in problem


@pytest.mark.slow
def test_client_authenticates_with_nodes_in_parallel_when_there_is_no_quorum(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Without a quorum, each authentication request uses up the whole timeout."""
    post, both = json_http.post, threading.Barrier(2)

    def together(address: str, port: int, path: str, *rest: Any, **more: Any) -> Any:
        if path == "/v3/auth/authenticate":
            both.wait(60)  # breaks if the other one waits for this one
        return post(address, port, path, *rest, **more)

    with contextlib.closing(EtcdBench(tmp_path, size=4, secured=True)) as bench:
        bench.wait_ready()
        for address in bench.voters:  # after a write, that node knows that authentication is on
            until(bench, "a write", partial(bench.write, "key", "value", address))
        for address in bench.voters[:2]:
            bench.crash(address)
        monkeypatch.setattr(json_http, "post", together)
        known = issue_credentials(bench, **ROOT_USER)
        client = EtcdClient(CLIENT, Access(lambda: known, tls=True))
        view = EtcdRaft(client, timeout=5).observe(bench.voters)
    assert view.membership is not MemberListSource.CONFIRMED
    assert view.unsupported == ()


@pytest.mark.slow
def test_tls_client_reports_that_a_plaintext_etcd_may_not_be_using_tls(etcd: EtcdBench) -> None:
    view = EtcdRaft(EtcdClient(CLIENT, Access(tls=True))).observe(etcd.voters)
    assert view.membership is MemberListSource.UNKNOWN
    assert "port 2379 closed the connection and may not be using TLS" in view.unknown[0]


@pytest.mark.slow
def test_adapter_loads_certificates_and_password_from_the_secret_and_caches_them(
    secured_etcd: EtcdBench,
) -> None:
    bench = secured_etcd
    known = issue_credentials(bench, **ROOT_USER)
    secret = {
        name: getattr(known, name) for name in ("ca", "certificate", "key", "username", "password")
    }
    api = Api("secretsmanager", get_secret_value={"SecretString": json.dumps(secret)})
    settings = replace(SETTINGS, raft_tls="verify-full", raft_secret="etcd")
    raft = Wiring(settings, lambda _: Client(lambda: api)).raft
    assert raft.observe(bench.voters).membership is MemberListSource.CONFIRMED
    retry_while_transient(bench, lambda: raft.admit(bench.spare(0), bench.voters))
    assert get_roles_by_address(raft.observe(bench.voters))[bench.spare(0)] is RaftRole.LEARNER
    stages = [one.get("VersionStage") for one in api.asked("get_secret_value")]
    assert stages == [None, "AWSPREVIOUS"]  # each version is read once, then cached


@pytest.mark.parametrize(
    ("code", "status", "unknown", "limits"),
    [
        ("ResourceNotFoundException", 400, "Could not query the nodes.", 1),
        ("InternalServiceError", 500, "Could not query the nodes: AWS could not complete", 0),
    ],
)
def test_unreadable_secret_is_reported_and_only_a_missing_secret_is_permanent(
    code: str, status: int, unknown: str, limits: int
) -> None:
    """``limits`` is the expected number of ``unsupported`` problems."""
    api = Api("secretsmanager", get_secret_value=make_client_error(code, status=status))
    settings = replace(SETTINGS, raft_secret="etcd")
    raft = Wiring(settings, lambda _: Client(lambda: api)).raft
    view = raft.observe(["127.0.0.1"])
    assert view.unknown[0].startswith(unknown)
    assert len(view.unsupported) == limits
    with pytest.raises((MissingResource, Transient)):
        raft.promote("1", ["127.0.0.1"])


@pytest.mark.slow
def test_credentials_are_cached_for_five_minutes_and_kept_while_aws_is_unavailable(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    now, read = [1000.0], [NodeCredentials(username="root", password="not-a-secret")]

    def credentials() -> NodeCredentials:
        if not read:
            raise Transient("no reply from AWS")
        return read[0]

    monkeypatch.setattr("time.monotonic", lambda: now[0])
    client = EtcdClient(CLIENT, Access(credentials))
    client.refresh()
    assert client.has_user
    now[0] += 299
    read[0] = NodeCredentials()
    client.refresh()
    assert client.has_user, "still fresh"
    now[0] += 2
    known = read.pop()
    client.refresh()
    assert client.has_user, "nothing newer is known"
    read.append(known)
    now[0] += 61  # a failed read is retried after 60 seconds
    client.refresh()
    assert not client.has_user


def test_invalid_ca_certificate_is_reported_without_revealing_its_content() -> None:
    client = EtcdClient(CLIENT, Access(lambda: NodeCredentials(ca="hunter2"), tls=True))
    (problem,) = EtcdRaft(client).observe(["127.0.0.1"]).unsupported
    assert "cannot load the certificates in raft.secret" in problem
    assert "hunter2" not in problem


@pytest.mark.slow
def test_the_secrets_previous_version_works_until_the_nodes_are_rotated(secured_etcd):
    old = issue_credentials(secured_etcd, **ROOT_USER)
    new = replace(old, ca=trustme.CA().cert_pem.bytes().decode(), password="hunter2")
    assert observe_with_credentials(secured_etcd, new).unsupported
    view = observe_with_credentials(secured_etcd, replace(new, previous=old))
    assert (view.membership, view.unsupported) == (MemberListSource.CONFIRMED, ())
    assert len(view.reports) == len(secured_etcd.voters)
