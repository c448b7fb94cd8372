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
    """Plan the next handover step from the latest observation, and return it for ``$.plan``.

    If the previous step got no response, ``$.act`` holds an error instead of a result. The
    observation then shows whether that step took effect.
    """
    # The planner takes most of the time that this function needs to load.
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.handover.iteration import next_iteration
    from quorumshift.domain.handover.memory import Iteration, StepResult

    app = wiring()
    handover_input, state = HandoverInput.read(event), HandoverState.read(event)
    observation = state.section(ClusterState, "observation")
    previous = state.optional(Iteration, "plan")
    veto = ""
    if previous is None and handover_input.colour is Colour.GREEN and not observation.stopped:
        # The hook checked this too, but `quorumshift approve` may start the handover much later.
        veto = app.find_unshifted_traffic(handover_input.deployment)
    planned = next_iteration(
        observation,
        handover_input.colour,
        previous,
        state.optional(StepResult, "act") if state.act.error is None else None,
        app.dialect,
        app.policy,
        between_deployments=not handover_input.deployment,
        rolling_back=bool(handover_input.deployment) and not handover_input.hook,
        veto=veto,
    )
    if planned.notify:
        _notify_still_waiting(handover_input.deployment, planned.reason)
    return dict(to_json(planned))


def _notify_still_waiting(deployment: str, reason: str) -> None:
    """Tell the operator why the handover is waiting. Ignore a failure, since its end is reported
    anyway."""
    from quorumshift.domain.messages.notice import still_waiting

    app = wiring()
    notification = still_waiting(app.settings.service, deployment, reason)
    with contextlib.suppress(QuorumshiftError):
        app.notifier.notify(notification)
