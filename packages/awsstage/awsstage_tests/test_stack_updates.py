"""Tests that stack updates change, replace and remove resources, and that rollbacks restore
them.

``stack.deploy(resources, exports)`` creates or updates the stack. ``stack.deploy_and_roll_back``
applies the resources, then fails the update on an additional one.
"""

import json

import pytest
from botocore.exceptions import ClientError

from awsstage.testing.service import PORT, engine, service, until
from awsstage_tests.stacks import (
    Stack,
    build_ssm_parameter,
    get_att,
    policy_document,
    ref,
    resource,
    stack,
)

__all__ = ["engine", "service", "stack"]

VPC = {"Vpc": resource("EC2::VPC", CidrBlock="10.0.0.0/16")}


def build_target_group_template(**properties):
    defaults = {"Protocol": "HTTP", "Port": PORT, "TargetType": "ip", "VpcId": ref("Vpc")}
    return VPC | {"Group": resource("ElasticLoadBalancingV2::TargetGroup", **defaults | properties)}


def test_ecs_replaces_a_task_that_fails_the_updated_health_check(stack, service):
    stack.deploy(build_target_group_template(HealthCheckPath="/health"))
    service.blue = stack.physical_id("Group")
    forward = {"Type": "forward", "TargetGroupArn": service.blue}
    service.elb.modify_listener(ListenerArn=service.production, DefaultActions=[forward])
    service.create()
    service.steady()
    (task,) = service.tasks()

    stack.deploy(build_target_group_template(HealthCheckPath="/missing"))  # returns 404

    stopped = until(lambda: service.tasks(desiredStatus="STOPPED"))[0]
    assert stopped["taskArn"] == task["taskArn"]
    assert "failed ELB health checks" in stopped["stoppedReason"]
    assert until(service.tasks)[0]["taskArn"] != task["taskArn"]


def test_a_target_groups_settings_change_and_return_to_their_defaults(stack, world):
    elb, delay = world.client("elbv2"), "deregistration_delay.timeout_seconds"

    def settings():
        arn = stack.physical_id("Group")
        (group,) = elb.describe_target_groups(TargetGroupArns=[arn])["TargetGroups"]
        attributes = elb.describe_target_group_attributes(TargetGroupArn=arn)["Attributes"]
        seconds = next(one["Value"] for one in attributes if one["Key"] == delay)
        return group["HealthCheckPort"], group["Matcher"]["HttpCode"], seconds

    changed = build_target_group_template(
        HealthCheckPort="9000",
        Matcher={"HttpCode": "204"},
        TargetGroupAttributes=[{"Key": delay, "Value": "7"}],
    )
    stack.deploy(build_target_group_template())
    stack.deploy_and_roll_back(changed)
    assert settings() == ("traffic-port", "200", "300")
    stack.deploy(changed)
    assert settings() == ("9000", "204", "7")


def test_a_custom_named_resource_is_replaced_only_under_a_new_name(stack, world):
    stack.deploy(build_target_group_template(Name=stack.name))
    with pytest.raises(ClientError, match=f"requires replacing. Rename {stack.name} and"):
        stack.deploy(build_target_group_template(Name=stack.name, Port=9000))
    assert stack.status == "UPDATE_ROLLBACK_COMPLETE"

    stack.deploy(build_target_group_template(Name=f"{stack.name}-2", Port=9000))

    groups = world.client("elbv2").describe_target_groups()["TargetGroups"]
    assert [one["Port"] for one in groups if stack.name in one["TargetGroupName"]] == [9000]


def test_references_follow_a_replacement_and_its_rollback(stack, world):
    user = {"User": build_ssm_parameter(ref("Group"))}
    stack.deploy(build_target_group_template() | user)
    first = stack.physical_id("Group")

    stack.deploy_and_roll_back(build_target_group_template(Port=9000) | user)
    groups = world.client("elbv2").describe_target_groups()["TargetGroups"]
    assert [one["Port"] for one in groups if stack.name in one["TargetGroupName"]] == [PORT]
    assert stack.parameter_value("User") == first

    stack.deploy(build_target_group_template(Port=9000) | user)
    assert stack.parameter_value("User") == stack.physical_id("Group") != first


