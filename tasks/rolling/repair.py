"""State ``Repair``: moves the votes to where the tasks are, while no deployment does."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import from_json, table, to_json
from quorumshift.guard.decisions import routines
from quorumshift.guard.decisions.duties.idle import is_watch
from quorumshift.guard.decisions.pacing import LONGEST_POLL
from quorumshift.guard.model.knowledge import Invocation
from quorumshift.guard.model.memory import Poll, Repairing
from tasks.rolling.wiring import deployments, run
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.repair``. Raises ``Transient``."""
    now = wiring().clock.now()
    name = str(table(event, "execution").get("name"))
    last = (
        from_json(Repairing, event["repair"])
        if event.get("repair")
        else Repairing(Poll.without_execution(now))
    )
    invocation = Invocation(now, last.poll, LONGEST_POLL, execution=name, polls=last.polls)
    routine = routines.WATCH if is_watch(name) else routines.REPAIR
    if wiring().settings.observe_only:
        routine = routines.OBSERVE_CLOSELY
    known = run(routine, invocation, deployments(execution=name))
    pause = known.notes.next_poll
    return dict(to_json(Repairing(known.poll, last.polls + 1, pause or 0, done=pause is None)))
