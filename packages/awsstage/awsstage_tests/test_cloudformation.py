"""Tests that simulated CloudFormation either applies a template as written or reports an error.

``create(resources, outputs)`` creates a stack and returns its outputs.
"""

import io
import json
import zipfile
from typing import Any

import botocore.session
import pytest
from botocore.exceptions import ClientError

from awsstage.cloudformation import engine
from awsstage.cloudformation.kinds import CREATED_BY_API, NATIVE, RECORDED
from awsstage.cloudformation.shapes import to_api_parameters
from awsstage.core.unsupported import NotStaged
from awsstage.core.world import World
from awsstage_tests.stacks import Create, create, get_att, make_unique_name, ref, resource

__all__ = ["create"]


def get_creation_error(create: Create, resources: dict[str, Any]) -> str:
    """Assert that creating a stack with these resources fails, and return the error message."""
    with pytest.raises(ClientError) as caught:
        create(resources)
    assert caught.value.response["ResponseMetadata"]["HTTPStatusCode"] == 400
    return str(caught.value.response["Error"]["Message"])


def test_an_unsupported_resource_type_is_refused_with_its_logical_id(create: Create) -> None:
    message = get_creation_error(
        create, {"Cache": resource("ElastiCache::CacheCluster", Engine="redis")}
    )
    assert "Cache (AWS::ElastiCache::CacheCluster): awsstage does not support" in message


@pytest.mark.parametrize(
    ("policy", "objects", "status"),
    [
        ("Delete", 1, "ROLLBACK_FAILED"),
        ("RetainExceptOnCreate", 1, "ROLLBACK_FAILED"),
        ("Retain", 1, "CREATE_FAILED"),
        ("Delete", 0, "CREATE_FAILED"),
    ],
)
def test_a_failed_stack_cannot_roll_back_over_a_bucket_with_objects(
    world: World, monkeypatch: pytest.MonkeyPatch, policy: str, objects: int, status: str
) -> None:
    name, client = make_unique_name("logs"), world.client("cloudformation")

    def fail(*_: Any) -> None:
        for key in range(objects):
            world.client("s3").put_object(Bucket=name, Key=str(key), Body=b"written meanwhile")
        raise ValueError("it did not stabilize")

    monkeypatch.setattr(engine, "_make", fail)  # creating App fails, once the bucket exists
    resources = {
        "Logs": resource("S3::Bucket", BucketName=name) | {"DeletionPolicy": policy},
        "App": resource("CodeDeploy::Application") | {"DependsOn": "Logs"},
    }
    with pytest.raises(ClientError, match="did not stabilize") as caught:
        client.create_stack(StackName=name, TemplateBody=json.dumps({"Resources": resources}))
    assert client.describe_stacks(StackName=name)["Stacks"][0]["StackStatus"] == status
    assert ("failed to delete [Logs]" in str(caught.value)) is (status == "ROLLBACK_FAILED")


def test_a_property_that_moto_would_ignore_is_refused(create: Create) -> None:
    message = get_creation_error(
        create, {"Group": resource("Logs::LogGroup", LogGroupClass="DELIVERY")}
    )
    assert "Group (AWS::Logs::LogGroup): awsstage would ignore the properties" in message
    assert "LogGroupClass" in message


def test_a_property_unknown_to_the_service_api_is_refused(create: Create) -> None:
    message = get_creation_error(
        create, {"App": resource("CodeDeploy::Application", Colour="green")}
    )
    assert "App (AWS::CodeDeploy::Application): property .Colour" in message


def test_get_att_of_an_unknown_attribute_is_refused(create: Create) -> None:
    message = get_creation_error(
        create,
        {
            "App": resource("CodeDeploy::Application", ComputePlatform="ECS"),
            "Topic": resource("SNS::Topic", DisplayName=get_att("App", "Arn")),
        },
    )
    assert "Topic (AWS::SNS::Topic): Fn::GetAtt Arn of AWS::CodeDeploy::Application" in message


def test_a_failed_api_call_is_reported_with_the_logical_id_of_its_resource(create: Create) -> None:
    rule = resource(
        "ElasticLoadBalancingV2::Listener",
        LoadBalancerArn="arn:aws:elasticloadbalancing:us-east-1:1:loadbalancer/app/x/0",
        Port=1,
        Protocol="HTTP",
        DefaultActions=[{"Type": "fixed-response", "FixedResponseConfig": {"StatusCode": "404"}}],
    )
    message = get_creation_error(create, {"Web": rule})
    assert message.startswith("Web (AWS::ElasticLoadBalancingV2::Listener): An error occurred")


