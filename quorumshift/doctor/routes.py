"""Which connections the security groups allow, on both sides.

A connection needs a rule that allows it in the groups of both sides; the answers need none (Amazon
VPC User Guide, "Security group rules").
"""

from __future__ import annotations

import ipaddress
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from quorumshift.doctor.network_facts import Placement, SecurityGroup, SecurityGroupRule, Subnet

_ANYWHERE = "0.0.0.0/0"
_TCP = ("-1", "tcp", "6")
"""The protocols of a rule that include TCP; -1 means all."""


@dataclass(frozen=True, slots=True)
class Side:
    """One end of a connection: its security groups, and the address ranges that it may have."""

    groups: frozenset[str]
    cidrs: tuple[str, ...]


def side(placement: Placement, subnets: Mapping[str, Subnet]) -> Side:
    """The end of a connection that is placed there."""
    known = (subnets[one].cidr for one in placement.subnets if one in subnets and subnets[one].cidr)
    return Side(frozenset(placement.groups), tuple(known))


def closed(
    source: Side, target: Side, ports: Iterable[int], groups: Mapping[str, SecurityGroup]
) -> list[str]:
    """The ports that the groups block, a short text for each; empty if all are open."""
    found = []
    inbound = [rule for one in target.groups if one in groups for rule in groups[one].inbound]
    outbound = [rule for one in source.groups if one in groups for rule in groups[one].outbound]
    for port in sorted(set(ports)):
        if not allows(inbound, source, port):
            found.append(f"{port} not into {', '.join(sorted(target.groups))}")
        if not allows(outbound, target, port):
            found.append(f"{port} not out of {', '.join(sorted(source.groups))}")
    return found


def allows(rules: Sequence[SecurityGroupRule], peer: Side, port: int) -> bool:
    """Whether the rules allow TCP on ``port`` with ``peer``, whichever of its addresses it uses.

    A prefix list counts as a yes, because its addresses are not read.
    """
    fits = [rule for rule in rules if _concerns(rule, port)]
    if any(rule.groups & peer.groups or rule.lists for rule in fits):
        return True
    ranges = [cidr for rule in fits for cidr in rule.cidrs]
    if _ANYWHERE in ranges:
        return True
    return bool(peer.cidrs) and all(_is_within(cidr, ranges) for cidr in peer.cidrs)


def _is_within(cidr: str, ranges: Iterable[str]) -> bool:
    """Whether one of ``ranges`` contains the whole of ``cidr``."""
    network = ipaddress.ip_network(cidr)
    others = (ipaddress.ip_network(one, strict=False) for one in ranges)
    return any(
        network.version == other.version and network.subnet_of(other)  # ty: ignore[invalid-argument-type] # of one version
        for other in others
    )


def _concerns(rule: SecurityGroupRule, port: int) -> bool:
    return rule.protocol in _TCP and (rule.first == -1 or rule.first <= port <= rule.last)
