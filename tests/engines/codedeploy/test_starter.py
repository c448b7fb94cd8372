"""Tests that ``CodeDeployStarter`` creates each deployment once, even if a response is lost.

A retry *adopts* the deployment that its execution has already created. An *adopted group* is a
deployment group that existed before quorumshift was installed.

``group.api(RESPONSE)`` is a fake client with that response to CreateDeployment, and ``api.asked``
lists an operation's requests. A fake error's message is "CODE was said".
"""

import json
from typing import Any

import botocore.exceptions
import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.domain.deployment.appspec import Blueprint
from quorumshift.domain.deployment.metadata import append_metadata, build_metadata
from quorumshift.domain.errors import DeploymentActive, DeploymentRefused, Transient
from quorumshift.engines.codedeploy.starter import CodeDeployStarter
from quorumshift.ports.deployments import StartedDeployment
from tests.adapters.aws.api import Api, make_client_error
from tests.adapters.aws.loopback import DROPPED, Reply, make_loopback_client, serve_fake_aws
from tests.engines.codedeploy.deployment_group import ARN, EXECUTION, SINCE, FakeDeploymentGroup


def build_starter(codedeploy: Client, is_adopted: bool = False) -> CodeDeployStarter:
    return CodeDeployStarter(
        codedeploy,
        "sample",
        "sample",
        hooks={"BeforeInstall": "sample-before-install"},
        blueprint=lambda: Blueprint("app", 8080, None, None, ()),
        is_adopted=is_adopted,
    )


def start_with_api(api: Api, **options: Any) -> StartedDeployment:
    return start_deployment(build_starter(Client(lambda: api)), **options)


def start_deployment(
    deployment_starter: CodeDeployStarter, ignore_alarms: bool = False, **metadata_fields: Any
) -> StartedDeployment:
    metadata = build_metadata(EXECUTION, ARN, **metadata_fields)
    return deployment_starter.start(
        ARN, "CodeDeployDefault.X", "new menu", metadata, SINCE, ignore_alarms=ignore_alarms
    )


def test_deployment_is_created_with_appspec_hooks_and_metadata() -> None:
    api = FakeDeploymentGroup().api({"deploymentId": "d-NEW"})
    assert start_with_api(api).id == "d-NEW"
    (asked,) = api.asked("create_deployment")
    metadata = build_metadata(EXECUTION, ARN).leave_alarms_to_poll()
    assert asked["description"] == append_metadata("new menu", metadata)
    spec = json.loads(asked["revision"]["appSpecContent"]["content"])
    assert spec["Hooks"] == [{"BeforeInstall": "sample-before-install"}]


@pytest.mark.parametrize("status", ["InProgress", "Failed"])
def test_retry_adopts_the_deployment_that_its_execution_already_created(status: str) -> None:
    mine = append_metadata("new menu", build_metadata(EXECUTION, ARN))
    group = FakeDeploymentGroup({"deploymentId": "d-MINE", "status": status, "description": mine})
    api = group.api({"deploymentId": "d-NEW"})
    started = start_with_api(api)
    assert (started.id, started.adopted) == ("d-MINE", True)
    assert not api.asked("create_deployment")


def test_start_is_refused_with_the_id_of_another_active_deployment() -> None:
    group = FakeDeploymentGroup(
        {"deploymentId": "d-OTHER", "status": "InProgress", "description": "by hand"}
    )
    api = group.api({"deploymentId": "d-NEW"})
    with pytest.raises(DeploymentActive, match=r"d-OTHER .*by hand"):
        start_with_api(api)
    assert not api.asked("create_deployment")


def test_the_error_names_a_deployment_that_started_just_before_ours() -> None:
    group = FakeDeploymentGroup()

    def create(**_: Any) -> Exception:
        group.known.append({"deploymentId": "d-OTHER", "status": "Created"})
        return make_client_error("DeploymentLimitExceededException")

    with pytest.raises(DeploymentActive, match="d-OTHER"):
        start_with_api(group.api(create))


@pytest.mark.parametrize("ignored", [False, True])
def test_codedeploy_never_watches_the_alarms_and_the_metadata_says_whether_the_poll_does(
    ignored: bool,
) -> None:
    api = FakeDeploymentGroup().api({"deploymentId": "d-NEW"})
    start_with_api(api, ignore_alarms=ignored)
    (asked,) = api.asked("create_deployment")
    assert asked["overrideAlarmConfiguration"] == {"enabled": False, "alarms": []}
    assert asked["description"].endswith(" ignores:none]") is not ignored
    assert "autoRollbackConfiguration" not in asked


