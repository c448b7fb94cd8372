"""Says who may connect to a service, and checks ``service.clients``.

A service is *private* if the stacks create its internal load balancer, or if it has no load
balancer and they create its tasks' security group. A private service admits only the *client
security group*, which the stacks also create, and the clients that its configuration lists.
"""

import ipaddress
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from quorumshift.config.configuration import Configuration
    from quorumshift.config.schema import ConfigSource

CLIENT_GROUP_OUTPUT = "ClientSecurityGroup"
"""The network stack's output that has the ID of the client security group."""
_MAX_CLIENT_RULES = 50
"""A security group takes 60 inbound rules by default, and the stacks need some of their own."""


def is_private(configuration: Configuration) -> bool:
    """Return whether the stacks decide which clients in the VPC may connect."""
    if configuration.is_blue_green:
        return bool(configuration.load_balancer.internal)
    return not configuration.adopt.tasks_security_group


def list_clients(configuration: Configuration) -> tuple[str, ...]:
    """Return the security groups and ranges that may connect, beside the client security group."""
    return tuple(dict.fromkeys((*configuration.service.clients, *configuration.adopt.vpc_ranges)))


def list_vpc_wide_ranges(configuration: Configuration) -> tuple[str, ...]:
    """Return the clients' ranges that cover the whole VPC."""
    if configuration.adopt.vpc:
        return configuration.adopt.vpc_ranges
    vpc = ipaddress.IPv4Network(configuration.environment.vpc_range)
    ranges = (client for client in configuration.service.clients if "/" in client)
    return tuple(block for block in ranges if ipaddress.IPv4Network(block).supernet_of(vpc))


def warn_of_rule_quota(configuration: Configuration) -> str:
    """Warn of too many clients. That isn't an error, because the account's quota may be higher."""
    limit = _MAX_CLIENT_RULES // (2 if configuration.redirecting_port else 1)  # a rule per listener
    if len(list_clients(configuration)) <= limit:
        return ""
    return (
        f"service.clients has more than {limit} entries, so the stack may roll back unless you've "
        "raised the VPC quota of 60 rules per security group"
    )


def check(configuration: Configuration, source: ConfigSource) -> None:
    """Raise ``InvalidConfiguration`` if the stacks can't restrict who connects."""
    if not configuration.service.clients or is_private(configuration):
        return
    if configuration.creates_load_balancer:
        problem = (
            "the load balancer lets anyone on the internet connect. For a new private service, set "
            "load_balancer.internal = true. Otherwise, remove service.clients"
        )
    else:
        problem = "the rules in your own security groups decide who can connect. Remove the key"
    source.refuse("service.clients", f"has no effect, because {problem}")
