"""The IAM statements for pre-deploy steps that run as ECS tasks.

A *step* is a user's command, such as a database migration, that runs once before a deployment. Its
tasks have their own task definition family, and carry that family's name in the tag ``TAG``.
"""

from typing import Any

from quorumshift.domain.deployment.step_task import TAG, name_step_family

from .grants import Arns, allow


def allow_step_tasks(arns: Arns) -> list[dict[str, Any]]:
    """Allow starting and stopping the steps' tasks, but not the nodes'."""
    family = name_step_family(arns.names.family)
    definitions = arns.of("ecs", "task-definition", f"{family}:*")
    in_cluster = {"ArnEquals": {"ecs:cluster": arns.cluster()}}
    at_creation = {"StringEquals": {"ecs:CreateAction": ["RegisterTaskDefinition", "RunTask"]}}
    is_step = {"StringEquals": {f"aws:ResourceTag/{TAG}": family}}
    return [
        allow("ecs:RunTask", definitions) | {"Condition": in_cluster},
        allow("ecs:TagResource", definitions, arns.tasks()) | {"Condition": at_creation},
        allow("ecs:StopTask", arns.tasks()) | {"Condition": is_step},
    ]
