"""Tests what a ``DeploymentRecord`` concludes from the state of the ECS services.

The default record deploys ``new1`` over ``good0``, and ``known`` overrides its fields.

In a sketch such as ``good0 new1 > new1 | good0``, service s0 runs one old and one new task while
ECS deploys ``new1``, and service s1 runs one old task. The time defaults to second 1000. See
``situations`` for the notation and the version names.

``moved`` is another image under the tag of ``good``. ``copy`` is an identical revision, and
``tuned`` only changes its settings. ``final`` marks a record as irreversible.
"""

from dataclasses import replace

import pytest

from guard_tests.observations import list_service_tasks
from guard_tests.situations import build_record, service, services, version
from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy
from quorumshift.domain.rules import ReplacementReason
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift_guard.model.versions import Image, Version

RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}
"""The fields that mark a record as an external rollback to the good version."""
DUE = {"task": ReplacementReason.DRAINING}


def test_fields_missing_from_an_older_record_default_to_empty():
    old = DeploymentRecord("r-1", DeploymentMetadata("1", 2), 0.0, {"s0": "arn/app:1"})
    flags = (
        "started_externally ignores_alarms_and_freeze ignores_freeze frozen overdue resumed "
        "irreversible image_gone"
    )
    texts = "message unguardable_reason restarted_service converted after"
    assert not any(getattr(old, name) for name in (*flags.split(), *texts.split()))
    assert (old.get_good_version("s0"), old.get_good_version("s1")) == (
        Version("arn/app:1"),
        Version(""),
    )


def test_suspect_deployments_are_leftovers_plus_targets_unless_restoring():
    assert build_record(leftover_deployment_ids=("new0", "new1")).suspect_deployment_ids == {
        "new0",
        "new1",
    }
    assert (
        build_record(started_externally=True).suspect_deployment_ids
        == build_record(ignores_alarms_and_freeze=True).suspect_deployment_ids
        == {"new1"}
    )
    assert build_record(leftover_deployment_ids=("new0",), **RESTORING).suspect_deployment_ids == {
        "new0"
    }


@pytest.mark.parametrize(
    ("text", "holds", "mixed"),
    [
        pytest.param(
            "good0 new1 > new1 | good0 > new1", True, True, id="the held deployment is unfinished"
        ),
        pytest.param("new1 | new1", True, False, id="the held deployment has finished"),
        pytest.param("good0 > fix2 | new1", False, False, id="a fix is being deployed"),
    ],
)
def test_a_hold_ends_with_another_deployment(text, holds, mixed):
    held = build_record(
        "new1 new1", "good0 good0", status=RecordStatus.HELD, primaries_when_held=("new1", "new1")
    )
    assert (held.is_still_held(services(text)), held.is_held_partway(services(text))) == (
        holds,
        mixed,
    )
    assert not replace(held, status=RecordStatus.SUPERSEDED).is_still_held(services(text))


def test_hold_is_partway_if_finished_services_run_different_versions():
    held = build_record(
        "new1 -", "good0 good0", status=RecordStatus.HELD, primaries_when_held=("new1", "good0")
    )
    assert held.is_held_partway(services("new1 | good0"))


def test_hold_options_match_the_cause_of_the_hold():
    assert "run `quorumshift stop` to roll back" in build_record().explain_hold_options()
    assert (
        build_record(converted="s0")
        .explain_hold_options()
        .startswith("this upgrade cannot be rolled back")
    )
    assert "push the previous image again" in build_record(image_gone=True).explain_hold_options()
    assert (
        "minimumHealthyPercent to 0 and maximumPercent to 100"
        in build_record().explain_hold_options(twins=True)
    )


@pytest.mark.parametrize(
    ("fields", "keys", "command"),
    [
        ({}, {}, "quorumshift stop"),
        ({"converted": "s0"}, {}, ""),
        ({"image_gone": True}, {}, ""),
        ({"frozen": True}, {}, ""),
        ({"frozen": True}, {"twins": True}, "quorumshift stop"),
        ({"started_externally": True, "ignores_alarms_and_freeze": True}, {}, "quorumshift resume"),
        (
            {"started_externally": True, "ignores_alarms_and_freeze": True},
            {"twins": True},
            "quorumshift stop",
        ),
    ],
)
def test_suggested_hold_command_never_resumes_a_bad_version(fields, keys, command):
    assert build_record(**fields).suggest_hold_command(**keys) == command


