"""Tests ``deploy --apply-settings``, which must keep the serving image and the team's own settings.

``update_stack("v3", LEVEL="debug")`` registers a revision with that ``image_tag`` and environment,
as a stack update does. Its settings are *pending* until they're deployed. ``register`` adds a
revision outside the stack, ``release`` pushes and deploys an image, and ``update_service`` is
CloudFormation updating the ECS service. ``account.live`` is the serving revision, ``account.runs``
its digest, and ``account.old`` the initial digest (see revision_account.py).

The service starts on app:1, and each new revision takes the next number. ``cpu=1`` only makes a
revision differ. ``account.pending`` is the message about pending settings, or an empty string.
``deploy`` returns the revision (``to``) and the warnings (``warns``), which mention any "newer
revision" whose changes are left out. ``asServed`` requests the digest that a revision ran.
"""

import re
from unittest.mock import Mock

import pytest
from moto import mock_aws

from quorumshift import registry
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.containers import PENDING_IMAGE
from quorumshift.domain.request.provenance import STACK_TAG
from tasks import register_task_definition
from tests.usecases.deployment.revision_account import OWN_REPOSITORY, Account

pytestmark = pytest.mark.extended


@pytest.fixture
def account(monkeypatch):
    """A service that was created with ``image_tag = "old"``."""
    with mock_aws():
        created = Account("old")
        monkeypatch.setattr(register_task_definition, "wiring", lambda: created)
        yield created


@pytest.mark.parametrize("asked", [{"applySettings": True}, {"taskDefinition": "app:3"}])
def test_pending_settings_get_the_image_that_serves_when_they_are_applied(account, asked):
    account.release("v2")
    account.update_stack(LEVEL="debug")  # registers app:3
    v3 = account.release("v3", irreversible=True)
    assert "LEVEL. To apply it, run `quorumshift deploy --apply-settings`" in account.pending
    account.deploy(**asked)
    assert account.runs == v3
    assert account.variables == {"LEVEL": "debug"}
    assert account.pending == ""


def test_settings_can_be_applied_with_a_new_image(account):
    account.update_stack(LEVEL="debug")
    v2 = account.release("v2", applySettings=True)
    assert account.runs == v2
    assert account.variables == {"LEVEL": "debug"}


def test_a_deployment_that_omits_pending_settings_suggests_apply_settings(account):
    account.update_stack(LEVEL="debug")
    assert "run `quorumshift deploy --apply-settings`" in account.deploy(image="old").warns


def test_upgrading_the_stack_leaves_nothing_pending(account):
    account.release("v2")
    account.update_stack()
    assert account.pending == ""
    assert account.deploy(applySettings=True).to == "app:2"  # v2's revision is reused


def test_settings_that_the_team_replaced_on_purpose_are_not_pending(account):
    account.update_stack(LEVEL="debug")
    account.deploy(applySettings=True)
    account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}:old", cpu=1))
    assert account.pending == ""


def test_applying_settings_does_not_follow_a_moved_tag(account):
    account.deploy(taskDefinition=account.update_stack("latest"))
    account.push("untested")
    account.update_stack("latest", LEVEL="debug")
    account.deploy(applySettings=True)
    assert account.runs == account.old


@pytest.mark.parametrize("then", [{"image": "v2"}, {"taskDefinition": "previous"}])
def test_a_changed_image_tag_is_applied_once_and_not_again_with_later_settings(account, then):
    v2, v3 = account.release("v2"), account.push("v3")
    account.update_stack("v3")
    assert "changed image_tag" in account.pending
    account.deploy(applySettings=True)
    assert account.runs == v3
    account.deploy(**then)
    account.update_stack("v3", LEVEL="debug")
    account.deploy(applySettings=True)
    assert account.runs == v2


def test_an_unapplied_image_tag_does_not_override_a_later_release(account):
    account.push("v2")
    account.update_stack("v2")
    v3 = account.release("v3")
    account.update_stack("v2", LEVEL="debug")
    account.deploy(applySettings=True)
    assert account.runs == v3


@pytest.mark.parametrize(
    "back",
    [
        {"taskDefinition": "previous"},
        {"taskDefinition": "app:2"},
        {"taskDefinition": "app:2", "asServed": True},
    ],
)
def test_a_rollback_to_a_stack_revision_restores_its_image(account, back):
    account.live = account.update_stack()
    account.release("v2")
    account.deploy(**back)
    assert account.runs == account.old


def test_another_tools_copy_of_a_stack_revision_keeps_its_own_image(account):
    v2 = account.release("v2")
    account.release("v3")
    account.deploy(
        taskDefinition=account.register(
            f"{OWN_REPOSITORY}@{v2}", [{"key": STACK_TAG, "value": "old"}]
        )
    )
    assert account.runs == v2


