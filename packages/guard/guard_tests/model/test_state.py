"""Tests which versions the guard stores, and which ECS deployments need an execution.

A *pin* is the guard's own deployment of a revision whose image is pinned to a digest.
``build_guard_state`` takes the good version, followed by the earlier ones.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names. ``known`` is the guard's stored state.

``copy`` is identical to ``good`` (``arn/app:1``), ``tuned`` changes its settings, and ``moved`` is
another image under its tag. ``repin`` is the team's edited copy of ``pin``, and ``newpin`` pins
``new``. A ``-`` omits a service.
"""

import json
from dataclasses import replace
from pathlib import Path

import pytest

from guard_tests.decisions.change.sample_states import FAILED_WATCH, build_guard_state, flatten_json
from guard_tests.situations import (
    build_record,
    build_task_version,
    build_transition_context,
    per_service,
    service,
    services,
    target,
    version,
)
from quorumshift.domain.serialization import from_json, to_json
from quorumshift_guard.decisions.change.comparison import find_lagging_services
from quorumshift_guard.decisions.change.history import accept_as_good
from quorumshift_guard.decisions.change.transitions import apply_event
from quorumshift_guard.model.events import Observed
from quorumshift_guard.model.record import RecordStatus
from quorumshift_guard.model.state import GuardState, Watch
from quorumshift_guard.model.versions import Image, Version


def test_state_built_from_a_record_has_its_good_version():
    assert GuardState.from_record(build_record()) == build_guard_state(
        record=build_record(), serial=0
    )


@pytest.mark.parametrize(
    ("text", "changed"),
    [
        pytest.param(
            "good0 | copy1 | new1",
            "- - -",
            id="all are finished and nothing is known of the third service",
        ),
        pytest.param(
            "good0 > copy1 | good0", "copy1 -", id="an identical revision has not started"
        ),
        pytest.param(
            "good0 copy1 > copy1 | good0", "copy1 -", id="an identical revision is halfway"
        ),
        pytest.param("good0 | moved1", "- moved1", id="the good tag has moved"),
        pytest.param("good0 | good1:pending", "- good1", id="a restarted task is pending"),
    ],
)
def test_a_deployment_needs_an_execution_unless_it_is_done_and_good(text, changed):
    assert build_guard_state("good0 good0").find_deployments_to_follow(
        services(text)
    ) == per_service(target, changed)


def test_a_held_deployments_rollback_needs_an_execution_even_if_ecs_finished_it_at_once():
    last = build_record(
        "new1 -", status=RecordStatus.SUPERSEDED, primaries_when_held=("new1", "good0")
    )

    def changed(last, text="good2 | good0"):
        return build_guard_state("good0 good0", record=last).find_deployments_to_follow(
            services(text)
        )

    assert changed(last) == per_service(target, "good2 -")
    assert changed(last, "good2 | fix3") == per_service(target, "- fix3")
    assert (
        changed(replace(last, primaries_when_held=()))
        == changed(replace(last, status=RecordStatus.HELD))
        == {}
    )


@pytest.mark.parametrize(
    ("pins", "text", "asks"),
    [
        pytest.param("pin1", "pin1", False, id="the guard's own pinned deployment"),
        pytest.param("pin1", "pin2", True, id="the pinned revision is deployed again"),
        pytest.param("pin1", "repin2", True, id="an edited copy of the pinned revision"),
        pytest.param("pin1", "newpin2", False, id="a pinned revision of another image"),
        pytest.param("newpin1", "newpin2", True, id="a pinned new version is deployed again"),
        pytest.param("pin1", "good2", False, id="the unpinned revision"),
        pytest.param("", "pin2", False, id="the guard has pinned nothing"),
    ],
)
def test_external_redeployment_of_the_pinned_revision_needs_unpinning(pins, text, asks):
    assert build_guard_state(pins=pins).needs_unpinning(service(text)) is asks
    assert not asks or build_guard_state(pins=pins).find_deployments_to_follow(services(text))


def test_unpinned_sidecar_does_not_prevent_unpinning():
    found = service("repin2")
    (task,) = found.tasks
    images = (*task.version.images, Image("logs", "agent:1", "sha256:agent"))
    found = replace(found, tasks=(replace(task, version=replace(task.version, images=images)),))
    assert build_guard_state(pins="pin1").needs_unpinning(found)


def test_redeployment_a_second_after_the_guards_rollback_needs_unpinning():
    pins = {"s0": replace(target("pin1"), at=target("pin2").at - 1)}
    record = build_record(status=RecordStatus.ROLLING_BACK)
    assert replace(build_guard_state(record=record), pins=pins).needs_unpinning(service("pin2"))


def test_rollback_versions_exclude_the_version_that_ecs_is_deploying():
    def ways(known, text):
        return [one["s0"].deployment for one in known.iter_rollback_versions(services(text))]

    known = build_guard_state("good1", "older0")
    assert (ways(known, "good1"), ways(known, "new2")) == (["older0"], ["good1", "older0"])
    assert ways(known, "new2 | new2") == []
    assert ways(replace(known, record=build_record()), "good1 > copy2") == ["older0"]
    held = replace(
        known, record=build_record(status=RecordStatus.HELD, primaries_when_held=("copy2",))
    )
    assert ways(held, "good1 > copy2") == ["good1", "older0"]
    held = replace(
        known, record=build_record(status=RecordStatus.HELD, primaries_when_held=("older2",))
    )
    assert ways(held, "good1 > older2") == ["good1"]


