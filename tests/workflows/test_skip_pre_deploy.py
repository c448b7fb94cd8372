"""Pre-deploy steps can be skipped, but only for the image that is already serving."""

import json
from unittest.mock import Mock

import pytest
from moto import mock_aws

from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import parse_request
from quorumshift.usecases.deployment.serving_image import is_serving_image
from tasks import register_task_definition
from tests.service_lifecycle.simulation import SimulatedService
from tests.tasks.stubs import build_invoke_response
from tests.usecases.deployment.revision_account import OWN_REPOSITORY, Account
from tests.workflows.overlapping_releases import SCHEDULED_CANARY


@pytest.fixture(params=["codedeploy", "ecs"])
def service(request):
    simulated = SimulatedService(request.param)
    with simulated.running():
        yield simulated


@pytest.fixture
def account(monkeypatch):
    """A mocked AWS account. ``old`` is its initial image, and ``runs`` is the serving image."""
    with mock_aws():
        created = Account()
        monkeypatch.setattr(register_task_definition, "wiring", lambda: created)
        yield created


def deploy_and_expect(service, expected_end, **request):
    execution = service.start(**request)
    service.expect_end(execution, expected_end)
    service.sleep(60)
    return execution.ended


@pytest.mark.extended
def test_a_setting_can_be_changed_after_a_migration_was_rolled_back(service):
    digests = []  # a newer version has a higher digest

    def migrate_forward_only(Payload, **_):
        digests.append(json.loads(Payload)["image"])
        return build_invoke_response(
            {"ok": digests[-1] == max(digests), "reason": "unknown schema version"}
        )

    service.answer("lambda.invoke", migrate_forward_only)
    deploy_and_expect(service, "Deployed", image=service.push_image())
    deploy_and_expect(service, "Deployed", image=service.push_image())
    deploy_and_expect(service, "Deployed", taskDefinition="previous")
    service.update_stack("more memory")

    cause = deploy_and_expect(service, "Failed", applySettings=True).cause
    assert "`quorumshift deploy --apply-settings --skip-pre-deploy`" in cause
    deploy_and_expect(service, "Deployed", applySettings=True, skipPreDeploy=True)
    # v2 is the first of the two pushed images, which the rollback restored.
    assert service.read_version(service.service.serving()[0]) == ("v2", "more memory")

    digests.clear()
    deploy_and_expect(service, "Deployed", image=service.push_image())
    assert len(digests) == 1  # the next release runs the migration again


@pytest.mark.extended
def test_the_scheduled_canary_does_not_run_the_old_migration_after_a_rollback(service):
    deploy_and_expect(service, "Deployed", image=service.push_image())
    deploy_and_expect(service, "Deployed", taskDefinition="previous")
    deploy_and_expect(service, "Deployed", **SCHEDULED_CANARY)
    assert service.migrations == ["v2"]
    assert service.read_version(service.service.serving()[0]) == ("v1", "initial")


@pytest.mark.parametrize(
    "target", [{"image": "v3"}, {"taskDefinition": "app:7"}, {"applySettings": True}]
)
def test_a_schedule_that_deploys_something_new_still_runs_the_steps(target):
    assert parse_request({"initiator": "schedule", **target}, "config").runs_pre_deploy


@pytest.mark.extended
def test_skipping_is_neither_suggested_nor_allowed_for_a_new_image(service):
    service.answer("lambda.invoke", lambda **_: build_invoke_response({"ok": False}))
    image = service.push_image()
    assert "skip" not in deploy_and_expect(service, "Failed", image=image).cause
    assert (
        deploy_and_expect(service, "Failed", image=image, skipPreDeploy=True).error
        == "InvalidRequest"
    )
    assert service.deployments == {}


@pytest.mark.extended
@pytest.mark.parametrize("target", [{}, {"image": "old"}, {"image": "latest"}])
def test_skip_pre_deploy_accepts_the_serving_image_under_any_of_its_tags(account, target):
    account.deploy(skipPreDeploy=True, **target)
    assert account.runs == account.old


@pytest.mark.extended
def test_a_moved_tag_or_another_revisions_image_cannot_skip_the_steps(account):
    account.push("new")  # moves the serving revision's tag
    for revision in ("current", account.register(f"{OWN_REPOSITORY}:new")):
        with pytest.raises(InvalidRequest, match="only if the image is unchanged"):
            account.deploy(taskDefinition=revision, skipPreDeploy=True)


@pytest.mark.extended
def test_skip_pre_deploy_does_not_block_a_rollback_to_another_image(account):
    account.release("new")
    account.deploy(taskDefinition="previous", skipPreDeploy=True)
    assert account.runs == account.old


@pytest.mark.parametrize(
    ("image", "can_move", "expected"),
    [("app:v1", False, True), ("app:v1", True, False), ("app:v2", False, False)],
)
def test_without_a_digest_only_the_same_immutable_tag_is_unchanged(image, can_move, expected):
    images = Mock(has_mutable_tag=lambda _: can_move)
    assert is_serving_image(images, image, "app:v1", serving_digest="") is expected


def test_a_build_cannot_skip_the_steps():
    source = {"repository": "team/app", "commit": "0a1b2c3"}
    with pytest.raises(InvalidRequest, match="skipPreDeploy and source"):
        parse_request({"source": source, "skipPreDeploy": True}, "config")
