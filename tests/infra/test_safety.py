"""Tests security and reliability properties of the stacks that no linter checks.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
``snaketron`` is the template for SnakeTron, the example of a production service. ``adopting`` is
the template for ``examples/adopt``, which uses an existing network and load balancer. A template's
``target`` method resolves a reference to a logical ID, and ``granted`` maps a role's allowed
actions to their resources (see ``tests/infra/template.py``).
"""

import json
import re
from collections import defaultdict
from itertools import chain

import pytest

from quorumshift.names import HOOKS, WATCHDOG, Names
from tests.infra.template import Template, as_list, list_alarm_metrics, merge_stacks
from tests.synthesized import SHIPPED, synthesized

NAMES = Names("sample")


def test_cloudwatch_and_sns_publishers_may_use_the_topics_kms_key(template: Template) -> None:
    topic = template.one("AWS::SNS::Topic")
    key = template.of("AWS::KMS::Key")[template.target(topic["KmsMasterKeyId"])]
    assert key["EnableKeyRotation"] is True
    statements = {each.get("Sid", ""): each for each in key["KeyPolicy"]["Statement"]}
    publishers = statements["Publishers"]
    assert publishers["Principal"] == {"Service": "cloudwatch.amazonaws.com"}
    assert "Condition" not in publishers
    through = statements["ThroughTheTopic"]["Condition"]["StringEquals"]
    assert {name: template.text(value) for name, value in through.items()} == {
        "kms:CallerAccount": "123456789012",
        "kms:ViaService": "sns.us-east-1.amazonaws.com",
    }
    for each in (publishers, statements["ThroughTheTopic"]):
        assert as_list(each["Action"]) == ["kms:Decrypt", "kms:GenerateDataKey*"]


def test_the_load_balancer_has_access_logs(template: Template) -> None:
    ((name, resource),) = [
        (name, each)
        for name, each in template.resources.items()
        if each["Type"] == "AWS::ElasticLoadBalancingV2::LoadBalancer"
    ]
    attributes = {
        each["Key"]: each["Value"] for each in resource["Properties"]["LoadBalancerAttributes"]
    }
    assert attributes["access_logs.s3.enabled"] == "true"
    bucket = template.target(attributes["access_logs.s3.bucket"])
    ((policy, properties),) = template.of("AWS::S3::BucketPolicy").items()
    assert policy in resource["DependsOn"], f"{name} would write before it may"
    (allowed,) = [
        each for each in properties["PolicyDocument"]["Statement"] if each["Effect"] == "Allow"
    ]
    assert allowed["Principal"] == {"Service": "logdelivery.elasticloadbalancing.amazonaws.com"}
    assert template.text(allowed["Resource"]) == f"<{bucket}.Arn>/AWSLogs/123456789012/*"


def test_container_logs_and_access_log_bucket_are_retained_if_stack_creation_fails(
    template: Template,
) -> None:
    """The container logs explain the failure, and CloudFormation can't delete a non-empty
    bucket."""
    (container,) = template.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    log = template.target(container["LogConfiguration"]["Options"]["awslogs-group"])
    bucket = template.target(template.one("AWS::S3::BucketPolicy")["Bucket"])
    assert [template.resources[one]["DeletionPolicy"] for one in (log, bucket)] == ["Retain"] * 2
    assert "BucketName" not in template.resources[bucket]["Properties"], "the next try needs one"


def test_vpc_flow_log_records_rejected_traffic(template: Template) -> None:
    log = template.one("AWS::EC2::FlowLog")
    assert (log["TrafficType"], log["LogDestinationType"]) == ("REJECT", "cloud-watch-logs")


def get_dead_letter_queue(template: Template) -> str:
    (queue,) = (name for name in template.of("AWS::SQS::Queue") if name.startswith("DeadLetters"))
    return queue


