"""Updates a resource in place, with the API calls that CloudFormation would make.

Only the types and properties in ``_UPDATERS`` and ``_IGNORE_TAGS`` are supported.
"""

import contextlib
import json
from collections.abc import Callable
from dataclasses import dataclass

from botocore import xform_name

from awsstage.cloudformation import prepare, security_groups
from awsstage.cloudformation.shapes import to_api_parameters
from awsstage.cloudformation.template import Json
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import ACCOUNT, REGION, World


@dataclass(frozen=True, slots=True)
class Change:
    """A resource's resolved properties before and after an update."""

    physical_id: str
    before: Json
    after: Json

    @property
    def differing(self) -> set[str]:
        """The names of the properties that were added, changed or removed."""
        names = self.before.keys() | self.after.keys()
        return {name for name in names if self.before.get(name) != self.after.get(name)}

    def new_values(self, defaults: Json) -> Json:
        """Return the new values of the changed properties. Removed ones get their ``defaults``."""
        values = defaults | self.after
        if unknown := self.differing - values.keys():
            raise NotStaged(f"the default for {', '.join(sorted(unknown))}; see {__name__}")
        return {name: values[name] for name in self.differing}


Updater = Callable[[World, Change], Json | None]
"""Returns the resource's attributes for ``Fn::GetAtt``, if the update can change them."""


def find_updater(kind: str, change: Change) -> Updater:
    """Return the function that applies the change. Raises :class:`NotStaged` if there is none."""
    supported, updater = _UPDATERS.get(kind, ("", _ignore))
    if change.differing == {"Tags"} and kind in _IGNORE_TAGS:
        return _ignore
    if unsupported := change.differing - set(supported.split()):
        raise NotStaged(f"another {', '.join(sorted(unsupported))}; see {__name__}")
    return updater


def _call_api(world: World, service: str, operation: str, properties: Json) -> None:
    """Call an API operation with the properties that it accepts, and ignore the others."""
    client = world.client(service)
    shape = client.meta.service_model.operation_model(operation).input_shape
    accepted_keys = {member.lower() for member in shape.members}
    arguments = {key: value for key, value in properties.items() if key.lower() in accepted_keys}
    client._make_api_call(operation, to_api_parameters(arguments, shape))


def _build_updater(service: str, operation: str, identifier: str) -> Updater:
    """Return an updater that sends all properties, with the physical ID as ``identifier``."""
    return lambda world, change: _call_api(
        world, service, operation, {**change.after, identifier: change.physical_id}
    )


def _ignore(world: World, change: Change) -> None:
    """The updater for properties that have no effect in the simulation."""


def _update_function(world: World, change: Change) -> None:
    """Update a Lambda function's code, reserved concurrency and configuration, where changed."""
    client = world.client("lambda")
    name = change.physical_id
    changed = change.new_values(_FUNCTION_DEFAULTS)
    if changed.pop("Code", None):
        code = prepare.function_code(change.after, world.client)["Code"]
        client.update_function_code(FunctionName=name, **code)
    if changed.get(_CONCURRENCY) is not None:
        client.put_function_concurrency(FunctionName=name, **{_CONCURRENCY: changed[_CONCURRENCY]})
    elif _CONCURRENCY in changed:
        client.delete_function_concurrency(FunctionName=name)
    changed.pop(_CONCURRENCY, None)
    if changed:
        _call_api(world, "lambda", "UpdateFunctionConfiguration", {**changed, "FunctionName": name})


def _update_role(world: World, change: Change) -> None:
    """Update a role's trust policy, description and policies. Its tags are validated by
    ``conflicts.check_tags``, and aren't stored."""
    client = world.client("iam")
    name = change.physical_id
    if "AssumeRolePolicyDocument" in change.differing:
        trust = json.dumps(change.after["AssumeRolePolicyDocument"])
        client.update_assume_role_policy(RoleName=name, PolicyDocument=trust)
    if "Description" in change.differing:
        description = change.after.get("Description", "")
        client.update_role_description(RoleName=name, Description=description)
    had, has = (set(role.get("ManagedPolicyArns", ())) for role in (change.before, change.after))
    for arn in has - had:
        client.attach_role_policy(RoleName=name, PolicyArn=arn)
    for arn in had - has:
        client.detach_role_policy(RoleName=name, PolicyArn=arn)
    if "Policies" in change.differing:
        old, new = (
            {
                (name, policy["PolicyName"]): policy["PolicyDocument"]
                for policy in role.get("Policies", ())
            }
            for role in (change.before, change.after)
        )
        _replace_inline_policies(world, old, new)


