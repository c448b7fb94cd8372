"""Handles the CloudFormation custom resources that verify an installation, migrate the guard's
state, and release the locks when the guard's stack is deleted."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.domain.data import table
from quorumshift.domain.text import one_line
from quorumshift.logs import logger
from tasks.wiring import answers_ping, retry_budget, wiring

_OBSERVE_SECONDS = 70
"""Longer than ``Observe`` may run."""
_MIGRATE_SECONDS = 200
"""A quiet log of three months takes hundreds of calls."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """Handle a custom resource's request, and return the tasks that were unlocked, if any.

    The resource's properties select the operation. CloudFormation gets a response even after an
    error, because it would otherwise keep waiting.
    """
    released, failure, properties = [], "", table(event, "ResourceProperties")
    try:
        if "Observer" in properties:
            failure = _verify_installation(event, properties)
        elif "Migrator" in properties:
            failure = _migrate_state(event, properties)
        elif "Observes" in properties:
            failure = retry_budget(context).call(lambda: _check_no_locks_remain(event))
        elif event["RequestType"] == "Delete":
            released = retry_budget(context).call(
                lambda: _release_locks_if_deleting(event["StackId"])
            )
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        said = one_line(str(error))[:500]
        failure = (
            f"Could not verify the installation: {said}. Try again."
            if properties.keys() & {"Observer", "Migrator", "Observes"}
            else f"Could not unlock the tasks: {said}. Try deleting the stack again. If you retain "
            "this resource instead, the locks expire after raft.lock_minutes."
        )
    if failure:
        logger.error(failure)
    else:
        logger.info("Released %d locks", len(released))
    custom_resource.answer(event, failure)
    return {"released": released}


def _verify_installation(event: Mapping[str, Any], properties: Mapping[str, Any]) -> str:
    """Check that a new stack's ``Observe`` function can reach the cluster. Return the problem, if
    any.

    A stack update is never checked, even if it adds this resource, so an unhealthy cluster can't
    fail it.
    """
    from quorumshift.adapters.aws.installation import why_unreached

    app = wiring()
    if event["RequestType"] != "Create":
        return ""
    if not custom_resource.is_being_created(app.client("cloudformation"), event["StackId"]):
        return ""
    lambda_client, expects_nodes = (
        app.client("lambda", _OBSERVE_SECONDS),
        properties["Nodes"] == "running",
    )
    problem = one_line(
        why_unreached(
            lambda_client,
            properties["Observer"],
            app.clock,
            int(properties["Seconds"]),
            nodes=expects_nodes,
        )
    )
    return problem and (
        f"{problem}. Run `quorumshift doctor` to see how to fix this, then create the stack again."
    )


def _migrate_state(event: Mapping[str, Any], properties: Mapping[str, Any]) -> str:
    """When the resource is created, have the guard set up its state in DynamoDB. Return the
    problem, if any."""
    from quorumshift.adapters.aws.installation import why_not_migrated

    app = wiring()
    if event["RequestType"] != "Create":
        return ""
    lambda_client = app.client("lambda", _MIGRATE_SECONDS)
    is_new_stack = custom_resource.is_being_created(app.client("cloudformation"), event["StackId"])
    seconds = int(properties["Seconds"])
    problem = one_line(
        why_not_migrated(
            lambda_client, properties["Migrator"], app.clock, seconds, first=is_new_stack
        )
    )
    return problem and f"{problem}. After fixing this, install again."


def _check_no_locks_remain(event: Mapping[str, Any]) -> str:
    """Return an error message if an update to observe-only mode would leave tasks locked.

    Those locks would block deployments for days. ``install`` releases them first, but Terraform and
    the CDK don't. A stack rollback is never rejected.
    """
    app = wiring()
    if event["RequestType"] != "Update":
        return ""
    if custom_resource.is_rolling_back(app.client("cloudformation"), event["StackId"]):
        return ""
    if not any(app.protection.ending_within(name, math.inf) for name in app.settings.ecs_services):
        return ""
    return (
        "Some tasks are still locked, and the guard cannot unlock them in observe-only mode. Run "
        "`quorumshift unlock --all` when no deployment is in progress, then update the stack again."
    )


def _release_locks_if_deleting(stack: str) -> list[str]:
    """If the whole stack is being deleted, release all our locks and return the unlocked tasks."""
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection

    app = wiring()
    if not custom_resource.is_being_deleted(app.client("cloudformation"), stack):
        return []
    protection = EcsTaskProtection(app.client("ecs"), app.settings.cluster, app.clock)
    return protection.release_all(app.settings.ecs_services)
