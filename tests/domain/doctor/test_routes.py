"""Which connections the rules of a security group allow."""

from __future__ import annotations

import pytest

from quorumshift.doctor.network_facts import Placement, SecurityGroupRule
from quorumshift.doctor.routes import Side, allows, closed, side
from tests.domain.doctor import spoilt
from tests.domain.doctor.fit_account import NETWORK

PEER = ("10.0.0.0/24", "10.0.1.0/24")


@pytest.mark.parametrize(
    ("protocol", "ranges", "peer", "allowed"),
    [
        ("tcp", ("10.0.0.0/16",), PEER, True),
        ("6", PEER, PEER, True),
        ("-1", PEER, PEER, True),
        ("udp", PEER, PEER, False),
        ("tcp", ("10.0.0.7/16",), PEER, True),
        ("tcp", PEER[:1], PEER, False),
        ("tcp", ("::/0",), PEER, False),
        ("tcp", ("10.0.0.0/8",), (), False),
        ("tcp", ("0.0.0.0/0",), (), True),
    ],
)
def test_a_rule_must_allow_tcp_with_every_address_that_the_peer_may_have(
    protocol: str, ranges: tuple[str, ...], peer: tuple[str, ...], allowed: bool
) -> None:
    rule = SecurityGroupRule(protocol, 80, 80, cidrs=ranges)
    assert allows([rule], Side(frozenset(), peer), 80) is allowed


def test_a_prefix_list_counts_as_a_yes() -> None:
    assert allows([SecurityGroupRule("tcp", 80, 80, lists=("pl-1",))], Side(frozenset(), PEER), 80)


def test_a_side_has_the_ipv4_addresses_of_the_subnets_that_are_known() -> None:
    found = side(Placement(("s-1", "s-2", "s-9"), ("sg",)), spoilt.ipv6_alone("s-2"))
    assert found == Side(frozenset({"sg"}), ("10.0.0.0/24",))


def test_closed_ports_are_told_in_order() -> None:
    tasks, functions = (Side(frozenset({one}), ()) for one in ("sg-task", "sg-fn"))
    found = closed(tasks, functions, (8080, 443), NETWORK.groups.there)
    assert found == ["443 not into sg-fn", "8080 not into sg-fn"]