def test_held_rollback_advises_a_good_version_unless_the_hold_has_another_cause():
    reverts = {"started_externally": True, "ignores_alarms_and_freeze": True}
    assert build_record(**reverts).explain_hold_options().startswith("deploy a good version")
    assert build_record(**reverts).explain_hold_options(
        twins=True
    ) == build_record().explain_hold_options(twins=True)
    for why in ({"frozen": True}, {"converted": "s0"}, {"image_gone": True}):
        assert (
            build_record(**reverts, **why).explain_hold_options()
            == build_record(**why).explain_hold_options()
        )


@pytest.mark.parametrize(
    ("text", "known", "is_back"),
    [
        pytest.param("good0 new1 > new1", {}, False, id="the new version is being deployed"),
        pytest.param(
            "good0 > good0",
            {"target_versions": "moved1"},
            True,
            id="the original deployment is primary",
        ),
        pytest.param(
            "new1 copy2 > copy2",
            {"target_versions": "moved1"},
            True,
            id="a copy of the good revision runs the good image",
        ),
        pytest.param(
            "new1 > good2",
            {"target_versions": "new1"},
            True,
            id="the good revision is redeployed after a new one",
        ),
        pytest.param(
            "moved1 > good2", {"target_versions": "moved1"}, False, id="the good tag has moved"
        ),
        pytest.param(
            "moved1 > good2",
            {"target_versions": "moved1", "rollback_deployments": "good2"},
            True,
            id="the recorded rollback follows a moved tag",
        ),
        pytest.param(
            "moved1 > good3",
            {"target_versions": "moved1", "rollback_deployments": "good2"},
            False,
            id="another deployment follows the recorded rollback",
        ),
        pytest.param(
            "moved1 moved2 > moved2",
            {"rollback_deployments": "moved2"},
            False,
            id="the rollback pulled the moved tag",
        ),
        pytest.param(
            "tuned1 > good2",
            {"target_versions": "tuned1"},
            True,
            id="the good revision is redeployed after a settings change",
        ),
    ],
)
def test_service_is_on_the_good_version_once_it_deploys_the_good_digest(text, known, is_back):
    assert build_record(**known).is_on_good_version(service(text)) is is_back


def test_a_tag_that_the_new_version_has_not_pulled_yet_may_have_moved():
    unpulled = version("tuned1", pulled=False)
    assert not replace(build_record(), target_versions={"s0": unpulled}).is_on_good_version(
        service("good0 > good2")
    )
    both = {"s0": unpulled, "s1": version("tuned1")}
    assert replace(build_record(), target_versions=both).is_on_good_version(
        service("good0 > good2")
    )


def test_service_is_not_on_the_good_version_while_a_task_runs_another_digest():
    def with_first_moved(text):
        found = service(text)
        first, *others = found.tasks
        moved = replace(first.version, images=(Image("app", "etcd:v3.1", "sha256:moved"),))
        return replace(found, tasks=(replace(first, version=moved), *others))

    assert not build_record().is_on_good_version(with_first_moved("good2 good2"))
    assert build_record().is_on_good_version(with_first_moved("good2:stopping good2"))


@pytest.mark.parametrize(
    ("known", "text", "helps"),
    [
        pytest.param({}, "good0 > new1", True, id="a new version"),
        pytest.param(
            {"ignores_alarms_and_freeze": True},
            "good0 > good1",
            True,
            id="a restart that ignores alarms",
        ),
        pytest.param(
            RESTORING, "new1 > good2 | good0", False, id="the good version is being restored"
        ),
        pytest.param(
            RESTORING,
            "new1 moved2 > moved2 | good0",
            True,
            id="the restored revision pulled another image",
        ),
    ],
)
def test_record_has_a_rollback_target_unless_already_restoring_the_good_version(known, text, helps):
    assert build_record(good="good0 good0", **known).has_rollback_target(services(text)) is helps


@pytest.mark.parametrize(
    ("text", "final"),
    [
        pytest.param("good0 new1 > new1", False, id="an old task is running"),
        pytest.param("good0:stopping new1 > new1", True, id="the last old task is stopping"),
    ],
)
def test_irreversible_deployment_is_past_rollback_once_no_old_task_remains(text, final):
    assert build_record(final=True).is_past_rollback(services(text)) is final
    assert not build_record().is_past_rollback(services(text))