def test_free_form_hook_details_are_passed_to_the_api_unchanged() -> None:
    shape = botocore.session.get_session().get_service_model("ecs").operation_model("CreateService")
    hook = {"HookTargetArn": "f", "HookDetails": {"Any": [1, {"Thing": True}]}}
    properties = {"DeploymentConfiguration": {"LifecycleHooks": [hook]}}
    made = to_api_parameters(properties, shape.input_shape)
    (hook,) = made["deploymentConfiguration"]["lifecycleHooks"]
    assert hook == {"hookTargetArn": "f", "hookDetails": {"Any": [1, {"Thing": True}]}}


def test_a_kms_key_from_a_template_can_be_described_by_its_alias(
    world: World, create: Create
) -> None:
    name, kms = make_unique_name("alias/key"), world.client("kms")
    key = resource("KMS::Key", KeyPolicy={"Statement": []})
    create({"Key": key, "Alias": resource("KMS::Alias", AliasName=name, TargetKeyId=ref("Key"))})
    assert kms.describe_key(KeyId=name)["KeyMetadata"]["Enabled"]


def test_an_alarm_is_created_with_its_properties_and_exposes_its_name_and_arn(
    world: World, create: Create
) -> None:
    name = make_unique_name("alarm")
    alarm = resource(
        "CloudWatch::Alarm",
        AlarmName=name,
        Namespace="AWS/ApplicationELB",
        MetricName="TargetResponseTime",
        Dimensions=[{"Name": "TargetGroup", "Value": "targetgroup/x/1"}],
        Statistic="Average",
        Period="60",
        EvaluationPeriods=2,
        Threshold=1,
        ComparisonOperator="GreaterThanThreshold",
        TreatMissingData="notBreaching",
    )
    outputs = create({"Slow": alarm}, {"Name": ref("Slow"), "Arn": get_att("Slow", "Arn")})
    assert outputs["Name"] == name
    (made,) = world.client("cloudwatch").describe_alarms(AlarmNames=[name])["MetricAlarms"]
    assert outputs["Arn"] == made["AlarmArn"]
    assert (made["Period"], made["EvaluationPeriods"], made["Threshold"]) == (60, 2, 1.0)
    assert made["TreatMissingData"] == "notBreaching"


def test_an_email_subscription_is_created_for_a_topic(world: World, create: Create) -> None:
    address = "someone@example.com"
    outputs = create(
        {
            "Topic": resource("SNS::Topic", TopicName=make_unique_name("topic")),
            "Mail": resource(
                "SNS::Subscription", TopicArn=ref("Topic"), Protocol="email", Endpoint=address
            ),
        },
        {"topic": ref("Topic"), "mail": ref("Mail")},
    )
    response = world.client("sns").list_subscriptions_by_topic(TopicArn=outputs["topic"])
    (mail,) = response["Subscriptions"]
    assert (mail["SubscriptionArn"], mail["Endpoint"]) == (outputs["mail"], address)


def test_a_bucket_policy_that_requires_tls_does_not_block_the_simulators_plain_http(
    world: World, create: Create
) -> None:
    name = make_unique_name("bucket")
    plain = {"Bool": {"aws:SecureTransport": "false"}}
    refuses = {"Effect": "Deny", "Principal": "*", "Action": "s3:*", "Resource": "*"}
    policy = {"Version": "2012-10-17", "Statement": [{**refuses, "Condition": plain}]}
    resources = {
        "Bucket": resource("S3::Bucket", BucketName=name),
        "Policy": resource("S3::BucketPolicy", Bucket=ref("Bucket"), PolicyDocument=policy),
    }
    create(resources)
    s3 = world.client("s3")
    s3.put_object(Bucket=name, Key="one", Body=b"data")
    assert s3.get_object(Bucket=name, Key="one")["Body"].read() == b"data"


def test_generate_secret_string_honours_length_punctuation_and_template(
    world: World, create: Create
) -> None:
    generated = {"PasswordLength": 40, "ExcludePunctuation": True}
    keyed = {"SecretStringTemplate": '{"user": "app"}', "GenerateStringKey": "password"}
    outputs = create(
        {
            "Plain": resource("SecretsManager::Secret", GenerateSecretString=generated),
            "Keyed": resource("SecretsManager::Secret", GenerateSecretString=keyed),
        },
        {"Plain": ref("Plain"), "Keyed": ref("Keyed")},
    )
    client = world.client("secretsmanager")
    plain = client.get_secret_value(SecretId=outputs["Plain"])["SecretString"]
    assert len(plain) == 40
    assert plain.isalnum()
    value = json.loads(client.get_secret_value(SecretId=outputs["Keyed"])["SecretString"])
    assert value["user"] == "app"
    assert len(value["password"]) == 32  # the default length


