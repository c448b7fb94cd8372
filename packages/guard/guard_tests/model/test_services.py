"""Tests what the guard reads from ECS's description of a service.

``given_up`` lists the deployments that ECS marked as failed.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``good``, ``new`` and ``fix`` are revisions 1 to 3 of ``app``. ``copy``, ``tuned`` and ``pin``
(revision 5) have the image of ``good``, and ``newpin`` that of ``new``. A ``given_up`` deployment
has the reason "it broke".
"""

from dataclasses import replace
from datetime import UTC, datetime

import pytest

from guard_tests.situations import build_task_version, service, services, target, version
from quorumshift.domain.errors import MissingResource
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    ServiceState,
    ServiceTasks,
    describe_running_versions,
    find_serving_revision,
    why_twins,
)
from quorumshift_guard.model.versions import Version

GAVE_UP = "(service s0) (deployment new1) deployment failed: tasks failed to start."


def with_description(original, **keys):
    return replace(original, described={**original.described, **keys})


def with_deployments(original, **keys):
    """Return the service with extra keys in its deployments. ``keys`` is indexed by deployment
    ID."""
    listed = [{**entry, **keys.get(entry["id"], {})} for entry in original.described["deployments"]]
    return with_description(original, deployments=listed)


def build_events(*messages):
    return [
        {"message": message, "createdAt": datetime.fromtimestamp(500, UTC)} for message in messages
    ]


def test_a_service_without_a_primary_deployment_is_missing():
    with pytest.raises(MissingResource, match="s0 has no primary deployment"):
        _ = ServiceState({"serviceName": "s0"}).primary


def test_ecs_deployment_name_is_derived_from_its_id():
    assert EcsDeploymentRef("ecs-svc/123", "").name == "ecs-svc-123"


@pytest.mark.parametrize(
    ("text", "arn"),
    [
        pytest.param(
            "new1 new1 new1:failed new1:pending",
            "s0/new1/1",
            id="newer tasks are failed or pending",
        ),
        pytest.param(
            "new1:failed new1:failed new1:failed", "s0/new1/2", id="all tasks have failed"
        ),
    ],
)
def test_service_version_comes_from_its_newest_started_task(text, arn):
    found = service(text)
    tasks = [replace(one, version=replace(one.version, settings=one.arn)) for one in found.tasks]
    assert replace(found, tasks=tuple(tasks)).version.settings == arn


def test_service_version_comes_from_the_revision_until_a_task_starts():
    found = service("good0 new1:pending > new1")
    assert found.version == version("new1", pulled=False)
    unread = Version(
        "arn/app:2",
        deployment="new1",
        setup_fingerprint=found.version.setup_fingerprint,
        setup_hashes=found.version.setup_hashes,
    )
    assert replace(found, planned=None).version == unread


def test_task_failures_are_filtered_by_deployment():
    found = service("good0:failed new1 new1:failed > new1")
    assert [one.task for one in found.list_task_failures("new1")] == ["s0/new1/2"]


@pytest.mark.parametrize(
    ("text", "completed", "fallback"),
    [
        pytest.param(
            "older0 good1 new2 > new2",
            "older0 good1",
            "good1",
            id="the last completed deployment is listed second",
        ),
        pytest.param(
            "good1 older0 new2 > new2",
            "older0 good1",
            "good1",
            id="the last completed deployment is listed first",
        ),
        pytest.param(
            "older0 good1:stopping good1:pending > new2",
            "older0 good1",
            None,
            id="the last completed deployment has no running task",
        ),
        pytest.param(
            "good0 new1 > new1", "good0 new1", None, id="the primary deployment is complete too"
        ),
        pytest.param("good0 new1 > new1", "", None, id="no deployment is complete"),
    ],
)
def test_ecs_falls_back_to_the_last_completed_deployment(text, completed, fallback):
    done = {name: {"rolloutState": "COMPLETED"} for name in completed.split()}
    assert with_deployments(service(text), **done).ecs_rollback_version == (
        fallback and build_task_version(fallback)
    )


