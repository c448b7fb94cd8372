"""CodeDeploy starts each deployment once, even if a reply was lost."""

from __future__ import annotations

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
from tests.adapters.aws.api import Api, refusal
from tests.adapters.aws.loopback import DROPPED, Reply, client, serving
from tests.engines.codedeploy.deployment_group import ARN, EXECUTION, SINCE, Group


def starter(codedeploy: Client, brought: list[str] | None = None) -> CodeDeployStarter:
    return CodeDeployStarter(
        codedeploy,
        "sample",
        "sample",
        hooks={"BeforeInstall": "sample-before-install"},
        blueprint=lambda: Blueprint("app", 8080, None, None, ()),
        added_alarms=brought,
    )


def start(api: Api, **more: Any) -> StartedDeployment:
    return begin(starter(Client(lambda: api)), **more)


def begin(ours: CodeDeployStarter, ignore_alarms: bool = False, **more: Any) -> StartedDeployment:
    mark = build_metadata(EXECUTION, ARN, **more)
    return ours.start(
        ARN, "CodeDeployDefault.X", "new menu", mark, SINCE, ignore_alarms=ignore_alarms
    )


def test_a_deployment_carries_its_appspec_with_hooks_and_its_mark() -> None:
    api = Group().api({"deploymentId": "d-NEW"})
    assert start(api).id == "d-NEW"
    (asked,) = api.asked("create_deployment")
    assert asked["description"] == append_metadata("new menu", build_metadata(EXECUTION, ARN))
    spec = json.loads(asked["revision"]["appSpecContent"]["content"])
    assert spec["Hooks"] == [{"BeforeInstall": "sample-before-install"}]


@pytest.mark.parametrize("status", ["InProgress", "Failed"])
def test_what_an_earlier_try_of_the_execution_started_is_adopted(status: str) -> None:
    mine = append_metadata("new menu", build_metadata(EXECUTION, ARN))
    group = Group({"deploymentId": "d-MINE", "status": status, "description": mine})
    api = group.api({"deploymentId": "d-NEW"})
    started = start(api)
    assert (started.id, started.adopted) == ("d-MINE", True)
    assert not api.asked("create_deployment")


def test_anothers_deployment_is_named_and_nothing_is_started() -> None:
    group = Group({"deploymentId": "d-OTHER", "status": "InProgress", "description": "by hand"})
    api = group.api({"deploymentId": "d-NEW"})
    with pytest.raises(DeploymentActive, match=r"d-OTHER .*by hand"):
        start(api)
    assert not api.asked("create_deployment")


def test_the_error_names_a_deployment_that_started_just_before_ours() -> None:
    group = Group()

    def create(**_: Any) -> Exception:
        group.known.append({"deploymentId": "d-OTHER", "status": "Created"})
        return refusal("DeploymentLimitExceededException")

    with pytest.raises(DeploymentActive, match="d-OTHER"):
        start(group.api(create))


@pytest.mark.parametrize("ignored", [False, True])
def test_a_deployment_that_no_alarm_stops_says_so_to_codedeploy(ignored: bool) -> None:
    api = Group().api({"deploymentId": "d-NEW"})
    start(api, ignore_alarms=ignored)
    (asked,) = api.asked("create_deployment")
    override = {"enabled": False} if ignored else None
    assert asked.get("overrideAlarmConfiguration") == override


def test_codedeploy_does_not_watch_the_alarms_of_what_cannot_be_undone() -> None:
    api = Group().api({"deploymentId": "d-NEW"})
    start(api, irreversible=True)
    (asked,) = api.asked("create_deployment")
    assert asked["overrideAlarmConfiguration"] == {"enabled": False}
    assert asked["description"].endswith(" one-way]")


def adopted(alarms: list[str], enabled: bool = True) -> Api:
    api = Group().api({"deploymentId": "d-NEW"})
    has = {"enabled": enabled, "alarms": [{"name": name} for name in alarms]}
    api.answers["get_deployment_group"] = {"deploymentGroupInfo": {"alarmConfiguration": has}}
    return api


