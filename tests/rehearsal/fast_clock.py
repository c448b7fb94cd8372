"""TODO"""

from __future__ import annotations

import time

SPEED = 600
"""Of the embedded AWS."""
LIMITS = (
    "awsstage.ecs.deployments.models.ALARM_BAKE",
    "quorumshift.probe.sandbox.codedeploy.WAIT_MINUTES",
    "quorumshift.probe.sandbox.service.HOOK_MINUTES",
    "quorumshift.probe.sandbox.service.PROTECTED_MINUTES",
    "quorumshift.probe.sandbox.rolling.PROTECTED_MINUTES",
    "quorumshift.probe.account.BAKE_MINUTES",
)
"""Minutes after which AWS goes on by itself. They must outlast a probe, and at this speed half an
hour is three seconds. So each is a day here."""


class Hurried:
    """A clock that only goes on from one look to the next. On a busy machine a look takes longer,
    so AWS is never given up sooner: a minute is twelve looks, and some twenty of its own minutes.
    """

    def __init__(self) -> None:
        self._now = time.time()

    def now(self) -> float:
        return self._now

    def sleep(self, seconds: float) -> None:
        """Six looks a second are enough."""
        time.sleep(0.15)
        self._now += seconds
