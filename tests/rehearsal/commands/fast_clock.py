"""A clock and settings that let ``quorumshift probe`` run quickly against the simulated AWS."""

import time

SPEED = 600
"""How many times faster than real time the simulated AWS runs."""
TIME_LIMIT_CONSTANTS = (
    "awsstage.ecs.deployments.models.ALARM_BAKE",
    "quorumshift.probe.sandbox.codedeploy.WAIT_MINUTES",
    "quorumshift.probe.sandbox.service.HOOK_MINUTES",
    "quorumshift.probe.sandbox.service.PROTECTED_MINUTES",
    "quorumshift.probe.sandbox.rolling.PROTECTED_MINUTES",
    "quorumshift.probe.account.BAKE_MINUTES",
)
"""The time limits, in minutes, after which AWS continues automatically. They must outlast a probe,
but at this speed half an hour takes three seconds, so tests set each to a day."""


class FastClock:
    """A clock that advances only in ``sleep``, so a busy machine can't make a probe time out early.

    A minute on this clock is twelve polls, and about twenty minutes in the simulated AWS.
    """

    def __init__(self) -> None:
        self._now = time.time()

    def now(self) -> float:
        return self._now

    def sleep(self, seconds: float) -> None:
        """Sleep only briefly in real time. Six polls a second are enough."""
        time.sleep(0.15)
        self._now += seconds
