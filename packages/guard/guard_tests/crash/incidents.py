"""Incidents caused by the old version, one of a change's values, or the guard's network.

Each kind configures the whole scenario, wherever it appears in the schedule:

- ``anonymous``: as with ZooKeeper, the guard learns who leads only from the leader itself.
- ``decayed``: the old tasks keep running, but any task of the old version that starts has flaw
  ``#`` of ``OLD_VERSION_FLAWS``. A voter fails after the given number of seconds.
- ``leader``: voter ``#`` is the first leader.
- ``shift``: ``hang``, ``cut`` and ``drain`` begin at voter ``#`` instead of the first one.
- ``values``: the first deployment only sets an environment variable. The first ``#`` services get
  a value that works. The others get another value, which is what a ``bad:`` fault applies to.

``unreachable`` is a timed fault. For the given number of seconds, the guard can't reach one voter's
task, which stays healthy. ``#0`` is the leader, and higher numbers are followers.
"""

import random

from guard_tests.crash.scheduler import CRASHES, CRASHES_AS_VOTER, HANGS_AS_VOTER, NEVER_JOINS
from tests.crash.faults import Fault, Schedule

SETUPS = ("anonymous", "decayed", "leader", "shift", "values")
ANONYMOUS, DECAYED, LEADER, SHIFT, VALUES = SETUPS
UNREACHABLE = "unreachable"
OLD_VERSION_FLAWS = (CRASHES, NEVER_JOINS, CRASHES_AS_VOTER, HANGS_AS_VOTER)
GOOD_VALUE, OTHER_VALUE = "2g", "8g"


def incident(rng: random.Random, size: int, engine: str) -> Schedule:
    """Generate an incident. The team deploys to all services at once, or to one at a time."""
    seconds = rng.choice((60, 200, 240))
    tool = rng.choice(((), (Fault("chain", 0, 20),)))
    pace = Fault("pace", 0, rng.choice((60, 120)))
    decayed = Fault(DECAYED, 0, seconds, rng.randrange(len(OLD_VERSION_FLAWS)))
    values = Fault(VALUES, 0, which=rng.randrange(1, size))
    bad = Fault(rng.choice(OLD_VERSION_FLAWS), 0, seconds)
    # Only static members can recover from a lost quorum.
    max_failures = size - 1 if ":static" in engine else (size - 1) // 2
    down = Fault("hang", 0, which=rng.randint((size - 1) // 2, max_failures))
    faults = rng.choice(
        ((decayed, down), (decayed, down), (decayed, bad), (values, bad), (decayed, values, bad))
    )
    return (*faults, *tool, pace)


def unreachable_node(rng: random.Random, size: int) -> Schedule:
    """Generate a deployment of a good or bad version while the guard can't reach a healthy node."""
    at = rng.choice((0, 0, round(rng.uniform(0, 600), 1)))
    node = rng.choice((0, rng.randrange(size)))
    unreachable = Fault(UNREACHABLE, at, rng.choice((600, 1800)), node)
    server = rng.choice(((), (Fault(ANONYMOUS, 0),)))
    version = rng.choice(((), (Fault(rng.choice(OLD_VERSION_FLAWS), 0, 200),)))
    tool = rng.choice(((), (Fault("chain", 0, 20),)))
    leader = Fault(LEADER, 0, which=rng.randrange(size))
    pace = Fault("pace", 0, rng.choice((60, 120)))
    return (leader, unreachable, *server, *version, *tool, pace)
