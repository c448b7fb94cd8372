"""Tests pushing and pulling simulated images: ECR manifests that specify what a task runs."""

import uuid

import pytest

from awsstage.core.world import World
from awsstage.ecr import images

SLOW = {"VERSION": "2", "BEHAVIOUR": "slow"}


def test_a_pushed_image_can_be_pulled_by_tag_and_by_digest(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    reference = images.push(world, repository, "v2", "some.module", SLOW)
    by_digest = images.pull(world, reference)
    assert by_digest == images.Image("some.module", SLOW, reference.partition("@")[2])
    assert images.pull(world, f"{images.registry()}/{repository}:v2") == by_digest
    assert images.pull(world, f"{repository}:v2") == by_digest
    assert images.push(world, repository, "v2", "some.module", SLOW) == reference


def test_pushing_again_moves_the_tag_and_keeps_the_old_image_under_its_digest(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    first = images.push(world, repository, "latest", "one")
    second = images.push(world, repository, "latest", "two")
    assert first != second
    assert images.pull(world, repository).module == "two"
    assert images.pull(world, first).module == "one"


def test_pulling_from_an_unknown_repository_tag_or_registry_reports_the_cause(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    with pytest.raises(images.CannotPull, match="no repository"):
        images.pull(world, f"{repository}:v1")
    images.push(world, repository, "v1", "one")
    with pytest.raises(images.CannotPull, match="push it"):
        images.pull(world, f"{repository}:v9")
    with pytest.raises(images.CannotPull, match="not in"):
        images.pull(world, "docker.io/library/nginx:1")
