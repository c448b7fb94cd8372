"""Tests when two versions are the same, and which upgrades are irreversible.

``good0`` and ``good1`` are two ECS deployments of one version; ``situations`` lists the other
names. A tag's digest is unknown until a task has ``pulled`` it.

``copy`` is an identical revision of ``good``, ``pin`` pins its digest, ``tuned`` changes its
settings, and ``moved`` is another image under its tag.
"""

from dataclasses import replace

import pytest

from guard_tests.situations import per_service, version
from quorumshift.domain.upgrades import MINOR, PATCH, IrreversibleUpgrades
from quorumshift_guard.model.versions import (
    Image,
    Version,
    versions_differ,
)

GOOD = version("good0")
SIDECAR = Image("logs", "agent:1", "sha256:agent")


def with_images(*images):
    return replace(GOOD, images=images, deployment="other")


@pytest.mark.parametrize(
    ("other", "same", "differs"),
    [
        (version("good1"), True, False),
        (version("copy1"), True, False),
        (version("pin1"), True, False),
        (version("good0", pulled=False), True, False),
        (version("good1", pulled=False), False, False),
        (version("moved1"), False, True),
        (version("new1", pulled=False), False, True),
        (version("tuned1"), False, True),
        (with_images(Image("app", "mirror/etcd:v3.1", "sha256:good")), True, False),
        (Version(GOOD.revision), False, False),
        (Version("arn/app:4"), False, True),
    ],
)
def test_two_versions_may_be_neither_the_same_nor_different(other, same, differs):
    assert (GOOD.is_same(other), GOOD.differs(other)) == (same, differs)
    assert (other.is_same(GOOD), other.differs(GOOD)) == (same, differs)


def test_digest_and_keeps_data_default_to_empty():
    assert (Image("app", "etcd").digest, Version("arn/app:1").keeps_data) == ("", False)


def test_versions_are_not_the_same_just_because_both_lack_a_deployment_id():
    assert not Version("arn/app:1").is_same(Version("arn/app:1"))


def test_sidecar_image_is_part_of_the_version():
    both = with_images(*GOOD.images, SIDECAR)
    assert both.differs(with_images(*GOOD.images, replace(SIDECAR, digest="sha256:other")))
    assert both.is_complete
    assert not with_images(*GOOD.images, replace(SIDECAR, digest="")).is_complete
    assert not both.is_pinned
    assert with_images(*GOOD.images, replace(SIDECAR, pinned=True)).is_pinned
    assert not both.differs(GOOD)  # an older release has stored only one digest


def test_digest_of_tag_is_empty_unless_the_image_uses_a_tag():
    assert with_images(*GOOD.images, SIDECAR).digest_of_tag == "sha256:good"
    named = with_images(Image("app", "etcd@sha256:good", "sha256:good"))
    assert [one.digest_of_tag for one in (version("pin1"), named, with_images())] == [""] * 3


def test_images_fingerprint_ignores_image_order_and_settings():
    turned = with_images(SIDECAR, *version("tuned1").images)
    assert with_images(*GOOD.images, SIDECAR).images_fingerprint == turned.images_fingerprint
    named = [version("good0", pulled=False), version("new1", pulled=False), version("moved1")]
    assert len({one.images_fingerprint for one in (GOOD, *named)}) == 4


def test_clusters_differ_by_any_service_that_both_have():
    assert versions_differ(per_service(version, "good0 new1"), per_service(version, "good0 good0"))
    assert not versions_differ(per_service(version, "good0 new1"), per_service(version, "good0"))


@pytest.mark.parametrize(
    ("numbers", "old", "new", "covered"),
    [
        (MINOR, "etcd:3.5.9", "etcd:3.6.0", True),
        (MINOR, "quay.io/coreos/etcd:v3.9", "etcd:3.10-alpine", True),
        (MINOR, "etcd:3.5.9", "etcd:3.5.10", False),
        (PATCH, "etcd:3.5", "etcd:3.5.1", True),
        (PATCH, "etcd:3.6.0", "etcd:3.5.9", False),
        (PATCH, "etcd:3.6.0", "etcd:latest", False),
        (PATCH, "etcd:latest", "etcd:3.6.0", False),
        (PATCH, "ours:3.5.0", "ours:3.6.0", False),
    ],
)
def test_irreversible_upgrade_is_detected_from_the_version_in_the_image_tag(
    numbers, old, new, covered
):
    old, new = (with_images(SIDECAR, Image("app", name)) for name in (old, new))
    upgrades = IrreversibleUpgrades(("etcd",), numbers, at_first_start=True)
    assert upgrades.covers_images(old.image_names, new.image_names) is covered
