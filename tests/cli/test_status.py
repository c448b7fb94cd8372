"""``quorumshift status``: who serves, as it is measured."""

from __future__ import annotations

import argparse
from types import SimpleNamespace
from typing import Any

import pytest

from quorumshift.adapters.aws.ecr import fetch_image_tags
from quorumshift.cli.service import Service
from quorumshift_rehearsal.samples import ETCD
from tasks import wiring as functions
from tests.adapters.aws.api import Api, refusal
from tests.engines.rolling.terminal import terminal
from tests.sample import REPOSITORY

pytestmark = pytest.mark.extended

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
        ("blue", "sample:11 is serving all traffic (3 healthy targets)"),
        (
            "green",
            "No traffic is being served: the production listener forwards to green, which has no",
        ),
    ],
)
def test_a_revision_serves_only_if_users_reach_it(world, leads: str, says: str) -> None:
    world.service.lead({leads: 100})
    assert users(world, PAIR).startswith(says)


def test_the_tags_show_beside_a_digest_and_the_rest_also_without_them(tmp_path):
    def denied(**_):
        raise refusal("AccessDeniedException")

    with terminal("static", tmp_path) as at:
        at.run(0, "deploy --image v2 --yes")
        ecr = at.world.aws.operations["ecr"]
        ecr["describe_images"] = lambda **_: {"imageDetails": [{"imageTags": ["v2", "latest"]}]}
        assert f"tag latest, tag v2, {REPOSITORY}@sha256:" in at.run(0, "status")
        assert at.json(0, "status")["serving"]["imageTags"] == ["latest", "v2"]
        ecr["describe_images"] = denied
        assert "Could not look up the image tags: your credentials lack" in at.run(0, "status")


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
def test_ecr_is_asked_only_for_a_bare_digest_of_its_own(image):
    ecr = Api("ecr", describe_images={"imageDetails": [{"imageTags": ["v9"]}]})
    assert fetch_image_tags(ecr, "us-east-1", image) == []


def test_without_a_listener_nothing_is_claimed(world) -> None:
    said = users(world)
    assert said.startswith(
        "Could not determine which revision is serving traffic (MissingResource: deployment group"
    )
