"""Decides whether CodeDeploy has really moved an adopted listener's traffic to green.

Users report that CodeDeploy updates host and path rules, but AWS doesn't document it. A rule that
stayed on blue would return errors once the handover has let the blue tasks stop.

An *adopted* listener is an existing one, which quorumshift's stack didn't create.
"""

from collections.abc import Collection, Sequence

from quorumshift.domain.deployment.serving import Routing
from quorumshift.domain.text import and_list

UNSHIFTED = "cannot confirm that all production traffic goes to the new tasks"
"""Begins every reason, so that the deployment's result can give the matching advice."""
CHECK_RULES = (
    "Run `quorumshift doctor` to check the listener rules (see "
    "docs/blue-green/adopting.md#listeners), then deploy again."
)


def find_unshifted_traffic(routings: Sequence[Routing], green: Collection[str]) -> str:
    """Explain why production traffic may not all be on green, which blocks the handover. Returns an
    empty string if every route forwards only to the ``green`` target groups (ARNs)."""
    if not green:
        return f"{UNSHIFTED}: ECS doesn't list a target group for the green tasks"
    if not routings:
        return f"{UNSHIFTED}: no rule on the production listener forwards to the service"
    problems = []
    for routing in routings:
        used = {arn: group.group for arn, group in routing.groups.items() if group.weight}
        not_green = [name for arn, name in used.items() if arn not in green]
        if not_green:
            problems.append(f"{routing.arn} forwards to {and_list(not_green)}")
        elif not used:
            problems.append(f"{routing.arn} doesn't forward to any target group")
    return f"{UNSHIFTED}: {'; '.join(problems)}" if problems else ""
