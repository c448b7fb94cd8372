"""Deletes a resource when its stack is deleted, or when an update removes or replaces it.

Only some resource types are supported. Deleting any other raises an error that names the resource.
"""

import re
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from botocore.exceptions import ClientError

from awsstage.cloudformation import custom, prepare, security_groups
from awsstage.cloudformation.kinds import RECORDED
from awsstage.cloudformation.resource_operations import track_resource_operation
from awsstage.cloudformation.stack_events import add_event
from awsstage.cloudformation.template import Resource
from awsstage.core.limits import POLL_SECONDS, LoadAwareTimeout
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import World

Properties = dict[str, Any]
Removal = Callable[[World, str, Properties], object]
"""Deletes a resource, given its physical ID and its properties."""
_NOT_FOUND = re.compile("NotFound|DoesNotExist|NoSuch|ServiceNotActive")
DRAIN_SECONDS = 60.0
"""Real seconds for which a deletion waits for an ECS service's tasks to stop."""


def is_retained(resource: Resource, *, is_new: bool) -> bool:
    """Whether the ``DeletionPolicy`` keeps a resource. ``is_new`` means that the operation that
    created the resource has failed."""
    policy = resource.definition.get("DeletionPolicy")
    return policy == "Retain" or (policy == "RetainExceptOnCreate" and not is_new)


def remove(world: World, resources: Any, resource: Resource, *, retain: bool) -> None:
    """Delete or retain a resource, and record the stack event. ``resources`` is moto's resource map
    for the stack."""
    name, kind, physical_id = resource.logical_id, resource.kind, resource.physical_id
    if retain:
        add_event(resources, name, kind, "DELETE_SKIPPED", physical_id)
        return
    with track_resource_operation(name, kind, resources, "DELETE", physical_id):
        if kind == custom.TYPE:
            custom.delete(world, resources.stack_id, resource)
        elif kind in _REMOVALS:
            with _ignore_if_gone():
                _REMOVALS[kind](world, physical_id, resource.properties)
        elif kind not in _UNENFORCED_POLICY_TYPES and kind not in RECORDED:
            raise NotStaged(f"its removal; see {__name__}")


@contextmanager
def _ignore_if_gone() -> Iterator[None]:
    """Like CloudFormation, count a resource that no longer exists as deleted."""
    try:
        yield
    except ClientError as error:
        if not _NOT_FOUND.search(error.response["Error"]["Code"]):
            raise


def _by_id(service: str, operation: str, parameter: str, **extra_arguments: Any) -> Removal:
    """Return a ``Removal`` that calls an API operation with the physical ID as ``parameter``."""
    return lambda world, physical_id, _: getattr(world.client(service), operation)(
        **{parameter: physical_id}, **extra_arguments
    )


def _delete_event_rule(world: World, name: str, properties: Properties) -> None:
    client = world.client("events")
    client.remove_targets(Rule=name, Ids=[target["Id"] for target in properties["Targets"]])
    client.delete_rule(Name=name)


def _delete_role(world: World, name: str, _: Properties) -> None:
    client = world.client("iam")
    for policy in client.list_role_policies(RoleName=name)["PolicyNames"]:
        client.delete_role_policy(RoleName=name, PolicyName=policy)
    for policy in client.list_attached_role_policies(RoleName=name)["AttachedPolicies"]:
        client.detach_role_policy(RoleName=name, PolicyArn=policy["PolicyArn"])
    client.delete_role(RoleName=name)


def _revoke(operation: str) -> Removal:
    """Return a ``Removal`` that revokes a standalone security group rule with this operation."""
    return lambda world, _, rule: getattr(world.client("ec2"), operation)(
        GroupId=rule["GroupId"], IpPermissions=[security_groups.to_ip_permission(rule)]
    )


def _delete_service(world: World, arn: str, properties: Properties) -> None:
    """Delete an ECS service with its task sets, and wait until it is no longer DRAINING."""
    ecs = world.client("ecs")
    cluster = properties.get("Cluster", "default")
    service = ecs.delete_service(cluster=cluster, service=arn, force=True)["service"]
    limit = LoadAwareTimeout(DRAIN_SECONDS)
    while service["status"] != "INACTIVE":
        if limit.is_over() or world.stopping.wait(POLL_SECONDS):
            raise TimeoutError(f"timed out with {service['runningCount']} tasks still running")
        (service,) = ecs.describe_services(cluster=cluster, services=[arn])["services"]


