"""What a deployment's record says about ECS's services."""

from dataclasses import replace

import pytest

from quorumshift.domain.deployment.metadata import DeploymentMetadata
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus, EndedBy
from quorumshift.domain.rules import ReplacementReason
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift.guard.model.versions import Image, Version
from tests.guard.observations import tasks_of
from tests.guard.situations import record, service, services, version

RESTORING = {"started_externally": True, "ignores_alarms_and_freeze": True}
DUE = {"task": ReplacementReason.DRAINING}


def test_a_record_of_an_earlier_release_has_none_of_the_later_marks():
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


def test_the_suspects_are_its_own_deployments_unless_it_restores():
    assert record(leftover_deployment_ids=("new0", "new1")).suspect_deployment_ids == {
        "new0",
        "new1",
    }
    assert (
        record(started_externally=True).suspect_deployment_ids
        == record(ignores_alarms_and_freeze=True).suspect_deployment_ids
        == {"new1"}
    )
    assert record(leftover_deployment_ids=("new0",), **RESTORING).suspect_deployment_ids == {"new0"}


@pytest.mark.parametrize(
    ("text", "holds", "mixed"),
    [
        ("good0 new1 > new1 | good0 > new1", True, True),
        ("new1 | new1", True, False),
        ("good0 > fix2 | new1", False, False),
    ],
)
def test_a_hold_ends_with_another_deployment(text, holds, mixed):
    held = record(
        "new1 new1", "good0 good0", status=RecordStatus.HELD, primaries_when_held=("new1", "new1")
    )
    assert (held.is_still_held(services(text)), held.is_held_partway(services(text))) == (
        holds,
        mixed,
    )
    assert not replace(held, status=RecordStatus.SUPERSEDED).is_still_held(services(text))


def test_two_versions_run_although_ecs_calls_each_service_finished():
    held = record(
        "new1 -", "good0 good0", status=RecordStatus.HELD, primaries_when_held=("new1", "good0")
    )
    assert held.is_held_partway(services("new1 | good0"))


