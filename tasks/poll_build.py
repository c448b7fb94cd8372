"""State ``PollBuild``: polls the build."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.builds import judge
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """→ ``$.build``: ``{"id", "status", "phase", "log", "image", "waited"}``, status ``running``
    or ``succeeded``. Raises ``BuildFailed`` with phase, reason and log, and
    ``StoppedForAnother``, after which ``NotifyFailed`` stops the build."""
    state = DeployState.read(event)
    wiring().ownership.check_during_build(state)
    build = wiring().builds.describe(state.build.id)
    waited = state.build.waited + state.timing.build_poll_seconds
    built = judge(build, state.commit, waited, state.timing.build_deadline_seconds)
    return {
        "id": build.id,
        "status": "succeeded" if built else "running",
        "phase": build.phase,
        "log": build.log,
        "image": build.image,
        "waited": waited,
    }
