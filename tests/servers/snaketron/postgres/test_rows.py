"""Tests which rows of the ``servers`` table are accepted, and which are reported in ``unknown``."""

import pytest

from quorumshift.servers.snaketron.registry import Row, collect_live_servers
from quorumshift.servers.snaketron.view import RegisteredServers, Server

PORT = 50051


def build_row(id: int, ip: str, grpc: str | None = None, port: int | None = PORT) -> Row:
    return Row(id, ip, port, grpc, "active")


@pytest.mark.parametrize(
    ("ip", "grpc"),
    [
        ("10.0.1.5", None),
        ("10.0.1.5", ""),
        (" 10.0.1.5 ", "10.0.1.5:50051"),
        ("10.0.1.5", "10.0.1.5"),
        ("10.0.1.5", "http://10.0.1.5:50051"),
        ("10.0.1.5", "http://10.0.1.5:50051/"),
        ("10.0.1.5", "ip-10-0-1-5.ec2.internal:50051"),
        ("10.0.1.5", "ip-10-0-1-5.ec2.internal"),
        ("2001:db8::5", "[2001:db8:0::5]:50051"),
        ("2001:DB8::5", "2001:db8::5"),
    ],
)
def test_row_is_accepted_if_its_grpc_address_does_not_contradict_its_ip_address(
    ip: str, grpc: str | None
) -> None:
    found = collect_live_servers([build_row(7, ip, grpc)], PORT)
    address = "10.0.1.5" if "." in ip else "2001:db8::5"
    assert found == RegisteredServers((Server("7", address, "active"),))


@pytest.mark.parametrize(
    ("given", "said"),
    [
        (
            build_row(7, ""),
            "server 7 in the servers table has an invalid ip_address ''",
        ),
        (build_row(7, "10.0.1"), "has an invalid ip_address '10.0.1'"),
        (
            build_row(7, "10.0.1.5:50051"),
            "has an invalid ip_address '10.0.1.5:50051'",
        ),
        (build_row(7, "node-7"), "Fix or delete the row"),
        (build_row(7, "10.0.1.5", port=50061), "has grpc_port 50061, but raft.port is 50051"),
        (build_row(7, "10.0.1.5", port=None), "has grpc_port None"),
        (build_row(7, "10.0.1.5", "10.0.1.6:50051"), "not match its grpc_address '10.0.1.6:50051'"),
        (build_row(7, "10.0.1.5", "http://10.0.1.6:50051"), "Restart the node"),
        (build_row(7, "10.0.1.5", "10.0.1.5:50052"), "not match its grpc_address '10.0.1.5:50052'"),
        (build_row(7, "10.0.1.5", "node:50052"), "not match its grpc_address 'node:50052'"),
        (build_row(7, "10.0.1.5", "2001:db8::5"), "not match its grpc_address '2001:db8::5'"),
        (build_row(7, "2001:db8::5", "[2001:db8::6]:50051"), "not match its grpc_address"),
    ],
)
def test_invalid_or_inconsistent_row_is_reported_and_skipped(given: Row, said: str) -> None:
    found = collect_live_servers([given, build_row(8, "10.0.1.8")], PORT)
    assert found.servers == (Server("8", "10.0.1.8", "active"),)
    (sentence,) = found.unknown
    assert sentence.startswith("server 7 ")
    assert said in sentence


def test_highest_id_wins_when_rows_share_an_address() -> None:
    found = collect_live_servers(
        [build_row(12, "10.0.1.5"), build_row(3, "10.0.1.5"), build_row(9, "10.0.1.5")], PORT
    )
    assert found.servers == (Server("12", "10.0.1.5", "active"),)
    first, second = found.unknown
    assert first.startswith("the servers table lists both 3 and 9 as alive at 10.0.1.5")
    assert second.startswith("the servers table lists both 9 and 12")


def test_a_row_without_a_status_is_a_server() -> None:
    found = collect_live_servers([Row(1, "10.0.1.5", PORT, None, None)], PORT)
    assert found.servers == (Server("1", "10.0.1.5", ""),)
