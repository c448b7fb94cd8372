"""Tests the check that every listener rule forwards only to green before the handover starts."""

import pytest

from quorumshift.domain.deployment.serving import ForwardedGroup, Routing, merge_groups
from quorumshift.domain.deployment.traffic_shift import find_unshifted_traffic


def build_rule(**weights):
    """Build a listener rule from target group weights. In these tests, ``a`` is blue and ``b`` is
    green."""
    return Routing(
        "rule", (), {name: ForwardedGroup(name, weight, ()) for name, weight in weights.items()}
    )


def test_routes_that_forward_only_to_green_pass():
    assert find_unshifted_traffic([build_rule(a=0, b=100), build_rule(b=1)], ["b"]) == ""


@pytest.mark.parametrize(
    ("rules", "green", "reason"),
    [
        ([build_rule(a=1, b=99)], ["b"], "rule forwards to a"),
        ([build_rule(b=1), build_rule(a=1)], ["b"], "rule forwards to a"),
        ([build_rule(a=0, b=0)], ["b"], "doesn't forward to any target group"),
        ([], ["b"], "no rule on the production listener"),
        ([build_rule(b=1)], [], "ECS doesn't list a target group"),
    ],
)
def test_routing_that_is_not_entirely_to_green_prevents_the_handover(rules, green, reason):
    """``green`` lists the target groups that ECS reports for the green tasks."""
    assert reason in find_unshifted_traffic(rules, green)


def test_merged_rules_count_equally_whatever_the_scale_of_their_weights():
    """Each rule is scaled to a total weight of 100. The result lists ``a`` and then ``b``."""
    assert [one.weight for one in merge_groups([build_rule(a=1), build_rule(a=0, b=100)])] == [
        100,
        100,
    ]