def test_apply_settings_is_refused_without_a_stack_revision(account):
    with pytest.raises(InvalidRequest, match="For an adopted service, deploy your own revision"):
        account.deploy(applySettings=True)


def test_apply_settings_cannot_be_combined_with_a_task_definition(account):
    with pytest.raises(InvalidRequest, match="cannot be used together"):
        account.deploy(applySettings=True, taskDefinition="app:1")


@pytest.mark.parametrize(("tag", "warns"), [("old", True), ("v2", True), ("v3", False)])
def test_a_revision_from_outside_the_stack_warns_only_if_it_restores_an_older_image(
    account, tag, warns
):
    account.release("v2")
    account.release("v3")
    result = account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}:{tag}", cpu=1))
    assert ("returns to the image" in result.warns) is warns


def test_a_new_revision_with_an_image_from_before_an_irreversible_deployment_is_refused(account):
    account.release("v2", irreversible=True)
    account.release("v3")
    # Accepted, because v2 is the irreversible deployment's own image.
    account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}:v2", cpu=1))
    with pytest.raises(InvalidRequest, match="app:2 was marked irreversible"):
        account.deploy(taskDefinition=account.register(f"{OWN_REPOSITORY}:old", cpu=1))
    account.deploy(image="old")  # an explicit image overrides the refusal
    assert account.runs == account.old


def test_a_service_update_and_its_rollback_leave_the_settings_pending(account):
    v2, v3 = account.release("v2"), account.push("v3")
    account.update_stack("v3", LEVEL="debug")
    for _ in ("update", "rollback"):
        account.update_service()
        assert account.runs == v2
        assert account.variables == {}
    account.deploy(applySettings=True)
    assert account.runs == v3
    assert "newer revision" not in account.deploy(image="v3").warns


def test_a_service_update_does_not_restore_a_rolled_back_image(account):
    account.live = account.register(f"{OWN_REPOSITORY}:latest")
    account.register(f"{OWN_REPOSITORY}@{account.push('bad')}")
    account.update_service()
    assert account.runs == account.old


def test_a_service_update_needs_no_copy_of_the_latest_revision(account):
    account.update_service()
    assert account.live.endswith("/app:1")


def test_a_rollback_after_a_service_update_restores_the_previous_version(account):
    account.release("v2")
    account.update_stack(LEVEL="debug")
    account.update_service()
    account.deploy()
    account.deploy(taskDefinition="previous")
    assert account.runs == account.old


APPLY = "run `quorumshift deploy --apply-settings`"
SIDECAR = {"name": "agent", "image": "agent:1", "memory": 64}


def release_many(account, count):
    """Release images as another tool would, without tags or a deployment history."""
    contents = account.definitions.contents(account.live, f"{OWN_REPOSITORY}@{account.old}")
    for _ in range(count):
        registered = account.ecs.register_task_definition(**contents)
    account.live = registered["taskDefinition"]["taskDefinitionArn"]


def register_with_sidecar(account):
    """Edit the serving revision as the ECS console does, which copies the stack's tag."""
    contents = account.definitions.contents(account.live)
    contents["containerDefinitions"].append(SIDECAR)
    tags = [{"key": STACK_TAG, "value": "old"}]
    registered = account.ecs.register_task_definition(**contents, tags=tags)
    return registered["taskDefinition"]["taskDefinitionArn"]


@pytest.mark.parametrize("irreversible", [False, True])
@pytest.mark.parametrize("image", [{}, {"image": "latest"}])
def test_rolled_back_settings_stay_pending(account, image, irreversible):
    account.update_stack(LEVEL="debug")
    account.deploy(applySettings=True, **image)
    account.deploy(taskDefinition="previous")
    v3 = account.push("v3")
    warnings = account.deploy(image="v3", irreversible=irreversible).warns
    assert APPLY in warnings
    assert "newer revision" not in warnings
    assert APPLY in account.pending
    account.deploy(applySettings=True)
    assert (account.runs, account.variables, account.pending) == (v3, {"LEVEL": "debug"}, "")


@pytest.mark.parametrize("updates_first", [True, False])
def test_ecs_calls_to_find_pending_settings_do_not_grow_with_the_number_of_releases(
    account, updates_first
):
    calls = []
    for releases in (1, 60):
        account.live = account.update_stack(LEVEL="info")
        if updates_first:
            account.update_stack(LEVEL="debug")
        release_many(account, releases)
        if not updates_first:
            account.update_stack(LEVEL="debug")
        account.definitions._ecs = ecs = Mock(wraps=account.ecs, meta=account.ecs.meta)
        account.definitions._deployed = Mock(side_effect=AssertionError("read the history"))
        assert APPLY in account.pending
        calls.append(len(ecs.method_calls))
    assert 0 < calls[0] == calls[1]


