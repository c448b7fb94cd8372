"""Tests the preview that ``deploy`` shows before it asks for confirmation.

The preview must predict what the Lambda functions will do. The ``world`` fixture is a simulated
service that runs revision 11, and in which the image tag v2 resolves to ``DIGEST``.
"""

from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from quorumshift.cli import preview
from quorumshift.config import Deployment
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import Request
from quorumshift.report.model.forecast import DeploymentForecast
from quorumshift.report.read import blue_green_forecast
from tasks.wiring import wiring
from tests.sample import DEFINITION, DIGEST, REPOSITORY
from tests.tasks.stubs import stub_revision


def build_preview(monkeypatch, other=None, freeze=(), image="v2", **request):
    """Preview a deployment of an image. ``other`` is the data of another running execution."""
    monkeypatch.setattr(blue_green_forecast, "forecast_deployment", lambda *_: DeploymentForecast())
    wired = wiring()
    service = Mock()
    service.wiring = Mock(
        alarms=wired.alarms,
        definitions=wired.definitions,
        images=wired.images,
        upgrades_to_refuse=wired.upgrades_to_refuse,
        server_kind=wired.server_kind,
        deployments=wired.deployments,
    )
    service.configuration.deployment = Deployment(freeze=freeze)
    service.configuration.checks = ()
    service.configuration.leader_watch_seconds = 0
    service.wiring.blue_green.traffic_plan().termination_minutes.return_value = 5
    service.wiring.executions.newest.return_value = iter(())
    service.wiring.executions.latest.return_value = other and SimpleNamespace(
        id="arn", name="release", running=True, request={"initiator": "alice"}
    )
    service.wiring.executions.read_position.return_value.document = other
    service.find_hold.return_value = None
    return preview.build_preview(service, Request("config", image=image, **request))


def test_an_unmarked_minor_upgrade_of_etcd_is_refused_before_the_question(world, monkeypatch):
    etcd = "quay.io/coreos/etcd"
    world.configure(images_allow=(etcd,))
    world.aws.source.revisions[world.service.primary.revision] = f"{etcd}:v3.5.30@{DIGEST}"
    upgrade = f"{etcd}:v3.6.1@sha256:{'4' * 64}"
    assert "--irreversible" in build_preview(monkeypatch, image=upgrade).refusals[0]
    assert build_preview(monkeypatch, image=upgrade, irreversible=True).refusals == ()


def test_a_freeze_blocks_the_deployment_unless_it_is_overridden(world, monkeypatch):
    always = ("Mon 00:00 - Thu 00:00", "Thu 00:00 - Mon 00:00")
    (refusal,) = build_preview(monkeypatch, freeze=always).refusals
    assert refusal.startswith("deployments are frozen until ")
    assert build_preview(monkeypatch, freeze=always, override_freeze="a fix").refusals == ()


MIGRATING = {"claim": {"owns": True}, "preDeploy": True}
"""The data of an execution that has claimed the service and is running its pre-deploy steps."""


def test_another_execution_that_is_running_pre_deploy_steps_blocks_the_deployment(
    world, monkeypatch
):
    (refusal,) = build_preview(monkeypatch, MIGRATING).refusals
    assert "`quorumshift stop release`" in refusal
    assert "(started by alice)" in refusal


@pytest.mark.parametrize(
    ("other", "options", "ending"),
    [
        (MIGRATING, {"when_busy": "replace"}, "will wait for them"),
        (MIGRATING, {"as_served": True}, "will be cancelled"),
        ({**MIGRATING, "deployment": {"id": "d-1"}}, {}, "its deployment has ended"),
        ({"preDeploy": True}, {"when_busy": "replace"}, "will be refused"),
    ],
    ids=["replace", "rollback", "only verifying", "older stack"],
)
def test_the_preview_notes_how_the_request_interacts_with_a_running_execution(
    world, monkeypatch, other, options, ending
):
    """``when_busy="replace"`` asks to supersede the running execution, and ``as_served`` marks a
    rollback. ``ending`` is the end of the expected note."""
    shown = build_preview(monkeypatch, other, **options)
    assert shown.refusals == ()
    assert shown.notes[0].endswith(ending)


@pytest.mark.parametrize(("status", "after"), [("ACTIVE", f"{DEFINITION}11"), ("INACTIVE", None)])
def test_redeploying_the_live_image_reuses_its_revision_unless_that_was_deregistered(
    world, monkeypatch, status, after
):
    """``after`` is the revision to deploy, or ``None`` if a new one will be registered."""
    stub_revision(world, {"name": "app", "image": f"{REPOSITORY}@{DIGEST}"}, status=status)
    shown = build_preview(monkeypatch)
    assert shown.after == after
    assert bool(shown.changes) == (after is None)


def test_the_preview_refuses_a_revision_that_lacks_the_raft_waits_with_variable(world, monkeypatch):
    """Without that variable, new nodes would become voters without waiting for the handover."""
    world.configure(raft_waits_with="JOIN=off")
    (refusal,) = build_preview(monkeypatch).refusals
    assert "JOIN=off" in refusal


@pytest.mark.parametrize(("serving", "refused"), [(DIGEST, False), (f"sha256:{'9' * 64}", True)])
def test_only_the_serving_image_may_skip_the_pre_deploy_steps(world, monkeypatch, serving, refused):
    stub_revision(world, {"name": "app", "image": f"{REPOSITORY}@{serving}"})
    refusals = build_preview(monkeypatch, skip_pre_deploy=True).refusals
    assert ("only if the image is unchanged" in " ".join(refusals)) is refused


def pin_images(images, image):
    """Apply ``--image`` to a task definition with ``images`` (container name → image), and return
    the resulting images."""
    containers = [
        {"name": name, "image": container_image} for name, container_image in images.items()
    ]
    file = preview.DefinitionFile("taskdef.json", {"containerDefinitions": containers})
    service = Mock(wiring=Mock(images=wiring().images))
    service.wiring.definitions.validate_file.return_value = containers[0]
    preview.pin_file_image(service, file, image)
    return [container["image"] for container in containers]


def test_every_container_with_the_image_placeholder_gets_the_digest(world):
    images = {"app": "<IMAGE1_NAME>", "worker": "<IMAGE1_NAME>", "proxy": "envoy:1"}
    assert pin_images(images, "v2") == [*[f"{REPOSITORY}@{DIGEST}"] * 2, "envoy:1"]
    with pytest.raises(InvalidRequest, match="no image was given"):
        pin_images(images, None)
    with pytest.raises(InvalidRequest, match="the sidecar worker"):
        pin_images({**images, "app": "app:v1"}, "v2")