def _remove_capacity_providers(world: World, cluster: str, _: Properties) -> None:
    world.client("ecs").put_cluster_capacity_providers(
        cluster=cluster, capacityProviders=[], defaultCapacityProviderStrategy=[]
    )


def _delete_inline_policy(world: World, _: str, properties: Properties) -> None:
    for role in properties["Roles"]:
        world.client("iam").delete_role_policy(RoleName=role, PolicyName=properties["PolicyName"])


def _delete_scaling_policy(world: World, _: str, properties: Properties) -> None:
    policy = prepare.scaling_policy(properties, world.client)
    identity = {name: policy[name] for name in ("PolicyName", *_SCALABLE_TARGET_KEYS)}
    world.client("application-autoscaling").delete_scaling_policy(**identity)


def _release_address(world: World, address: str, _: Properties) -> None:
    ec2 = world.client("ec2")
    (allocation,) = ec2.describe_addresses(PublicIps=[address])["Addresses"]
    ec2.release_address(AllocationId=allocation["AllocationId"])


def _by_properties(service: str, operation: str, *names: str) -> Removal:
    """Return a ``Removal`` that calls an API operation with the named properties as parameters."""
    return lambda world, _, properties: getattr(world.client(service), operation)(
        **{name: properties[name] for name in names}
    )