@pytest.mark.parametrize("image", [{}, {"image": "old"}])
@pytest.mark.parametrize("edit", ["sidecar", "variable"])
def test_apply_settings_is_refused_if_it_would_replace_the_teams_own_settings(account, edit, image):
    account.live = account.update_stack()
    if edit == "sidecar":
        own = register_with_sidecar(account)
    else:
        own = account.register(f"{OWN_REPOSITORY}:old", environment=[{"name": "OWN", "value": "1"}])
    account.deploy(taskDefinition=own)
    account.release("v2")
    account.update_stack(LEVEL="debug")
    assert "Make the change in your own task definition" in account.pending
    assert "--apply-settings" not in account.pending + account.deploy(image="v2").warns
    with pytest.raises(InvalidRequest, match="Make the change in your own task definition"):
        account.deploy(applySettings=True, **image)


def test_command_suggested_by_the_refusal_applies_stack_settings_and_keeps_the_image(account):
    account.live = account.update_stack(LEVEL="info")
    v2 = account.release("v2", taskDefinition=register_with_sidecar(account), irreversible=True)
    with pytest.raises(InvalidRequest, match="agent") as refusal:  # the sidecar that would be lost
        account.deploy(applySettings=True)
    revision, image = re.findall(r"--task-definition (\S+) --image (\S+)`", str(refusal.value))[0]
    with pytest.raises(InvalidRequest, match="marked irreversible"):
        account.deploy(taskDefinition=revision, image="old")
    account.deploy(taskDefinition=revision, image=image)
    assert (account.runs, account.variables) == (v2, {"LEVEL": "info"})
    account.update_stack(LEVEL="debug")
    assert APPLY in account.pending


def test_stack_settings_are_pending_again_after_the_teams_revision_is_rolled_back(account):
    account.update_stack(LEVEL="debug")
    account.deploy(taskDefinition=register_with_sidecar(account))
    assert account.pending == ""
    account.deploy(taskDefinition="previous")
    assert APPLY in account.pending


@pytest.mark.parametrize("is_upgraded", [True, False])
def test_settings_from_a_stack_without_records_can_be_applied(account, is_upgraded):
    """A 0.7.0 stack tags its revisions, but doesn't record which one is its latest."""
    account.live = account.update_old_stack(LEVEL="info")
    release_many(account, 60)
    v2 = account.release("v2")
    latest = account.update_old_stack(LEVEL="debug")
    if is_upgraded:
        account.record(latest)
    assert APPLY in account.pending
    account.deploy(applySettings=True)
    assert (account.runs, account.variables) == (v2, {"LEVEL": "debug"})


def test_the_revision_of_a_failed_stack_update_is_not_applied(account):
    account.live = account.update_stack(LEVEL="info")
    account.update_old_stack(LEVEL="debug")  # retained, but not recorded
    assert account.pending == ""
    account.deploy(applySettings=True)
    assert account.variables == {"LEVEL": "info"}


def test_apply_settings_is_refused_if_the_stacks_latest_revision_was_deleted(account):
    account.update_stack(LEVEL="info")
    account.record("app:99")  # the stack's record points to a missing revision
    with pytest.raises(InvalidRequest, match="found no task definition revision"):
        account.deploy(applySettings=True)


@pytest.mark.parametrize("pinned_by", ["guard", "stack update"])
@pytest.mark.guard
def test_pinning_images_does_not_change_the_settings(account, pinned_by):
    versions = registry.guard_module("model.versions")
    stack = account.record(register_with_sidecar(account))
    digest = account.push("v2")
    if pinned_by == "guard":
        images = (
            versions.Image("app", f"{OWN_REPOSITORY}:old", digest),
            versions.Image("agent", "agent:1", digest),
        )
        pinner = registry.guard_module("aws.images").Pinner(
            account.ecr, lambda _: account.definitions
        )
        account.live = pinner.ensure_revision(versions.Version(stack, images, ""))
    else:
        account.live = account.definitions.register_edited(
            stack, lambda container: container.update(image=f"{container['image']}@{digest}")
        )
    assert account.live != stack
    assert account.pending == ""
    account.update_stack(LEVEL="debug")
    assert APPLY in account.pending


@pytest.mark.parametrize("owner", ["stack", "team"])
def test_a_failed_builds_revision_causes_no_newer_revision_warning(account, owner):
    if owner == "stack":
        account.live = account.update_stack()
    account.register(PENDING_IMAGE, cpu=1)  # a placeholder for the image that was never built
    assert account.deploy(image="old").warns == ""


def test_a_rolled_back_task_definition_causes_no_newer_revision_warning(account):
    account.release("v2", taskDefinition=account.register(f"{OWN_REPOSITORY}:stale", cpu=1))
    account.deploy(taskDefinition="previous")
    assert account.deploy(image="old").warns == ""
