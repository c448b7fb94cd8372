"""The operator brings a cluster back that has lost its quorum."""

from __future__ import annotations

from collections.abc import Callable

from awsstage.core.world import World
from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.names import Names
from quorumshift_rehearsal.waiting import NotSeen, wait_for

RECOVERY_SECONDS = 120.0
"""Real seconds until ECS has reported that the lost tasks have ended, and others have started."""


def recover(
    world: World, names: Names, expected: RecoveryDecision, say: Callable[[str], None]
) -> None:
    """The operator types ``quorumshift recover`` until this is the way, and then confirms twice.
    Raises ``NotSeen``."""
    function = RecoverFunction(world.client("lambda"), names)
    found = function.plan()

    def ready() -> bool:
        nonlocal found
        found = function.plan()
        return found.plan.decision is expected

    wait_for(world, ready, "a recovery plan", RECOVERY_SECONDS, lambda: found.plan.reason)
    if found.plan.can_be_saved:
        say(f"backed up the data on {found.plan.address}: {function.save(found.plan.address)}")
    say(f"an operator recovers the cluster from {found.plan.address}")
    found = function.recover(found.plan.confirmation_key)
    if not found.done:
        raise NotSeen(f"could not recover the cluster: {found.plan.reason}")
