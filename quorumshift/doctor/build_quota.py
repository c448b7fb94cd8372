"""Checks that the account may run a build. Some new accounts start with a CodeBuild quota of zero
(awslabs/landing-zone-accelerator-on-aws, issue 1013)."""

from quorumshift.adapters.aws.codebuild import RAISE_QUOTA
from quorumshift.config.keys import ARM64, X86_64
from quorumshift.doctor.checks import Checklist, PendingStacks, check
from quorumshift.doctor.expected import Expected
from quorumshift.doctor.images import read_first_image
from quorumshift.doctor.queries import Aws, Facts, query
from quorumshift.doctor.quotas import warn_of_unknown_quota
from quorumshift.doctor.service import read_service

_QUOTA_CODES = {
    (X86_64, ""): "L-9D07B6EF",
    (X86_64, "small"): "L-9D07B6EF",
    (X86_64, "medium"): "L-2DC20C30",
    (X86_64, "large"): "L-4DDC4A99",
    (X86_64, "xlarge"): "L-04E5CA62",
    (X86_64, "2xlarge"): "L-0397D009",
    (ARM64, ""): "L-596BEAB4",
    (ARM64, "small"): "L-5ED1D25B",
    (ARM64, "large"): "L-596BEAB4",
}
"""The quota of concurrently running builds, by architecture and ``build.size``."""


@query("servicequotas:GetServiceQuota", absent=["NoSuchResourceException"])
def read_build_quota(aws: Aws) -> tuple[str, float] | None:
    """Read the quota's code and value, if the service needs a build."""
    configuration = aws.expected.configuration
    is_new = not configuration.adopt.service and aws[read_service].absent
    needs_build = configuration.build.repository or (is_new and aws[read_first_image].absent)
    code = _QUOTA_CODES.get((configuration.service.architecture, configuration.build.size))
    if not (needs_build and code):
        return None
    response = aws("service-quotas").get_service_quota(ServiceCode="codebuild", QuotaCode=code)
    return code, float(response["Quota"]["Value"])


@check("limits")
def check_build_quota(
    checks: Checklist, expected: Expected, facts: Facts, _: PendingStacks
) -> None:
    """Check that at least one build may run. A guard for an existing service works without."""
    name, quota = "CodeBuild quota", facts[read_build_quota]
    if quota.unknown:
        warn_of_unknown_quota(checks, name, quota.unknown)
    elif quota.value:
        code, builds = quota.value
        checks.require_or_warn(
            builds >= 1,
            name,
            f"the quota of concurrent builds of this size ({code}) is {builds:g}",
            RAISE_QUOTA,
            lenient=expected.in_place and bool(expected.adopt.service),
        )
