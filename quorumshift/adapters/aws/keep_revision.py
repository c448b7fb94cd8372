"""A custom resource that keeps a stack update from changing what an ECS service runs.

The template names the service's task definition by its family, which means the latest ACTIVE
revision (CloudFormation Template Reference, "AWS::ECS::Service", TaskDefinition). That could be a
revision that was rolled back, or the stack's own revision with the first image. So before
CloudFormation updates the service, this function makes a copy of the serving revision the latest.

Returning an ARN to the template instead would be unsafe: CloudFormation's rollback could then
revert to the ARN from the previous stack update, however many deployments ago that was.

This file is the function's whole code, and is inline in the template. It imports nothing of ours.
"""

import hashlib
import json
import urllib.request
from typing import Any

import botocore.session

Json = dict[str, Any]
STACK_TAG = "quorumshift:image-tag"
COPY_TAG = "quorumshift:copy-of"


def handler(event: Json, context: object) -> None:
    """Respond to CloudFormation. The physical ID is a hash of the last accepted properties, so the
    rollback of a failed request always succeeds."""
    properties = event["ResourceProperties"]
    digest = hashlib.sha256(json.dumps(properties, sort_keys=True).encode()).hexdigest()
    response = {key: event[key] for key in ("StackId", "RequestId", "LogicalResourceId")}
    response |= {"Status": "SUCCESS", "PhysicalResourceId": event.get("PhysicalResourceId", "none")}
    if event["RequestType"] != "Delete" and digest != response["PhysicalResourceId"]:
        try:
            keep_revision(botocore.session.get_session().create_client("ecs"), properties)
            response["PhysicalResourceId"] = digest
        except Exception as error:  # noqa: BLE001 # CloudFormation would wait for a response
            response["Status"] = "FAILED"
            response["Reason"] = (
                f"Cannot preserve the task definition of service {properties['Service']}: "
                f"{str(error)[:500]}. Fix this error, then update the stack again."
            )
    body, headers = json.dumps(response).encode(), {"Content-Type": ""}  # as the URL was signed
    put = urllib.request.Request(event["ResponseURL"], body, headers, method="PUT")
    urllib.request.urlopen(put, timeout=20).close()


def keep_revision(ecs: Any, properties: Json) -> None:
    """Register a copy of the service's revision, unless the latest revision is equivalent."""
    live = _find_live_revision(ecs, properties)
    if live is None:  # the stack is about to create the service
        return
    definition, tags = _describe(ecs, live)
    latest, latest_tags = _describe(ecs, properties["Family"])
    if latest["taskDefinitionArn"] == live:
        return
    accepted = ecs.meta.service_model.operation_model("RegisterTaskDefinition").input_shape.members
    copy = {key: value for key, value in definition.items() if key in accepted}
    copy["family"] = properties["Family"]
    digests = _read_digests(ecs, properties, live)
    for container in copy["containerDefinitions"]:
        if "@" not in container["image"] and container["name"] in digests:  # a tag may have moved
            container["image"] += f"@{digests[container['name']]}"
    if COPY_TAG in latest_tags and all(latest.get(key) == value for key, value in copy.items()):
        return
    tags.pop(STACK_TAG, None)
    tags[COPY_TAG] = str(definition["revision"])
    ecs.register_task_definition(**copy, tags=[{"key": key, "value": tags[key]} for key in tags])


def _find_live_revision(ecs: Any, properties: Json) -> str | None:
    try:
        response = ecs.describe_services(
            cluster=properties["Cluster"], services=[properties["Service"]]
        )
    except ecs.exceptions.ClusterNotFoundException:
        return None
    active = (service for service in response["services"] if service["status"] == "ACTIVE")
    return next((service["taskDefinition"] for service in active), None)


def _describe(ecs: Any, name: str) -> tuple[Json, dict[str, str]]:
    response = ecs.describe_task_definition(taskDefinition=name, include=["TAGS"])
    tags = (tag for tag in response.get("tags", ()) if not tag["key"].startswith("aws:"))
    return response["taskDefinition"], {tag["key"]: tag.get("value", "") for tag in tags}


def _read_digests(ecs: Any, properties: Json, revision: str) -> dict[str, str]:
    """Return the image digest of each container in the revision's oldest running task."""
    cluster = properties["Cluster"]
    pages = ecs.get_paginator("list_tasks")
    tasks = []
    for page in pages.paginate(cluster=cluster, serviceName=properties["Service"]):
        if page["taskArns"]:
            tasks += ecs.describe_tasks(cluster=cluster, tasks=page["taskArns"])["tasks"]
    return {
        container["name"]: container["imageDigest"]
        for task in sorted(tasks, key=lambda task: task["createdAt"], reverse=True)
        if task["taskDefinitionArn"] == revision
        for container in task.get("containers", ())
        if container.get("imageDigest")
    }
