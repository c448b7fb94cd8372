"""Checks that only named clients can connect to the service."""

from __future__ import annotations

from quorumshift.config.clients import is_private, list_clients, list_vpc_wide_ranges
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.domain.text import and_list

_CHECK = "clients"
_MAX_CLIENT_RULES = 50
"""A security group takes 60 inbound rules by default, and the stacks need some of their own."""


@check("network")
def check_clients(checks: Checklist, expected: Expected, _: Facts, __: PendingStacks) -> None:
    """Warn if the stacks admit the whole VPC. That never fails, because the clients of an existing
    service depend on it."""
    configuration = expected.configuration
    if not is_private(configuration):
        return
    # Each client needs a rule for each listener.
    limit = _MAX_CLIENT_RULES // (2 if configuration.redirecting_port else 1)
    if len(list_clients(configuration)) > limit:
        checks.warn(
            _CHECK,
            f"more than {limit} clients may exceed a security group's quota of 60 rules, which "
            "would roll the stack back",
            "attach the client security group instead of listing them, or raise the VPC quota "
            '"Inbound or outbound rules per security group"',
        )
    if ranges := list_vpc_wide_ranges(configuration):
        removal = ", remove adopt.vpc_ranges" if configuration.adopt.vpc_ranges else ""
        checks.warn(
            _CHECK,
            f"any workload in the VPC ({and_list(ranges)}) can connect to the service",
            f"list only your clients' security groups in service.clients{removal}, and then "
            f"{checks.redeploy}",
        )
    else:
        clients = and_list(("the client security group", *list_clients(configuration)))
        checks.ok(_CHECK, f"the configuration admits only {clients}")
