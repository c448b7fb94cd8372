"""State ``PollBuild``: polls the build."""

from typing import Any

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.builds import check_image_ready
from quorumshift.wiring.deployment import DeploymentWiring
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Poll the image build, and return its status (``running`` or ``succeeded``) for ``$.build``.

    Raises ``BuildFailed`` with the phase, reason and log. Raises ``StoppedForAnother`` if this
    execution was replaced, and ``NotifyFailed`` then stops the build.
    """
    state = DeployState.read(event)
    wiring().job(DeploymentWiring).ownership.check_during_build(state)
    build = wiring().builds.describe(state.build.id)
    waited = state.build.waited + state.timing.build_poll_seconds
    is_built = check_image_ready(build, state.commit, waited, state.timing.build_deadline_seconds)
    return {
        "id": build.id,
        "status": "succeeded" if is_built else "running",
        "phase": build.phase,
        "log": build.log,
        "image": build.image,
        "waited": waited,
    }