@pytest.mark.parametrize(
    ("text", "final"),
    [
        pytest.param("good0 new1 > new1", False, id="the old deployment is still listed"),
        pytest.param("new1", True, id="only the new deployment is listed"),
    ],
)
def test_is_past_rollback_uses_ecs_deployments_if_tasks_are_unreadable(text, final):
    assert build_record(final=True).is_past_rollback([replace(service(text), tasks=())]) is final


@pytest.mark.parametrize(
    ("known", "text", "may_retire"),
    [
        pytest.param({}, "good0 > new1 | good0 > fix2", [True, True], id="nothing has failed"),
        pytest.param(
            {"failed_deployment_ids": ("new0",)},
            "good0 > new1 | good0 > fix2",
            [True, True],
            id="an unrelated deployment has failed",
        ),
        pytest.param(
            {"failed_deployment_ids": ("new1",)},
            "good0 > new1 | good0 > fix2",
            [False, True],
            id="one service has a fix",
        ),
        pytest.param(
            {"failed_deployment_ids": ("new1",), "failed_in": ("s0",)},
            "good0 > new1 | good0 > new2",
            [False, False],
            id="the bad version reaches another service",
        ),
        pytest.param(
            {"failed_deployment_ids": ("new1",), "status": RecordStatus.HELD},
            "good0 > new1 | good0 > fix2",
            [False, False],
            id="the deployment is held",
        ),
        pytest.param(
            {"failed_deployment_ids": ("copy1",)},
            "good0 > copy1 | new1 > good2",
            [False, True],
            id="an identical revision has failed",
        ),
        pytest.param(
            {"status": RecordStatus.ROLLING_BACK},
            "good0 > new1 | new1 > good2",
            [False, True],
            id="the deployment is rolling back",
        ),
    ],
)
def test_once_a_version_is_bad_only_the_good_one_or_a_fix_gets_votes(known, text, may_retire):
    found = services(text)
    marked = build_record(good="good0 good0", **known).annotate_tasks(
        list_service_tasks(found), found
    )
    assert [one.may_retire for one in marked] == may_retire


def test_the_outdated_tasks_of_other_versions_and_of_suspects_are_unproven():
    found = services("good0 copy1 moved2 fix3 > fix3")
    (marked,) = build_record("fix3", leftover_deployment_ids=("copy1",), due=DUE).annotate_tasks(
        list_service_tasks(found), found
    )
    assert (marked.unproven, marked.due) == ({"s0/copy1/1", "s0/moved2/2"}, DUE)


@pytest.mark.parametrize(
    ("status", "ended_by", "progress", "more"),
    [
        (RecordStatus.RUNNING, EndedBy.NOTHING, DeploymentStatus.RUNNING, {}),
        (RecordStatus.SUCCEEDED, EndedBy.NOTHING, DeploymentStatus.SUCCEEDED, {}),
        (RecordStatus.HELD, EndedBy.CHECK, DeploymentStatus.FAILED, {}),
        (
            RecordStatus.ROLLING_BACK,
            EndedBy.CHECK,
            DeploymentStatus.FAILED,
            {"undone_by": "r-1-rollback"},
        ),
        (
            RecordStatus.ROLLED_BACK,
            EndedBy.REQUEST,
            DeploymentStatus.STOPPED,
            {"undone_by": "r-1-rollback"},
        ),
        (
            RecordStatus.SUPERSEDED,
            EndedBy.NOTHING,
            DeploymentStatus.STOPPED,
            {"replaced_by": "why"},
        ),
    ],
)
def test_record_converts_to_the_engine_independent_deployment(status, ended_by, progress, more):
    mark = DeploymentMetadata("1", 2, irreversible=True, approve=("before-traffic",))
    found = build_record(
        metadata=mark,
        status=status,
        ended_by=ended_by,
        message="why",
        ignores_alarms_and_freeze=True,
    )
    marked = {"revision": 2, "irreversible": True, "approve": mark.approve, "ignores_alarms": True}
    expected = Deployment("r-1", progress, ended_by=ended_by, message="why", **marked, **more)
    assert found.to_deployment() == expected


def test_record_id_derived_from_an_execution_arn_is_stable():
    arn = "arn:aws:states:us-east-1:123456789012:execution:etcd-deploy:follow-dc937b59892604f5"
    assert derive_record_id(arn) == "r-362f0c73adcf"
