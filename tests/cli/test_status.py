"""Tests how ``quorumshift status`` reports the revision and image that are serving traffic.

The ``world`` fixture is a simulated service with three blue tasks of revision ``sample:11``, and no
green ones.

``cli.run(code, line)`` runs a command, asserts its exit code and returns its output.
"""

import argparse
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.adapters.aws.ecr import fetch_image_tags
from quorumshift.cli.service import Service
from quorumshift.report.read.blue_green import describe_serving
from quorumshift_rehearsal.samples import ETCD
from tasks import wiring as functions
from tests.adapters.aws.api import Api, make_client_error
from tests.sample import REPOSITORY

pytestmark = pytest.mark.extended

TARGET_GROUP_PAIR: dict[str, Any] = {"prodTrafficRoute": {"listenerArns": ["arn:production"]}}


def describe_traffic(world, *pairs: dict[str, Any], healthy=None) -> str:
    """Return the status line about traffic, for a deployment group with these target group
    pairs."""
    group = {"loadBalancerInfo": {"targetGroupPairInfoList": list(pairs)}}
    world.answer("codedeploy.get_deployment_group", {"deploymentGroupInfo": group})
    service = Service(argparse.Namespace(config=ETCD.configuration, region=None, profile=None))
    service.__dict__["account"] = SimpleNamespace(client=functions.client)
    return describe_serving(service.live, healthy)[1]


@pytest.mark.parametrize(
    ("leads", "says"),
    [
        ("blue", "sample:11 is serving all traffic (3 healthy targets)"),
        (
            "green",
            "No traffic is being served: the production listener forwards to green, which has no",
        ),
    ],
)
def test_a_revision_is_reported_as_serving_only_if_the_listener_forwards_to_its_tasks(
    world, leads: str, says: str
) -> None:
    """``leads`` is the target group that receives all production traffic."""
    world.service.lead({leads: 100})
    assert describe_traffic(world, TARGET_GROUP_PAIR).startswith(says)


def test_a_revision_without_a_healthy_voter_is_not_reported_as_serving(world):
    text = describe_traffic(world, TARGET_GROUP_PAIR, healthy=set())
    assert text == "sample:11 receives all traffic, but no voter is healthy"


@pytest.mark.parametrize("reference", ["", ":v1", "@sha256:1", ":v1@sha256:1"])
@pytest.mark.parametrize(
    "response",
    [make_client_error("ImageNotFoundException"), {"imageDetails": [{"imageStatus": "ARCHIVED"}]}],
    ids=["deleted", "archived"],
)
def test_a_missing_image_is_detected_however_it_is_referenced(reference, response):
    ecr = Api("ecr", describe_images=response)
    assert fetch_image_tags(ecr, "us-east-1", REPOSITORY + reference) is None


@pytest.mark.parametrize(
    "image",
    [
        "",
        f"{REPOSITORY}:v1",
        f"{REPOSITORY}:v1@sha256:1",
        "quay.io/coreos/etcd@sha256:1",
        "123456789012.dkr.ecr.eu-north-1.amazonaws.com/etcd@sha256:1",
    ],
)
def test_no_tags_are_listed_for_a_tagged_image_or_one_outside_the_regions_ecr(image):
    ecr = Api("ecr", describe_images={"imageDetails": [{"imageTags": ["v9"]}]})
    assert fetch_image_tags(ecr, "us-east-1", image) == []


def test_the_serving_revision_is_unknown_if_the_deployment_group_has_no_listener(world) -> None:
    said = describe_traffic(world)
    assert said.startswith(
        "Could not determine which revision is serving traffic (MissingResource: deployment group"
    )
