"""Handles the CloudFormation custom resources that verify an installation, migrate the guard's
state, and release the locks when the guard's stack is deleted."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import one_line
from quorumshift.logs import logger
from tasks.wiring import answers_ping, retry_budget, wiring

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stack_lifecycle import StackLifecycle


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Handle a custom resource's request, and return the tasks that were unlocked, if any.

    The resource's properties select the operation. CloudFormation gets a response even after an
    error, because it would otherwise keep waiting.
    """
    released = []
    failure = ""
    properties = get_mapping(event, "ResourceProperties")
    try:
        if "Observer" in properties:
            failure = _build_lifecycle().verify_installation(event, properties)
        elif "Migrator" in properties:
            failure = _build_lifecycle().migrate_state(event, properties)
        elif "Observes" in properties:
            failure = retry_budget(context).call(
                lambda: _build_lifecycle().check_no_locks_remain(event)
            )
        elif event["RequestType"] == "Delete":
            released = retry_budget(context).call(
                lambda: _build_lifecycle().release_locks_if_deleting(event["StackId"])
            )
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        failure = _explain_failure(error, properties)
    if failure:
        logger.error(failure)
    else:
        logger.info("Released %d locks", len(released))
    custom_resource.send_response(event, failure)
    return {"released": released}


def _build_lifecycle() -> StackLifecycle:
    """Build the object that performs the custom resources' operations."""
    # Import the adapter here, so that CloudFormation gets a response even if the import fails.
    from quorumshift.adapters.aws.stack_lifecycle import StackLifecycle

    app = wiring()
    return StackLifecycle(app.client, app.clock, app.settings.cluster, app.settings.ecs_services)


def _explain_failure(error: Exception, properties: Mapping[str, Any]) -> str:
    """Describe a custom resource's unexpected error and what to do, for the stack's events."""
    message = one_line(str(error))[:500]
    if properties.keys() & {"Observer", "Migrator", "Observes"}:
        return f"Could not verify the installation: {message}. Try again."
    return (
        f"Could not unlock the tasks: {message}. Try deleting the stack again. If you retain "
        "this resource instead, the locks expire after raft.lock_minutes."
    )