@pytest.mark.parametrize(("policy", "status"), [("Retain", "ACTIVE"), ("Delete", "INACTIVE")])
def test_the_update_replace_policy_applies_to_the_old_revision(stack, world, policy, status):
    def template(image):
        containers = [{"Name": "app", "Image": image, "Memory": 128}]
        revision = resource(
            "ECS::TaskDefinition", Family=stack.name, ContainerDefinitions=containers
        )
        return {"Definition": revision | {"UpdateReplacePolicy": policy}}

    stack.deploy(template("v1"))
    stack.deploy(template("v2"))
    old = world.client("ecs").describe_task_definition(taskDefinition=f"{stack.name}:1")
    assert old["taskDefinition"]["status"] == status
    assert stack.physical_id("Definition").endswith(":2")


def test_a_policy_is_changed_renamed_and_rolled_back(stack, world):
    def template(name, action):
        document = policy_document(action)
        policy = resource(
            "IAM::Policy", PolicyName=name, PolicyDocument=document, Roles=[ref("Role")]
        )
        return {"Role": resource("IAM::Role", AssumeRolePolicyDocument={}), "Policy": policy}

    def granted():
        iam, role = world.client("iam"), stack.physical_id("Role")
        (name,) = iam.list_role_policies(RoleName=role)["PolicyNames"]
        document = iam.get_role_policy(RoleName=role, PolicyName=name)["PolicyDocument"]
        return name, document["Statement"][0]["Action"]

    stack.deploy(template("old", "ecs:ListTasks"))
    stack.deploy_and_roll_back(template("old", "ecs:StopTask"))
    assert granted() == ("old", "ecs:ListTasks")
    stack.deploy(template("new", "ecs:StopTask"))
    assert granted() == ("new", "ecs:StopTask")


@pytest.mark.parametrize("direction", ["Ingress", "Egress"])
@pytest.mark.parametrize("form", ["inline", "standalone", "standalone with a new logical ID"])
def test_a_security_group_rule_moves_to_another_port(stack, world, direction, form):
    kind = f"SecurityGroup{direction}"

    def template(port):
        rule = {"IpProtocol": "tcp", "FromPort": port, "ToPort": port, "Description": "users"}
        group = resource("EC2::SecurityGroup", GroupDescription="tasks", VpcId=ref("Vpc"))
        if form == "inline":
            group["Properties"][kind] = [rule | {"CidrIp": "10.0.0.0/16"}]
            return VPC | {"Group": group}
        peer = "Source" if direction == "Ingress" else "Destination"
        rule |= dict.fromkeys(("GroupId", f"{peer}SecurityGroupId"), get_att("Group", "GroupId"))
        name = "Rule" if form == "standalone" else f"Rule{port}"
        return VPC | {"Group": group, name: resource(f"EC2::{kind}", **rule)}

    def open_ports():
        found = world.client("ec2").describe_security_groups(GroupIds=[stack.physical_id("Group")])
        key = "IpPermissions" if direction == "Ingress" else "IpPermissionsEgress"
        return [rule.get("FromPort") for rule in found["SecurityGroups"][0][key]]

    stack.deploy(template(80))
    assert open_ports() == [80]
    stack.deploy_and_roll_back(template(81))
    assert open_ports() == [80]
    stack.deploy(template(81))
    assert open_ports() == [81]


def build_secret_template(name, policy="Delete", **properties):
    created = resource("SecretsManager::Secret", Name=name, GenerateSecretString={}, **properties)
    return VPC | {"Secret": created | {"DeletionPolicy": policy}}


def test_a_secret_keeps_its_value_when_its_description_changes(stack, world):
    secrets = world.client("secretsmanager")
    stack.deploy(build_secret_template(stack.name, Description="old"))
    value = secrets.get_secret_value(SecretId=stack.name)["SecretString"]
    stack.deploy(build_secret_template(stack.name, Description="new"))
    assert secrets.describe_secret(SecretId=stack.name)["Description"] == "new"
    assert secrets.get_secret_value(SecretId=stack.name)["SecretString"] == value