def test_a_state_machine_with_definition_substitutions_runs(
    world: World, create: Create, role: str
) -> None:
    source = "def handler(event, context): return event"
    name = make_unique_name("echo")
    function = resource(
        "Lambda::Function",
        FunctionName=name,
        Runtime="python3.14",
        Handler="index.handler",
        Role=role,
        Code={"ZipFile": source},
        Timeout=3,
        LoggingConfig={"LogGroup": f"/aws/lambda/{name}"},
    )
    states = {"Echo": {"Type": "Task", "Resource": "${Echo}", "End": True}}
    machine = resource(
        "StepFunctions::StateMachine",
        StateMachineName=make_unique_name("machine"),
        StateMachineType="STANDARD",
        RoleArn=role,
        DefinitionString=json.dumps({"StartAt": "Echo", "States": states}),
        DefinitionSubstitutions={"Echo": get_att("Function", "Arn")},
        TracingConfiguration={"Enabled": True},
    )
    outputs = create({"Machine": machine, "Function": function}, {"Arn": ref("Machine")})
    client = world.client("stepfunctions")
    execution = client.start_execution(stateMachineArn=outputs["Arn"], input='{"a": 1}')
    while True:
        result = client.describe_execution(executionArn=execution["executionArn"])
        if result["status"] != "RUNNING":
            break
    assert json.loads(result["output"]) == {"a": 1}


def test_a_function_logs_to_the_group_in_its_logging_config(
    world: World, create: Create, role: str
) -> None:
    function = resource(
        "Lambda::Function",
        Handler="index.handler",
        Role=role,
        Runtime="python3.14",
        FunctionName="sharing",
        Code={"ZipFile": "def handler(event, context): print('hello')"},
        LoggingConfig={"LogGroup": "/somewhere/else"},
    )
    create({"Function": function})
    world.client("lambda").invoke(FunctionName="sharing")
    events = world.client("logs").filter_log_events(logGroupName="/somewhere/else")["events"]
    (log_event,) = (one for one in events if "hello" in one["message"])
    assert "/sharing[$LATEST]" in log_event["logStreamName"]


def test_a_layer_version_is_created_and_attached_to_its_function(
    world: World, create: Create, role: str
) -> None:
    package = io.BytesIO()
    with zipfile.ZipFile(package, "w") as archive:
        archive.writestr("python/README", "nothing")
    bucket = make_unique_name("assets")
    world.client("s3").create_bucket(Bucket=bucket)
    world.client("s3").put_object(Bucket=bucket, Key="layer.zip", Body=package.getvalue())
    name = make_unique_name("function")
    layer = resource(
        "Lambda::LayerVersion",
        LayerName=make_unique_name("layer"),
        Description="what it needs",
        CompatibleArchitectures=["arm64"],
        CompatibleRuntimes=["python3.14"],
        Content={"S3Bucket": bucket, "S3Key": "layer.zip"},
    )
    function = resource(
        "Lambda::Function",
        FunctionName=name,
        Handler="index.handler",
        Role=role,
        Runtime="python3.14",
        Architectures=["arm64"],
        Code={"ZipFile": "def handler(event, context): return 1"},
        Layers=[ref("Layer")],
    )
    outputs = create({"Layer": layer, "Function": function}, {"Arn": ref("Layer")})
    made = world.client("lambda").get_function_configuration(FunctionName=name)
    assert [each["Arn"] for each in made["Layers"]] == [outputs["Arn"]]
    assert outputs["Arn"].endswith(":1")


