"""Tests reading where the load balancer's production and test listeners send requests.

``ForwardedGroup`` takes a name, a weight, the healthy targets and those with no health result.
"""

from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.listeners import ListenerReader, ListenerRoute
from quorumshift.adapters.aws.load_balancer import ListenerRule, select_rules
from quorumshift.domain.deployment.serving import ForwardedGroup
from quorumshift.domain.errors import MissingResource
from tests.adapters.aws.api import Api


def make_test_route(listeners: list[dict[str, Any]]) -> ListenerRoute:
    health = {
        "arn:two": [("10.0.0.4", "healthy"), ("10.0.0.5", "initial")],
        "arn:one": [("10.0.0.1", "healthy")],
    }
    api = Api(
        "elbv2",
        describe_listeners={"Listeners": listeners},
        describe_target_health=lambda TargetGroupArn: {
            "TargetHealthDescriptions": [
                {"Target": {"Id": address}, "TargetHealth": {"State": state}}
                for address, state in health[TargetGroupArn]
            ]
        },
    )
    return ListenerRoute(Client(lambda: api), "arn:production", "http://lb.example:9090")


def make_listener(port: int, **weights: int) -> dict[str, Any]:
    """Return a listener that forwards to the named target groups with the given weights."""
    groups = [
        {"TargetGroupArn": f"arn:{name}", "Weight": weight} for name, weight in weights.items()
    ]
    action = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
    return {
        "ListenerArn": f"arn:{port}",
        "Port": port,
        "LoadBalancerArn": "arn:lb",
        "DefaultActions": [action],
    }


def test_production_target_groups_are_read_with_weights_and_healthy_targets() -> None:
    arn = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"
    groups = [
        {"TargetGroupArn": arn.format(name), "Weight": weight}
        for name, weight in (("app-blue", 0), ("app-green", 100))
    ]
    forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
    healths = {"app-blue": ["healthy"], "app-green": ["unhealthy", "draining"]}
    api = Api(
        "elbv2",
        describe_listeners={"Listeners": [make_listener(80) | {"DefaultActions": [forward]}]},
        describe_target_health=lambda TargetGroupArn: {
            "TargetHealthDescriptions": [
                {"Target": {"Id": f"10.0.0.{at}"}, "TargetHealth": {"State": state}}
                for at, state in enumerate(healths[TargetGroupArn.split("/")[1]])
            ]
        },
    )
    adapter = ListenerReader(Client(lambda: api), lambda: "arn:production")
    assert adapter.read_target_groups() == (
        ForwardedGroup("app-blue", 0, ("10.0.0.0",)),
        ForwardedGroup("app-green", 100, ()),
    )
    assert api.asked("describe_listeners") == [{"ListenerArns": ["arn:production"]}]
    api.answers["describe_listeners"] = {"Listeners": []}
    with pytest.raises(MissingResource, match="arn:production was not found"):
        adapter.read_target_groups()


@pytest.mark.parametrize(
    ("is_default", "modifiable"),
    [(False, "arn:listener-rule/app/a/1/2/3"), (True, "arn:listener/app/a/1/2")],
)
def test_a_default_rule_is_modified_through_its_listener(is_default, modifiable):
    arn = "arn:listener-rule/app/a/1/2/3"
    rules = [{"RuleArn": arn, "IsDefault": is_default, "Actions": []}]
    api = Api("elbv2", describe_rules={"Rules": rules})
    rule = ListenerReader(Client(lambda: api), lambda: arn)
    assert rule.read_routings({})[0].arn == modifiable


def test_a_target_group_that_no_listener_uses_is_found_through_the_service():
    target = {"Target": {"Id": "10.0.0.1"}, "TargetHealth": {"State": "unused"}}
    api = Api(
        "elbv2",
        describe_listeners={"Listeners": [make_listener(80)]},
        describe_target_health={"TargetHealthDescriptions": [target]},
    )
    service = {"taskSets": [{"loadBalancers": [{"targetGroupArn": "targetgroup/green/1"}]}]}
    (routing,) = ListenerReader(Client(lambda: api), lambda: "arn").read_routings(service)
    assert list(routing.groups.values()) == [ForwardedGroup("green", 0, (), ("10.0.0.1",))]


def test_healthy_targets_come_from_the_listener_on_the_test_port() -> None:
    adapter = make_test_route([make_listener(8080, one=100), make_listener(9090, one=0, two=1)])
    assert adapter.healthy_targets() == {"10.0.0.4"}
    with pytest.raises(MissingResource, match="no test listener on port 9090"):
        make_test_route([make_listener(8080, one=100)]).healthy_targets()


@pytest.mark.parametrize(
    ("path", "of_rule", "of_default", "selected"),
    [
        pytest.param("/a", {"ours": 1}, {"other": 1}, ["1"], id="shared listener"),
        pytest.param("/a", {"other": 1}, {"ours": 1}, ["default"], id="default action"),
        pytest.param("/a", {"ours": 1}, {"ours": 1}, ["1", "default"], id="both"),
        pytest.param("/*", {"ours": 1}, {"ours": 1}, ["1"], id="unreachable default"),
        pytest.param("/a", {"ours": 1}, {"ours": 0, "other": 1}, ["1"], id="only attached"),
        pytest.param("/a", {"ours": 0}, {"other": 1}, ["1"], id="no weight"),
        pytest.param("/a", {"other": 1}, {"other": 1}, [], id="none"),
    ],
)
def test_the_services_rules_are_found_by_target_group(path, of_rule, of_default, selected):
    """``of_rule`` and ``of_default`` are the target group weights of rule 1, which matches
    ``path``, and of the default rule. The service's target group is ``ours``."""
    rule, default = (make_listener(80, **one)["DefaultActions"] for one in (of_rule, of_default))
    conditions = [{"Field": "path-pattern", "Values": [path]}]
    rules = [
        ListenerRule(default, priority="default", is_default=True),
        ListenerRule(rule, priority="1", conditions=conditions),
    ]
    assert [one.priority for one in select_rules(rules, ["arn:ours"])] == selected