def test_a_removed_secret_is_deleted_only_if_the_update_succeeds(stack, world):
    secrets = world.client("secretsmanager")
    stack.deploy(build_secret_template(stack.name))
    stack.deploy_and_roll_back(VPC)
    assert secrets.get_secret_value(SecretId=stack.name)["SecretString"]
    stack.deploy(VPC)
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        secrets.get_secret_value(SecretId=stack.name)


@pytest.mark.parametrize("policy", ["Retain", "RetainExceptOnCreate"])
def test_a_retained_secret_stays_and_cannot_be_added_again(stack, world, policy):
    stack.deploy(build_secret_template(stack.name))
    stack.deploy(build_secret_template(stack.name, policy))
    stack.deploy(VPC)
    with pytest.raises(ClientError, match="ResourceExistsException"):
        stack.deploy(build_secret_template(stack.name, policy))
    assert world.client("secretsmanager").get_secret_value(SecretId=stack.name)["SecretString"]


def test_a_rollback_deletes_a_new_secret_that_is_retained_except_on_create(stack, world):
    stack.deploy(VPC)
    stack.deploy_and_roll_back(build_secret_template(stack.name, "RetainExceptOnCreate"))
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        world.client("secretsmanager").describe_secret(SecretId=stack.name)


def test_a_parameter_is_updated_and_removed(stack, world):
    copy = {"Copy": build_ssm_parameter({"Fn::Sub": "${Original.Value}!"})}
    stack.deploy(copy | {"Original": build_ssm_parameter("old")})
    stack.deploy(copy | {"Original": build_ssm_parameter("new")})
    assert stack.parameter_value("Copy") == "new!"
    name = stack.physical_id("Copy")
    stack.deploy({"Original": build_ssm_parameter("new")})
    with pytest.raises(ClientError, match="ParameterNotFound"):
        world.client("ssm").get_parameter(Name=name)


