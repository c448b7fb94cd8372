"""Tests the load balancer, target groups, alarms and CodeDeploy deployment group.

``template`` is the CloudFormation template for ``sample``, an etcd service that CodeDeploy deploys.
``snaketron`` is the template for SnakeTron, the example of a production service. Port 8080 is the
production listener, and 9090 is the test listener. A template's ``target`` method resolves a
reference to a logical ID, and ``granted`` maps a role's allowed actions to their resources (see
``tests/infra/template.py``).

The sample's health path, traffic shift and termination wait come from
``tests/testdata/own_supervisor.toml``. Its other timings and thresholds are the defaults.
"""

from typing import Any

import pytest

from quorumshift.config import load
from tests.infra.service.resources import index_target_groups
from tests.infra.template import Template, list_alarm_metrics
from tests.synthesized import SNAKETRON


def index_listeners_by_port(template: Template) -> dict[int, tuple[str, dict[str, Any]]]:
    """Map each listener's port to its logical ID and properties."""
    resources = template.of("AWS::ElasticLoadBalancingV2::Listener")
    return {properties["Port"]: (name, properties) for name, properties in resources.items()}


def index_target_group_alarms(template: Template) -> dict[str, dict[str, Any]]:
    """Map the logical ID of each target group alarm to its properties."""
    resources = template.of("AWS::CloudWatch::Alarm")
    return {
        name: properties
        for name, properties in resources.items()
        if list_alarm_metrics(properties)[0]["Namespace"] == "AWS/ApplicationELB"
    }


@pytest.mark.parametrize("port", [8080, 9090])
def test_each_listener_forwards_to_both_groups_by_weight(template: Template, port: int) -> None:
    (action,) = index_listeners_by_port(template)[port][1]["DefaultActions"]
    weights = {
        template.target(each["TargetGroupArn"]): each["Weight"]
        for each in action["ForwardConfig"]["TargetGroups"]
    }
    names = index_target_groups(template)
    assert weights == {names["sample-blue"]: 100, names["sample-green"]: 0}
    assert action["ForwardConfig"]["TargetGroupStickinessConfig"] == {
        "Enabled": True,  # AWS requires it, because the groups are sticky themselves
        "DurationSeconds": 1,
    }


def test_both_target_groups_have_the_same_settings(template: Template) -> None:
    blue, green = (
        {key: value for key, value in properties.items() if key != "Name"}
        for properties in template.of("AWS::ElasticLoadBalancingV2::TargetGroup").values()
    )
    assert blue == green
    assert (blue["TargetType"], blue["Port"]) == ("ip", 8080)
    assert (blue["HealthCheckPath"], blue["HealthCheckPort"]) == ("/health", "8080")
    assert (
        blue["HealthCheckIntervalSeconds"],
        blue["HealthCheckTimeoutSeconds"],
        blue["HealthyThresholdCount"],
        blue["UnhealthyThresholdCount"],
    ) == (30, 5, 2, 3)
    attributes = {each["Key"]: each["Value"] for each in blue["TargetGroupAttributes"]}
    assert attributes["deregistration_delay.timeout_seconds"] == "30"
    assert attributes["stickiness.type"] == "lb_cookie"
    assert attributes["stickiness.lb_cookie.duration_seconds"] == "86400"


def test_test_listener_accepts_only_the_nat_gateways_address(template: Template) -> None:
    """The Lambda functions reach the load balancer through the NAT gateway."""
    (balancer,) = template.of("AWS::ElasticLoadBalancingV2::LoadBalancer").values()
    (group,) = (template.target(each) for each in balancer["SecurityGroups"])
    rules = template.of("AWS::EC2::SecurityGroup")[group]["SecurityGroupIngress"]
    sources = {rule["FromPort"]: template.text(rule["CidrIp"]) for rule in rules}
    (address,) = template.of("AWS::EC2::EIP")
    assert sources == {8080: "0.0.0.0/0", 9090: f"<{address}>/32"}
    (gateway,) = template.of("AWS::EC2::NatGateway").values()
    assert template.target(gateway["AllocationId"]) == address


