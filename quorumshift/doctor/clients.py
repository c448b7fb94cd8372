"""Checks that only named clients can connect to the service."""

from quorumshift.config.clients import (
    is_private,
    list_clients,
    list_vpc_wide_ranges,
    warn_of_rule_quota,
)
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Facts
from quorumshift.domain.text import and_list

_CHECK = "clients"


@check("network")
def check_clients(checks: Checklist, expected: Expected, _: Facts, __: PendingStacks) -> None:
    """Warn if the stacks admit the whole VPC. That never fails, because the clients of an existing
    service depend on it."""
    configuration = expected.configuration
    if not is_private(configuration):
        return
    if warning := warn_of_rule_quota(configuration):
        checks.warn(_CHECK, warning, "attach the client security group, or raise the VPC quota")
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
