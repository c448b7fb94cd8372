"""``quorumshift status``: who serves, as it is measured."""

from __future__ import annotations

import argparse
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.cli.service import Service
from quorumshift_rehearsal.samples import ETCD
from tasks import wiring as functions

PAIR: dict[str, Any] = {"prodTrafficRoute": {"listenerArns": ["arn:production"]}}


def users(world, *pairs: dict[str, Any]) -> str:
    """What it says of the users; ``pairs``: of the deployment group's target groups."""
    group = {"loadBalancerInfo": {"targetGroupPairInfoList": list(pairs)}}
    world.answer("codedeploy.get_deployment_group", {"deploymentGroupInfo": group})
    service = Service(argparse.Namespace(config=ETCD.configuration, region=None, profile=None))
    service.__dict__["account"] = SimpleNamespace(client=functions.client)
    return service.serving()["users"]


@pytest.mark.parametrize(
    ("leads", "says"),
    [
        ("blue", "sample:11 serves all traffic: 3 healthy targets"),
        ("green", "Nobody serves: the production listener forwards to green, which has no"),
    ],
)
def test_a_revision_serves_only_if_users_reach_it(world, leads: str, says: str) -> None:
    world.service.lead({leads: 100})
    assert users(world, PAIR).startswith(says)


def test_without_a_listener_nothing_is_claimed(world) -> None:
    said = users(world)
    assert said.startswith("Which revision serves could not be measured: MissingResource: the dep")