def test_a_keys_policy_is_updated_in_place(stack, world):
    keys = set()
    for action in ("kms:*", "kms:Put*"):
        statement = {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": "*"}
        stack.deploy({"Key": resource("KMS::Key", KeyPolicy={"Statement": [statement]})})
        keys.add(stack.physical_id("Key"))
    (key,) = keys
    found = world.client("kms").get_key_policy(KeyId=key, PolicyName="default")
    assert json.loads(found["Policy"])["Statement"] == [statement]


def test_a_topics_policy_is_updated_in_place(stack, world):
    sns = world.client("sns")
    topic = sns.create_topic(Name=stack.name)["TopicArn"]
    for action in ("sns:Subscribe", "sns:Publish"):
        statement = {"Effect": "Allow", "Principal": "*", "Action": action, "Resource": topic}
        policy = {"Topics": [topic], "PolicyDocument": {"Statement": [statement]}}
        stack.deploy({"Policy": resource("SNS::TopicPolicy", **policy)})
    found = sns.get_topic_attributes(TopicArn=topic)["Attributes"]
    assert json.loads(found["Policy"])["Statement"] == [statement]


def test_an_alarms_threshold_is_updated(stack, world):
    metric = {"Namespace": "app", "MetricName": "Errors", "Statistic": "Sum", "Period": 60}
    rule = {"EvaluationPeriods": 1, "ComparisonOperator": "GreaterThanThreshold"}
    for limit in (1, 5):
        stack.deploy({"Alarm": resource("CloudWatch::Alarm", Threshold=limit, **metric, **rule)})
    found = world.client("cloudwatch").describe_alarms(AlarmNames=[stack.physical_id("Alarm")])
    assert found["MetricAlarms"][0]["Threshold"] == 5


def test_auto_scaling_is_updated_and_removed(stack, world, service):
    service.create(desired=0)
    client, path = world.client("application-autoscaling"), f"service/{service.name}/{service.name}"
    metric = {"PredefinedMetricType": "ECSServiceAverageCPUUtilization"}

    def template(maximum, percent):
        target = resource(
            "ApplicationAutoScaling::ScalableTarget",
            ServiceNamespace="ecs",
            ResourceId=path,
            ScalableDimension="ecs:service:DesiredCount",
            MinCapacity=0,
            MaxCapacity=maximum,
        )
        policy = resource(
            "ApplicationAutoScaling::ScalingPolicy",
            PolicyName="cpu",
            PolicyType="TargetTrackingScaling",
            ScalingTargetId=ref("Target"),
            TargetTrackingScalingPolicyConfiguration={
                "PredefinedMetricSpecification": metric,
                "TargetValue": percent,
            },
        )
        return {"Target": target, "Policy": policy}

    def settings():
        targets = client.describe_scalable_targets(ServiceNamespace="ecs", ResourceIds=[path])
        policies = client.describe_scaling_policies(ServiceNamespace="ecs", ResourceId=path)
        return [target["MaxCapacity"] for target in targets["ScalableTargets"]] + [
            policy["TargetTrackingScalingPolicyConfiguration"]["TargetValue"]
            for policy in policies["ScalingPolicies"]
        ]

    stack.deploy(template(5, 70))
    stack.deploy(template(7, 50))
    assert settings() == [7, 50]
    stack.deploy(VPC)
    assert settings() == []


def test_a_deployment_groups_configuration_is_updated(stack, world, role):
    application = resource("CodeDeploy::Application", ComputePlatform="ECS")
    for config in ("ECSLinear10PercentEvery1Minutes", "ECSAllAtOnce"):
        group = resource(
            "CodeDeploy::DeploymentGroup",
            ApplicationName=ref("Application"),
            ServiceRoleArn=role,
            DeploymentConfigName=f"CodeDeployDefault.{config}",
        )
        stack.deploy({"Application": application, "Group": group})
    found = world.client("codedeploy").get_deployment_group(
        applicationName=stack.physical_id("Application"),
        deploymentGroupName=stack.physical_id("Group"),
    )
    assert found["deploymentGroupInfo"]["deploymentConfigName"] == "CodeDeployDefault.ECSAllAtOnce"


def test_a_schedules_expression_is_updated(stack, world, role, machine):
    target = {"Arn": machine({"End": {"Type": "Succeed"}}), "RoleArn": role}
    for hour in (4, 5):
        schedule = resource(
            "Scheduler::Schedule",
            ScheduleExpression=f"cron(0 {hour} * * ? *)",
            FlexibleTimeWindow={"Mode": "OFF"},
            State="DISABLED",
            Target=target,
        )
        stack.deploy({"Schedule": schedule})
    found = world.client("scheduler").get_schedule(Name=stack.physical_id("Schedule"))
    assert found["ScheduleExpression"] == "cron(0 5 * * ? *)"


@pytest.mark.parametrize("value", ["new", get_att("Port", "Value")], ids=["literal", "attribute"])
def test_an_imported_value_changes_only_after_the_import_is_removed(stack, world, value):
    importer, imports = Stack(world), {"Copy": build_ssm_parameter({"Fn::ImportValue": stack.name})}
    stack.deploy({"Port": build_ssm_parameter("old")})
    stack.deploy({"Port": build_ssm_parameter("old")}, {stack.name: "old"})
    importer.deploy(imports)

    with pytest.raises(ClientError, match=f"cannot be updated as it is in use by {importer.name}"):
        stack.deploy({"Port": build_ssm_parameter("new")}, {stack.name: value})
    assert (stack.status, stack.parameter_value("Port")) == ("UPDATE_ROLLBACK_COMPLETE", "old")

    importer.deploy({"Copy": build_ssm_parameter("unrelated")})
    stack.deploy({"Port": build_ssm_parameter("new")}, {stack.name: value})
    importer.deploy(imports)
    assert importer.parameter_value("Copy") == "new"


def test_two_stacks_cannot_export_the_same_name(stack, world):
    stack.deploy(VPC, {stack.name: "first"})
    with pytest.raises(ClientError, match=f"already exported by stack {stack.name}"):
        Stack(world).deploy(VPC, {stack.name: "second"})
