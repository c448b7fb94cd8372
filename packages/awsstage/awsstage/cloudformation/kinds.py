"""Defines how each resource type is created. Types that aren't in these tables are rejected.

- ``CREATED_BY_API``: created with the API call that CloudFormation makes on AWS.
- ``NATIVE``: created by moto's own CloudFormation support. The table lists the properties that moto
  honours, or that can't matter on one machine.
- ``RECORDED``: only the logical ID is stored.

Each ``_identify_…`` function extracts a new resource's ``ResourceIdentity`` from the API response.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from awsstage.cloudformation import prepare as prepared
from awsstage.cloudformation import security_groups
from awsstage.core.world import ACCOUNT, REGION

Attributes = dict[str, Any]
ResourceIdentity = tuple[str, Attributes]
"""The physical ID, which ``Ref`` returns, and the attributes for ``Fn::GetAtt``."""


@dataclass(frozen=True, slots=True)
class CreationRecipe:
    """How to create one type of resource with an API call.

    ``service``, ``operation``: botocore's names for the call.
    ``made``: returns the new resource's identity, from the call's response and parameters.
    ``name``: the resource's name property. A name is generated if the template omits it.
    ``prepare``: rewrites the properties before they become parameters. Also gets a client factory.
    ``after``: makes follow-up calls, with the client, the response and the properties.
    """

    service: str
    operation: str
    made: Callable[[dict[str, Any], dict[str, Any]], ResourceIdentity]
    name: str = ""
    prepare: Callable[[dict[str, Any], Callable[[str], Any]], dict[str, Any]] | None = None
    after: Callable[[Any, dict[str, Any], dict[str, Any]], None] | None = None
    separate: frozenset[str] = field(default_factory=frozenset)
    """Properties that are left out of the call, because ``after`` applies them."""


def _identify_load_balancer(response: dict[str, Any], _: Any) -> ResourceIdentity:
    balancer = response["LoadBalancers"][0]
    arn = balancer["LoadBalancerArn"]
    return arn, {
        "CanonicalHostedZoneID": balancer.get("CanonicalHostedZoneId", ""),
        "DNSName": balancer["DNSName"],
        "LoadBalancerArn": arn,
        "LoadBalancerFullName": arn.partition(":loadbalancer/")[2],
        "LoadBalancerName": balancer["LoadBalancerName"],
        "SecurityGroups": balancer.get("SecurityGroups", []),
    }


def _identify_target_group(response: dict[str, Any], _: Any) -> ResourceIdentity:
    group = response["TargetGroups"][0]
    arn = group["TargetGroupArn"]
    return arn, {
        "TargetGroupArn": arn,
        "TargetGroupFullName": arn.rpartition(":")[2],
        "TargetGroupName": group["TargetGroupName"],
    }


def _identify_listener(response: dict[str, Any], _: Any) -> ResourceIdentity:
    arn = response["Listeners"][0]["ListenerArn"]
    return arn, {"ListenerArn": arn}


def _identify_rule(response: dict[str, Any], _: Any) -> ResourceIdentity:
    arn = response["Rules"][0]["RuleArn"]
    return arn, {"RuleArn": arn, "IsDefault": response["Rules"][0].get("IsDefault", False)}


def _identify_cluster(response: dict[str, Any], _: Any) -> ResourceIdentity:
    cluster = response["cluster"]
    return cluster["clusterName"], {"Arn": cluster["clusterArn"]}


def _identify_task_definition(response: dict[str, Any], _: Any) -> ResourceIdentity:
    arn = response["taskDefinition"]["taskDefinitionArn"]
    return arn, {"TaskDefinitionArn": arn}


def _identify_ecs_service(response: dict[str, Any], _: Any) -> ResourceIdentity:
    service = response["service"]
    return service["serviceArn"], {
        "Name": service["serviceName"],
        "ServiceArn": service["serviceArn"],
    }


def _identify_repository(response: dict[str, Any], _: Any) -> ResourceIdentity:
    repository = response["repository"]
    uri = repository["repositoryUri"]
    return repository["repositoryName"], {"Arn": repository["repositoryArn"], "RepositoryUri": uri}


def _identify_function(response: dict[str, Any], _: Any) -> ResourceIdentity:
    return response["FunctionName"], {"Arn": response["FunctionArn"]}


def _identify_namespace(response: dict[str, Any], _: Any) -> ResourceIdentity:
    namespace = response["Namespace"]
    zone = namespace["Properties"]["DnsProperties"]["HostedZoneId"]
    return namespace["Id"], {"Arn": namespace["Arn"], "HostedZoneId": zone, "Id": namespace["Id"]}


def _identify_cloud_map_service(response: dict[str, Any], _: Any) -> ResourceIdentity:
    service = response["Service"]
    return service["Id"], {name: service[name] for name in ("Arn", "Id", "Name")}


def _identify_by(
    key: str, arn_parts: str = ""
) -> Callable[[dict[str, Any], dict[str, Any]], ResourceIdentity]:
    """Return a function that uses the request parameter ``key`` as the physical ID.

    If the type has an ``Arn`` attribute, ``arn_parts`` is ``"SERVICE|PREFIX"``, where the prefix
    precedes the name in the ARN. For example, ``"dynamodb|table/"``.
    """

    def identify(_: dict[str, Any], request: dict[str, Any]) -> ResourceIdentity:
        name = request[key]
        if not arn_parts:
            return name, {}
        service, prefix = arn_parts.split("|")
        return name, {"Arn": f"arn:aws:{service}:{REGION}:{ACCOUNT}:{prefix}{name}"}

    return identify


CREATED_BY_API: dict[str, CreationRecipe] = {
    "AWS::ApplicationAutoScaling::ScalableTarget": CreationRecipe(
        "application-autoscaling", "RegisterScalableTarget", prepared.identify_scalable_target
    ),
    "AWS::ApplicationAutoScaling::ScalingPolicy": CreationRecipe(
        "application-autoscaling",
        "PutScalingPolicy",
        lambda response, _: (response["PolicyARN"], {"Arn": response["PolicyARN"]}),
        prepare=prepared.scaling_policy,
    ),
    "AWS::CertificateManager::Certificate": CreationRecipe(
        "acm",
        "RequestCertificate",
        lambda response, _: (response["CertificateArn"], {}),
        prepare=prepared.validate_domain,
    ),
    "AWS::CloudWatch::Alarm": CreationRecipe(
        "cloudwatch",
        "PutMetricAlarm",
        _identify_by("AlarmName", "cloudwatch|alarm:"),
        name="AlarmName",
    ),
    "AWS::CloudWatch::Dashboard": CreationRecipe(
        "cloudwatch", "PutDashboard", _identify_by("DashboardName"), name="DashboardName"
    ),
    "AWS::CodeBuild::Project": CreationRecipe(
        "codebuild",
        "CreateProject",
        lambda response, _: (response["project"]["name"], {"Arn": response["project"]["arn"]}),
        name="Name",
        prepare=prepared.project_source,
    ),
    "AWS::CodeDeploy::Application": CreationRecipe(
        "codedeploy", "CreateApplication", _identify_by("applicationName"), name="ApplicationName"
    ),
    "AWS::CodeDeploy::DeploymentGroup": CreationRecipe(
        "codedeploy",
        "CreateDeploymentGroup",
        _identify_by("deploymentGroupName"),
        name="DeploymentGroupName",
    ),
    "AWS::DynamoDB::Table": CreationRecipe(
        "dynamodb", "CreateTable", _identify_by("TableName", "dynamodb|table/"), name="TableName"
    ),
    "AWS::EC2::SecurityGroupEgress": CreationRecipe(
        "ec2",
        "AuthorizeSecurityGroupEgress",
        lambda response, _: (response["SecurityGroupRules"][0]["SecurityGroupRuleId"], {}),
        prepare=security_groups.prepare_egress,
    ),
    # moto supports this type, but the associations that it creates appear in no route table.
    "AWS::EC2::SubnetRouteTableAssociation": CreationRecipe(
        "ec2",
        "AssociateRouteTable",
        lambda response, _: (response["AssociationId"], {"Id": response["AssociationId"]}),
    ),
    "AWS::ECR::Repository": CreationRecipe(
        "ecr", "CreateRepository", _identify_repository, name="RepositoryName"
    ),
    "AWS::ECS::Cluster": CreationRecipe(
        "ecs",
        "CreateCluster",
        _identify_cluster,
        name="ClusterName",
        prepare=prepared.rename_properties(ClusterSettings="Settings"),
    ),
    "AWS::ECS::ClusterCapacityProviderAssociations": CreationRecipe(
        "ecs",
        "PutClusterCapacityProviders",
        _identify_by("cluster"),
        prepare=prepared.capacity_providers,
    ),
    "AWS::ECS::Service": CreationRecipe(
        "ecs", "CreateService", _identify_ecs_service, name="ServiceName"
    ),
    "AWS::ECS::TaskDefinition": CreationRecipe(
        "ecs", "RegisterTaskDefinition", _identify_task_definition, name="Family"
    ),
    "AWS::ElasticLoadBalancingV2::Listener": CreationRecipe(
        "elbv2", "CreateListener", _identify_listener
    ),
    "AWS::ElasticLoadBalancingV2::ListenerRule": CreationRecipe(
        "elbv2", "CreateRule", _identify_rule
    ),
    "AWS::ElasticLoadBalancingV2::LoadBalancer": CreationRecipe(
        "elbv2",
        "CreateLoadBalancer",
        _identify_load_balancer,
        name="Name",
        after=prepared.set_load_balancer_attributes,
        separate=frozenset({"LoadBalancerAttributes"}),
    ),
    "AWS::ElasticLoadBalancingV2::TargetGroup": CreationRecipe(
        "elbv2",
        "CreateTargetGroup",
        _identify_target_group,
        name="Name",
        after=prepared.set_target_group_attributes,
        separate=frozenset({"TargetGroupAttributes"}),
    ),
    "AWS::Lambda::EventInvokeConfig": CreationRecipe(
        "lambda",
        "PutFunctionEventInvokeConfig",
        lambda response, _: (response["FunctionArn"], {}),
    ),
    "AWS::Lambda::Function": CreationRecipe(
        "lambda",
        "CreateFunction",
        _identify_function,
        name="FunctionName",
        prepare=prepared.function_code,
        after=prepared.set_reserved_concurrency,
        separate=frozenset({"ReservedConcurrentExecutions"}),
    ),
    "AWS::Lambda::LayerVersion": CreationRecipe(
        "lambda",
        "PublishLayerVersion",
        lambda response, _: (
            response["LayerVersionArn"],
            {"LayerVersionArn": response["LayerVersionArn"]},
        ),
        name="LayerName",
    ),
    "AWS::Route53::RecordSet": CreationRecipe(
        "route53",
        "ChangeResourceRecordSets",
        lambda _, request: (request["ChangeBatch"]["Changes"][0]["ResourceRecordSet"]["Name"], {}),
        prepare=lambda properties, _: prepared.build_record_change("CREATE", properties),
    ),
    "AWS::S3::BucketPolicy": CreationRecipe(
        "s3", "PutBucketPolicy", _identify_by("Bucket"), prepare=prepared.bucket_policy
    ),
    "AWS::Scheduler::Schedule": CreationRecipe(
        "scheduler",
        "CreateSchedule",
        lambda response, request: (request["Name"], {"Arn": response["ScheduleArn"]}),
        name="Name",
    ),
    "AWS::SecretsManager::Secret": CreationRecipe(
        "secretsmanager",
        "CreateSecret",
        lambda response, _: (response["ARN"], {"Id": response["ARN"]}),
        name="Name",
        prepare=prepared.secret_value,
    ),
    "AWS::ServiceDiscovery::PrivateDnsNamespace": CreationRecipe(
        "servicediscovery",
        "CreatePrivateDnsNamespace",
        _identify_namespace,
        after=prepared.add_namespace_details,
    ),
    "AWS::ServiceDiscovery::Service": CreationRecipe(
        "servicediscovery", "CreateService", _identify_cloud_map_service, name="Name"
    ),
    "AWS::SNS::Subscription": CreationRecipe(
        "sns", "Subscribe", lambda response, _: (response["SubscriptionArn"], {})
    ),
    "AWS::SNS::TopicPolicy": CreationRecipe(
        "sns", "SetTopicAttributes", _identify_by("TopicArn"), prepare=prepared.topic_policy
    ),
    "AWS::SQS::QueuePolicy": CreationRecipe(
        "sqs", "SetQueueAttributes", _identify_by("QueueUrl"), prepare=prepared.queue_policy
    ),
    "AWS::SSM::Parameter": CreationRecipe(
        "ssm",
        "PutParameter",
        lambda _, request: (request["Name"], {"Type": request["Type"], "Value": request["Value"]}),
        name="Name",
        prepare=prepared.parameter_tags,
    ),
    "AWS::StepFunctions::StateMachine": CreationRecipe(
        "stepfunctions",
        "CreateStateMachine",
        lambda response, request: (
            response["stateMachineArn"],
            {"Arn": response["stateMachineArn"], "Name": request["name"]},
        ),
        name="StateMachineName",
        prepare=prepared.machine_definition,
    ),
}

# Type → accepted properties. These resources have no effect in the simulation.
RECORDED: dict[str, frozenset[str]] = {
    "AWS::CDK::Metadata": frozenset({"Analytics"}),
    "AWS::EC2::FlowLog": frozenset(
        {
            *("DeliverLogsPermissionArn", "LogDestinationType", "LogGroupName"),
            *("ResourceId", "ResourceType", "Tags", "TrafficType"),
        }
    ),
}

# Type → accepted properties. Network resources are stored, but all traffic uses loopback.
NATIVE: dict[str, frozenset[str]] = {
    name: frozenset(properties.split())
    for name, properties in {
        "AWS::EC2::EIP": "Domain InstanceId Tags",
        "AWS::EC2::InternetGateway": "Tags",
        "AWS::EC2::NatGateway": "AllocationId ConnectivityType SubnetId Tags",
        "AWS::EC2::Route": "DestinationCidrBlock GatewayId NatGatewayId RouteTableId",
        "AWS::EC2::RouteTable": "Tags VpcId",
        "AWS::EC2::SecurityGroup": "GroupDescription GroupName SecurityGroupEgress"
        " SecurityGroupIngress Tags VpcId",
        "AWS::EC2::SecurityGroupIngress": "CidrIp Description FromPort GroupId IpProtocol"
        " SourceSecurityGroupId ToPort",
        "AWS::EC2::Subnet": "AvailabilityZone CidrBlock MapPublicIpOnLaunch Tags VpcId",
        "AWS::EC2::VPC": "CidrBlock EnableDnsHostnames EnableDnsSupport InstanceTenancy Tags",
        "AWS::EC2::VPCEndpoint": "RouteTableIds ServiceName Tags VpcEndpointType VpcId",
        "AWS::EC2::VPCGatewayAttachment": "InternetGatewayId VpcId",
        "AWS::Events::Rule": "Description EventBusName EventPattern Name State Targets",
        "AWS::IAM::ManagedPolicy": "Description Groups ManagedPolicyName Path PolicyDocument"
        " Roles Tags Users",
        "AWS::IAM::Policy": "PolicyDocument PolicyName Roles",
        "AWS::IAM::Role": "AssumeRolePolicyDocument Description ManagedPolicyArns"
        " MaxSessionDuration Path PermissionsBoundary Policies RoleName Tags",
        "AWS::KMS::Alias": "AliasName TargetKeyId",
        "AWS::KMS::Key": "Description Enabled EnableKeyRotation KeyPolicy KeySpec KeyUsage Tags"
        " PendingWindowInDays",
        "AWS::Lambda::Permission": "Action FunctionName Principal SourceAccount SourceArn",
        "AWS::Logs::LogGroup": "KmsKeyId LogGroupName RetentionInDays Tags",
        "AWS::Logs::ResourcePolicy": "PolicyDocument PolicyName",
        "AWS::S3::Bucket": "BucketEncryption BucketName LifecycleConfiguration"
        " PublicAccessBlockConfiguration Tags",
        "AWS::SNS::Topic": "DisplayName KmsMasterKeyId Subscription Tags TopicName",
        "AWS::SQS::Queue": "KmsMasterKeyId MessageRetentionPeriod QueueName RedrivePolicy"
        " SqsManagedSseEnabled Tags VisibilityTimeout",
    }.items()
}
