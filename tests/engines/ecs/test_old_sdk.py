"""Tests that ECS fields that are newer than the SDK are read, and preserved by a deployment.

``afterThat``, ``patience`` and ``calm`` are invented fields that no SDK knows.
"""

import copy
import json
from typing import Any

import botocore.session

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.clock import SystemClock
from quorumshift.domain.deployment.metadata import build_metadata
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY, STARTED_AT_KEY
from quorumshift.engines.ecs.listing import ListedDeployments
from quorumshift.engines.ecs.starter import ServiceStarter
from tests.adapters.aws.loopback import Reply, make_loopback_client, serve_fake_aws

DEPLOYMENT = "arn:aws:ecs:us-east-1:123456789012:service-deployment/c/s/one"
HOOK = {
    "hookTargetArn": "arn:aws:lambda:us-east-1:123456789012:function:s-before-install",
    "lifecycleStages": ["PRE_SCALE_UP"],
    "timeoutConfiguration": {"timeoutInMinutes": 60, "afterThat": "tell somebody"},
    "patience": 3,
}
SERVICE = {
    "status": "ACTIVE",
    "serviceArn": "arn:aws:ecs:us-east-1:123456789012:service/c/s",
    "createdAt": 1.0,
    "deploymentConfiguration": {"strategy": "BLUE_GREEN", "lifecycleHooks": [HOOK], "calm": True},
}


def test_starting_a_deployment_preserves_hook_settings_unknown_to_the_sdk() -> None:
    """Lambda's SDK is months old. A hook that lost its timeout could block a deployment for a
    day."""
    sent: list[dict[str, Any]] = []

    def ecs(operation: str, body: bytes) -> Reply:
        answer: dict[str, Any] = {"services": [SERVICE]}
        if operation == "UpdateService":
            sent.append(json.loads(body))
            answer = {"service": SERVICE}
        if operation == "ListServiceDeployments":
            one = {"serviceDeploymentArn": DEPLOYMENT, "createdAt": 5.0}
            answer = {"serviceDeployments": [one] if sent else []}
        if operation == "DescribeServiceDeployments":
            answer = {"serviceDeployments": []}
        return Reply(json.dumps(answer).encode())

    with serve_fake_aws(ecs) as url:
        starter = ServiceStarter(
            make_loopback_client("ecs", url), "c", "s", lambda _: {}, SystemClock()
        )
        starter.start(
            "family:2",
            "canary:10%/5m",
            "why",
            build_metadata("execution", "family:2"),
            "2026-12-22T08:00:00Z",
        )
    (asked,) = sent
    assert asked["forceNewDeployment"] is True
    configuration = asked["deploymentConfiguration"]
    assert (configuration["strategy"], configuration["calm"]) == ("CANARY", True)
    (hook,) = configuration["lifecycleHooks"]
    assert hook.pop("hookDetails")["quorumshift"].startswith("why [quorumshift ")
    assert hook == HOOK


def build_old_sdk_client(url: str) -> Client:
    """Return an ECS client without two fields that botocore 1.40.4 lacks."""
    session = botocore.session.Session()
    session.set_credentials("testing", "testing")
    loader = session.get_component("data_loader")
    # Copy the model, because all sessions share it in a process that runs awsstage.
    model = copy.deepcopy(loader.load_service_model("ecs", "service-2"))
    loader = copy.copy(loader)
    load_model, shapes = loader.load_service_model, model["shapes"]
    loader.load_service_model = lambda name, kind, **more: (
        model if kind == "service-2" else load_model(name, kind, **more)
    )
    session.register_component("data_loader", loader)
    del shapes["ServiceRevisionSummary"]["members"]["requestedProductionTrafficWeight"]
    del shapes["DeploymentLifecycleHook"]["members"]["hookDetails"]
    sdk_client = session.create_client("ecs", region_name="us-east-1", endpoint_url=url)
    hook_fields = sdk_client.meta.service_model.shape_for("DeploymentLifecycleHook").members
    assert "hookDetails" not in hook_fields
    return Client(lambda: sdk_client)


def test_traffic_weights_and_hook_details_are_read_with_an_old_sdk() -> None:
    hook = {**HOOK, "hookDetails": {DESCRIPTION_KEY: "why", STARTED_AT_KEY: 5.0}}
    described = {
        "serviceDeploymentArn": DEPLOYMENT,
        "createdAt": 5.0,
        "targetServiceRevision": {"arn": "green", "requestedProductionTrafficWeight": 10.0},
        "deploymentConfiguration": {"lifecycleHooks": [hook]},
    }
    with serve_fake_aws(
        lambda *_: Reply(json.dumps({"serviceDeployments": [described]}).encode())
    ) as url:
        listed = ListedDeployments(build_old_sdk_client(url), "c", "s")
        (found,) = listed.describe_all([DEPLOYMENT])
    assert found["targetServiceRevision"] == described["targetServiceRevision"]
    assert listed.read_description(found) == "why"