def test_in_production_each_zone_has_its_own_nat_gateway(snaketron: Template) -> None:
    addresses = set(snaketron.of("AWS::EC2::EIP"))
    gateways = snaketron.of("AWS::EC2::NatGateway").values()
    assert {snaketron.target(each["AllocationId"]) for each in gateways} == addresses
    assert len(gateways) == 3
    ways = [
        snaketron.target(route["NatGatewayId"])
        for route in snaketron.of("AWS::EC2::Route").values()
        if "NatGatewayId" in route
    ]
    assert len(ways) == len(set(ways)) == 3


@pytest.mark.parametrize("port", [8080, 9090])
def test_a_listener_with_a_certificate_has_the_recommended_tls_policy(
    snaketron: Template, port: int
) -> None:
    _, listener = index_listeners_by_port(snaketron)[port]
    assert listener["Protocol"] == "HTTPS"
    assert listener["Certificates"] == [
        {"CertificateArn": load(SNAKETRON).load_balancer.certificate}
    ]
    assert listener["SslPolicy"] == "ELBSecurityPolicy-TLS13-1-2-Res-PQ-2025-09"


def test_http_is_redirected_to_https(snaketron: Template) -> None:
    _, listener = index_listeners_by_port(snaketron)[80]
    (action,) = listener["DefaultActions"]
    assert (listener["Protocol"], action["Type"]) == ("HTTP", "redirect")
    assert action["RedirectConfig"] == {
        "Protocol": "HTTPS",
        "Port": "8080",
        "StatusCode": "HTTP_301",
    }


def test_users_reach_the_redirect_but_not_the_test_listener(snaketron: Template) -> None:
    (balancer,) = snaketron.of("AWS::ElasticLoadBalancingV2::LoadBalancer").values()
    (group,) = (snaketron.target(each) for each in balancer["SecurityGroups"])
    rules = snaketron.of("AWS::EC2::SecurityGroup")[group]["SecurityGroupIngress"]
    anybody = {rule["FromPort"] for rule in rules if rule["CidrIp"] == "0.0.0.0/0"}
    assert anybody == {80, 8080}


def test_test_and_production_urls_use_https_and_checks_use_the_configured_host(
    snaketron: Template,
) -> None:
    function = next(iter(snaketron.of("AWS::Lambda::Function").values()))
    variables = function["Environment"]["Variables"]
    assert snaketron.text(variables["QUORUMSHIFT_TEST_URL"]).startswith("https://")
    assert variables["QUORUMSHIFT_HOST"] == "snaketron.example.com"
    url = snaketron.text(snaketron.outputs["ProductionUrl"]["Value"])
    assert url == "https://snaketron.example.com:8080"


def test_both_listeners_use_http_when_plain_http_is_set(template: Template) -> None:
    """The sample service sets ``load_balancer.plain_http``."""
    assert {
        port: each["Protocol"] for port, (_, each) in index_listeners_by_port(template).items()
    } == {
        8080: "HTTP",
        9090: "HTTP",
    }


def test_raft_ports_are_closed_to_the_load_balancer(template: Template) -> None:
    (balancer,) = template.of("AWS::ElasticLoadBalancingV2::LoadBalancer").values()
    (group,) = (template.target(each) for each in balancer["SecurityGroups"])
    ports = {
        rule["FromPort"]
        for rule in template.of("AWS::EC2::SecurityGroupIngress").values()
        if template.target(rule["SourceSecurityGroupId"]) == group
    }
    assert ports == {8080}  # the service's port, but not etcd's 2379 or 2380


