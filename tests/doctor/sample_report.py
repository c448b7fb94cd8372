"""Sample ``doctor`` results with passed, failed and skipped checks, for testing the output
formats."""

from quorumshift.doctor.checks import Check, CheckState, Group

SKIP_REASON = "because there is no service"
SAMPLE_CHECK_GROUPS = (
    Group("account", (Check("region", CheckState.OK, "us-east-1"),)),
    Group(
        "service",
        (
            Check(
                "service",
                CheckState.FAIL,
                "there is no active service app " + 7 * "far and wide ",
                "fix it",
            ),
            Check("controller", CheckState.SKIP, SKIP_REASON),
            Check("steady", CheckState.SKIP, SKIP_REASON),
            Check(
                "cluster",
                CheckState.SKIP,
                "not allowed: the permission ecs:DescribeClusters is missing",
            ),
        ),
    ),
)
