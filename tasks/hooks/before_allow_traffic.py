"""Hook ``BeforeAllowTraffic``: checks the cluster, and that green runs what was asked for."""

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.wiring.hooks import HookWiring
from tasks.hooks import build_hook_handler, choose_checks


def _check_cluster_and_images(hooks: HookWiring, invocation: HookInvocation) -> HookResult:
    """Check that the cluster is still healthy, and that green runs the requested image."""
    return choose_checks(hooks, invocation).before_allow_traffic(invocation.deployment)


handler = build_hook_handler("BeforeAllowTraffic", _check_cluster_and_images)
