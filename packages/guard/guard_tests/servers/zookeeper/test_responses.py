"""Tests the ZooKeeper adapter with fake responses that the installed servers can't produce."""

import contextlib

import pytest

from guard_tests.servers.zookeeper.cluster import Ensemble
from quorumshift.domain.cluster.observation import MemberListSource, RaftRole
from quorumshift.servers.statuses import UnreachableReason
from quorumshift_guard.servers.zookeeper.nodes import Status, combine_answers, parse_ensemble

SRVR = "Zookeeper version: {}-abc, built on 2024\nConnections: 1\nZxid: 0x100000002\nMode: {}\n"
LEADER = SRVR.format("3.9.4", "leader")


@pytest.mark.parametrize(
    ("srvr", "session", "unknown", "unsupported"),
    [
        (
            SRVR.format("3.4.14", "leader"),
            b"",
            "",
            "runs ZooKeeper 3.4, but quorumshift supports 3.5 and later",
        ),
        (SRVR.format("4.0.0", "leader"), b"", "", "runs ZooKeeper 4.0"),
        (SRVR.format("3.9.4", "witness"), b"", "", "unexpected response to srvr"),
        ("HTTP/1.1 400 Bad Request\r\n\r\n", b"", "", "raft.port"),
        ("This ZooKeeper instance is not currently serving requests", b"", "has no leader", ""),
        (SRVR.format("3.9.4", "read-only"), b"", "has no leader", ""),
        ("", b"", "closed the connection", ""),
        (LEADER, b"", "could not commit a test write", ""),
        (LEADER, b"HTTP/1.1", "not a valid ZooKeeper response", ""),
        (LEADER, b"\0\0\0\1\0", "could not commit a test write", ""),
    ],
)
def test_unsupported_or_broken_server_leaves_the_member_list_unknown(
    tmp_path, srvr, session, unknown, unsupported
):
    """``srvr`` and ``session`` are the server's replies to that command and to a client session."""

    def talk(connection):
        connection.sendall(srvr.encode() if connection.recv(4096) == b"srvr" else session)

    with contextlib.closing(Ensemble(tmp_path)) as bench:
        bench.answer_at(bench.voters[0], talk)
        view = bench.control.observe(bench.voters[:1])
    assert (view.membership, view.reports) == (MemberListSource.UNKNOWN, {})
    assert unknown in view.unknown[0]
    assert [unsupported in one for one in view.unsupported] == [True] * bool(unsupported)


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("", "server entries or the version are missing"),
        ("server.1=a:1:2:participant", "server entries or the version are missing"),
        ("server.1=a:1:2 group.1=1 version=0", "hierarchical"),
        ("server.1=a version=0", "could not parse"),
        ("server.1=a:1:2 server.257=b:1:2 version=0", "IDs from 1 to 255"),
    ],
)
def test_malformed_or_unsupported_member_list_is_rejected(text, why):
    with pytest.raises(ValueError, match=why):
        parse_ensemble(text)


MEMBER_LIST = parse_ensemble(
    "server.1=0.0.0.0:2888:3888:participant;0.0.0.0:2181\n"
    "server.2=zk-2.internal:2888:3888:participant\n"
    "server.3=zk-3.internal:2888:3888|zk-3.other:2888:3888:participant;2181\n"
    "server.4=[fd00:0::4]:2888:3888:observer;[::]:2181\nversion=0"
)


def make_status(number, mode, epoch=1):
    return Status(f"10.0.0.{number}", str(number), mode, epoch << 32 | 5, MEMBER_LIST, 0, "")


def make_view(*statuses):
    """Combine the statuses with one unreachable task."""
    return combine_answers(
        {node.address: node for node in statuses} | {"10.0.0.9": UnreachableReason("down")}
    )[0]


def test_member_listed_by_hostname_gets_the_address_at_which_it_responds():
    view = make_view(make_status(1, "leader"), make_status(2, "follower"))
    assert [(one.address, one.role is RaftRole.VOTER) for one in view.members] == [
        ("10.0.0.1", True),
        ("10.0.0.2", True),
        ("zk-3.internal", True),
        ("fd00::4", False),
    ]
    assert view.unknown == (view.members[2].why_not_located(),)


def test_follower_in_another_epoch_is_reported_without_a_leader():
    view = make_view(
        make_status(1, "leader"), make_status(2, "follower"), make_status(3, "follower", epoch=2)
    )
    assert [report.leader for report in view.reports.values()] == ["1", "1", None]


def test_two_leaders_are_reported_as_different_ensembles():
    view = make_view(
        make_status(1, "leader"), make_status(2, "leader", epoch=2), make_status(3, "follower")
    )
    assert "different ensembles" in view.unknown[0]


@pytest.mark.parametrize(("static", "address"), [(True, "10.0.0.4"), (False, "fd00::4")])
def test_responding_address_overrides_the_listed_ip_only_with_static_membership(static, address):
    answers = {one.address: one for one in (make_status(1, "leader"), make_status(4, "observer"))}
    assert combine_answers(answers, static=static)[0].members[3].address == address
