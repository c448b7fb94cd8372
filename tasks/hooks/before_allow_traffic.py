"""Hook ``BeforeAllowTraffic``: checks the cluster, and that green runs what was asked for."""

from __future__ import annotations

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.empty_start_checks import EmptyStartChecks
from quorumshift.usecases.hooks import HookInvocation
from quorumshift.wiring import Wiring
from tasks.hooks import build_hook_handler
from tasks.wiring import data_search


def _check_cluster_and_images(app: Wiring, invocation: HookInvocation) -> HookResult:
    """Check that the cluster is still healthy, and that green runs the requested image."""
    if invocation.starts_empty:
        empty_checks = EmptyStartChecks(app.checks, data_search())
        return empty_checks.before_allow_traffic(invocation.deployment)
    checks = app.checks.allow_degraded(invocation.allows_degraded)
    return checks.before_allow_traffic(invocation.deployment)


handler = build_hook_handler("BeforeAllowTraffic", _check_cluster_and_images)
