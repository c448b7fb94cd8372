"""Sends ECS's EventBridge events about a service deployment and its hooks.

https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_service_deployment_events.html
https://docs.aws.amazon.com/AmazonECS/latest/developerguide/ecs_hook_state_change_events.html
"""

from awsstage.core.world import World
from awsstage.ecs.deployments.hooks import HookRun
from awsstage.ecs.deployments.models import ServiceDeployment
from awsstage.ecs.deployments.revisions import Revision
from awsstage.ecs.tasks.record import now
from awsstage.eventbridge.events import emit, format_event_time


def notify_state(world: World, revision: Revision, state: str, reason: str) -> None:
    """Send a deployment state change event: IN_PROGRESS, COMPLETED or FAILED. A rollback sends
    these for the revision that it restores."""
    detail = {
        "eventType": "ERROR" if state == "FAILED" else "INFO",
        "eventName": f"SERVICE_DEPLOYMENT_{state}",
        "deploymentId": revision.task_set.id,
        "updatedAt": format_event_time(now()),
        "reason": reason,
    }
    arn = revision.service.record.arn
    emit(world, "aws.ecs", "ECS Deployment State Change", detail, [arn])


def notify_hook(world: World, deployment: ServiceDeployment, hook_run: HookRun) -> None:
    """Send a hook state change event with the hook's current status."""
    service = deployment.target.service.record
    detail = {
        "eventType": "INFO",
        "eventName": f"HOOK_{hook_run.status}",
        "hookId": hook_run.id,
        "hookType": hook_run.hook.kind,
        "expiresAt": format_event_time(hook_run.expires),
        "lifecycleStage": deployment.stage,
        "clusterArn": service.cluster_arn,
        "serviceArn": service.arn,
        "serviceDeploymentArn": deployment.arn,
        "updatedAt": format_event_time(now()),
    }
    emit(world, "aws.ecs", "ECS Hook State Change", detail, [deployment.arn])
