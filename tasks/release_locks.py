"""Called by CloudFormation: checks a first installation, has the guard's table filled, and
releases every vote lock when the guard's stack is deleted."""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.domain.data import table
from quorumshift.domain.text import one_line
from quorumshift.logs import logger
from tasks.wiring import answers_ping, patience, wiring

_OBSERVE_SECONDS = 70
"""Longer than ``Observe`` may run."""
_MIGRATE_SECONDS = 200
"""A quiet log of three months takes hundreds of calls."""


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """A custom resource's request → ``{"released"}``: the tasks that had a lock of ours. Whatever
    happens, CloudFormation gets an answer, because without one it waits."""
    released, failure, given = [], "", table(event, "ResourceProperties")
    try:
        if "Observer" in given:
            failure = _check(event, given)
        elif "Migrator" in given:
            failure = _migrate(event, given)
        elif "Observes" in given:
            failure = patience(context).call(lambda: _why_still_locked(event))
        elif event["RequestType"] == "Delete":
            released = patience(context).call(lambda: _release(event["StackId"]))
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        said = one_line(str(error))[:500]
        failure = (
            f"Could not verify the installation: {said}. Try again."
            if given.keys() & {"Observer", "Migrator", "Observes"}
            else f"Could not unlock the tasks: {said}. Try deleting the stack again. If you retain "
            "this resource instead, the locks expire after raft.lock_minutes."
        )
    if failure:
        logger.error(failure)
    else:
        logger.info("Released %d locks", len(released))
    custom_resource.answer(event, failure)
    return {"released": released}


def _check(event: Mapping[str, Any], given: Mapping[str, Any]) -> str:
    """An update never fails for the cluster's health, not even one that adds this resource."""
    from quorumshift.adapters.aws.installation import why_unreached

    w = wiring()
    if event["RequestType"] != "Create":
        return ""
    if not custom_resource.is_being_created(w.client("cloudformation"), event["StackId"]):
        return ""
    lambdas, nodes = w.client("lambda", _OBSERVE_SECONDS), given["Nodes"] == "running"
    why = one_line(
        why_unreached(lambdas, given["Observer"], w.clock, int(given["Seconds"]), nodes=nodes)
    )
    return (
        why
        and f"{why}. Run `quorumshift doctor` to see how to fix this, then create the stack again."
    )


def _migrate(event: Mapping[str, Any], given: Mapping[str, Any]) -> str:
    from quorumshift.adapters.aws.installation import why_not_migrated

    w = wiring()
    if event["RequestType"] != "Create":
        return ""
    lambdas = w.client("lambda", _MIGRATE_SECONDS)
    first = custom_resource.is_being_created(w.client("cloudformation"), event["StackId"])
    seconds = int(given["Seconds"])
    why = one_line(why_not_migrated(lambdas, given["Migrator"], w.clock, seconds, first=first))
    return why and f"{why}. After fixing this, install again."


def _why_still_locked(event: Mapping[str, Any]) -> str:
    """Fail the change to observing while a lock is left, which would hold each deployment up for
    days. ``install`` has released them, but Terraform and the CDK have not. The rollback of a
    change to guarding must not fail."""
    w = wiring()
    if event["RequestType"] != "Update":
        return ""
    if custom_resource.is_rolling_back(w.client("cloudformation"), event["StackId"]):
        return ""
    if not any(w.protection.ending_within(name, math.inf) for name in w.settings.ecs_services):
        return ""
    return (
        "Some tasks are still locked, and the guard cannot unlock them in observe-only mode. Run "
        "`quorumshift unlock --all` when no deployment is in progress, then update the stack again."
    )


def _release(stack: str) -> list[str]:
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection

    w = wiring()
    if not custom_resource.is_being_deleted(w.client("cloudformation"), stack):
        return []
    protection = EcsTaskProtection(w.client("ecs"), w.settings.cluster, w.clock)
    return protection.release_all(w.settings.ecs_services)
