"""State ``RegisterTaskDefinition``: finds or registers the revision to deploy."""

from typing import Any

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.execution_state import DeployState
from quorumshift.usecases.deployment.revisions import RevisionChooser, register_revision
from quorumshift.usecases.deployment.serving_image import SKIP_REFUSAL, is_serving_image
from tasks.wiring import answers_ping, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Find or register the task definition to deploy, and return the old and new ARNs for
    ``$.revision``. ``Choice`` describes the optional keys.

    Raises ``InvalidRequest`` if the image or the revision does not exist, if ECS could not start
    the image, if its nodes would vote by themselves, or if an irreversible deployment lies between
    the revision and now. Also raises it if a new image would skip its pre-deploy steps, or if its
    tag shows an upgrade that is unsupported, or irreversible and not marked by a blue/green
    request.
    """
    app = wiring()
    state = DeployState.read(event)
    chooser = RevisionChooser(
        app.definitions, app.images, app.upgrades_to_refuse, app.server_kind.check_upgrade
    )
    change = register_revision(chooser, state.request, state.build.image)
    if state.pre_deploy or state.request.must_keep_image:
        serving_image = app.definitions.image(change["from"])
        if is_serving_image(app.images, change["image"], serving_image, change.get("serves", "")):
            change["keepsImage"] = True
        elif state.request.must_keep_image:
            raise InvalidRequest(SKIP_REFUSAL)
    return change
