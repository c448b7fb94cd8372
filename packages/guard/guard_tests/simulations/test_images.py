"""Tests how versions are compared, pinned to image digests, and classified as irreversible
upgrades."""

import copy
from dataclasses import replace

import pytest

from guard_tests.crash.declared import DECLARATION
from quorumshift import registry
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift_guard.aws.images import Pinner, parse_version, with_pulled_digests
from tests.adapters.aws.conftest import client
from tests.sample import SETTINGS

__all__ = ["client"]
A, B = (f"sha256:{letter * 64}" for letter in "ab")
DEFINITION = {
    "family": "etcd",
    "containerDefinitions": [
        {"name": "agent", "image": "datadog/agent:7", "memory": 64},
        {"name": "app", "image": "quay.io/coreos/etcd:stable", "memory": 64},
    ],
}


def build_task(app, agent):
    digests = {"app": app, "agent": agent}
    return {
        "containers": [{"name": name, "imageDigest": digest} for name, digest in digests.items()]
    }


def build_running_version(app=A, agent=A, definition=DEFINITION, revision="etcd:1", deployment="1"):
    """Return the version of a task whose containers pulled the digests ``app`` and ``agent``."""
    return with_pulled_digests(
        parse_version(revision, definition, ["app"]),
        build_task(app, agent) | {"startedBy": deployment},
    )


def test_a_sidecars_digest_belongs_to_the_version():
    assert build_running_version().is_same(build_running_version(deployment="2"))
    assert build_running_version().differs(build_running_version(agent=B))


def test_copied_revision_is_the_same_version_unless_a_setting_differs():
    assert build_running_version().is_same(
        build_running_version(
            revision="etcd:2", definition=DEFINITION | {"volumes": []}, deployment="2"
        )
    )
    assert build_running_version().differs(
        build_running_version(revision="etcd:2", definition=DEFINITION | {"cpu": "512"})
    )


def test_version_with_an_unresolved_tag_is_neither_the_same_nor_different():
    unknown = parse_version("etcd:1", DEFINITION, ["app"])
    assert (build_running_version().is_same(unknown), build_running_version().differs(unknown)) == (
        False,
        False,
    )


def test_revision_pinned_to_digests_is_the_same_version_and_can_be_unpinned(client):
    ecs = client("ecs")
    made = ecs.register_task_definition(**copy.deepcopy(DEFINITION))["taskDefinition"]
    arn = made["taskDefinitionArn"]
    pinner = Pinner(client("ecr"), lambda one: EcsTaskDefinitions(ecs, "etcd", "app", lambda: one))

    def described(revision):
        return ecs.describe_task_definition(taskDefinition=revision)["taskDefinition"]

    good = build_running_version(A, B, described(arn), arn)
    ecs.deregister_task_definition(taskDefinition=arn)  # as Terraform does
    pinned = pinner.ensure_revision(good)
    images = [one["image"] for one in described(pinned)["containerDefinitions"]]
    assert images == [f"datadog/agent@{B}", f"quay.io/coreos/etcd@{A}"]
    assert good.is_same(parse_version(pinned, described(pinned), ["app"]))
    assert pinner.ensure_revision(good) == pinned
    undone = described(pinner.ensure_unpinned_revision(pinned))
    assert (undone["status"], undone["containerDefinitions"]) == (
        "ACTIVE",
        made["containerDefinitions"],
    )


@pytest.mark.parametrize(
    ("kind", "old", "new", "one_way"),
    [
        # For etcd, a minor upgrade is irreversible, but a patch or a downgrade isn't.
        ("etcd", "quay.io/coreos/etcd:v3.5.21", "quay.io/coreos/etcd:v3.6.0", True),
        ("etcd", "quay.io/coreos/etcd:v3.5.20", "quay.io/coreos/etcd:v3.5.21", False),
        ("etcd", "quay.io/coreos/etcd:v3.6.0", "quay.io/coreos/etcd:v3.5.21", False),
        ("etcd", "team/app:v3.5.0", "team/app:v3.6.0", False),  # its tags are the team's own
        ("etcd", "etcd:stable", "etcd:v3.6.0", False),  # the old version is unknown
        ("vault", "hashicorp/vault:1.20.1", "hashicorp/vault:1.20.2", True),  # even a patch
        ("nomad", "hashicorp/nomad:1.9.7", "hashicorp/nomad:1.10.0", True),
    ],
)
def test_dialect_detects_irreversible_upgrades_from_image_tags(kind, old, new, one_way):
    assert (
        registry.server_kind(kind).find_irreversible_upgrades(SETTINGS).covers_images([old], [new])
        is one_way
    )


@pytest.mark.parametrize(
    ("server", "old", "new"),
    [
        ("opensearch", "opensearchproject/opensearch:2.19.1", "opensearchproject/opensearch:3.5.0"),
        ("rabbitmq", "rabbitmq:4.1.3-management", "rabbitmq:4.2.5-management"),
    ],
)
def test_a_preset_declares_which_upgrades_are_irreversible(server, old, new):
    settings = replace(SETTINGS, raft_options=replace(DECLARATION, server=server))
    rule = registry.server_kind("declared").find_irreversible_upgrades(settings)
    assert rule.at_first_start  # irreversible as soon as the first new node starts
    assert rule.covers_images([old], [new])