def test_a_stack_update_adds_modifies_and_removes_resources(world: World, role: str) -> None:
    client, name = world.client("cloudformation"), make_unique_name("updated")
    group = resource(
        "CodeDeploy::DeploymentGroup",
        ApplicationName=ref("Application"),
        DeploymentGroupName=name,
        ServiceRoleArn=role,
    )
    old = {
        "Application": resource(
            "CodeDeploy::Application", ApplicationName=name, ComputePlatform="ECS"
        ),
        "Group": group,
        "Function": build_function(name, SAYS="one"),
        "Role": build_role_allowing("ecs:ListTasks"),
    }
    new = {
        "Function": build_function(name, SAYS=ref("Topic")),
        "Role": build_role_allowing("ecs:StopTask"),
        "Topic": resource("SNS::Topic", TopicName=name),
    }
    client.create_stack(StackName=name, TemplateBody=json.dumps({"Resources": old}))
    client.update_stack(StackName=name, TemplateBody=json.dumps({"Resources": new}))
    configured = world.client("lambda").get_function_configuration(FunctionName=name)
    assert configured["Environment"]["Variables"]["SAYS"].endswith(f":{name}")
    granted = configured["Role"].rpartition("/")[2]
    policy = world.client("iam").get_role_policy(RoleName=granted, PolicyName="grants")
    assert policy["PolicyDocument"]["Statement"][0]["Action"] == "ecs:StopTask"
    assert name not in world.client("codedeploy").list_applications()["applications"]


def build_function(name: str, **variables: Any) -> dict[str, Any]:
    return resource(
        "Lambda::Function",
        FunctionName=name,
        Role=get_att("Role", "Arn"),
        Runtime="python3.14",
        Handler="index.handler",
        Code={"ZipFile": "def handler(event, context): pass"},
        Environment={"Variables": variables},
    )


def build_role_allowing(action: str) -> dict[str, Any]:
    statement = {"Effect": "Allow", "Action": action, "Resource": "*"}
    document = {"Version": "2012-10-17", "Statement": [statement]}
    policies = [{"PolicyName": "grants", "PolicyDocument": document}]
    return resource("IAM::Role", AssumeRolePolicyDocument={}, Policies=policies)


def test_an_export_that_another_stack_imports_cannot_be_removed(world: World) -> None:
    client, name = world.client("cloudformation"), make_unique_name("exports")
    export = {"Name": {"Value": name, "Export": {"Name": name}}}
    topics = {"Topic": resource("SNS::Topic", TopicName=name)}
    user = {"User": resource("SNS::Topic", DisplayName={"Fn::ImportValue": name})}
    whole = json.dumps({"Resources": topics, "Outputs": export})
    client.create_stack(StackName=name, TemplateBody=whole)
    client.create_stack(StackName=f"{name}-user", TemplateBody=json.dumps({"Resources": user}))
    with pytest.raises(ClientError, match=f"{name} cannot be deleted as it is in use by"):
        client.update_stack(StackName=name, TemplateBody=json.dumps({"Resources": topics}))


def test_a_stack_update_changes_a_queue_policy(world: World) -> None:
    client, sqs, name = (
        world.client("cloudformation"),
        world.client("sqs"),
        make_unique_name("queue"),
    )
    for call, effect in ((client.create_stack, "Allow"), (client.update_stack, "Deny")):
        policy = {"Statement": [{"Effect": effect, "Action": "sqs:SendMessage"}]}
        made = {
            "Queue": resource("SQS::Queue", QueueName=name),
            "Policy": resource("SQS::QueuePolicy", Queues=[ref("Queue")], PolicyDocument=policy),
        }
        call(StackName=name, TemplateBody=json.dumps({"Resources": made}))
        url = sqs.get_queue_url(QueueName=name)["QueueUrl"]
        found = sqs.get_queue_attributes(QueueUrl=url, AttributeNames=["Policy"])
        assert json.loads(found["Attributes"]["Policy"]) == policy


def test_a_property_update_that_the_simulator_does_not_support_is_refused(world: World) -> None:
    client, name = world.client("cloudformation"), make_unique_name("changed")
    for display in ("one", "two"):
        made = {"Topic": resource("SNS::Topic", TopicName=name, DisplayName=display)}
        template = json.dumps({"Resources": made})
        if display == "one":
            client.create_stack(StackName=name, TemplateBody=template)
            continue
        with pytest.raises(ClientError, match="another DisplayName"):
            client.update_stack(StackName=name, TemplateBody=template)


def test_get_azs_returns_the_three_zones_of_the_region(create: Create) -> None:
    zones = {"Fn::GetAZs": {"Ref": "AWS::Region"}}
    outputs = create(
        {"Topic": resource("SNS::Topic")},
        {"Second": {"Fn::Select": [1, zones]}, "All": {"Fn::Join": [",", zones]}},
    )
    assert outputs == {"Second": "us-east-1b", "All": "us-east-1a,us-east-1b,us-east-1c"}


