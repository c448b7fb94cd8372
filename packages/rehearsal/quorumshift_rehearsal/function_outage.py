"""No function runs for more than half of the time of a vote's lock."""

from __future__ import annotations

import contextlib
from collections.abc import Callable, Iterator

from awsstage.core.world import World
from awsstage.lambdas.engine import LambdaEngine

DOWN = 0.55
"""For which part of a lock's time."""


@contextlib.contextmanager
def without_functions(
    world: World, lambdas: LambdaEngine, lock_minutes: int, say: Callable[[str], None]
) -> Iterator[None]:
    """What is done in this context happens when they have just gone down. It ends when they are
    back."""
    minutes = lock_minutes * DOWN
    say(f"all Lambda functions are down for {minutes:.0f} simulated minutes")
    lambdas.take_down()
    yield
    world.sleep(minutes * 60)
    say("the Lambda functions are running again")
    lambdas.bring_back()
