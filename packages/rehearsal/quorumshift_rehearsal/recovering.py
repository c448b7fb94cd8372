"""Simulates an operator who recovers a cluster that has lost its quorum."""

import time
from collections.abc import Callable

from awsstage.core.world import World
from quorumshift.adapters.aws.functions import RecoverFunction
from quorumshift.domain.recovery.quorum_recovery import RecoveryDecision
from quorumshift.names import Names
from quorumshift_rehearsal.waiting import NotSeen, wait_for

RECOVERY_SECONDS = 120.0
"""Real seconds to wait for ECS to report that the lost tasks have stopped, and to start new
ones."""


def recover(
    world: World, names: Names, expected: RecoveryDecision, say: Callable[[str], None]
) -> float:
    """Do what ``quorumshift recover`` does: request plans until the decision is ``expected``, back
    up the data if possible, and confirm the plan. Return the epoch time of the confirmation, at
    which no cluster had a quorum. Raises ``NotSeen`` on a timeout, or if the recovery fails."""
    function = RecoverFunction(world.client("lambda"), names)
    response = function.plan()

    def has_expected_plan() -> bool:
        nonlocal response
        response = function.plan()
        return response.plan.decision is expected

    wait_for(
        world, has_expected_plan, "a recovery plan", RECOVERY_SECONDS, lambda: response.plan.reason
    )
    if response.plan.can_be_saved:
        say(
            f"backed up the data on {response.plan.address}: {function.save(response.plan.address)}"
        )
    source = response.plan.snapshot.location if response.plan.snapshot else response.plan.address
    say(f"an operator recovers the cluster from {source}")
    confirmed_at = time.time()
    response = function.recover(response.plan.confirmation_key)
    if not response.done:
        raise NotSeen(f"could not recover the cluster: {response.plan.reason}")
    return confirmed_at