def _update_policy(world: World, change: Change) -> None:
    old, new = (
        {(role, policy["PolicyName"]): policy["PolicyDocument"] for role in policy["Roles"]}
        for policy in (change.before, change.after)
    )
    _replace_inline_policies(world, old, new)


def _replace_inline_policies(
    world: World, old: dict[tuple[str, str], Json], new: dict[tuple[str, str], Json]
) -> None:
    """Write the ``new`` inline policies, and delete those that are only in ``old``. Both map (role
    name, policy name) to the policy document."""
    client = world.client("iam")
    for (role, name), document in new.items():
        client.put_role_policy(RoleName=role, PolicyName=name, PolicyDocument=json.dumps(document))
    for role, name in old.keys() - new.keys():
        with contextlib.suppress(client.exceptions.NoSuchEntityException):
            client.delete_role_policy(RoleName=role, PolicyName=name)


def _update_service(world: World, change: Change) -> None:
    """Call UpdateService with all updatable properties, as CloudFormation does even if only one
    differs (aws-cloudformation/cloudformation-coverage-roadmap, issue 1529). ECS decides which
    changes start a deployment, and which it rejects."""
    client = world.client("ecs")
    shape = client.meta.service_model.operation_model("UpdateService").input_shape
    create_only = ("LaunchType", "ServiceName")
    properties = {key: value for key, value in change.after.items() if key not in create_only}
    client.update_service(service=change.physical_id, **to_api_parameters(properties, shape))


def _update_scalable_target(world: World, change: Change) -> None:
    _call_api(world, "application-autoscaling", "RegisterScalableTarget", change.after)


def _update_scaling_policy(world: World, change: Change) -> None:
    policy = prepare.scaling_policy(change.after, world.client)
    _call_api(world, "application-autoscaling", "PutScalingPolicy", policy)


def _update_deployment_group(world: World, change: Change) -> None:
    """Edit moto's record directly, because moto has no UpdateDeploymentGroup."""
    from moto.codedeploy.models import codedeploy_backends

    from awsstage.codedeploy.alarms import check_alarm_count

    model = world.client("codedeploy").meta.service_model.operation_model("UpdateDeploymentGroup")
    changed = to_api_parameters(change.new_values({}), model.input_shape)
    check_alarm_count(changed.get("alarmConfiguration"))
    backend = codedeploy_backends[ACCOUNT][REGION]
    group = backend.get_deployment_group(change.after["ApplicationName"], change.physical_id)
    for name, value in changed.items():
        setattr(group, xform_name(name), value)


def _update_listener_rule(world: World, change: Change) -> None:
    client = world.client("elbv2")
    arn = change.physical_id
    _call_api(world, "elbv2", "ModifyRule", {**change.after, "RuleArn": arn})
    priority = int(change.after["Priority"])
    if client.describe_rules(RuleArns=[arn])["Rules"][0]["Priority"] != str(priority):
        client.set_rule_priorities(RulePriorities=[{"RuleArn": arn, "Priority": priority}])


def _update_target_group(world: World, change: Change) -> None:
    group = {"TargetGroupArn": change.physical_id}
    health_check = change.new_values({**_HEALTH_CHECK_DEFAULTS, "TargetGroupAttributes": []})
    _call_api(world, "elbv2", "ModifyTargetGroup", health_check | group)
    if attributes := _changed_attributes(change, "TargetGroupAttributes"):
        _call_api(
            world, "elbv2", "ModifyTargetGroupAttributes", {**group, "Attributes": attributes}
        )


def _update_load_balancer(world: World, change: Change) -> None:
    if attributes := _changed_attributes(change, "LoadBalancerAttributes"):
        arguments = {"LoadBalancerArn": change.physical_id, "Attributes": attributes}
        _call_api(world, "elbv2", "ModifyLoadBalancerAttributes", arguments)


