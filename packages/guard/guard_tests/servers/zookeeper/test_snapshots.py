"""Tests taking and restoring snapshots through the AdminServer of real ZooKeeper servers.

``build_class_path_environment("trixie")`` selects that Debian release's ZooKeeper, which has the
snapshot API. Without an argument, it selects the older, installed version.
"""

import contextlib
import subprocess
from dataclasses import replace

import pytest
import trustme
from kazoo.protocol.serialization import Create, GetData, SetACL
from kazoo.security import OPEN_ACL_UNSAFE, make_digest_acl

from guard_tests.servers.zookeeper.cluster import (
    PORT,
    Ensemble,
    build_class_path_environment,
    needs_zookeeper,
)
from guard_tests.servers.zookeeper.launched_tasks import ROOT, STARTER_VARIABLES, ZooKeeperTasks
from quorumshift.adapters import http
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import Deadline
from quorumshift.domain.cluster.observation import MemberListSource
from quorumshift.domain.errors import SnapshotFailed, Transient
from quorumshift.launcher.task import CA, CA_KEY
from quorumshift.ports.raft import SnapshotThrottled
from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft
from quorumshift_guard.servers.zookeeper.snapshots import AdminServer
from tests.rehearsal.fleet import until
from tests.servers.bench import find_agreed_leader
from tests.servers.restore_script import build_restore_script

pytestmark = [needs_zookeeper, pytest.mark.slow]
ADMIN_PORT, USER = 8080, NodeCredentials(username="quorumshift", password="not-a-secret")
ENABLED = {"ZOO_ADMINSERVER_ENABLED": "true", "ZOO_CFG_EXTRA": "skipACL=yes"}


@pytest.fixture
def tasks(tmp_path):
    with contextlib.closing(ZooKeeperTasks(tmp_path)) as launchers:
        yield launchers


def start_ensemble(tasks, access, **variables):
    """Start an ensemble with the znode ``/saved``, and return its addresses, leader first."""
    client = ZooKeeperClient(PORT, access)
    raft = ZooKeeperRaft(client, managed=False)
    addresses = tasks.found(raft, **variables)
    leader_address = until(lambda: find_agreed_leader(raft.observe(addresses)))
    with client.session(leader_address, Deadline(30)) as session:
        session.call(Create("/saved", b"the value", OPEN_ACL_UNSAFE, 0))
    return sorted(addresses, key=lambda address: address != leader_address)


def download_snapshot(access, address):
    return b"".join(AdminServer(ADMIN_PORT, access).snapshot(address, 60))


def test_snapshot_restores_data_but_its_stale_member_list_is_not_trusted(tasks, tmp_path):
    access, variables = Access(lambda: USER), ENABLED | build_class_path_environment("trixie")
    saved = download_snapshot(access, start_ensemble(tasks, access, **variables)[0])
    (tmp_path / "new").mkdir()
    client = ZooKeeperClient(PORT, access)
    raft = ZooKeeperRaft(client)
    with contextlib.closing(ZooKeeperTasks(tmp_path / "new")) as new:
        via = new.found(raft, **variables)
        security = replace(access.security, token=f"digest {USER.username}:{USER.password}")
        for address in via:
            upload = http.Upload(len(saved), [saved])
            with http.request(address, ADMIN_PORT, "/commands/restore", upload, 60, security) as to:
                assert to.status == 200
        with client.session(via[0], Deadline(30)) as session:
            assert session.call(GetData("/saved", None))[0] == b"the value"
        view = raft.observe(via)
        assert (view.membership, view.members) == (MemberListSource.UNKNOWN, ())
        assert "After a restore" in view.unknown[0]


def test_a_snapshot_restores_into_a_standalone_server(tasks, tmp_path, monkeypatch):
    access, jars = Access(lambda: USER), build_class_path_environment("trixie")
    saved = download_snapshot(access, start_ensemble(tasks, access, **ENABLED, **jars)[0])
    for name, value in jars.items():
        monkeypatch.setenv(name, value)
    with contextlib.closing(Ensemble(tmp_path / "alone", "skipACL=yes", size=1)) as alone:
        (at,) = alone.voters
        admin = "admin.enableServer=true", f"admin.serverAddress={at}"
        alone.configure(at, "1", {}, f"clientPort={PORT}", f"clientPortAddress={at}", *admin)
        alone.start(at)
        until(lambda: alone.write("saved", "not yet", at))
        (tmp_path / "snapshot.db").write_bytes(saved)
        variables = {
            "LOGIN": f"{USER.username}:{USER.password}",
            "ADMIN_URL": f"http://{at}:{ADMIN_PORT}",
        }
        subprocess.run(
            ["sh", "-c", build_restore_script("zookeeper")], cwd=tmp_path, env=variables, check=True
        )
        assert alone.read("saved", at) == "the value"


def test_snapshot_over_tls_requires_a_user_with_all_permissions_on_the_root(tasks):
    authority = trustme.CA()
    pem, issued = authority.cert_pem.bytes().decode(), authority.issue_cert("client.example")
    pair = issued.cert_chain_pems[0].bytes().decode(), issued.private_key_pem.bytes().decode()
    known = NodeCredentials(pem, *pair, USER.username, USER.password)
    access = Access(lambda: known, tls=True)
    variables = {CA: pem, CA_KEY: authority.private_key_pem.bytes().decode()}
    variables |= ENABLED | build_class_path_environment("trixie")
    variables["ZOO_CFG_EXTRA"] = "ssl.quorum.hostnameVerification=false"
    first = start_ensemble(tasks, access, **variables)[0]
    with ZooKeeperClient(PORT, access).session(first, Deadline(30)) as session:
        session.call(SetACL("/", [make_digest_acl(USER.username, USER.password, all=True)], -1))

    assert b"the value" in download_snapshot(access, first)
    for password, why in (("wrong", "all permissions on /"), ("with space", "without spaces")):
        with pytest.raises(SnapshotFailed, match=why) as refused:
            download_snapshot(
                Access(lambda one=password: replace(known, password=one), tls=True), first
            )
        assert password not in str(refused.value)
    with pytest.raises(Transient, match="no snapshot was saved"):
        download_snapshot(Access(lambda: USER), first)  # without TLS


@pytest.mark.parametrize("has_starters_limit", [True, False], ids=["starter", "default rate limit"])
def test_the_starter_allows_frequent_snapshots(tasks, has_starters_limit):
    variables = STARTER_VARIABLES if has_starters_limit else ENABLED
    access = Access(lambda: ROOT)
    leader = start_ensemble(tasks, access, **variables, **build_class_path_environment("trixie"))[0]

    def try_download():
        with contextlib.suppress(SnapshotThrottled):
            return download_snapshot(access, leader)

    assert b"the value" in try_download()
    assert until(try_download, 30) if has_starters_limit else try_download() is None


def test_snapshot_from_an_older_server_reports_that_3_9_is_required(tasks):
    access = Access(lambda: USER)
    with pytest.raises(SnapshotFailed, match=r"ZooKeeper 3\.9 or later"):
        download_snapshot(
            access, start_ensemble(tasks, access, **ENABLED, **build_class_path_environment())[0]
        )
