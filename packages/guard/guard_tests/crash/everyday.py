"""Scenario options and faults for routine changes, such as restarts and serial deployments.

They are written ``kind@AT+SECONDS#N``, like any fault. These options configure the whole scenario,
wherever they appear in its schedule:

- ``chain``: a serial deployment. The team's script updates one service, waits until it's stable,
  pauses for SECONDS, and continues. It stops after N services, if N is set, or when a service takes
  twenty minutes.
- ``pace``: ECS takes SECONDS to replace a task.
- ``regroup``: the first deployment changes the security group instead of the image.
- ``restart``: the first deployment changes nothing.
- ``idle``: there is no first deployment.
- ``earlier``: the first deployment is a downgrade to an earlier good version.
- ``revive``: an old task that is lost during a deployment is replaced with the old revision.
- ``expire``: locks last an hour, and ECS refuses to renew an outdated task's lock.
- ``save``: snapshots are enabled, as in the starters. They fail for the first SECONDS.
- ``steady``: ``stabilisation_seconds`` is 60, as in some presets.
- ``asleep``: the operator doesn't read notifications.

These faults happen at second AT:

- ``secret``: a secret is broken for SECONDS. Any task that starts in that time crashes (``#0``),
  never joins (``#1``), or becomes a voter and then crashes (``#2``) or hangs (``#3``).
- ``zone``: voter N is lost, and ECS can't place its service's tasks for SECONDS.
- ``notice``: AWS announces that it will retire every task in a week.
"""

import random
from collections.abc import Iterator
from typing import TYPE_CHECKING

from guard_tests.crash import incidents
from guard_tests.crash.scheduler import CRASHES, CRASHES_AS_VOTER, HANGS_AS_VOTER, NEVER_JOINS
from quorumshift.domain.errors import SnapshotFailed
from tests.crash.faults import Fault, Schedule

if TYPE_CHECKING:
    from guard_tests.crash.world import RollingWorld

CHAIN, PACE, REGROUP, RESTART, IDLE = "chain", "pace", "regroup", "restart", "idle"
EARLIER, REVIVE, EXPIRE, SAVE = "earlier", "revive", "expire", "save"
STEADY, ASLEEP = "steady", "asleep"
SETUPS = (CHAIN, PACE, REGROUP, RESTART, IDLE, EARLIER, REVIVE, EXPIRE, SAVE, STEADY, ASLEEP)
SETUPS += incidents.SETUPS
SECRET, ZONE, NOTICE = DEEDS = ("secret", "zone", "notice")
OF_A_SECRET = (CRASHES, NEVER_JOINS, CRASHES_AS_VOTER, HANGS_AS_VOTER)
WEEK = 7 * 86_400
_TOOL_SECONDS, _POLL_SECONDS = 1200, 10


def ordinary_day(seed: int, engine: str) -> Schedule:
    """Generate a seed's options and faults. ``expire`` is never combined with ``hold``, because a
    guard that may not roll back lets the locks expire."""
    rng = random.Random(f"ordinary {seed}")

    def maybe(chance: float, fault: Fault) -> list[Fault]:
        return [fault] * (rng.random() < chance)

    def choose_time() -> float:
        return rng.choice((0, 0, round(rng.uniform(0, 600), 1)))

    change = rng.choice(("", "", "", REGROUP, RESTART, IDLE, EARLIER))
    secret = Fault(SECRET, choose_time(), rng.choice((300, 1200)), rng.randrange(len(OF_A_SECRET)))
    return (
        *[Fault(change, 0)] * bool(change),
        *maybe(0.5 if change in (RESTART, IDLE) else 0.08, secret),
        *maybe(1 if change == IDLE else 0.05, Fault(NOTICE, choose_time())),
        *maybe(0.4, Fault(CHAIN, 0, rng.choice((5, 20, 400)), rng.choice((0, 0, 0, 1, 2)))),
        *maybe(0.3, Fault(PACE, 0, rng.choice((60, 120, 180)))),
        *maybe(0.1, Fault(ZONE, choose_time(), rng.choice((300, 1200)), rng.randrange(3))),
        *maybe(0.5, Fault(REVIVE, 0)),
        *maybe(0.2 * (",hold" not in engine), Fault(EXPIRE, 0)),
        *maybe(0.4 * ("declared" not in engine), Fault(SAVE, 0, rng.choice((0, 0, 0, 600)))),
        *maybe(0.15 * ("declared" in engine), Fault(STEADY, 0)),
    )


def paced(seconds: float) -> dict[str, float]:
    """Return the constants to patch so that replacing a task takes this long."""
    return {
        "guard_tests.crash.scheduler.STOPS_SECONDS": seconds / 4,
        "tests.crash.service.STARTS_SECONDS": seconds / 2,
        "tests.crash.service.HEALTHY_SECONDS": seconds / 4,
    }


def in_turn(world: RollingWorld, update, chain: Fault) -> Iterator[float]:
    """Update each service and wait, like ``aws ecs wait services-stable``. Yield the pauses."""
    service = world.service
    for number, name in enumerate([*service.counts][: chain.which or None]):
        yield chain.seconds * bool(number)
        update(name)
        deadline = world.hub.now + _TOOL_SECONDS
        while not service.is_stable(name):
            if world.hub.now >= deadline:
                world.has_given_up = True
                return
            yield _POLL_SECONDS


class Bucket:
    """Fakes both the S3 bucket and the server's snapshot stream.

    ``saved``: for each snapshot, the number of new tasks that were already voting.
    """

    def __init__(self, world: RollingWorld, refuses_until: float) -> None:
        self._world, self.refuses_until, self.saved = world, refuses_until, []

    def snapshot(self, address, seconds):
        if self._world.hub.now < self.refuses_until:
            raise SnapshotFailed(f"no snapshot was saved: {address} refused it")
        return [b"data"]

    def save(self, name, pieces):
        world, size = self._world, sum(map(len, pieces))  # S3 keeps nothing if the stream fails
        self.saved.append(sum(task.set.made >= world.began for task in world.watcher.voting()))
        return f"s3://snapshots/{name}", size
