"""State ``RegisterTaskDefinition``: finds or registers the revision to deploy."""

from __future__ import annotations

from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.revisions import Revisions
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Find or register the task definition to deploy, and return the old and new ARNs for
    ``$.revision``. ``Choice`` describes the optional keys.

    Raises ``InvalidRequest`` if the image or the revision does not exist, if ECS could not start
    the image, if its nodes would vote by themselves, or if an irreversible deployment lies between
    the revision and now.
    """
    app = wiring()
    state = DeployState.read(event)
    request = state.request
    revisions = Revisions(app.definitions, app.images)
    choice = revisions.choose(request, state.build.image)
    if choice.refusals:
        raise InvalidRequest(choice.refusals[0])
    warnings = [*choice.warnings]
    if request.has_image and not (request.task_definition or request.apply_settings):
        warnings += revisions.warn_of_newer_revision(choice.live)
    to, new = choice.base, False
    if choice.copy and choice.sharing:
        to = app.definitions.with_contents(choice.base, revisions.render(choice, choice.image))
        new = True
    elif choice.copy:
        to, new = app.definitions.with_image(choice.image, choice.base)
    more = {"serves": choice.serves, "moved": choice.moved, "warnings": warnings}
    found = {"from": choice.live, "to": to, "image": choice.image, "registered": new}
    return found | {key: value for key, value in more.items() if value}