def _changed_attributes(change: Change, key: str) -> list[Json]:
    """Return the changed entries of the attribute list ``key``. Removed ones get their defaults."""
    old, new = (
        {attribute["Key"]: attribute["Value"] for attribute in properties.get(key, ())}
        for properties in (change.before, change.after)
    )
    changed = Change(change.physical_id, old, new).new_values(_ATTRIBUTE_DEFAULTS)
    return [{"Key": name, "Value": value} for name, value in changed.items()]


def _update_security_group(world: World, change: Change) -> None:
    ec2 = world.client("ec2")
    security_groups.update_inline_rules(ec2, change.physical_id, change.before, change.after)


def _update_state_machine(world: World, change: Change) -> None:
    """Replace the definition. Running executions keep theirs (API reference,
    UpdateStateMachine)."""
    definition = prepare.machine_definition(change.after, world.client)["Definition"]
    client = world.client("stepfunctions")
    client.update_state_machine(stateMachineArn=change.physical_id, definition=definition)


def _update_queue_policy(world: World, change: Change) -> None:
    policy = {"Policy": json.dumps(change.after["PolicyDocument"])}
    world.client("sqs").set_queue_attributes(QueueUrl=change.physical_id, Attributes=policy)


def _update_topic_policy(world: World, change: Change) -> None:
    policy = json.dumps(change.after["PolicyDocument"])
    world.client("sns").set_topic_attributes(
        TopicArn=change.physical_id, AttributeName="Policy", AttributeValue=policy
    )


def _update_key_policy(world: World, change: Change) -> None:
    policy = json.dumps(change.after["KeyPolicy"])
    world.client("kms").put_key_policy(
        KeyId=change.physical_id, PolicyName="default", Policy=policy
    )


def _update_build_project(world: World, change: Change) -> None:
    changed = change.new_values({})
    _call_api(world, "codebuild", "UpdateProject", {**changed, "Name": change.physical_id})


def _update_secret(world: World, change: Change) -> None:
    """Update the secret's description, and keep its value."""
    changed = change.new_values({"Description": ""})
    world.client("secretsmanager").update_secret(SecretId=change.physical_id, **changed)


def _update_parameter(world: World, change: Change) -> Json:
    """Overwrite an SSM parameter, and return its new ``Fn::GetAtt`` attributes."""
    properties = {key: value for key, value in change.after.items() if key != "Tags"}
    _call_api(
        world, "ssm", "PutParameter", {**properties, "Name": change.physical_id, "Overwrite": True}
    )
    return {"Type": properties["Type"], "Value": properties["Value"]}


