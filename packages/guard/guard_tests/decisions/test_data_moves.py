"""Tests which task definition changes move a node's data directory, and which tasks are checked.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``explain_move`` takes the directories that the server reports, and returns an empty string if the
data stays in place.
"""

from dataclasses import replace

import pytest

from guard_tests.situations import build_record, per_service, services, version
from quorumshift.domain.cluster.observation import Colour, Task
from quorumshift.domain.cluster.storage import Storage, StorageChange
from quorumshift.domain.ecs.task_definitions import parse_definition
from quorumshift_guard.decisions.replacements import list_revisions, mark_tasks
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import EarlierVersion, GuardState
from quorumshift_guard.service_requirements import read_storage
from tests.sample import SETTINGS


def build_efs_volume(system="fs-1", **more):
    return {"efsVolumeConfiguration": {"fileSystemId": system, **more}}


def build_storage(
    image="apache/kafka:4.3.2", mount="/data", volume=None, dialect="kafka", **variables
):
    volume = {"name": "data"} | (volume or build_efs_volume())
    container = {
        "name": "app",
        "image": image,
        "command": variables.pop("command", []),
        "environment": [{"name": name, "value": value} for name, value in variables.items()],
        "mountPoints": [{"sourceVolume": volume["name"], "containerPath": mount}],
    }
    definition = {"containerDefinitions": [container], "volumes": [volume]}
    return read_storage(
        replace(SETTINGS, dialect=dialect, container="app"), parse_definition(definition)
    )


WITH_LOG_DIRS = {"KAFKA_LOG_DIRS": "/data/log"}
BITNAMI = {"image": "bitnami/kafka:3.9", "KAFKA_CFG_LOG_DIRS": "/data/log"}
DOCKER = {"dockerVolumeConfiguration": {"scope": "shared"}}
SAME_PLACE = {
    "new tag": ({}, {"image": "apache/kafka:4.4.0"}),
    "pinned": ({}, {"image": f"docker.io/apache/kafka@sha256:{'a' * 64}"}),
    "mirror": ({}, {"image": "registry.example.com/hub/apache/kafka:4.4.0"}),
    "new image with its own variable": (BITNAMI, WITH_LOG_DIRS),
    "new image with the old default": ({"image": "bitnami/kafka:3.9"}, WITH_LOG_DIRS),
    "trailing slash": (WITH_LOG_DIRS, {"KAFKA_LOG_DIRS": "/data/log/"}),
    "second directory": (WITH_LOG_DIRS, {"KAFKA_LOG_DIRS": "/data/more, /data/log"}),
    "mount and directory move together": (
        WITH_LOG_DIRS,
        {"mount": "/mnt", "KAFKA_LOG_DIRS": "/mnt/log"},
    ),
    "renamed volume": ({}, {"volume": build_efs_volume() | {"name": "disk"}}),
    "mount options": (
        {},
        {"volume": build_efs_volume(transitEncryption="ENABLED", rootDirectory="/")},
    ),
}
OTHER_PLACE = {
    "directory": (WITH_LOG_DIRS, {"KAFKA_LOG_DIRS": "/data/new"}),
    "unset directory": (WITH_LOG_DIRS, {}),
    "new directory": ({}, {"KAFKA_LOG_DIRS": "/data/new"}),
    "image's default": ({"image": "bitnami/kafka:3.9"}, {}),
    "ignored variable": (BITNAMI, BITNAMI | {"image": "apache/kafka:4.4.0"}),
    "mount": ({}, {"mount": "/data/log"}),
    "file system": ({}, {"volume": build_efs_volume("fs-2")}),
    "root directory": ({}, {"volume": build_efs_volume(rootDirectory="/new")}),
    "access point": (
        {},
        {"volume": build_efs_volume(authorizationConfig={"accessPointId": "fsap-1"})},
    ),
    "ephemeral volume": (WITH_LOG_DIRS, WITH_LOG_DIRS | {"volume": {"host": {}}}),
    "host path": tuple({"volume": {"host": {"sourcePath": path}}} for path in ("/a", "/b")),
    "Docker volume": ({"volume": DOCKER}, {"volume": DOCKER | {"name": "disk"}}),
}


