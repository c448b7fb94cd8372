"""Tests how misrouted traffic is detected, and the AWS CLI command that is suggested to fix it."""

import json
import shlex
from dataclasses import replace

import pytest

from quorumshift.domain.cluster.observation import (
    ClusterObservation,
    Colour,
    MemberListSource,
    Node,
    RaftRole,
)
from quorumshift.domain.deployment.serving import ForwardedGroup, Routing
from quorumshift.domain.reconciler.routing import build_command, find_misrouting

GROUP = "arn:aws:elasticloadbalancing:eu-west-1:1:targetgroup/{}/1"
OLD, NEW = GROUP.format("old"), GROUP.format("new")
TO_OLD = [{"TargetGroupArn": OLD, "Weight": 100}, {"TargetGroupArn": NEW, "Weight": 0}]


def make_routing(used="new", healthy="old new", actions=({"Type": "forward"},)):
    """Build a listener with the target groups ``old`` and ``new``, each with one task of the same
    name.

    ``used`` lists the groups that receive traffic, and ``healthy`` those whose task is healthy.
    """
    groups = {
        GROUP.format(name): ForwardedGroup(
            name, int(name in used), (name,) if name in healthy else ()
        )
        for name in ("old", "new")
    }
    return Routing("arn:listener/app/a/1/2", actions, groups)


def find_fix(routing, voters):
    nodes = tuple(
        Node(
            name,
            colour,
            RaftRole.VOTER if name in voters else RaftRole.NON_MEMBER,
            name,
            ready=True,
        )
        for name, colour in (("old", Colour.BLUE), ("new", Colour.GREEN))
    )
    problem = find_misrouting(
        [routing], ClusterObservation(0, nodes, 1, MemberListSource.CONFIRMED), {}
    )
    return problem and problem.fix


def parse_actions(command):
    words = shlex.split(command)
    return json.loads(words[words.index("--default-actions") + 1])


@pytest.mark.parametrize(
    ("used", "healthy", "voters", "fix"),
    [
        pytest.param("old new", "old new", "old", "to old by", id="split traffic"),
        pytest.param("new", "old new", "old new", "to old by", id="split votes"),
        pytest.param("", "old new", "new", "to new by", id="an outage while only new tasks vote"),
        pytest.param("new", "old", "", "to old by", id="an outage with unknown voters"),
        pytest.param("old", "", "old", "quorumshift doctor", id="no healthy target anywhere"),
    ],
)
def test_misrouted_traffic_gets_a_fix(used, healthy, voters, fix):
    """``to old by`` is part of the advice to move the traffic to the ``old`` target group."""
    assert fix in find_fix(make_routing(used, healthy), voters)


@pytest.mark.parametrize(
    ("used", "healthy", "voters"),
    [
        pytest.param("old", "old new", "old", id="correct"),
        pytest.param("new", "old new", "new", id="the old tasks have no vote"),
        pytest.param("old", "old new", "new", id="the votes have yet to return"),
        pytest.param("new", "new", "old", id="the old targets are unhealthy"),
        pytest.param("new", "old new", "", id="unknown voters"),
        pytest.param("old", "", "", id="a new service"),
    ],
)
def test_traffic_is_left_alone_if_moving_it_might_not_help(used, healthy, voters):
    assert find_fix(make_routing(used, healthy), voters) is None


def test_traffic_returns_to_a_detached_group_that_has_no_health_checks():
    routing = make_routing(healthy="")
    groups = {**routing.groups, OLD: ForwardedGroup("old", 0, (), unchecked=("old",))}
    assert "to old by" in find_fix(replace(routing, groups=groups), "old")


def test_the_command_keeps_authentication_and_stickiness_without_printing_a_secret():
    login = {"Type": "authenticate-oidc", "Order": 1}
    config = {"TargetGroupStickinessConfig": {"Enabled": False}, "TargetGroups": TO_OLD[::-1]}
    actions = (
        {**login, "AuthenticateOidcConfig": {"ClientId": "it's", "ClientSecret": "secret"}},
        {"Type": "forward", "Order": 2, "ForwardConfig": config},
    )
    assert parse_actions(build_command(make_routing(actions=actions), OLD)) == [
        {**login, "AuthenticateOidcConfig": {"ClientId": "it's", "UseExistingClientSecret": True}},
        {"Type": "forward", "Order": 2, "ForwardConfig": {**config, "TargetGroups": TO_OLD}},
    ]


@pytest.mark.parametrize(
    "action", [{"Type": "forward", "TargetGroupArn": NEW}, {"Type": "fixed-response"}]
)
def test_the_command_restores_a_weighted_forward_action(action):
    command = build_command(make_routing(actions=(action,)), OLD)
    # AWS requires group stickiness if one of several target groups is sticky itself.
    stickiness = {"Enabled": True, "DurationSeconds": 1}
    config = {"TargetGroupStickinessConfig": stickiness, "TargetGroups": TO_OLD}
    assert parse_actions(command) == [{"Type": "forward", "ForwardConfig": config}]
    assert command.endswith(" --region eu-west-1")