def test_an_eventbridge_rule_with_an_unsupported_target_is_refused(create: Create) -> None:
    target = {"Arn": "arn:aws:kinesis:us-east-1:123456789012:stream/x", "Id": "1"}
    rule = resource("Events::Rule", EventPattern={"source": ["x"]}, Targets=[target])
    assert "Rule (AWS::Events::Rule): events for arn:aws:kinesis" in get_creation_error(
        create, {"Rule": rule}
    )


def test_resource_type_tables_use_real_api_operations_and_do_not_overlap() -> None:
    session = botocore.session.get_session()
    for kind in CREATED_BY_API.values():
        # This raises if the service or operation doesn't exist.
        session.get_service_model(kind.service).operation_model(kind.operation)
    assert not CREATED_BY_API.keys() & NATIVE.keys()
    assert not RECORDED.keys() & (CREATED_BY_API.keys() | NATIVE.keys())


def test_template_properties_are_converted_to_api_parameter_names_and_types() -> None:
    model = botocore.session.get_session().get_service_model("ecs")
    shape = model.operation_model("CreateService").input_shape
    properties = {
        "ServiceName": "sample",
        "DesiredCount": "3",
        "EnableECSManagedTags": "false",
        "LoadBalancers": [{"ContainerPort": "8080", "ContainerName": "app"}],
    }
    assert to_api_parameters(properties, shape) == {
        "serviceName": "sample",
        "desiredCount": 3,
        "enableECSManagedTags": False,
        "loadBalancers": [{"containerPort": 8080, "containerName": "app"}],
    }
    with pytest.raises(NotStaged, match=r"property \.LoadBalancers\[0\]\.Colour"):
        to_api_parameters({"LoadBalancers": [{"Colour": "blue"}]}, shape)


def test_policy_documents_and_map_keys_survive_conversion_to_api_parameters() -> None:
    session = botocore.session.get_session()
    sns = session.get_service_model("sns").operation_model("SetTopicAttributes").input_shape
    policy = to_api_parameters({"AttributeValue": {"Statement": [{"Sid": "A"}]}}, sns)
    assert json.loads(policy["AttributeValue"]) == {"Statement": [{"Sid": "A"}]}
    ecs = session.get_service_model("ecs").operation_model("RegisterTaskDefinition").input_shape
    options = {"awslogs-group": "/ecs/sample"}
    containers = [{"LogConfiguration": {"LogDriver": "awslogs", "Options": options}}]
    made = to_api_parameters({"ContainerDefinitions": containers}, ecs)
    assert made["containerDefinitions"][0]["logConfiguration"]["options"] == options


def test_a_task_definition_keeps_its_storage_runtime_platform_and_command(create, world):
    definition = resource(
        "ECS::TaskDefinition",
        RequiresCompatibilities=["FARGATE"],
        Cpu="256",
        Memory="512",
        EphemeralStorage={"SizeInGiB": 50},
        RuntimePlatform={"CpuArchitecture": "ARM64", "OperatingSystemFamily": "LINUX"},
        ContainerDefinitions=[{"Name": "app", "Image": "node", "Command": ["--level", "warn"]}],
    )
    arn = create({"Definition": definition}, {"Arn": ref("Definition")})["Arn"]
    found = world.client("ecs").describe_task_definition(taskDefinition=arn)["taskDefinition"]
    assert found["ephemeralStorage"] == {"sizeInGiB": 50}
    assert found["runtimePlatform"] == {
        "cpuArchitecture": "ARM64",
        "operatingSystemFamily": "LINUX",
    }
    assert found["containerDefinitions"][0]["command"] == ["--level", "warn"]


def test_a_load_balancer_can_be_internal(create, world):
    resources = {
        "Vpc": resource("EC2::VPC", CidrBlock="10.0.0.0/16"),
        "Private": resource("EC2::Subnet", VpcId=ref("Vpc"), CidrBlock="10.0.0.0/24"),
        "Balancer": resource(
            "ElasticLoadBalancingV2::LoadBalancer",
            Name=make_unique_name("internal"),
            Scheme="internal",
            Subnets=[ref("Private")],
        ),
    }
    arn = create(resources, {"Arn": ref("Balancer")})["Arn"]
    described = world.client("elbv2").describe_load_balancers(LoadBalancerArns=[arn])
    assert described["LoadBalancers"][0]["Scheme"] == "internal"


