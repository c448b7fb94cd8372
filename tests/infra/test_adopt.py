"""Tests that the stacks use the existing resources listed in ``[adopt]`` instead of creating them.

``adopting`` is the template for ``examples/adopt``, which uses an existing network and load
balancer. ``described`` is its configuration. ``with_everything`` is a cloud assembly that also
adopts the ECS service. A template's ``target`` method resolves a reference to a logical ID, and
``granted`` maps a role's allowed actions to their resources (see ``tests/infra/template.py``).

Expected names and IDs come from ``examples/adopt/quorumshift.toml``. Its ports are 8080 (service),
3001 (health) and 50051 (Raft). It adopts no test listener, so the stack creates one on 9090.
"""

from pathlib import Path

import pytest

from quorumshift.config import Configuration, load
from quorumshift.config.settings import PREFIX, Settings
from tests.config.sample_keys import ALL
from tests.infra.template import Template, as_list, list_alarm_metrics, read_stack_templates
from tests.synthesized import ADOPT


@pytest.fixture(scope="module")
def described() -> Configuration:
    return load(ADOPT)


def test_adopted_resources_are_not_created(adopting: Template) -> None:
    for kind in ("VPC", "Subnet", "NatGateway", "InternetGateway", "RouteTable", "EIP", "FlowLog"):
        assert not adopting.of(f"AWS::EC2::{kind}"), kind
    for kind in ("LoadBalancer", "TargetGroup"):
        assert not adopting.of(f"AWS::ElasticLoadBalancingV2::{kind}"), kind
    for kind in ("ECS::Cluster", "SecretsManager::Secret", "S3::Bucket", "ECR::Repository"):
        assert not adopting.of(f"AWS::{kind}"), kind
    (group,) = adopting.of("AWS::EC2::SecurityGroup").values()
    assert group["GroupDescription"].endswith(": functions of the deployment")
    (listener,) = adopting.of("AWS::ElasticLoadBalancingV2::Listener").values()
    assert (listener["Port"], listener["Protocol"]) == (9090, "HTTPS")


def test_the_service_uses_the_adopted_network(adopting: Template, described: Configuration) -> None:
    service, adopt = adopting.one("AWS::ECS::Service"), described.adopt
    assert service["Cluster"] == described.names.cluster
    assert service["NetworkConfiguration"]["AwsvpcConfiguration"] == {
        "AssignPublicIp": "DISABLED",
        "SecurityGroups": [adopt.tasks_security_group],
        "Subnets": list(adopt.private_subnets),
    }
    (target,) = service["LoadBalancers"]
    assert target["TargetGroupArn"] == adopt.blue_target_group
    (listener,) = adopting.of("AWS::ElasticLoadBalancingV2::Listener")
    (whole,) = [each for each in adopting.resources.values() if each["Type"] == "AWS::ECS::Service"]
    assert listener in whole["DependsOn"], "ECS refuses a target group that no listener knows"


def test_vpc_functions_use_the_adopted_subnets_and_their_own_security_group(
    adopting: Template, described: Configuration
) -> None:
    places = [
        each["VpcConfig"]
        for each in adopting.of("AWS::Lambda::Function").values()
        if "VpcConfig" in each
    ]
    assert places
    (group,) = adopting.of("AWS::EC2::SecurityGroup")
    for place in places:
        assert place["SubnetIds"] == list(described.adopt.private_subnets)
        assert [adopting.target(each) for each in place["SecurityGroupIds"]] == [group]


def test_ingress_rules_are_added_to_adopted_security_groups_only_for_the_functions(
    adopting: Template, described: Configuration
) -> None:
    adopt = described.adopt
    (functions,) = adopting.of("AWS::EC2::SecurityGroup")
    seen = {
        (
            adopting.target(rule["GroupId"]),
            adopting.target(rule["SourceSecurityGroupId"])
            if "SourceSecurityGroupId" in rule
            else rule["CidrIp"],
            rule["FromPort"],
        )
        for rule in adopting.of("AWS::EC2::SecurityGroupIngress").values()
    }
    tasks, balancer = adopt.tasks_security_group, adopt.load_balancer_security_group
    # No rule is added from the load balancer to the tasks, or between tasks. Both groups already
    # exist, so the rule may exist too, and EC2 rejects duplicates.
    assert seen == {
        *((tasks, functions, port) for port in (8080, 3001, 50051)),
        (balancer, functions, 9090),
        *((balancer, f"{address}/32", 9090) for address in adopt.outgoing_addresses),
    }
    assert not adopting.of("AWS::EC2::SecurityGroupEgress")