def test_undelivered_eventbridge_events_go_to_the_dead_letter_queue(template: Template) -> None:
    queue = get_dead_letter_queue(template)
    assert template.of("AWS::SQS::Queue")[queue] == {
        "QueueName": "sample-undelivered",
        "MessageRetentionPeriod": 14 * 86400,
        "SqsManagedSseEnabled": True,
    }
    every = template.of("AWS::Events::Rule")
    # Wake events only shorten an execution's wait, so losing one shouldn't alert anyone.
    rules = {name: rule for name, rule in every.items() if "-wake-" not in rule["Name"]}
    assert len(rules) == 8
    for name, rule in rules.items():
        for target in rule["Targets"]:
            assert template.target(target["DeadLetterConfig"]["Arn"]) == queue, name


def test_failed_watchdog_invocations_go_to_the_dead_letter_queue(template: Template) -> None:
    functions = template.of("AWS::Lambda::Function")
    (own,) = [
        each
        for each in template.of("AWS::Lambda::EventInvokeConfig").values()
        if functions[template.target(each["FunctionName"])]["FunctionName"]
        == NAMES.function(WATCHDOG)
    ]
    destination = own["DestinationConfig"]["OnFailure"]["Destination"]
    assert template.target(destination) == get_dead_letter_queue(template)
    assert "MaximumRetryAttempts" not in own, "Lambda's two further tries are wanted here"
    (role,) = [
        template.target(each["Role"])
        for each in functions.values()
        if each["FunctionName"] == NAMES.function(WATCHDOG)
    ]
    assert template.granted(role)["sqs:SendMessage"] == [
        "arn:aws:sqs:us-east-1:123456789012:sample-undelivered"
    ]


def test_alarms_notify_the_topic_of_failed_executions_dead_letters_and_guard_gaps(
    template: Template,
) -> None:
    """``GuardGaps`` counts the problems that the periodic reconciler finds."""
    seen = set()
    for alarm in template.of("AWS::CloudWatch::Alarm").values():
        (topic,) = alarm["AlarmActions"]
        assert template.target(topic) in template.of("AWS::SNS::Topic")
        if list_alarm_metrics(alarm)[0]["Namespace"] in ("AWS/ApplicationELB", "AWS/ECS"):
            continue
        if alarm["AlarmName"] == "sample-unguarded":  # no data: the periodic reconciler is down
            assert alarm["TreatMissingData"] == "missing"
            assert alarm["InsufficientDataActions"] == [topic]
            assert (alarm["Namespace"], alarm["Dimensions"][0]["Name"]) == (
                "quorumshift",
                "Service",
            )
        else:
            assert alarm["TreatMissingData"] == "notBreaching"
        assert (alarm["Threshold"], alarm["ComparisonOperator"]) == (0, "GreaterThanThreshold")
        (dimension,) = alarm["Dimensions"]
        seen.add((alarm["MetricName"], template.text(dimension["Value"]).rpartition(":")[2]))
    assert seen == {
        ("GuardGaps", "sample"),
        ("ExecutionsFailed", "sample-deploy"),
        ("ExecutionsTimedOut", "sample-deploy"),
        ("ExecutionsFailed", "sample-handover"),
        ("ExecutionsTimedOut", "sample-handover"),
        ("ApproximateNumberOfMessagesVisible", f"<{get_dead_letter_queue(template)}.QueueName>"),
    }


@pytest.mark.parametrize(("which", "kept"), [("template", False), ("snaketron", True)])
def test_production_is_protected_from_deletion(
    which: str, kept: bool, request: pytest.FixtureRequest
) -> None:
    template: Template = request.getfixturevalue(which)
    (balancer,) = template.of("AWS::ElasticLoadBalancingV2::LoadBalancer").values()
    attributes = {each["Key"]: each["Value"] for each in balancer["LoadBalancerAttributes"]}
    assert attributes["deletion_protection.enabled"] == str(kept).lower()
    outlive = {
        name
        for name, resource in template.resources.items()
        if resource.get("DeletionPolicy") == "RetainExceptOnCreate"
        and resource["Type"] in ("AWS::SecretsManager::Secret", "AWS::Logs::LogGroup")
    }
    secrets = set(template.of("AWS::SecretsManager::Secret"))
    evidence = {name for name in template.of("AWS::Logs::LogGroup") if name.startswith("Evidence")}
    assert len(evidence) == 1
    assert outlive == ((secrets | evidence) if kept else set())