@pytest.mark.parametrize(("old", "new"), SAME_PLACE.values(), ids=SAME_PLACE)
def test_an_edit_that_keeps_the_files_is_not_a_move(old, new):
    assert (
        StorageChange(build_storage(**old), build_storage(**new)).explain_move(("/data/log",)) == ""
    )


@pytest.mark.parametrize(("old", "new"), OTHER_PLACE.values(), ids=OTHER_PLACE)
def test_a_move_is_found_whether_or_not_the_server_reports_its_directory(old, new):
    change = StorageChange(build_storage(**old), build_storage(**new))
    assert change.explain_move(("/data/log",))
    assert change.explain_move()


@pytest.mark.parametrize("reported", [(), ("/link/to/data",), ("relative",)])
def test_an_upgrade_is_not_a_move_even_if_the_directory_cannot_be_located(reported):
    assert (
        StorageChange(build_storage(), build_storage("apache/kafka:4.4.0")).explain_move(reported)
        == ""
    )


@pytest.mark.parametrize(
    ("dialect", "settings"),
    [
        ("nats", {"command": ["-js", "-sd", "/data/a"]}),
        ("nats", {"command": ['exec nats-server --store_dir="$STORE" -js'], "STORE": "/data/a"}),
        ("nats", {"DATA_DIR": "/data/a"}),
        ("declared", {"path.data": "/data/a"}),
        ("declared", {"command": ["opensearch", "-Epath.data=/data/a"]}),
    ],
)
def test_the_directory_is_read_from_variables_and_options(dialect, settings):
    assert build_storage(dialect=dialect, **settings).directories == ("/data/a",)


ORIGINAL = Storage({"/data": "volume"}, ("/data/a",), "app")


def mark_only_task(text, state, original=ORIGINAL):
    """Mark a service's only task. Only the version "new" has another data directory."""
    service_states = services(text)
    moved = ORIGINAL._replace(directories=("/data/b",))
    by_revision = {
        revision: moved if revision == version("new").revision else original
        for revision in list_revisions(service_states, state)
    }
    task = Task(service_states[0].tasks[0].arn, "", Colour.BLUE, ready=True)
    return mark_tasks([task], service_states, state, by_revision)[0]


ROLLING_BACK = build_record(
    rollback_deployments="good2", status=RecordStatus.ROLLING_BACK, unproven_since=0.0
)
SUCCEEDED = build_record(status=RecordStatus.SUCCEEDED)


@pytest.mark.parametrize(
    ("text", "newest", "moves", "unproven"),
    [
        pytest.param("good0 > new1", build_record(), True, False, id="old-node"),
        pytest.param("good0 > new1", None, True, False, id="before-the-execution"),
        pytest.param("new1", build_record(), False, True, id="replacement"),
        pytest.param("new1 > good2", ROLLING_BACK, False, True, id="rollback"),
        pytest.param("new1 > fix2", build_record("fix2"), False, True, id="hotfix-that-moves-back"),
        pytest.param("good2", ROLLING_BACK, False, False, id="restored-node"),
        pytest.param("new1 > good2", SUCCEEDED, True, False, id="after-a-finished-move"),
    ],
)
def test_data_move_is_reported_for_a_deployment_but_not_for_its_rollback(
    text, newest, moves, unproven
):
    task = mark_only_task(text, GuardState(newest))
    assert bool(task.explain_data_move()) == moves
    assert task.unproven == unproven


@pytest.mark.parametrize(
    ("original", "moves"),
    [
        pytest.param(ORIGINAL._replace(directories=()), False, id="default-directory"),
        pytest.param(ORIGINAL, True, id="other-directory"),
        pytest.param(Storage({"/data": "other"}, (), "app"), True, id="other-volume"),
    ],
)
def test_the_rollback_of_a_finished_deployment_waits_only_for_a_known_move(original, moves):
    state = GuardState(
        SUCCEEDED, per_service(version, "new1"), (EarlierVersion(per_service(version, "good0")),)
    )
    assert bool(mark_only_task("new1 > good2", state, original).explain_data_move()) == moves
    assert mark_only_task("new1 > good2", replace(state, earlier=()), original).explain_data_move()