_CONCURRENCY = "ReservedConcurrentExecutions"
_FUNCTION_DEFAULTS: Json = {
    "Description": "",
    "Environment": {"Variables": {}},
    "Layers": [],
    "MemorySize": 128,
    "Timeout": 3,
    "VpcConfig": {"SecurityGroupIds": [], "SubnetIds": []},
    _CONCURRENCY: None,
}
_HEALTH_CHECK_DEFAULTS: Json = {
    "HealthCheckIntervalSeconds": 30,
    "HealthCheckPath": "/",
    "HealthCheckPort": "traffic-port",
    "HealthCheckProtocol": "HTTP",
    "HealthCheckTimeoutSeconds": 5,
    "HealthyThresholdCount": 5,
    "Matcher": {"HttpCode": "200"},
    "UnhealthyThresholdCount": 2,
}
_ATTRIBUTE_DEFAULTS: Json = {
    "deletion_protection.enabled": "false",
    "deregistration_delay.timeout_seconds": "300",
    "idle_timeout.timeout_seconds": "60",
    "stickiness.enabled": "false",
    "stickiness.lb_cookie.duration_seconds": "86400",
    "stickiness.type": "lb_cookie",
}
_ELB = "AWS::ElasticLoadBalancingV2"
FOLLOW_STACK_TAGS = frozenset({f"{_ELB}::Listener", f"{_ELB}::ListenerRule", "AWS::IAM::Role"})
"""Types that are updated when only the stack's tags change. Updating a listener or rule restores
the template's weights (aws/aws-cdk, issue 36649). AWS doesn't say which updates do that, so we
assume that all of them do."""
_IGNORE_TAGS = frozenset(
    {
        f"{_ELB}::LoadBalancer",
        f"{_ELB}::TargetGroup",
        "AWS::EC2::SecurityGroup",
        "AWS::Lambda::Function",
        "AWS::Logs::LogGroup",
        "AWS::S3::Bucket",
    }
)
"""Types that accept an update of only their tags. The new tags aren't stored."""
_UPDATERS: dict[str, tuple[str, Updater]] = {
    "AWS::ApplicationAutoScaling::ScalableTarget": (
        "MaxCapacity MinCapacity",
        _update_scalable_target,
    ),
    "AWS::ApplicationAutoScaling::ScalingPolicy": (
        "TargetTrackingScalingPolicyConfiguration",
        _update_scaling_policy,
    ),
    "AWS::CDK::Metadata": ("Analytics", _ignore),
    "AWS::CloudWatch::Alarm": (
        "AlarmActions AlarmDescription ComparisonOperator DatapointsToAlarm Dimensions"
        " EvaluationPeriods ExtendedStatistic MetricName Metrics Namespace OKActions Period"
        " Statistic Threshold TreatMissingData",
        _build_updater("cloudwatch", "PutMetricAlarm", "AlarmName"),
    ),
    "AWS::CloudWatch::Dashboard": (
        "DashboardBody",
        _build_updater("cloudwatch", "PutDashboard", "DashboardName"),
    ),
    "AWS::CodeBuild::Project": ("Environment Source", _update_build_project),
    "AWS::CodeDeploy::DeploymentGroup": (
        "AlarmConfiguration AutoRollbackConfiguration BlueGreenDeploymentConfiguration"
        " DeploymentConfigName ServiceRoleArn",
        _update_deployment_group,
    ),
    "AWS::EC2::SecurityGroup": ("SecurityGroupEgress SecurityGroupIngress", _update_security_group),
    "AWS::EC2::SecurityGroupEgress": ("Description", _ignore),
    "AWS::EC2::SecurityGroupIngress": ("Description", _ignore),
    "AWS::ECS::Service": (
        "CapacityProviderStrategy DeploymentConfiguration DesiredCount"
        " HealthCheckGracePeriodSeconds TaskDefinition",
        _update_service,
    ),
    f"{_ELB}::Listener": (
        "Certificates DefaultActions Port Protocol SslPolicy Tags",
        _build_updater("elbv2", "ModifyListener", "ListenerArn"),
    ),
    f"{_ELB}::ListenerRule": ("Actions Conditions Priority Tags", _update_listener_rule),
    f"{_ELB}::LoadBalancer": ("LoadBalancerAttributes", _update_load_balancer),
    f"{_ELB}::TargetGroup": (
        " ".join([*_HEALTH_CHECK_DEFAULTS, "TargetGroupAttributes"]),
        _update_target_group,
    ),
    "AWS::Events::Rule": ("Description EventPattern", _build_updater("events", "PutRule", "Name")),
    "AWS::IAM::Policy": ("PolicyDocument PolicyName Roles", _update_policy),
    "AWS::IAM::Role": (
        "AssumeRolePolicyDocument Description ManagedPolicyArns Policies Tags",
        _update_role,
    ),
    "AWS::KMS::Key": ("KeyPolicy", _update_key_policy),
    "AWS::Lambda::Function": (
        " ".join([*_FUNCTION_DEFAULTS, "Code", "Handler", "Role", "Runtime"]),
        _update_function,
    ),
    "AWS::S3::Bucket": ("BucketEncryption LifecycleConfiguration", _ignore),
    "AWS::Scheduler::Schedule": (
        "Description FlexibleTimeWindow ScheduleExpression ScheduleExpressionTimezone State Target",
        _build_updater("scheduler", "UpdateSchedule", "Name"),
    ),
    "AWS::SecretsManager::Secret": ("Description", _update_secret),
    "AWS::SNS::TopicPolicy": ("PolicyDocument", _update_topic_policy),
    "AWS::SQS::QueuePolicy": ("PolicyDocument", _update_queue_policy),
    "AWS::SSM::Parameter": ("AllowedPattern Description Type Value", _update_parameter),
    "AWS::StepFunctions::StateMachine": (
        "DefinitionString DefinitionSubstitutions",
        _update_state_machine,
    ),
}
"""Type → the properties that can be updated in place, and the function that does it."""
