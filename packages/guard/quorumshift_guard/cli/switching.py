"""Switches a guard to observe-only mode.

The update removes the guard's permission to unlock tasks, so ``install`` unlocks them first.
"""

import contextlib
from collections.abc import Iterator

from quorumshift.cli.options import somebody
from quorumshift.cli.output import tell
from quorumshift.cli.service import Service
from quorumshift.install.stacks import StackFailed
from quorumshift_guard.cli.overrule import build_overruler
from quorumshift_guard.report.access import get_reader

_UNLOCK_SECONDS = 3 * 3600
"""How long the nodes stay unlocked, which is longer than a stack update takes."""


def why_must_guard(service: Service) -> str:
    """Return why the guard can't switch to observe-only mode now, or an empty string."""
    execution = service.wiring.executions.latest()
    if not (get_reader(service.live).is_deploying() or (execution and execution.running)):
        return ""
    return (
        "Cannot switch to observe-only mode while a deployment is in progress or held. Without "
        "the locks, ECS would stop the old voters immediately. Wait for the deployment to "
        "finish, or run `quorumshift stop`."
    )


@contextlib.contextmanager
def unlock_during_update(service: Service) -> Iterator[None]:
    """Keep all nodes unlocked while the ``with`` block updates the stack.

    If the update fails, the guard locks them again. After an interruption, CloudFormation continues
    the update, so the nodes stay unlocked.
    """
    overrides = build_overruler(service)
    # Naming no node unlocks all of them.
    unlock, _ = overrides.plan_unlock(
        names=(), seconds=_UNLOCK_SECONDS, by=somebody(), reason="switching to observe-only mode"
    )
    tell(f"Unlocked {len(overrides.unlock(unlock))} tasks. Deployments are no longer guarded.")
    try:
        yield
    except StackFailed:
        overrides.relock(unlock)
        raise
    # End the override and remove its tags. The guard only observes now, so it locks nothing.
    overrides.relock(unlock)
    overrides.remove_unlock_tags()