def test_the_replaced_deployments_are_those_with_tasks_oldest_first():
    found = service("new2:pending good1 older0:failed > fix3")
    assert found.outdated_deployments == (target("good1"), target("new2"))


@pytest.mark.parametrize(
    ("text", "given_up", "serving"),
    [
        pytest.param("good0 new1 > fix2", (), "good0", id="none has failed"),
        pytest.param("good0 new1 > fix2", ("good0",), "new1", id="the oldest has failed"),
        pytest.param("new2 good1 > good1", (), "good1", id="the oldest is listed last"),
    ],
)
def test_baseline_revision_is_the_oldest_that_ecs_has_not_marked_failed(text, given_up, serving):
    assert service(text, given_up=given_up).baseline_revision == version(serving).revision


@pytest.mark.parametrize(
    ("text", "desired", "twice"),
    [
        pytest.param("good0 new1 > new1", 1, True, id="two running tasks where one is desired"),
        pytest.param(
            "good0 new1:pending > new1",
            1,
            True,
            id="a running and a pending task where one is desired",
        ),
        pytest.param("good0 new1 > new1", 2, False, id="two tasks where two are desired"),
        pytest.param("good0 good0", 1, False, id="two tasks of one deployment"),
    ],
)
def test_tasks_overlap_if_two_deployments_together_exceed_the_desired_count(text, desired, twice):
    assert service(text, desired=desired).has_overlapping_tasks is twice


def test_deployment_without_task_counts_does_not_overlap():
    found = service("good0 > new1")
    old, new = found.described["deployments"]
    new = {key: one for key, one in new.items() if not key.endswith("Count")}
    assert not with_description(found, deployments=[old, new]).has_overlapping_tasks


def test_the_counts_show_each_task_that_starts_or_stops():
    """Each deployment lists its ID, its status, and its running, pending and failed tasks."""
    found = with_deployments(service("good0 good0 new1:pending > new1"), new1={"failedTasks": 3})
    assert found.counts == "good0 ACTIVE 2 0 None new1 PRIMARY 0 1 3"


@pytest.mark.parametrize(
    ("desired", "percent", "surges"),
    [(3, 134, True), (3, 133, False), (1, 199, False), (1, 200, True), (1, None, True)],
)
def test_service_surges_if_maximum_percent_allows_an_extra_task(desired, percent, surges):
    keys = {"deploymentConfiguration": {"maximumPercent": percent}} if percent else {}
    assert with_description(service("good0", desired=desired), **keys).surges is surges


def test_why_failed_returns_the_rollout_state_reason():
    found = service("good0 new1 > good0", given_up=["new1"])
    assert [found.why_failed(one) for one in ("new1", "good0", "fix2")] == ["it broke", "", ""]
    mute = with_deployments(found, new1={"rolloutStateReason": None})
    assert mute.why_failed("new1") == "ECS gave no reason"


def test_failure_reason_comes_from_events_once_the_deployment_is_unlisted():
    found = with_description(service("good0"), events=build_events("steady", GAVE_UP))
    assert (found.why_failed("new1"), found.why_failed("fix2")) == ("tasks failed to start.", "")
    assert [found.find_failure_event_since(at) for at in (500, 501)] == [GAVE_UP, ""]
    assert service("good0").find_failure_event_since(0) == ""


def test_was_read_after_is_false_for_a_description_older_than_the_deployment():
    assert not service("good0").was_read_after(target("new1"))
    assert not service("good1").was_read_after(target("new1"))
    assert service("good0 new1 > good0").was_read_after(target("new1"))
    assert service("fix2").was_read_after(target("new1"))
    assert with_description(service("good0"), events=build_events(GAVE_UP)).was_read_after(
        target("new1")
    )


