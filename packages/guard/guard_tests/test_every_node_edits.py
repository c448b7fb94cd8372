"""Tests how ``--every-node`` copies an edit of node-1's task definition to the other nodes."""

from datetime import UTC, datetime

import pytest

from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.errors import DeploymentRefused
from quorumshift.domain.request.provenance import PIN_LABEL
from quorumshift_guard.model.services import ServiceState
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.other_nodes import OtherNodes
from tests.sample import DIGEST

NODES = ("node-1", "node-2", "node-3")
SIDECAR = {"name": "ready", "image": "busybox:1", "essential": False}


def build_definition(node, *, memory="512", variables=(), sidecars=(), logs=(), **container):
    variables = {"NAME": node, "PEERS": ",".join(NODES), "LEVEL": "info", **dict(variables)}
    own = {
        "name": f"etcd-{node}",
        "image": "etcd:1",
        "command": ["--name", node],
        "environment": [{"name": key, "value": text} for key, text in variables.items() if text],
        "logConfiguration": {"logDriver": "awslogs", "options": {"group": node, **dict(logs)}},
    }
    return {"family": node, "memory": memory, "containerDefinitions": [own | container, *sidecars]}


def edit_first_node(edit, *current_settings):
    """Return the ``OtherNodes`` for an edit. ``current_settings`` has each node's overrides before
    the edit, starting with node-1."""
    by_node = dict(zip(NODES, current_settings, strict=False))
    definitions = EcsTaskDefinitions(None, "", "", str, aliases=[f"etcd-{node}" for node in NODES])
    definitions.contents = lambda node: build_definition(node, **by_node.get(node, {}))
    primary = {"id": "1", "status": "PRIMARY", "createdAt": datetime.now(UTC)}
    services = [
        ServiceState({"serviceName": node, "deployments": [primary | {"taskDefinition": node}]})
        for node in NODES
    ]
    return OtherNodes(
        lambda _: definitions, GuardState(), services, build_definition("node-1", **edit)
    )


def plan_second_node(nodes):
    return nodes.plan_registrations()["node-2"].contents


EDITS = {
    "memory": {"memory": "2048"},
    "LEVEL": {"variables": {"LEVEL": "debug"}},
    "QUOTA": {"variables": {"QUOTA": "8"}},
    "PEERS": {"variables": {"PEERS": "node-1,node-2,node-3,node-4"}},
    "options.mode": {"logs": {"mode": "non-blocking"}},
    "healthCheck": {"healthCheck": {"command": ["CMD", "true"]}},
    "ready": {"sidecars": [SIDECAR]},
}


@pytest.mark.parametrize("place", EDITS)
def test_a_setting_is_added_changed_and_removed_on_every_node(place):
    edit = EDITS[place] | {"image": "etcd:2"}
    assert plan_second_node(edit_first_node(edit)) == build_definition("node-2", **edit)
    assert plan_second_node(edit_first_node({}, edit, edit, edit)) == build_definition("node-2")
    assert edit_first_node(edit).list_warnings(every_node=True) == []


@pytest.mark.parametrize("place", EDITS)
def test_edit_of_only_the_first_node_warns_about_the_nodes_that_lack_it(place):
    (warning,) = edit_first_node(EDITS[place], {}, EDITS[place]).list_warnings(every_node=False)
    assert "not to node-3: " in warning
    assert place in warning


def test_image_changes_and_ecs_defaults_do_not_count_as_edits():
    filled = {"cpu": 0, "essential": True, "mountPoints": []}
    nodes = edit_first_node({"image": "etcd:2"}, filled, filled | {"image": "etcd:0"})
    assert nodes.list_warnings(every_node=False) == []
    assert plan_second_node(nodes) == build_definition("node-2", **filled, image="etcd:2")


def test_digest_pinned_by_a_rollback_is_not_a_node_specific_setting():
    pinned = SIDECAR | {
        "image": f"busybox@{DIGEST}",
        "dockerLabels": {PIN_LABEL: f"busybox:1@{DIGEST}"},
    }
    plain, edit = {"sidecars": [SIDECAR]}, {"sidecars": [SIDECAR | {"image": "busybox:2"}]}
    assert plan_second_node(
        edit_first_node(edit, plain, {"sidecars": [pinned]}, plain)
    ) == build_definition("node-2", **edit)


@pytest.mark.parametrize(
    ("edit", "today", "place"),
    [
        ({"variables": {"NAME": "hunter2"}}, (), "environment.NAME is"),
        ({"variables": {"NAME": ""}}, (), "environment.NAME is"),
        ({"variables": {"URL": "http://hunter2@node-1:80"}}, (), "environment.URL is"),
        ({"command": ["--name", "node-1", "--hunter2"]}, (), "command is"),
        ({"memory": "2048"}, ({}, {"memory": "4096"}), "memory is"),
        ({"sidecars": [SIDECAR | {"cpu": 8}]}, ({"sidecars": [SIDECAR]},), "ready is"),
    ],
)
def test_edit_of_a_node_specific_setting_is_refused_without_printing_its_value(edit, today, place):
    """``hunter2`` stands for a secret. The warning mustn't suggest ``--every-node``, which would be
    refused."""
    nodes = edit_first_node(edit, *today)
    with pytest.raises(DeploymentRefused, match=place) as refusal:
        nodes.plan_registrations()
    (warning,) = nodes.list_warnings(every_node=False)
    assert "--every-node" not in warning
    assert "hunter2" not in f"{refusal.value}{warning}"


def test_existing_difference_of_the_first_node_is_not_copied_and_causes_a_warning():
    nodes = edit_first_node(EDITS["memory"], EDITS["memory"])
    assert plan_second_node(nodes) == build_definition("node-2")
    assert "still differ from node-1 in memory, because" in nodes.list_warnings(every_node=True)[0]