@pytest.mark.parametrize(
    ("enabled", "ignored", "watched"),
    [(True, False, ["ours", "both", "theirs"]), (False, False, ["ours", "both"]), (True, True, [])],
)
def test_an_adopted_group_keeps_its_alarms_and_gets_ours_and_a_rollback(enabled, ignored, watched):
    api = adopted(["both", "theirs"], enabled)
    begin(starter(Client(lambda: api), ["ours", "both"]), ignore_alarms=ignored)
    (asked,) = api.asked("create_deployment")
    override = asked["overrideAlarmConfiguration"]
    assert [one["name"] for one in override.get("alarms", ())] == watched
    assert override["enabled"] is not ignored
    assert len(asked["autoRollbackConfiguration"]["events"]) == 3


def test_no_alarm_of_an_adopted_group_is_dropped_to_fit_the_limit():
    api = adopted(list("abcde"))
    with pytest.raises(DeploymentRefused, match=r"11 alarms, .* composite alarm"):
        begin(starter(Client(lambda: api), list("123456")))
    assert not api.asked("create_deployment")


def lost_reply(group: Group, *, seen: bool) -> Any:
    """CodeDeploy that starts the deployment and is not heard; ``seen``: its lists tell at once."""

    def create(description: str, **_: Any) -> Exception:
        if not group.late:
            one = {"deploymentId": "d-MINE00001", "status": "Created", "description": description}
            (group.known if seen else group.late).append(one)
            group.late = group.late or [one]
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
def test_a_lost_reply_is_found_again_by_the_next_try(seen: bool) -> None:
    group = Group()
    api = group.api(lost_reply(group, seen=seen))
    with pytest.raises(Transient):
        start(api)
    started = start(api)
    assert (started.id, started.adopted) == ("d-MINE00001", True)


def test_a_lost_reply_costs_one_deployment_with_the_real_sdk() -> None:
    """botocore's own second request would be refused because of the first."""
    group = Group()
    asked: list[str] = []

    def answer(operation: str, body: bytes) -> Reply:
        asked.append(operation)
        given = json.loads(body)
        if operation == "ListDeployments":
            return reply(group.names(given.get("includeOnlyStatuses")))
        if operation == "BatchGetDeployments":
            return reply(group.get(given["deploymentIds"]))
        if group.known:
            return reply({"__type": "DeploymentLimitExceededException", "message": "one"}, 400)
        one = {"deploymentId": "d-MINE00001", "status": "Created"}
        group.known.append({**one, "description": given["description"]})
        return DROPPED

    with serving(answer) as url:
        ours = starter(client("codedeploy", url))
        with pytest.raises(Transient, match="did not respond"):
            begin(ours)
        assert begin(ours) == StartedDeployment("d-MINE00001", adopted=True)
    assert asked.count("CreateDeployment") == 1


def reply(document: dict[str, Any], status: int = 200) -> Reply:
    return Reply(json.dumps(document).encode(), status)


def test_our_own_that_only_the_list_of_what_runs_tells_is_adopted() -> None:
    """The lists are behind, each for itself."""
    mine = append_metadata("new menu", build_metadata(EXECUTION, ARN))
    group = Group({"deploymentId": "d-MINE", "status": "InProgress", "description": mine})
    api = group.api({"deploymentId": "d-NEW"})
    api.answers["list_deployments"] = lambda includeOnlyStatuses=None, **_: {
        "deployments": ["d-MINE"] if includeOnlyStatuses else []
    }
    assert start(api).id == "d-MINE"
    assert not api.asked("create_deployment")


def test_a_limit_that_nobody_can_be_blamed_for_is_not_known() -> None:
    with pytest.raises(Transient, match="does not list one"):
        start(Group().api(refusal("DeploymentLimitExceededException")))


def test_other_refusals_keep_codedeploys_words() -> None:
    with pytest.raises(DeploymentRefused, match="DeploymentConfigDoesNotExistException was said"):
        start(Group().api(refusal("DeploymentConfigDoesNotExistException")))


def test_a_throttle_is_transient() -> None:
    with pytest.raises(Transient, match="create_deployment"):
        start(Group().api(refusal("ThrottlingException")))
