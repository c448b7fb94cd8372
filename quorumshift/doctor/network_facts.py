"""What was found of the network. All ids are AWS's."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from quorumshift.doctor.checks import Fact


@dataclass(frozen=True, slots=True)
class Placement:
    """Where tasks, functions or a load balancer are.

    ``subnets``: ids.
    ``groups``: ids of their security groups.
    ``public_ip``: they get public addresses.
    """

    subnets: tuple[str, ...] = ()
    groups: tuple[str, ...] = ()
    public_ip: bool = False


@dataclass(frozen=True, slots=True)
class Subnet:
    """One subnet.

    ``id``: the subnet's.
    ``vpc``: id of its VPC.
    ``zone``: its availability zone.
    ``cidr``: its IPv4 addresses; empty: it only has IPv6.
    ``way``: id of the gateway that its default route leads to; empty: it has none.
    ``outside``: the public addresses of that gateway, if they are known.
    """

    id: str
    vpc: str
    zone: str
    cidr: str
    way: str = ""
    outside: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SecurityGroupRule:
    """What a security group allows.

    ``protocol``: ``tcp``, a number, or ``-1`` for all.
    ``first``: the lowest port; -1: all ports.
    ``last``: the highest port; -1: all ports.
    ``groups``: ids of the groups on the other side.
    ``cidrs``: address ranges on the other side.
    ``lists``: ids of prefix lists, whose addresses are not read.
    """

    protocol: str
    first: int
    last: int
    groups: frozenset[str] = frozenset()
    cidrs: tuple[str, ...] = ()
    lists: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SecurityGroup:
    """One security group.

    ``id``: the group's.
    ``vpc``: id of its VPC.
    ``inbound``: the rules for connections to its members.
    ``outbound``: the rules for connections from its members.
    """

    id: str
    vpc: str
    inbound: tuple[SecurityGroupRule, ...]
    outbound: tuple[SecurityGroupRule, ...]


@dataclass(frozen=True, slots=True)
class NetworkFacts:
    """What the configuration and the other facts name.

    ``vpc``: id of the adopted VPC.
    ``subnets``: id → subnet.
    ``groups``: id → security group.
    ``endpoints``: the VPC's endpoints, by the last part of their names: ``ecr.api``.
    """

    vpc: Fact[str] = field(default_factory=Fact)
    subnets: Fact[Mapping[str, Subnet]] = field(default_factory=Fact)
    groups: Fact[Mapping[str, SecurityGroup]] = field(default_factory=Fact)
    endpoints: Fact[frozenset[str]] = field(default_factory=Fact)
