"""Hook ``AfterAllowTestTraffic``: checks that green answers real requests.

A deployment that needs an approval waits here, until the operator approves or rejects it.
"""

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.wiring.hooks import HookWiring
from tasks.hooks import build_hook_handler, choose_checks


def _test_green_and_request_approval(
    hooks: HookWiring, invocation: HookInvocation
) -> HookResult | None:
    """Send test requests to green. Returns ``None`` while a required approval is pending."""
    gate = hooks.approval_gate
    deployment = hooks.shared.deployments.describe(invocation.deployment)
    check = choose_checks(hooks, invocation).after_allow_test_traffic
    return gate.before_traffic(deployment, invocation.execution, check)


handler = build_hook_handler("AfterAllowTestTraffic", _test_green_and_request_approval)
