"""Changing a service's settings must not change its image."""

import pytest
from moto import mock_aws

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.provenance import STACK_TAG
from tasks import register_task_definition
from tests.usecases.revision_account import OWN, Account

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
    account.update_stack(LEVEL="debug")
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


def test_a_deployment_that_omits_pending_settings_names_the_command(account):
    account.update_stack(LEVEL="debug")
    assert "run `quorumshift deploy --apply-settings`" in account.deploy(image="old").warns


def test_upgrading_the_stack_leaves_nothing_pending(account):
    account.release("v2")
    account.update_stack()
    assert account.pending == ""
    assert account.deploy(applySettings=True).to == "app:2"


def test_settings_that_the_team_replaced_on_purpose_are_not_pending(account):
    account.update_stack(LEVEL="debug")
    account.deploy(applySettings=True)
    account.deploy(taskDefinition=account.register(f"{OWN}:old", cpu=1))
    assert account.pending == ""


def test_applying_settings_does_not_follow_a_moved_tag(account):
    account.deploy(taskDefinition=account.update_stack("latest"))
    account.push("untested")
    account.update_stack("latest", LEVEL="debug")
    account.deploy(applySettings=True)
    assert account.runs == account.old


@pytest.mark.parametrize("then", [{"image": "v2"}, {"taskDefinition": "previous"}])
def test_a_changed_image_tag_counts_once(account, then):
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
        taskDefinition=account.register(f"{OWN}@{v2}", [{"key": STACK_TAG, "value": "old"}])
    )
    assert account.runs == v2


def test_apply_settings_is_refused_without_a_stack_revision(account):
    with pytest.raises(InvalidRequest, match="For an adopted service, deploy your own revision"):
        account.deploy(applySettings=True)


def test_apply_settings_cannot_name_a_revision(account):
    with pytest.raises(InvalidRequest, match="cannot be used together"):
        account.deploy(applySettings=True, taskDefinition="app:1")


@pytest.mark.parametrize(("tag", "warns"), [("old", True), ("v2", True), ("v3", False)])
def test_a_foreign_revision_warns_only_about_a_replaced_image(account, tag, warns):
    account.release("v2")
    account.release("v3")
    result = account.deploy(taskDefinition=account.register(f"{OWN}:{tag}", cpu=1))
    assert ("returns to the image" in result.warns) is warns


def test_a_new_revision_does_not_get_an_old_image_past_an_irreversible_deployment(account):
    account.release("v2", irreversible=True)
    account.release("v3")
    account.deploy(taskDefinition=account.register(f"{OWN}:v2", cpu=1))
    with pytest.raises(InvalidRequest, match="app:2 was marked irreversible"):
        account.deploy(taskDefinition=account.register(f"{OWN}:old", cpu=1))
    account.deploy(image="old")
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
    account.live = account.register(f"{OWN}:latest")
    account.register(f"{OWN}@{account.push('bad')}")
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