@pytest.mark.parametrize("version", ["GRPC", "HTTP2"])
def test_a_target_group_that_needs_http_2_is_refused(create, version):
    group = resource(
        "ElasticLoadBalancingV2::TargetGroup", Protocol="HTTP", Port=80, ProtocolVersion=version
    )
    message = get_creation_error(create, {"Group": group})
    assert "Group (AWS::ElasticLoadBalancingV2::TargetGroup)" in message
    assert f"has ProtocolVersion {version}" in message


def test_a_bucket_blocks_public_access_as_its_template_says(create: Create, world: World) -> None:
    name = make_unique_name("bucket").lower()
    blocks = dict.fromkeys(("BlockPublicAcls", "BlockPublicPolicy", "IgnorePublicAcls"), True)
    blocks["RestrictPublicBuckets"] = False
    create(
        {"Bucket": resource("S3::Bucket", BucketName=name, PublicAccessBlockConfiguration=blocks)}
    )
    found = world.client("s3").get_public_access_block(Bucket=name)
    assert found["PublicAccessBlockConfiguration"] == blocks


@pytest.mark.parametrize(
    ("kind", "key", "more"),
    [
        ("CloudWatch::Dashboard", "DashboardName", {"DashboardBody": '{"widgets": []}'}),
        (
            "CloudWatch::Alarm",
            "AlarmName",
            {"Namespace": "a", "MetricName": "b", "Statistic": "Sum", "Period": 60, "Threshold": 1}
            | {"EvaluationPeriods": 1, "ComparisonOperator": "GreaterThanThreshold"},
        ),
        ("Events::Rule", "Name", {"EventPattern": {"source": ["nobody"]}}),
        ("SNS::Topic", "TopicName", {}),
        ("SQS::Queue", "QueueName", {}),
    ],
)
def test_a_name_that_is_taken_fails_the_stack(create, kind, key, more):
    name = make_unique_name("taken")
    # A name that merely starts the same way is no conflict.
    create({"Longer": resource(kind, **{key: f"{name}-2"}, **more)})
    resources = {"Same": resource(kind, **{key: name}, **more)}
    create(resources)
    assert f"{name} already exists" in get_creation_error(create, resources)


@pytest.mark.parametrize("operation", ["create_stack", "update_stack"])
@pytest.mark.parametrize("keys", [["Team"], ["environment", "Environment"]])
def test_role_and_stack_tag_keys_that_differ_only_in_case_fail_the_stack(world, operation, keys):
    def tags(*keys):
        return [{"Key": key, "Value": "any"} for key in keys]

    def template(description):
        role = resource("IAM::Role", AssumeRolePolicyDocument={}, Tags=tags("team"))
        return json.dumps({"Description": description, "Resources": {"Role": role}})

    client, name = world.client("cloudformation"), make_unique_name("tagged")
    if operation == "update_stack":
        client.create_stack(StackName=name, TemplateBody=template("old"), Tags=tags("team"))
    with pytest.raises(ClientError, match=r"Role \(AWS::IAM::Role\): Duplicate tag keys"):
        getattr(client, operation)(StackName=name, TemplateBody=template("new"), Tags=tags(*keys))


def test_a_stack_update_changes_a_build_projects_buildspec_and_environment(world):
    name, client = make_unique_name("project"), world.client("cloudformation")

    def template(buildspec, size):
        project = resource(
            "CodeBuild::Project",
            Name=name,
            ServiceRole="arn:aws:iam::123456789012:role/build",
            Artifacts={"Type": "NO_ARTIFACTS"},
            Source={"Type": "NO_SOURCE", "BuildSpec": buildspec},
            Environment={"Type": "LINUX_CONTAINER", "Image": "builder", "ComputeType": size},
        )
        return json.dumps({"Resources": {"Project": project}})

    client.create_stack(StackName=name, TemplateBody=template("old", "BUILD_GENERAL1_SMALL"))
    client.update_stack(StackName=name, TemplateBody=template("new", "BUILD_GENERAL1_LARGE"))
    (project,) = world.client("codebuild").batch_get_projects(names=[name])["projects"]
    assert project["source"]["buildspec"] == "new"
    assert project["environment"]["computeType"] == "BUILD_GENERAL1_LARGE"


def test_updating_a_missing_build_project_fails(world):
    with pytest.raises(ClientError, match="ResourceNotFoundException"):
        world.client("codebuild").update_project(
            name=make_unique_name("missing"), description="new"
        )
