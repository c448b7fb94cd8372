"""State ``PollDeployment``, and those of the phases in which it waits: follows the deployment."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.data import table, to_json
from quorumshift.domain.deployment.poll import poll_metrics
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.rules import Phase
from quorumshift.domain.text import as_json
from quorumshift.guard.decisions.memory import Poll
from tasks.rolling.wiring import guard
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.observation``, after ``pollSeconds`` at most."""
    w, state = wiring(), DeployState.read(event)
    last, timing = state.optional(Poll, "observation"), state.timing
    first = Poll.first(state.deployment.id, w.clock.now(), timing.deadline_seconds, Phase.REPLACING)
    poll = guard().poll(last or first.taking(table(event, "deployment")), timing.poll_seconds)
    print(as_json(poll_metrics(w.settings.store, poll, last), indent=None))
    return dict(to_json(poll))