def test_both_target_groups_have_alarms_that_ignore_missing_data(template: Template) -> None:
    seen = set()
    for alarm in index_target_group_alarms(template).values():
        assert alarm["TreatMissingData"] == "notBreaching"
        assert alarm["EvaluationPeriods"] == 2
        assert alarm["ComparisonOperator"] == "GreaterThanThreshold"
        computed = [each["MetricStat"] for each in alarm.get("Metrics", ()) if "MetricStat" in each]
        for stat in computed or [{**alarm, "Metric": alarm, "Stat": alarm["Statistic"]}]:
            metric = stat["Metric"]
            dimensions = {each["Name"]: each["Value"] for each in metric["Dimensions"]}
            assert set(dimensions) == {"LoadBalancer", "TargetGroup"}
            assert stat["Period"] == 60
            group = template.target(dimensions["TargetGroup"])
            seen.add((group, metric["MetricName"], stat["Stat"], alarm["Threshold"]))
    assert seen == {
        (group, *rule)
        for group in index_target_groups(template).values()
        for rule in (
            ("TargetResponseTime", "Average", 1),
            ("HTTPCode_Target_5XX_Count", "Sum", 5),
            ("RequestCount", "Sum", 5),  # part of the 5xx alarm, so it has the same threshold
            ("UnHealthyHostCount", "Maximum", 0),
        )
    }


def test_deployment_group_refers_to_both_listeners_and_both_target_groups(
    template: Template,
) -> None:
    group = template.one("AWS::CodeDeploy::DeploymentGroup")
    (pair,) = group["LoadBalancerInfo"]["TargetGroupPairInfoList"]
    found = index_listeners_by_port(template)
    assert [template.target(each) for each in pair["ProdTrafficRoute"]["ListenerArns"]] == [
        found[8080][0]
    ]
    assert [template.target(each) for each in pair["TestTrafficRoute"]["ListenerArns"]] == [
        found[9090][0]
    ]
    assert {each["Name"] for each in pair["TargetGroups"]} == set(index_target_groups(template))


def test_the_deployment_group_rolls_back_and_watches_every_alarm(template: Template) -> None:
    group = template.one("AWS::CodeDeploy::DeploymentGroup")
    assert group["AutoRollbackConfiguration"]["Enabled"] is True
    assert set(group["AutoRollbackConfiguration"]["Events"]) == {
        "DEPLOYMENT_FAILURE",
        "DEPLOYMENT_STOP_ON_ALARM",
        "DEPLOYMENT_STOP_ON_REQUEST",
    }
    watched = {template.target(each["Name"]) for each in group["AlarmConfiguration"]["Alarms"]}
    assert group["AlarmConfiguration"]["Enabled"] is True
    assert watched == set(index_target_group_alarms(template))


def test_deployment_group_waits_five_minutes_before_terminating_blue(template: Template) -> None:
    group = template.one("AWS::CodeDeploy::DeploymentGroup")
    configuration = group["BlueGreenDeploymentConfiguration"]
    assert configuration["TerminateBlueInstancesOnDeploymentSuccess"] == {
        "Action": "TERMINATE",
        "TerminationWaitTimeInMinutes": 5,
    }
    assert group["DeploymentConfigName"] == "CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
    assert group["DeploymentStyle"] == {
        "DeploymentOption": "WITH_TRAFFIC_CONTROL",
        "DeploymentType": "BLUE_GREEN",
    }


def test_eventbridge_rules_target_only_functions_and_cannot_publish_to_the_topic(
    template: Template,
) -> None:
    rules = template.of("AWS::Events::Rule").values()
    targets = {template.target(target["Arn"]) for each in rules for target in each["Targets"]}
    assert targets < set(template.of("AWS::Lambda::Function"))
    (policy,) = template.of("AWS::SNS::TopicPolicy").values()
    allowed = [
        statement["Principal"]
        for statement in policy["PolicyDocument"]["Statement"]
        if statement["Effect"] == "Allow"
    ]
    assert allowed == [{"Service": "cloudwatch.amazonaws.com"}]
