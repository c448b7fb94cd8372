"""Tests the packaged ZooKeeper launcher, mostly with real servers.

``tasks.found`` starts a three-node ensemble, and returns its addresses. The control port's
``/member`` reports whether a task has ``data``, and whether it's still ``fresh`` enough to found an
ensemble.
"""

import base64
import contextlib
import hashlib
import os
import subprocess

import pytest
import trustme
from kazoo.exceptions import NoAuthError
from kazoo.protocol.serialization import GetData, SetACL
from kazoo.security import make_acl, make_digest_acl

from guard_tests.servers.zookeeper.cluster import (
    PATH,
    PORT,
    build_class_path_environment,
    needs_zookeeper,
)
from guard_tests.servers.zookeeper.launched_tasks import ROOT, STARTER_VARIABLES, ZooKeeperTasks
from quorumshift.adapters.access import Access, NodeCredentials
from quorumshift.adapters.connection import Deadline
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.launcher.task import CA, CA_KEY, LaunchError
from quorumshift_guard.servers.zookeeper.client import ZooKeeperClient
from quorumshift_guard.servers.zookeeper.config import KEYS
from quorumshift_guard.servers.zookeeper.control import ZooKeeperRaft
from quorumshift_guard.servers.zookeeper.launcher.member import MemberList, read_options
from tests.rehearsal.fleet import post_to_control_port, until
from tests.servers.bench import get_ids_by_address

pytestmark = pytest.mark.extended


@pytest.fixture
def tasks(tmp_path):
    with contextlib.closing(ZooKeeperTasks(tmp_path)) as launchers:
        yield launchers


def join_as_voter(raft, address, via):
    """Add and promote a node, and return its ID once it is a voter."""
    raft.admit(address, via)
    raft_id = get_ids_by_address(raft.observe(via))[address]

    def votes():
        with contextlib.suppress(Transient):
            raft.promote(raft_id, via)
        report = raft.observe(via).reports.get(address)
        return report and not report.learns

    until(votes)
    return raft_id


@needs_zookeeper
@pytest.mark.slow
def test_task_waits_to_be_added_and_rejoins_with_a_new_id_after_removal(tasks):
    raft = ZooKeeperRaft(ZooKeeperClient(PORT))
    via = tasks.found(raft, ZOO_CFG_EXTRA="skipACL=yes")
    new = tasks.start(ZOO_CFG_EXTRA="skipACL=yes")
    until(lambda: post_to_control_port(new, "/member")[1].get("fresh") is False)
    assert not post_to_control_port(new, "/member")[1]["data"]

    first = join_as_voter(raft, new, via)
    raft.remove(first, via)
    tasks.says(new, "its local data has been deleted")
    assert join_as_voter(raft, new, via) != first
    written = [one.read_text() for one in tasks.world.directory.glob("task-*/zookeeper/zoo.cfg")]
    assert ["forceSnapshotSync=true" in one for one in written] == [True] * 4

    bad = tasks.start(ZOO_CFG_EXTRA="tickTime=soon")
    raft.admit(bad, via)
    assert tasks.tasks[bad].wait(60) == 1
    assert "ZooKeeper exited with code" in tasks.log(bad).read_text()
    tasks.tasks[new].terminate()
    assert tasks.tasks[new].wait(60) == 0


