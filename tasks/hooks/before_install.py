"""Hook ``BeforeInstall``: checks that the cluster is healthy and stable, and locks votes."""

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.wiring.hooks import HookWiring
from tasks.hooks import build_hook_handler, choose_checks


def _check_and_lock_cluster(hooks: HookWiring, invocation: HookInvocation) -> HookResult:
    """Check that the cluster is healthy and stable, then lock a quorum of its voters."""
    return choose_checks(hooks, invocation).before_install(invocation.deployment)


handler = build_hook_handler("BeforeInstall", _check_and_lock_cluster)