def test_auto_scaling_is_created_only_when_configured(
    template: Template, snaketron: Template
) -> None:
    """SnakeTron configures the capacities and the target percentages, but not the cooldowns."""
    assert not template.of("AWS::ApplicationAutoScaling::ScalableTarget")
    target = snaketron.one("AWS::ApplicationAutoScaling::ScalableTarget")
    assert (target["MinCapacity"], target["MaxCapacity"]) == (3, 9)
    assert target["ScalableDimension"] == "ecs:service:DesiredCount"
    aims = {
        (
            each["PredefinedMetricSpecification"]["PredefinedMetricType"],
            each["TargetValue"],
            each["ScaleOutCooldown"],
            each["ScaleInCooldown"],
        )
        for policy in snaketron.of("AWS::ApplicationAutoScaling::ScalingPolicy").values()
        for each in [policy["TargetTrackingScalingPolicyConfiguration"]]
    }
    assert aims == {
        ("ECSServiceAverageCPUUtilization", 70, 60, 300),
        ("ECSServiceAverageMemoryUtilization", 80, 60, 300),
    }


@pytest.mark.parametrize(
    ("which", "service", "environment"),
    [
        ("cloud_assembly", "sample", "staging"),
        ("snaketron_assembly", "snaketron-prod", "prod"),
        ("adopting_assembly", "snaketron-staging", "staging"),
    ],
)
def test_each_stack_has_tags_and_is_protected_in_production(
    which: str, service: str, environment: str, request: pytest.FixtureRequest
) -> None:
    manifest = json.loads((request.getfixturevalue(which) / "manifest.json").read_text())
    made = {
        name: artifact["properties"]
        for name, artifact in manifest["artifacts"].items()
        if artifact["type"] == "aws:cloudformation:stack"
    }
    assert set(made) == {f"{service}-{part}" for part in ("network", "service", "deployment")}
    for name, properties in made.items():
        assert properties["tags"] == {"service": service, "environment": environment}
        assert properties["terminationProtection"] is (environment == "prod"), name


_SOURCES = {
    "codebuild": "arn:aws:codebuild:us-east-1:123456789012:project/snaketron-prod-build",
    "codedeploy": "arn:aws:codedeploy:us-east-1:123456789012:deploymentgroup:snaketron-prod-app/"
    "snaketron-prod-ecs-dg",
    "ecs-tasks": "arn:aws:ecs:us-east-1:123456789012:*",
    "scheduler": "arn:aws:scheduler:us-east-1:123456789012:schedule-group/default",
    "states": "arn:aws:states:us-east-1:123456789012:*",
    "vpc-flow-logs": "arn:aws:ec2:us-east-1:123456789012:*",
}


def test_aws_services_may_assume_roles_only_for_this_account(snaketron: Template) -> None:
    seen = set()
    for name, role in snaketron.of("AWS::IAM::Role").items():
        (statement,) = role["AssumeRolePolicyDocument"]["Statement"]
        if name.startswith("GitHubRole"):  # assumed through OIDC, not by an AWS service
            continue
        service = statement["Principal"]["Service"].removesuffix(".amazonaws.com")
        if service == "lambda":
            continue
        asked = statement["Condition"]
        assert snaketron.text(asked["StringEquals"]["aws:SourceAccount"]) == "123456789012", name
        assert snaketron.text(asked["ArnLike"]["aws:SourceArn"]) == _SOURCES[service], name
        seen.add(service)
    assert seen == set(_SOURCES)