@needs_zookeeper
@pytest.mark.slow
def test_membership_changes_over_tls_need_only_write_access_to_the_config_znode(tasks):
    authority, password = trustme.CA(), os.urandom(8).hex()
    pem, issued = authority.cert_pem.bytes().decode(), authority.issue_cert("client.example")
    pair = issued.cert_chain_pems[0].bytes().decode(), issued.private_key_pem.bytes().decode()

    def client(*user):
        return ZooKeeperClient(PORT, Access(lambda: NodeCredentials(pem, *pair, *user), tls=True))

    digest = base64.b64encode(hashlib.sha1(f"super:{password}".encode()).digest()).decode()
    secrets = {CA: pem, CA_KEY: authority.private_key_pem.bytes().decode()}
    secrets["ZOO_SUPER_DIGEST"] = f"super:{digest}"
    # On one machine every connection comes from 127.0.0.1, which no task's certificate names.
    secrets["ZOO_CFG_EXTRA"] = "ssl.quorum.hostnameVerification=false"
    secrets |= build_class_path_environment()
    root, ours = client("super", password), ZooKeeperRaft(client("quorumshift", password))
    via = tasks.found(ZooKeeperRaft(root), **secrets)
    new = tasks.start(**secrets)
    with pytest.raises(
        ChangeRefused, match="denied permission to change the member list"
    ) as refused:
        ours.admit(new, via)
    assert password not in str(refused.value)
    plain = ZooKeeperRaft(ZooKeeperClient(PORT)).observe(via)
    assert "TLS is required by" in plain.unsupported[0]

    acl = [
        make_acl("world", "anyone", read=True),
        make_digest_acl("quorumshift", password, write=True),
    ]
    with root.session(via[0], Deadline(30)) as session:
        session.call(SetACL("/zookeeper/config", acl, -1))
    previous = NodeCredentials(username="quorumshift", password=password)
    rotating = ZooKeeperRaft(client("quorumshift", "not known there yet", "", previous))
    rotating.remove(join_as_voter(ours, new, via), via)  # succeeds with the previous password
    assert not any(password in tasks.log(at).read_text() for at in tasks.tasks)


@pytest.mark.parametrize(
    ("arguments", "environment", "why"),
    [
        ([], {"ZOO_MY_ID": "1"}, "ZOO_MY_ID is managed by the launcher"),
        ([], {"ZOO_CFG_EXTRA": "a=b reconfigEnabled=false"}, "reconfigEnabled is managed by"),
        (["server.1=a:1:2"], {}, "server.1 is managed by"),
        (["start-foreground"], {}, "option 1 .* is not in key=value format"),
    ],
)
def test_launcher_managed_or_malformed_options_are_refused(arguments, environment, why):
    with pytest.raises(LaunchError, match=why):
        read_options(arguments, environment)


def test_task_counts_as_admitted_only_if_its_exact_address_is_listed_as_an_observer():
    listing = MemberList(
        1, {"1": "10.0.0.1:1:2:participant;2181", "2": "10.0.0.22:1:2:observer;2181"}
    )
    assert [listing.admits(f"10.0.0.{last}") for last in (1, 2, 22)] == [False, False, True]


@needs_zookeeper
@pytest.mark.slow
def test_the_starter_enforces_acls_and_its_members_can_still_be_changed(tasks):
    variables = STARTER_VARIABLES | {"ZOO_ADMINSERVER_ENABLED": "false"}  # Debian's lacks a jar
    root = ZooKeeperClient(PORT, Access(lambda: ROOT))
    raft = ZooKeeperRaft(root)
    via = tasks.found(raft, **variables)
    printed_by_install = "\n".join(KEYS.secure.commands).format(endpoint=f"{via[0]}:{PORT}")
    secret = '{"username": "app", "password": "generated"}'
    subprocess.run(
        ["sh", "-c", printed_by_install], env={"PATH": PATH, "secret": secret}, check=True
    )

    with root.session(via[0], Deadline(30)) as session:
        assert session.call(GetData("/greeting", None))[0] == b"hello"
    anonymous = ZooKeeperClient(PORT).session(via[0], Deadline(30))
    with pytest.raises(NoAuthError), anonymous as session:
        session.call(GetData("/greeting", None))
    raft.remove(join_as_voter(raft, tasks.start(**variables), via), via)


def test_a_second_super_user_is_refused():
    with pytest.raises(LaunchError, match="only one super user"):
        read_options([], STARTER_VARIABLES | {"ZOO_SUPER_DIGEST": "super:abc"})
