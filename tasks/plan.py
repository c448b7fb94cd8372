"""State ``Plan`` of the handover: chooses the next step, and notifies the operator if the reverse
handover is blocked."""

from __future__ import annotations

import contextlib
from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.data import to_json
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.execution_state import HandoverState
from quorumshift.domain.handover.steps import HandoverInput
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.plan``: an ``Iteration``, whose ``decision`` and ``goal`` say what is next. If the last
    step got no response, ``$.act`` holds the error that a Catch put there. The poll shows whether
    the step was done."""
    # The planner takes most of the time that this function needs to load.
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.handover.iteration import next_iteration
    from quorumshift.domain.handover.memory import Iteration, StepResult

    w = wiring()
    asked, state = HandoverInput.read(event), HandoverState.read(event)
    observation = state.section(ClusterState, "observation")
    last = state.optional(Iteration, "plan")
    veto = ""
    if last is None and asked.colour is Colour.GREEN and not observation.stopped:
        # The hook checked this too, but `quorumshift approve` may start the handover much later.
        veto = w.find_unshifted_traffic(asked.deployment)
    planned = next_iteration(
        observation,
        asked.colour,
        last,
        state.optional(StepResult, "act") if state.act.error is None else None,
        w.dialect,
        w.policy,
        between_deployments=not asked.deployment,
        rolling_back=bool(asked.deployment) and not asked.hook,
        veto=veto,
    )
    if planned.notify:
        _notify(asked.deployment, planned.reason)
    return dict(to_json(planned))


def _notify(deployment: str, reason: str) -> None:
    """Notify the operator once. If that fails, the handover continues: its end is reported
    anyway."""
    from quorumshift.domain.messages.notice import still_waiting

    w = wiring()
    notification = still_waiting(w.settings.service, deployment, reason)
    with contextlib.suppress(QuorumshiftError):
        w.notifier.notify(notification)