@pytest.mark.parametrize("which", ["template", "adopting"])
def test_every_trust_policy_but_lambdas_names_the_account(
    which: str, request: pytest.FixtureRequest
) -> None:
    template: Template = request.getfixturevalue(which)
    for name, role in template.of("AWS::IAM::Role").items():
        (statement,) = role["AssumeRolePolicyDocument"]["Statement"]
        if statement["Principal"]["Service"] == "lambda.amazonaws.com":
            assert "Condition" not in statement, name
        else:
            assert "aws:SourceAccount" in statement["Condition"]["StringEquals"], name


def test_hooks_and_the_watchdog_have_reserved_concurrency(template: Template) -> None:
    reserved = {
        each["FunctionName"]: each["ReservedConcurrentExecutions"]
        for each in template.of("AWS::Lambda::Function").values()
        if "ReservedConcurrentExecutions" in each
    }
    wanted = {NAMES.function(state) for state in (*HOOKS, WATCHDOG)}
    assert wanted <= reserved.keys()
    assert {reserved[name] for name in wanted} == {2}


SECRET_LIKE = re.compile(r"PASS|PWD|SECRET|TOKEN|CREDENTIAL|JWT|(PRIVATE|API|ACCESS)_?KEY", re.I)
EVERY_SHIPPED = pytest.mark.parametrize("path", SHIPPED, ids=lambda path: path.parent.name)


def collect_all_grants(template: Template) -> dict[str, set[str]]:
    """Map each action that any role allows to its resources."""
    grants = defaultdict(set)
    for role in template.of("AWS::IAM::Role"):
        for action, resources in template.granted(role).items():
            grants[action] |= {*resources}
    return grants


def list_plaintext_variables(template: Template):
    """Yield the name and value of every environment variable that the AWS console shows."""
    for function in template.of("AWS::Lambda::Function").values():
        yield from function.get("Environment", {}).get("Variables", {}).items()
    (task,) = template.of("AWS::ECS::TaskDefinition").values()
    environments = [container.get("Environment", ()) for container in task["ContainerDefinitions"]]
    for project in template.of("AWS::CodeBuild::Project").values():
        environments.append(project["Environment"].get("EnvironmentVariables", ()))
    for variable in chain(*environments):
        if variable.get("Type", "PLAINTEXT") == "PLAINTEXT":
            yield variable["Name"], variable["Value"]


@pytest.mark.extended
@EVERY_SHIPPED
def test_templates_contain_no_plaintext_secrets_iam_users_or_access_keys(path) -> None:
    """A variable whose name suggests a secret may hold only a secret's name or ARN."""
    template = Template(merge_stacks(synthesized(path)))
    assert template.of("AWS::IAM::User") == template.of("AWS::IAM::AccessKey") == {}
    secrets = template.of("AWS::SecretsManager::Secret")
    assert not any("SecretString" in secret for secret in secrets.values())
    arns = collect_all_grants(template)["secretsmanager:GetSecretValue"]
    names = arns | {re.sub(r"-\?+$|-\*$", "", arn.partition(":secret:")[2]) for arn in arns}
    for name, value in list_plaintext_variables(template):
        assert not any(mark in str(value) for mark in ("{{resolve:", *map(repr, secrets))), name
        assert not SECRET_LIKE.search(name) or template.text(value) in names, name


@pytest.mark.extended
@EVERY_SHIPPED
def test_no_role_can_list_the_other_services_of_the_account(path) -> None:
    actions = collect_all_grants(Template(merge_stacks(synthesized(path))))
    lists = re.compile(
        r":List(Clusters|Services|TaskDefinitionFamilies|Applications|DeploymentGroups)"
    )
    assert "ecs:DescribeServices" in actions
    assert [*filter(lists.search, actions)] == []