def test_the_ways_out_fit_the_hold():
    assert "run `quorumshift stop` to roll back" in record().explain_hold_options()
    assert (
        record(converted="s0")
        .explain_hold_options()
        .startswith("this upgrade cannot be rolled back")
    )
    assert "push the previous image again" in record(image_gone=True).explain_hold_options()
    assert "minimumHealthyPercent to 0 and maximumPercent to 100" in record().explain_hold_options(
        twins=True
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
def test_the_one_command_out_of_a_hold_gives_no_node_to_a_bad_version(fields, keys, command):
    assert record(**fields).suggest_hold_command(**keys) == command


def test_a_rollback_that_is_held_goes_on_unless_something_else_holds_it():
    restores = {"started_externally": True, "ignores_alarms_and_freeze": True}
    assert record(**restores).explain_hold_options().startswith("deploy a good version")
    assert record(**restores).explain_hold_options(twins=True) == record().explain_hold_options(
        twins=True
    )
    for why in ({"frozen": True}, {"converted": "s0"}, {"image_gone": True}):
        assert (
            record(**restores, **why).explain_hold_options() == record(**why).explain_hold_options()
        )


@pytest.mark.parametrize(
    ("text", "known", "is_back"),
    [
        ("good0 new1 > new1", {}, False),
        ("good0 > good0", {"target_versions": "moved1"}, True),
        ("new1 copy2 > copy2", {"target_versions": "moved1"}, True),
        ("new1 > good2", {"target_versions": "new1"}, True),
        ("moved1 > good2", {"target_versions": "moved1"}, False),
        ("moved1 > good2", {"target_versions": "moved1", "rollback_deployments": "good2"}, True),
        ("moved1 > good3", {"target_versions": "moved1", "rollback_deployments": "good2"}, False),
        ("moved1 moved2 > moved2", {"rollback_deployments": "moved2"}, False),
        ("tuned1 > good2", {"target_versions": "tuned1"}, True),
    ],
)
def test_a_service_is_back_once_it_heads_for_the_good_digest(text, known, is_back):
    assert record(**known).is_on_good_version(service(text)) is is_back


def test_a_tag_that_the_new_version_has_not_pulled_yet_may_have_moved():
    unpulled = version("tuned1", pulled=False)
    assert not replace(record(), target_versions={"s0": unpulled}).is_on_good_version(
        service("good0 > good2")
    )
    both = {"s0": unpulled, "s1": version("tuned1")}
    assert replace(record(), target_versions=both).is_on_good_version(service("good0 > good2"))


def test_one_task_with_another_image_is_enough_to_be_astray_while_it_runs():
    def with_first_moved(text):
        found = service(text)
        first, *others = found.tasks
        moved = replace(first.version, images=(Image("app", "etcd:v3.1", "sha256:moved"),))
        return replace(found, tasks=(replace(first, version=moved), *others))

    assert not record().is_on_good_version(with_first_moved("good2 good2"))
    assert record().is_on_good_version(with_first_moved("good2:stopping good2"))


@pytest.mark.parametrize(
    ("known", "text", "helps"),
    [
        ({}, "good0 > new1", True),
        ({"ignores_alarms_and_freeze": True}, "good0 > good1", True),
        (RESTORING, "new1 > good2 | good0", False),
        (RESTORING, "new1 moved2 > moved2 | good0", True),
    ],
)
def test_a_rollback_helps_unless_it_goes_back_already(known, text, helps):
    assert record(good="good0 good0", **known).has_rollback_target(services(text)) is helps


@pytest.mark.parametrize(
    ("text", "final"), [("good0 new1 > new1", False), ("good0:stopping new1 > new1", True)]
)
def test_an_irreversible_one_is_final_without_a_task_of_the_good_version(text, final):
    assert record(final=True).is_past_rollback(services(text)) is final
    assert not record().is_past_rollback(services(text))


@pytest.mark.parametrize(("text", "final"), [("good0 new1 > new1", False), ("new1", True)])
def test_if_the_tasks_cannot_be_read_the_deployments_tell_that(text, final):
    assert record(final=True).is_past_rollback([replace(service(text), tasks=())]) is final


@pytest.mark.parametrize(
    ("known", "text", "may_retire"),
    [
        ({}, "good0 > new1 | good0 > fix2", [True, True]),
        ({"failed_deployment_ids": ("new0",)}, "good0 > new1 | good0 > fix2", [True, True]),
        ({"failed_deployment_ids": ("new1",)}, "good0 > new1 | good0 > fix2", [False, True]),
        (
            {"failed_deployment_ids": ("new1",), "failed_in": ("s0",)},
            "good0 > new1 | good0 > new2",
            [False, False],
        ),
        (
            {"failed_deployment_ids": ("new1",), "status": RecordStatus.HELD},
            "good0 > new1 | good0 > fix2",
            [False, False],
        ),
        ({"failed_deployment_ids": ("copy1",)}, "good0 > copy1 | new1 > good2", [False, True]),
        ({"status": RecordStatus.ROLLING_BACK}, "good0 > new1 | new1 > good2", [False, True]),
    ],
)
def test_once_a_version_is_bad_only_the_good_one_or_a_fix_gets_votes(known, text, may_retire):
    found = services(text)
    marked = record(good="good0 good0", **known).annotate_tasks(tasks_of(found), found)
    assert [one.may_retire for one in marked] == may_retire


def test_the_outdated_tasks_of_other_versions_and_of_suspects_are_unproven():
    found = services("good0 copy1 moved2 fix3 > fix3")
    (marked,) = record("fix3", leftover_deployment_ids=("copy1",), due=DUE).annotate_tasks(
        tasks_of(found), found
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
def test_it_is_a_deployment_like_those_of_other_engines(status, ended_by, progress, more):
    mark = DeploymentMetadata("1", 2, irreversible=True, approve=("before-traffic",))
    found = record(
        metadata=mark,
        status=status,
        ended_by=ended_by,
        message="why",
        ignores_alarms_and_freeze=True,
    )
    marked = {"revision": 2, "irreversible": True, "approve": mark.approve, "ignores_alarms": True}
    expected = Deployment("r-1", progress, ended_by=ended_by, message="why", **marked, **more)
    assert found.to_deployment() == expected


def test_the_id_of_an_executions_deployment_is_stored_so_it_never_changes():
    arn = "arn:aws:states:us-east-1:123456789012:execution:etcd-deploy:follow-dc937b59892604f5"
    assert derive_record_id(arn) == "r-362f0c73adcf"
