"""Hook ``AfterInstall``: checks that every green task runs, is healthy and has no vote. A team's
own server must also test-restore the latest backup."""

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.deployment.hooks import HookInvocation
from quorumshift.wiring.hooks import HookWiring
from tasks.hooks import build_hook_handler


def _check_green_tasks(hooks: HookWiring, invocation: HookInvocation) -> HookResult:
    """Check that every green task is running and healthy, and that none is a voter yet."""
    return hooks.checks.after_install(invocation.deployment, invocation.deadline)


handler = build_hook_handler("AfterInstall", _check_green_tasks)
