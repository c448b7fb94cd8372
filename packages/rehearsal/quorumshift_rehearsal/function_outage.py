"""Simulates a Lambda outage that lasts for more than half of a vote lock's lifetime."""

import contextlib
from collections.abc import Callable, Iterator

from awsstage.core.world import World
from awsstage.lambdas.engine import LambdaEngine

OUTAGE_FRACTION = 0.55
"""The outage's length, as a fraction of a lock's lifetime."""


@contextlib.contextmanager
def lambda_outage(
    world: World, lambdas: LambdaEngine, lock_minutes: int, say: Callable[[str], None]
) -> Iterator[None]:
    """Take all Lambda functions down on entry. After the body has run, wait for the length of the
    outage, and bring them back."""
    minutes = lock_minutes * OUTAGE_FRACTION
    say(f"all Lambda functions are down for {minutes:.0f} simulated minutes")
    lambdas.take_down()
    yield
    world.sleep(minutes * 60)
    say("the Lambda functions are running again")
    lambdas.bring_back()