@pytest.mark.parametrize(
    ("before", "text", "after"),
    [
        (
            build_guard_state(watch=FAILED_WATCH),
            "copy1",
            build_guard_state("copy1", watch=FAILED_WATCH),
        ),
        (build_guard_state(watch=FAILED_WATCH), "new1", build_guard_state("new1", "good0")),
        (
            build_guard_state("new2", "good1", "older0"),
            "good3",
            build_guard_state("good3", "new2", "older0"),
        ),
        (
            build_guard_state("new2", "good1", "older0"),
            "older3",
            build_guard_state("older3", "new2", "good1"),
        ),
        (
            build_guard_state("new2", "good1", watch=FAILED_WATCH),
            "good3",
            build_guard_state("good3"),
        ),
        (
            build_guard_state("new2", "good1", watch=Watch("r-1", 0)),
            "good3",
            build_guard_state("good3", "new2"),
        ),
        (build_guard_state("good3", "new2"), "new4", build_guard_state("new4", "good3")),
    ],
    ids=[
        "the same",
        "a new one",
        "a revert",
        "two steps back",
        "it had failed",
        "it had not",
        "forward again",
    ],
)
def test_accepting_a_good_version_updates_the_earlier_versions(before, text, after):
    assert accept_as_good(before, services(text)) == after


def test_the_digests_stay_known_when_ecs_has_forgotten_the_tasks():
    assert accept_as_good(build_guard_state(), services("> good0")).good == per_service(
        version, "good0"
    )
    assert accept_as_good(build_guard_state(""), services("> good0")).good["s0"] == version(
        "good0", pulled=False
    )
    assert accept_as_good(build_guard_state(), services("> new1")).good["s0"] == version(
        "new1", pulled=False
    )


@pytest.mark.parametrize(("images", "kept"), [(0, 10), (50, 10), (100, 5), (501, 1)])
def test_earlier_versions_are_trimmed_to_fit_a_dynamodb_item(images, kept):
    """The limits are 10 versions and 500 images in total, but one version is always kept."""
    found = service("new1")
    (task,) = found.tasks
    large = replace(task.version, images=task.version.images * images, settings="other")
    found = replace(found, tasks=(replace(task, version=large),))
    assert (
        len(accept_as_good(build_guard_state("good0", *["older0"] * 20), [found]).earlier) == kept
    )


def infer_good_version(text, status=None, *, revision="good0", **fields):
    """Return the good version for a guard that has no record, or one that only stores revisions."""
    revision_only = {"s0": Version(version(revision).revision)}
    last = status and replace(build_record(status=status, **fields), versions=revision_only)
    return GuardState(last).with_good_versions(services(text)).good["s0"]


def test_new_guard_adopts_the_serving_version_as_good():
    assert infer_good_version("good0 new1 > new1") == build_task_version("good0")
    assert infer_good_version(
        "moved0:stopping good1:pending copy1:failed good2 > good2"
    ) == version("good2")
    assert infer_good_version("good0:stopping moved1:stopping > moved1") == build_task_version(
        "good0"
    )
    assert infer_good_version("good0:pending") == version("good0", pulled=False)
    assert infer_good_version("good0:pending > new1") == Version("arn/app:1")


@pytest.mark.parametrize(
    ("text", "status", "more", "good"),
    [
        pytest.param(
            "good0:stopping new1 > new1",
            RecordStatus.RUNNING,
            {},
            build_task_version("good0"),
            id="running",
        ),
        pytest.param(
            "good0:stopping new1 > new1",
            RecordStatus.HELD,
            {"primaries_when_held": ("new1",)},
            build_task_version("good0"),
            id="held",
        ),
        pytest.param(
            "good0:stopping new1 > fix2",
            RecordStatus.SUPERSEDED,
            {},
            build_task_version("good0"),
            id="superseded by a fix",
        ),
        pytest.param(
            "good0:stopping new1 > new1",
            RecordStatus.SUPERSEDED,
            {},
            version("new1"),
            id="superseded but its target is still primary",
        ),
        pytest.param(
            "good0:stopping new1 > fix2",
            RecordStatus.SUCCEEDED,
            {},
            build_task_version("new1"),
            id="succeeded before a fix",
        ),
        pytest.param(
            "moved1 good0 > moved1",
            RecordStatus.RUNNING,
            {"targets": "moved1"},
            build_task_version("good0"),
            id="the tag has moved and an old task remains",
        ),
        pytest.param(
            "moved1",
            RecordStatus.RUNNING,
            {"targets": "moved1"},
            Version("arn/app:1"),
            id="the tag has moved and no old task remains",
        ),
    ],
)
def test_during_a_deployment_the_record_names_the_good_revision(text, status, more, good):
    assert infer_good_version(text, status, **more) == good