@pytest.mark.parametrize(
    ("text", "serves"),
    [
        pytest.param("good0 good0 new1 > new1", "new1", id="a new task is healthy"),
        pytest.param("good0 new1:sick > new1", "good0", id="the new task is unhealthy"),
        pytest.param("good0 new1:stopping > new1", "good0", id="the new task is stopping"),
        pytest.param("older0 good1 good1 > new2", "good1", id="two earlier versions are running"),
        pytest.param(
            "good0 good0 tuned1 > tuned1", "tuned1", id="a task with new settings is healthy"
        ),
        pytest.param(
            "good0 > new1 | new3 | good0", "new1", id="another service has proven the new image"
        ),
        pytest.param(
            "good0 > new1 | good0 | good0", "good0", id="no service has proven the new image"
        ),
        pytest.param(
            "new0:failed good1 > new2 | new3 | good1",
            "new2",
            id="the new image is proven elsewhere after a failure here",
        ),
        pytest.param(
            "good0 new1:pending > new1 | new3 | good0",
            "new1",
            id="the new image is proven elsewhere and pending here",
        ),
        pytest.param(
            "good0 new1:sick > new2 | new1 | good0",
            "good0",
            id="the proven image is already unhealthy in this service",
        ),
        pytest.param("good0 > tuned1 | good0", "good0", id="new settings have not started"),
        pytest.param(
            "new1:sick | newpin1", "newpin1", id="only another service's pinned copy is healthy"
        ),
        pytest.param(
            "good0:sick > new1 | good0", "good0", id="only another service's old task is healthy"
        ),
        pytest.param(
            "good0:sick | copy1", "copy1", id="only another service's identical revision is healthy"
        ),
        pytest.param("good0:sick", None, id="no task is healthy"),
    ],
)
def test_serving_revision_is_determined_by_healthy_tasks(text, serves):
    assert find_serving_revision(services(text), None) == (
        version(serves).revision if serves else ""
    )


def test_a_sidecar_does_not_make_a_revision_serve():
    def with_sidecar(one):
        sidecar = replace(one.images[0], container="logs", name="agent", digest="sha256:agent")
        return replace(one, images=(*one.images, sidecar))

    def changed(found):
        tasks = tuple(replace(one, version=with_sidecar(one.version)) for one in found.tasks)
        return replace(found, tasks=tasks, planned=with_sidecar(found.planned))

    found = list(map(changed, services("good0 > new1 | new3 | good0")))
    assert find_serving_revision(found, None) == version("new1").revision
    found = list(map(changed, services("good0 > new1 | good0")))
    assert find_serving_revision(found, None) == version("good0").revision


def test_a_task_whose_revision_was_deleted_proves_no_image():
    first, other = services("good0 good0 > new1 | fix2")
    tasks = tuple(replace(one, version=Version("arn/app:3")) for one in other.tasks)
    assert find_serving_revision([first, replace(other, tasks=tasks)], None) == "arn/app:1"


def test_running_versions_only_count_the_nodes_known_to_be_healthy():
    found = services("pin2 good0 good0 new1 > new1")
    healthy = {one.arn for one in found[0].tasks[:3]}
    assert describe_running_versions(found, healthy) == (
        "Now running: app:1 at sha256:good (2 tasks) and app:5 (1 task)"
    )
    assert describe_running_versions(found, set()) == "No healthy tasks are running"


def test_a_digest_is_shortened_as_docker_does():
    found = service("good0")
    (task,) = found.tasks
    images = (replace(task.version.images[0], digest=f"sha256:{'0123456789' * 6}"),)
    found = replace(found, tasks=(replace(task, version=replace(task.version, images=images)),))
    assert "at sha256:012345678901 (1 task)" in describe_running_versions([found], None)


@pytest.mark.parametrize(
    ("tasks", "outdated", "desired", "twins"),
    [("ab", "a", 1, True), ("ab", "a", 2, False), ("ab", "ab", 1, False), ("ab", "", 1, False)],
)
def test_twins_are_a_new_task_beside_an_old_one(tasks, outdated, desired, twins):
    """Each letter is a task."""
    found = ServiceTasks("zk-1", desired, frozenset(tasks), frozenset(outdated), surges=True)
    other = ServiceTasks("zk-2", 1, frozenset("c"), frozenset(), surges=True)
    assert ("a second task with the same member ID in zk-1" in why_twins([found, other])) is twins
    assert bool(why_twins([found, other])) is twins
    assert why_twins([found]) == ""
