"""How often an execution may poll, and how many polls may fail.

Step Functions ends an execution whose history has 25,000 events (AWS Step Functions Developer
Guide, "Service quotas", Standard workflows). No ``Catch`` runs then, and nobody would follow the
deployment any more. So the budget covers the worst case: a build, a rollout and a rollback that
each last until their deadline, with every retry used and as many failed polls as the state
machine allows.
"""

from __future__ import annotations

import math
from collections.abc import Sequence

MOST_EVENTS = 25_000
EVENTS_A_LOOK = 14
"""One turn of a loop at its worst: the wait for an event fails (5), a plain pause takes its place
(2), then the poll (5) and a Choice (2)."""
EVENTS_A_MISSED_LOOK = 11
"""The poll, the state that counts it, a Choice and a plain pause."""
MOST_EARLY = 60
"""So many waits of a loop may count as shorter than the others, because an event ended them. The
most steps that traffic can take cause some 45 events. After that each wait counts in full, so that
a flood of events reaches the deadline before the end of the history."""
EVENTS_A_RETRIED_LOOK = 15
"""At a build, or at a deployment that makes room. Failed polls are not counted there. Instead, each
is tried three times at most."""
OTHER_EVENTS = 2_300
"""For all other states, each with all its retries, and for the few polls that a rollback may need
after its deadline."""
MOST_FAILED = 240
"""How many polls of a loop may fail: two hours', at 30 s each. Then the deployment is stopped,
or its rollback is given up. In that time no function of ours has run, so nothing could have been
done earlier."""
MISSED_EVENTS = 2 * MOST_FAILED * EVENTS_A_MISSED_LOOK
"""For the polls of the rollout and of the rollback that may fail."""
EARLY_EVENTS = 2 * MOST_EARLY * EVENTS_A_LOOK
"""For their polls that come early."""


EVENTS_A_TURN = 19
"""One turn of ``handover``: three functions with five events each, a Choice and a Wait."""
BRISK_TURNS = 400
"""How many turns may follow each other without a pause. No handover that makes progress needs
more."""
SLOW_SECONDS = 5
"""The shortest pause after that. It slows down a handover that acts without progress, so that its
own deadline ends it, with a reason, and not the length of its history."""


def woken_after(seconds: float) -> dict[str, int]:
    """The result of a wait that an event has ended."""
    return {"seconds": max(0, round(seconds))}


def least_pause(turns: int) -> int:
    """The shortest pause of a handover after so many turns, in seconds."""
    return 0 if turns <= BRISK_TURNS else SLOW_SECONDS


def pace(asked: int, loops: Sequence[tuple[int, int]]) -> int:
    """Seconds between two polls: as ``asked``, or more if the history would become too long.

    ``loops``: for each loop, how many seconds it may wait, and how many events a poll adds. The
    last poll of a loop is the first one after its deadline.
    """
    last = sum(events for _, events in loops)
    room = MOST_EVENTS - OTHER_EVENTS - MISSED_EVENTS - EARLY_EVENTS - last
    return max(asked, math.ceil(sum(seconds * events for seconds, events in loops) / room))


def no_failed_polls() -> dict[str, dict[str, int]]:
    """Return the initial counters of failed polls, for the deployment and for its rollback.

    The state machine counts a poll whose function did not run or crashed, because no function can.
    It then continues: a transient error is no reason to stop a deployment. A failed poll also
    counts as one wait, so that the deadline still holds.
    """
    return {count: {"looks": 0, "most": MOST_FAILED} for count in ("missed", "missedOfRollback")}
