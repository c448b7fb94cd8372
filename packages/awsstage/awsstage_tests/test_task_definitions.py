"""Tests looking up ECS task definitions by family."""

import pytest
from botocore.exceptions import ClientError


def test_a_family_means_its_latest_active_revision(world):
    ecs, container = world.client("ecs"), {"name": "app", "image": "app", "memory": 64}
    for _ in range(2):
        ecs.register_task_definition(family="active", containerDefinitions=[container])
    ecs.deregister_task_definition(taskDefinition="active:2")
    assert ecs.describe_task_definition(taskDefinition="active")["taskDefinition"]["revision"] == 1
    ecs.deregister_task_definition(taskDefinition="active:1")
    with pytest.raises(ClientError, match="ClientException"):
        ecs.describe_task_definition(taskDefinition="active")
