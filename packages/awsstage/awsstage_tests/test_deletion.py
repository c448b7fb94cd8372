"""Tests deleting ECS services, clusters, repositories and buckets, directly or with their stack."""

import json
import uuid

import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation import removal
from awsstage.ecr import images
from awsstage.testing.service import MODULE, engine, service, until

__all__ = ["engine", "service"]


def create_stack(world, kind, policy="Delete", **properties):
    name = f"stack-{uuid.uuid4().hex[:8]}"
    resource = {"Type": f"AWS::{kind}", "DeletionPolicy": policy, "Properties": properties}
    template = json.dumps({"Resources": {"Resource": resource}})
    world.client("cloudformation").create_stack(StackName=name, TemplateBody=template)
    return name


@pytest.fixture(params=["CODE_DEPLOY", "ECS"])
def stack(request, world, service):
    """A stack whose ECS service has one protected task."""
    name = create_stack(
        world,
        "ECS::Service",
        Cluster=service.name,
        ServiceName=service.name,
        TaskDefinition=service.definition(),
        DesiredCount=1,
        LaunchType="FARGATE",
        DeploymentController={"Type": request.param},
        NetworkConfiguration=service.network,
    )
    until(lambda: service.described()["runningCount"])
    service.protect([task["taskArn"] for task in service.tasks()])
    return name


def test_deleting_a_stack_waits_until_its_service_has_no_tasks(world, service, stack):
    world.client("cloudformation").delete_stack(StackName=stack)
    assert service.described()["status"] == "INACTIVE"
    assert service.described()["taskSets"] == []
    assert service.tasks() == []


def test_a_protected_task_can_block_the_deletion(world, service, stack, monkeypatch):
    # With this setting, a deleted service drains until its tasks' protection ends.
    monkeypatch.setattr(service.engine.uncertain, "protects_deleted", True)
    cloudformation = world.client("cloudformation")
    with monkeypatch.context() as patch:
        patch.setattr(removal, "DRAIN_SECONDS", 0.5)
        with pytest.raises(ClientError, match="timed out"):
            cloudformation.delete_stack(StackName=stack)
    assert service.described()["status"] == "DRAINING"
    with pytest.raises(ClientError, match="ClusterContainsTasksException"):
        service.ecs.delete_cluster(cluster=service.name)

    service.protect([task["taskArn"] for task in service.tasks()], on=False)
    cloudformation.delete_stack(StackName=stack)
    assert service.ecs.delete_cluster(cluster=service.name)["cluster"]["status"] == "INACTIVE"


def test_a_cluster_with_a_service_cannot_be_deleted(service):
    service.create(desired=0)
    with pytest.raises(ClientError, match="ClusterContainsServicesException"):
        service.ecs.delete_cluster(cluster=service.name)


def test_a_repository_with_images_fails_the_stack_deletion(world):
    stack = create_stack(world, "ECR::Repository", RepositoryName="not-empty")
    images.push(world, "not-empty", "v1", MODULE)
    with pytest.raises(ClientError, match="RepositoryNotEmptyException"):
        world.client("cloudformation").delete_stack(StackName=stack)


def test_a_bucket_with_objects_fails_the_stack_deletion(world):
    stack = create_stack(world, "S3::Bucket", BucketName="not-empty")
    world.client("s3").put_object(Bucket="not-empty", Key="snapshot")
    with pytest.raises(ClientError, match="BucketNotEmpty"):
        world.client("cloudformation").delete_stack(StackName=stack)


def test_a_retained_repository_outlives_its_stack(world):
    stack = create_stack(world, "ECR::Repository", "Retain", RepositoryName="retained")
    image = images.push(world, "retained", "v1", MODULE)
    world.client("cloudformation").delete_stack(StackName=stack)
    assert images.pull(world, image).module == MODULE
