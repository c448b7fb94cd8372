"""Called by CloudFormation: releases every vote lock when the guard's stack is deleted."""

from __future__ import annotations

from typing import Any

from quorumshift.adapters.aws import custom_resource
from quorumshift.domain.text import one_line
from tasks.wiring import answers_ping, patience, wiring


@answers_ping
def handler(event: dict[str, Any], context: object) -> dict[str, Any]:
    """A custom resource's request → ``{"released"}``: the tasks that had a lock of ours. Whatever
    happens, CloudFormation gets an answer, because without one it waits."""
    released, failure = [], ""
    try:
        if event["RequestType"] == "Delete":
            released = patience(context).call(lambda: _release(event["StackId"]))
    except Exception as error:  # noqa: BLE001 # it becomes the reason in the stack's events
        failure = (
            f"The vote locks were not released: {one_line(str(error))[:500]}. Delete the stack "
            "again. If you retain this resource instead, they expire after raft.lock_minutes."
        )
    print(one_line(failure or f"released {len(released)} locks"))
    custom_resource.answer(event, failure)
    return {"released": released}


def _release(stack: str) -> list[str]:
    from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection

    w = wiring()
    if not custom_resource.is_being_deleted(w.client("cloudformation"), stack):
        return []
    protection = EcsTaskProtection(w.client("ecs"), w.settings.cluster, w.clock)
    return protection.release_all(w.settings.ecs_services)
