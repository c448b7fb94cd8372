"""Images are manifests in ECR; what they say is what a task runs."""

from __future__ import annotations

import uuid

import pytest

from awsstage.core.world import World
from awsstage.ecr import images

SLOW = {"VERSION": "2", "BEHAVIOUR": "slow"}


def test_what_is_pushed_can_be_pulled_by_tag_and_by_digest(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    reference = images.push(world, repository, "v2", "some.module", SLOW)
    by_digest = images.pull(world, reference)
    assert by_digest == images.Image("some.module", SLOW, reference.partition("@")[2])
    assert images.pull(world, f"{images.registry()}/{repository}:v2") == by_digest
    assert images.pull(world, f"{repository}:v2") == by_digest
    assert images.push(world, repository, "v2", "some.module", SLOW) == reference


def test_a_tag_moves_and_the_digest_tells_images_apart(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    first = images.push(world, repository, "latest", "one")
    second = images.push(world, repository, "latest", "two")
    assert first != second
    assert images.pull(world, repository).module == "two"
    assert images.pull(world, first).module == "one"


def test_what_cannot_be_pulled_is_said(world: World) -> None:
    repository = f"repo-{uuid.uuid4().hex[:6]}"
    with pytest.raises(images.CannotPull, match="no repository"):
        images.pull(world, f"{repository}:v1")
    images.push(world, repository, "v1", "one")
    with pytest.raises(images.CannotPull, match="push it"):
        images.pull(world, f"{repository}:v9")
    with pytest.raises(images.CannotPull, match="not in"):
        images.pull(world, "docker.io/library/nginx:1")
