"""State ``Plan`` of the handover: chooses the next step, and tells people if the way back is
blocked."""

from __future__ import annotations

import contextlib
from typing import Any

from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.errors import QuorumshiftError
from quorumshift.domain.handover.execution_input import HandoverInput
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.plan``: a ``Planned``, whose ``decision`` and ``goal`` say what is next. If the last
    step got no answer, ``$.act`` holds the error that a Catch put there. The look shows whether the
    step was done."""
    # The planner takes most of the time that this function needs to load.
    from quorumshift.domain.cluster.state import ClusterState
    from quorumshift.domain.handover.planned import Iteration, StepResult
    from quorumshift.domain.handover.turns import next_iteration

    w = wiring()
    asked, last, act = HandoverInput.read(event), event.get("plan"), event.get("act")
    planned = next_iteration(
        from_json(ClusterState, event["observation"]),
        asked.colour,
        from_json(Iteration, last) if last else None,
        from_json(StepResult, act) if act and "Error" not in act else None,
        w.dialect,
        w.policy,
        between_deployments=not asked.deployment,
        called_home=bool(asked.deployment) and not asked.hook,
    )
    if planned.tell:
        _tell(asked.deployment, planned.reason)
    return dict(to_json(planned))


def _tell(deployment: str, reason: str) -> None:
    """Tell people once. If the message cannot be sent, the handover goes on: its end is told
    anyway."""
    from quorumshift.domain.messages.notice import still_waiting

    w = wiring()
    notice = still_waiting(w.settings.service, deployment, reason)
    with contextlib.suppress(QuorumshiftError):
        w.notifier.publish(notice.subject, notice.message)