_SCALABLE_TARGET_KEYS = ("ResourceId", "ScalableDimension", "ServiceNamespace")
_UNENFORCED_POLICY_TYPES = frozenset(
    {
        *("AWS::Lambda::Permission", "AWS::S3::BucketPolicy"),
        *("AWS::SNS::TopicPolicy", "AWS::SQS::QueuePolicy"),
    }
)
"""The simulator doesn't enforce resource-based policies, so they don't need to be deleted."""
_REMOVALS: dict[str, Removal] = {
    "AWS::ApplicationAutoScaling::ScalableTarget": _by_properties(
        "application-autoscaling", "deregister_scalable_target", *_SCALABLE_TARGET_KEYS
    ),
    "AWS::ApplicationAutoScaling::ScalingPolicy": _delete_scaling_policy,
    "AWS::CertificateManager::Certificate": _by_id("acm", "delete_certificate", "CertificateArn"),
    "AWS::CloudWatch::Alarm": lambda world, name, _: world.client("cloudwatch").delete_alarms(
        AlarmNames=[name]
    ),
    "AWS::CloudWatch::Dashboard": lambda world, name, _: world.client(
        "cloudwatch"
    ).delete_dashboards(DashboardNames=[name]),
    "AWS::CodeBuild::Project": _by_id("codebuild", "delete_project", "name"),
    "AWS::CodeDeploy::Application": _by_id("codedeploy", "delete_application", "applicationName"),
    "AWS::CodeDeploy::DeploymentGroup": lambda world, name, properties: world.client(
        "codedeploy"
    ).delete_deployment_group(
        applicationName=properties["ApplicationName"], deploymentGroupName=name
    ),
    "AWS::DynamoDB::Table": _by_id("dynamodb", "delete_table", "TableName"),
    "AWS::EC2::EIP": _release_address,
    "AWS::EC2::InternetGateway": _by_id("ec2", "delete_internet_gateway", "InternetGatewayId"),
    "AWS::EC2::NatGateway": _by_id("ec2", "delete_nat_gateway", "NatGatewayId"),
    "AWS::EC2::Route": _by_properties(
        "ec2", "delete_route", "RouteTableId", "DestinationCidrBlock"
    ),
    "AWS::EC2::RouteTable": _by_id("ec2", "delete_route_table", "RouteTableId"),
    "AWS::EC2::SecurityGroup": _by_id("ec2", "delete_security_group", "GroupId"),
    "AWS::EC2::SecurityGroupEgress": _revoke("revoke_security_group_egress"),
    "AWS::EC2::SecurityGroupIngress": _revoke("revoke_security_group_ingress"),
    "AWS::EC2::Subnet": _by_id("ec2", "delete_subnet", "SubnetId"),
    "AWS::EC2::SubnetRouteTableAssociation": _by_id(
        "ec2", "disassociate_route_table", "AssociationId"
    ),
    "AWS::EC2::VPC": _by_id("ec2", "delete_vpc", "VpcId"),
    "AWS::EC2::VPCEndpoint": lambda world, endpoint, _: world.client("ec2").delete_vpc_endpoints(
        VpcEndpointIds=[endpoint]
    ),
    "AWS::EC2::VPCGatewayAttachment": _by_properties(
        "ec2", "detach_internet_gateway", "InternetGatewayId", "VpcId"
    ),
    "AWS::ECR::Repository": _by_id("ecr", "delete_repository", "repositoryName"),
    "AWS::ECS::Cluster": _by_id("ecs", "delete_cluster", "cluster"),
    "AWS::ECS::ClusterCapacityProviderAssociations": _remove_capacity_providers,
    "AWS::ECS::Service": _delete_service,
    "AWS::ECS::TaskDefinition": _by_id("ecs", "deregister_task_definition", "taskDefinition"),
    "AWS::ElasticLoadBalancingV2::Listener": _by_id("elbv2", "delete_listener", "ListenerArn"),
    "AWS::ElasticLoadBalancingV2::ListenerRule": _by_id("elbv2", "delete_rule", "RuleArn"),
    "AWS::ElasticLoadBalancingV2::LoadBalancer": _by_id(
        "elbv2", "delete_load_balancer", "LoadBalancerArn"
    ),
    "AWS::ElasticLoadBalancingV2::TargetGroup": _by_id(
        "elbv2", "delete_target_group", "TargetGroupArn"
    ),
    "AWS::Events::Rule": _delete_event_rule,
    "AWS::IAM::Policy": _delete_inline_policy,
    "AWS::IAM::Role": _delete_role,
    "AWS::KMS::Key": _by_id("kms", "schedule_key_deletion", "KeyId", PendingWindowInDays=30),
    "AWS::Lambda::EventInvokeConfig": lambda world, _, properties: world.client(
        "lambda"
    ).delete_function_event_invoke_config(FunctionName=properties["FunctionName"]),
    "AWS::Lambda::Function": _by_id("lambda", "delete_function", "FunctionName"),
    "AWS::Lambda::LayerVersion": lambda world, arn, properties: world.client(
        "lambda"
    ).delete_layer_version(
        LayerName=properties["LayerName"], VersionNumber=int(arn.split(":")[-1])
    ),
    "AWS::Logs::LogGroup": _by_id("logs", "delete_log_group", "logGroupName"),
    "AWS::Route53::RecordSet": lambda world, _, properties: world.client(
        "route53"
    ).change_resource_record_sets(**prepare.build_record_change("DELETE", properties)),
    "AWS::S3::Bucket": _by_id("s3", "delete_bucket", "Bucket"),
    "AWS::Scheduler::Schedule": _by_id("scheduler", "delete_schedule", "Name"),
    "AWS::SecretsManager::Secret": _by_id(
        "secretsmanager", "delete_secret", "SecretId", ForceDeleteWithoutRecovery=True
    ),
    "AWS::ServiceDiscovery::PrivateDnsNamespace": _by_id(
        "servicediscovery", "delete_namespace", "Id"
    ),
    "AWS::ServiceDiscovery::Service": _by_id("servicediscovery", "delete_service", "Id"),
    "AWS::SNS::Subscription": _by_id("sns", "unsubscribe", "SubscriptionArn"),
    "AWS::SNS::Topic": _by_id("sns", "delete_topic", "TopicArn"),
    "AWS::SQS::Queue": _by_id("sqs", "delete_queue", "QueueUrl"),
    "AWS::SSM::Parameter": _by_id("ssm", "delete_parameter", "Name"),
    "AWS::StepFunctions::StateMachine": _by_id(
        "stepfunctions", "delete_state_machine", "stateMachineArn"
    ),
}
"""Resource type → the function that deletes such a resource."""
