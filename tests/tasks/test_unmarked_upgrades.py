"""Tests that blue/green refuses an unmarked minor upgrade of etcd if the image tags show it."""

import pytest

from quorumshift.domain.errors import InvalidRequest
from tests.sample import DIGEST
from tests.tasks.conftest import BOTH_ENGINES

REPOSITORY = "quay.io/coreos/etcd"


def register(world, tag, **request):
    """Request this tag while 3.5.30 is serving, and return the image that will be deployed."""
    world.configure(images_allow=(REPOSITORY,))
    world.aws.source.revisions[world.service.primary.revision] = f"{REPOSITORY}:v3.5.30@{DIGEST}"
    world.validate_request(image=f"{REPOSITORY}:{tag}@sha256:{'4' * 64}", **request)
    return world.run_state("RegisterTaskDefinition")["image"]


@BOTH_ENGINES
def test_an_unmarked_minor_upgrade_is_refused_before_a_revision_is_registered(world):
    revisions = set(world.aws.source.revisions)
    with pytest.raises(InvalidRequest, match=r"from 3\.5\.30 to 3\.6\.1 .* --irreversible"):
        register(world, "v3.6.1")
    assert set(world.aws.source.revisions) == revisions


@pytest.mark.parametrize(("tag", "irreversible"), [("v3.6.1", True), ("v3.5.37", False)])
def test_a_marked_upgrade_or_a_patch_release_is_accepted(world, tag, irreversible):
    assert tag in register(world, tag, irreversible=irreversible)


@pytest.mark.parametrize("irreversible", [False, True])
def test_an_upgrade_that_skips_a_minor_version_is_refused_even_if_marked(world, irreversible):
    with pytest.raises(InvalidRequest, match=r"skip a minor version.* latest 3\.6 release first"):
        register(world, "v3.7.5", irreversible=irreversible)