def test_stored_good_version_is_kept_until_a_task_supplies_missing_details():
    stored = {"s0": Version("arn/app:1", (Image("", "", "sha256:good"),))}
    assert GuardState(good=stored).with_good_versions(services("new1")).good == stored
    assert GuardState(good=stored).with_good_versions(services("good0 new1 > new1")).good[
        "s0"
    ] == build_task_version("good0")
    assert build_guard_state().with_good_versions(services("moved1")).good["s0"] == version("good0")


def test_an_unfinished_record_learns_the_good_version_of_a_further_service():
    def known(last):
        return (
            build_guard_state(record=last)
            .with_good_versions(services("good0 > new1 | older0"))
            .record
        )

    last = build_record(before={"s0": "arn/app:4"})
    before, versions = {"s0": "arn/app:4", "s1": "arn/app:0"}, per_service(version, "good0 older0")
    assert known(last) == replace(last, before=before, versions=versions)
    assert known(done := replace(last, status=RecordStatus.SUCCEEDED)) == done
    assert known(full := replace(last, versions=versions)) == full


@pytest.mark.parametrize(
    ("known", "text", "pins"),
    [
        pytest.param(build_guard_state("pin1"), "pin1", "pin1", id="the good version is pinned"),
        pytest.param(
            build_guard_state(record=build_record(rollback_deployments="pin2")),
            "pin2",
            "pin2",
            id="the guard's rollback",
        ),
        pytest.param(
            build_guard_state(record=build_record("pin2")),
            "pin2",
            "pin2",
            id="the guard's own deployment",
        ),
        pytest.param(
            build_guard_state(record=build_record("pin2", started_externally=True)),
            "pin2",
            "",
            id="an external deployment",
        ),
        pytest.param(
            build_guard_state(pins="pin1"),
            "pin2",
            "pin1",
            id="the pinned revision is deployed again",
        ),
        pytest.param(
            build_guard_state(pins="pin1"), "good2", "", id="the unpinned revision is deployed"
        ),
    ],
)
def test_only_the_guards_own_pinned_deployment_is_recorded_as_a_pin(known, text, pins):
    assert known.with_good_versions(services(text)).pins == per_service(target, pins)


@pytest.mark.parametrize(
    ("known", "behind"),
    [
        pytest.param(
            build_guard_state("new1 good0", "good0 good0"), "- new1", id="one service has moved on"
        ),
        pytest.param(
            build_guard_state("new1 fix1", "good0 good0"),
            "",
            id="both have moved to different versions",
        ),
        pytest.param(
            build_guard_state("new1 older0", "good0 older0"),
            "",
            id="the other service had different images",
        ),
        pytest.param(
            build_guard_state("tuned1 good0", "good0 good0"),
            "",
            id="only the settings have changed",
        ),
        pytest.param(
            build_guard_state("new1 good0", "good0"),
            "",
            id="the other service has no earlier version",
        ),
        pytest.param(build_guard_state("new1 good0"), "", id="there are no earlier versions"),
    ],
)
def test_a_service_is_left_behind_if_another_has_moved_on_from_its_images(known, behind):
    assert find_lagging_services(known) == per_service(version, behind)


@pytest.mark.parametrize(
    ("text", "back"),
    [
        pytest.param("new1 | new2", "good0 good0", id="the second service catches up"),
        pytest.param("new1 | fix2", "new1 good0", id="the second service gets a fix"),
        pytest.param(
            "fix2 | new2",
            "new1 good0",
            id="the first service gets a fix while the second catches up",
        ),
    ],
)
def test_a_rollback_undoes_a_service_that_caught_up_together_with_the_others(text, back):
    known = accept_as_good(build_guard_state("new1 good0", "good0 good0"), services(text))
    assert known.earlier[0].versions == per_service(version, back)


@pytest.mark.parametrize(
    ("text", "settings"),
    [
        pytest.param("> good0", "settings", id="the good revision has no task"),
        pytest.param("good0 > new1", "settings", id="a new version is starting"),
        pytest.param("new1", "stale", id="only the new version runs"),
    ],
)
def test_a_stale_fingerprint_of_a_revision_is_no_change_and_is_renewed(text, settings):
    stale = replace(version("good0"), settings="stale")
    assert not stale.differs(version("good1"))
    known = GuardState.from_record(build_record(versions={"s0": stale})).with_good_versions(
        services(text)
    )
    assert known.good["s0"].settings == known.record.get_good_version("s0").settings == settings


def test_a_state_of_0_4_0_is_read_and_written_back_whole():
    """That release's own serializer has written the file."""
    item = json.loads(Path(__file__).with_name("state-0.4.0.json").read_text())
    assert flatten_json(item).keys() >= {"/record/bakes", "/record/earlier/0", "/earlier/0/undone"}
    known = apply_event(
        from_json(GuardState, item), Observed("r-1"), build_transition_context("good0 new1 > new1")
    ).state
    assert known.record.target_versions == per_service(version, "new1")
    assert flatten_json(to_json(known)).items() >= flatten_json(item).items()