def test_deployment_in_an_adopted_group_enables_auto_rollback():
    api = FakeDeploymentGroup().api({"deploymentId": "d-NEW"})
    start_deployment(build_starter(Client(lambda: api), is_adopted=True))
    (asked,) = api.asked("create_deployment")
    assert len(asked["autoRollbackConfiguration"]["events"]) == 3  # failure, alarm and stop request


def build_create_that_times_out(group: FakeDeploymentGroup, *, seen: bool) -> Any:
    """Return a CreateDeployment that takes effect but times out, and rejects later calls. ``seen``
    is whether the deployment is listed immediately."""

    def create(description: str, **_: Any) -> Exception:
        if not group.late:
            deployment = {
                "deploymentId": "d-MINE00001",
                "status": "Created",
                "description": description,
            }
            (group.known if seen else group.late).append(deployment)
            group.late = group.late or [deployment]
            error: Exception
            error = botocore.exceptions.ReadTimeoutError(endpoint_url="https://codedeploy")
            return error
        error = botocore.exceptions.ClientError(
            {
                "Error": {
                    "Code": "DeploymentLimitExceededException",
                    "Message": "The Deployment Group 'sample' already has an active Deployment "
                    "'d-MINE00001'",
                }
            },
            "CreateDeployment",
        )
        return error

    return create


@pytest.mark.parametrize("seen", [True, False])
def test_retry_adopts_the_deployment_after_a_lost_response(seen: bool) -> None:
    group = FakeDeploymentGroup()
    api = group.api(build_create_that_times_out(group, seen=seen))
    with pytest.raises(Transient):
        start_with_api(api)
    started = start_with_api(api)
    assert (started.id, started.adopted) == ("d-MINE00001", True)


def test_real_sdk_sends_create_deployment_only_once_after_a_lost_response() -> None:
    """CodeDeploy would reject an automatic retry by botocore, because the first request took
    effect."""
    group = FakeDeploymentGroup()
    operations: list[str] = []

    def answer(operation: str, body: bytes) -> Reply:
        operations.append(operation)
        request = json.loads(body)
        if operation == "ListDeployments":
            return build_json_reply(group.names(request.get("includeOnlyStatuses")))
        if operation == "BatchGetDeployments":
            return build_json_reply(group.get(request["deploymentIds"]))
        if group.known:
            return build_json_reply(
                {"__type": "DeploymentLimitExceededException", "message": "one"}, 400
            )
        deployment = {"deploymentId": "d-MINE00001", "status": "Created"}
        group.known.append({**deployment, "description": request["description"]})
        return DROPPED

    with serve_fake_aws(answer) as url:
        ours = build_starter(make_loopback_client("codedeploy", url))
        with pytest.raises(Transient, match="did not respond"):
            start_deployment(ours)
        assert start_deployment(ours) == StartedDeployment("d-MINE00001", adopted=True)
    assert operations.count("CreateDeployment") == 1


def build_json_reply(document: dict[str, Any], status: int = 200) -> Reply:
    return Reply(json.dumps(document).encode(), status)


def test_our_deployment_is_adopted_if_only_the_list_of_active_ones_has_it() -> None:
    """Each ListDeployments call can be stale independently."""
    mine = append_metadata("new menu", build_metadata(EXECUTION, ARN))
    group = FakeDeploymentGroup(
        {"deploymentId": "d-MINE", "status": "InProgress", "description": mine}
    )
    api = group.api({"deploymentId": "d-NEW"})
    api.answers["list_deployments"] = lambda includeOnlyStatuses=None, **_: {
        "deployments": ["d-MINE"] if includeOnlyStatuses else []
    }
    assert start_with_api(api).id == "d-MINE"
    assert not api.asked("create_deployment")


def test_limit_error_is_transient_if_no_active_deployment_is_listed() -> None:
    with pytest.raises(Transient, match="does not list one"):
        start_with_api(
            FakeDeploymentGroup().api(make_client_error("DeploymentLimitExceededException"))
        )


def test_other_errors_refuse_the_deployment_with_codedeploys_message() -> None:
    with pytest.raises(DeploymentRefused, match="DeploymentConfigDoesNotExistException was said"):
        start_with_api(
            FakeDeploymentGroup().api(make_client_error("DeploymentConfigDoesNotExistException"))
        )


def test_a_throttle_is_transient() -> None:
    with pytest.raises(Transient, match="create_deployment"):
        start_with_api(FakeDeploymentGroup().api(make_client_error("ThrottlingException")))
