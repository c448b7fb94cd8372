"""Checks, before a first installation, that the account has room for the stacks' IAM roles."""

from dataclasses import dataclass

from quorumshift.config.configuration import Configuration
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.deployment import read_functions
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.function_specs import build_configured_specs

_CHECK_NAME = "IAM roles"
_OTHER_BLUE_GREEN_ROLES = 17
_OTHER_GUARD_ROLES = 3
"""The typical number of roles for everything but the Lambda functions in ``function_specs``, such
as state machines and schedules. ``doctor`` has no templates to count, so a test compares these."""


@dataclass(frozen=True, slots=True)
class RoleUsage:
    """How many IAM roles the account has, and how many it may have."""

    used: int
    quota: int


def estimate_role_count(configuration: Configuration) -> int:
    """Return roughly how many IAM roles the stacks create."""
    specs = build_configured_specs(configuration).values()
    function_roles = len({spec.role or spec.name for spec in specs})
    is_blue_green = configuration.is_blue_green
    return function_roles + (_OTHER_BLUE_GREEN_ROLES if is_blue_green else _OTHER_GUARD_ROLES)


@query("iam:GetAccountSummary")
def read_role_usage(aws: Aws) -> RoleUsage | None:
    """Read the account's role count and quota, unless our Lambda functions already exist."""
    if any(function.value for function in aws[read_functions].values()):
        return None
    summary = aws("iam").get_account_summary()["SummaryMap"]
    if not {"Roles", "RolesQuota"} <= summary.keys():
        return None
    return RoleUsage(summary["Roles"], summary["RolesQuota"])


@check("limits")
def check_role_quota(
    checks: Checklist, expected: Expected, facts: Facts, pending: PendingStacks
) -> None:
    """Check that the roles fit in the account's quota, if they have yet to be created."""
    if not pending.deployment:
        return
    usage = facts[read_role_usage].value
    if usage is None:
        reason = facts[read_role_usage].unknown or "IAM did not report the account's role quota"
        checks.skip(reason, _CHECK_NAME)
        return
    needed = estimate_role_count(expected.configuration)
    checks.require(
        usage.used + needed <= usage.quota,
        _CHECK_NAME,
        f"the account uses {usage.used:,} of {usage.quota:,}, and the stacks add about {needed}",
        "delete unused roles, or request a higher quota in Service Quotas (AWS Identity and "
        "Access Management, roles per account)",
    )