def test_codedeploy_and_alarms_use_the_adopted_names(
    adopting: Template, described: Configuration
) -> None:
    group = adopting.one("AWS::CodeDeploy::DeploymentGroup")
    (pair,) = group["LoadBalancerInfo"]["TargetGroupPairInfoList"]
    assert [each["Name"] for each in pair["TargetGroups"]] == [
        "snaketron-staging-a",
        "snaketron-staging-b",
    ]
    assert pair["ProdTrafficRoute"]["ListenerArns"] == [described.adopt.production_listener]
    (made,) = adopting.of("AWS::ElasticLoadBalancingV2::Listener")
    assert [adopting.target(each) for each in pair["TestTrafficRoute"]["ListenerArns"]] == [made]
    dimensions = {
        each["Value"]
        for alarm in adopting.of("AWS::CloudWatch::Alarm").values()
        for metric in list_alarm_metrics(alarm)
        if metric["Namespace"] == "AWS/ApplicationELB"
        for each in metric["Dimensions"]
    }
    assert dimensions == {
        "app/snaketron-staging-alb/50dc6c495c0c9188",
        "targetgroup/snaketron-staging-a/73e2d6bc24d8a067",
        "targetgroup/snaketron-staging-b/0467ef3c8400ae65",
    }
    allowed = adopting.granted(adopting.target(group["ServiceRoleArn"]))
    assert allowed["elasticloadbalancing:ModifyListener"] == [
        described.adopt.production_listener,
        f"<{made}>",
    ]


def test_the_container_gets_one_key_of_an_existing_secret(adopting: Template) -> None:
    (container,) = adopting.one("AWS::ECS::TaskDefinition")["ContainerDefinitions"]
    secrets = {each["Name"]: adopting.text(each["ValueFrom"]) for each in container["Secrets"]}
    which = "arn:aws:secretsmanager:us-east-1:123456789012:secret:snaketron-staging/tokens"
    assert secrets["SNAKETRON_JWT_SECRET"] == f"{which}:jwt::"
    readers = {
        name
        for name, statement in adopting.statements()
        if f"{which}-??????" in map(adopting.text, as_list(statement["Resource"]))
    }
    (reader,) = readers
    assert "ExecutionRole" in reader


def test_checks_use_the_adopted_load_balancer(adopting: Template) -> None:
    function = next(iter(adopting.of("AWS::Lambda::Function").values()))
    variables = function["Environment"]["Variables"].items()
    settings = Settings.read(
        {name: adopting.text(value) for name, value in variables if name.startswith(PREFIX)}
    )
    assert settings.test_url == (
        "https://snaketron-staging-alb-1234567890.us-east-1.elb.amazonaws.com:9090"
    )
    assert settings.host == "staging.snaketron.example.com"
    assert settings.listener.endswith("/f2f7dc8efc522ab2")  # adopt.production_listener


def test_fully_adopted_service_gets_only_the_deployment_stack(with_everything: Path) -> None:
    (name,) = read_stack_templates(with_everything)
    assert name == "sample-deployment"
    template = Template(read_stack_templates(with_everything)[name])
    assert not [
        each["Type"]
        for each in template.resources.values()
        if each["Type"].startswith(("AWS::EC2::", "AWS::ECS::", "AWS::ElasticLoadBalancingV2::"))
    ]
    group = template.one("AWS::CodeDeploy::DeploymentGroup")
    assert group["ECSServices"] == [{"ClusterName": "sample-cluster", "ServiceName": "sample"}]
    passed = template.granted(template.target(group["ServiceRoleArn"]))["iam:PassRole"]
    assert passed == [ALL["task_role"], ALL["execution_role"]]


@pytest.mark.parametrize("which", ["cloud_assembly", "snaketron_assembly"])
def test_number_of_stack_exports_does_not_depend_on_optional_settings(
    which: str, request: pytest.FixtureRequest
) -> None:
    """An imported export can't be changed or removed, so nothing optional may be exported.

    One export deliberately keeps the service in its stack (see ``test_moving_to_ecs.py``).
    """
    exports = {
        name.rpartition("-")[2]: sorted(
            output["Export"]["Name"].partition(":")[2]
            for output in document.get("Outputs", {}).values()
            if "Export" in output
        )
        for name, document in read_stack_templates(request.getfixturevalue(which)).items()
    }
    assert {name: len(found) for name, found in exports.items()} == {
        "network": 10,
        "service": 9,
        "deployment": 0,
    }


def test_the_rules_of_an_adopted_listener_are_checked_from_outside_the_vpc(adopting, described):
    functions = {
        one.get("FunctionName"): one for one in adopting.of("AWS::Lambda::Function").values()
    }
    granted = {
        name: set(adopting.granted(one["Role"]["Fn::GetAtt"][0])) for name, one in functions.items()
    }
    for name in map(described.names.function, ("AfterAllowTraffic", "Plan")):
        assert "VpcConfig" not in functions[name]
        assert {"ecs:DescribeServices", "elasticloadbalancing:DescribeTargetHealth"} <= granted[
            name
        ]
    for actions in granted.values():
        if "elasticloadbalancing:DescribeTargetHealth" in actions:
            assert "elasticloadbalancing:DescribeRules" in actions
