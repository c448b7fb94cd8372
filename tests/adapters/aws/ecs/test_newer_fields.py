"""Tests that task definition fields unknown to the SDK are copied into the next revision."""

import json
from typing import Any

import pytest

from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.errors import InvalidRequest
from tests.adapters.aws.loopback import Reply, make_loopback_client, serve_fake_aws

LIVE = "arn:aws:ecs:us-east-1:123456789012:task-definition/app:1"
REVISION: dict[str, Any] = {
    "taskDefinitionArn": LIVE,
    "family": "app",
    "revision": 1,
    "status": "ACTIVE",
    "registeredBy": "arn:aws:iam::123456789012:role/ada",
    "ipcMode": None,
    "taskTimeout": 30,
    "containerDefinitions": [
        {
            "name": "app",
            "image": "old:1",
            "cpu": 0,
            "patience": {"seconds": 3},
            "healthCheck": {"command": ["CMD", "true"], "grace": 5},
        }
    ],
}
UNKNOWN_FIELDS = (
    "taskTimeout",
    "containerDefinitions[0].patience",
    "containerDefinitions[0].healthCheck.grace",
)


class FakeEcs:
    """An ECS API that is newer than the SDK.

    ``keeps`` maps a RegisterTaskDefinition request to the stored revision, or to an error reply.
    """

    def __init__(self, keeps: Any) -> None:
        self._keeps = keeps
        self.sent: list[dict[str, Any]] = []

    def __call__(self, operation: str, body: bytes) -> Reply:
        request = json.loads(body)
        if operation == "DescribeTaskDefinition":
            return make_json_reply(
                {"taskDefinition": REVISION, "tags": [{"key": "team", "value": "snake"}]}
            )
        if operation == "ListTaskDefinitions":
            return make_json_reply({"taskDefinitionArns": [LIVE]})
        self.sent.append(request)
        stored = self._keeps(request)
        if isinstance(stored, Reply):
            return stored
        return make_json_reply({"taskDefinition": {**stored, "taskDefinitionArn": LIVE + "2"}})


def make_json_reply(document: dict[str, Any], status: int = 200) -> Reply:
    return Reply(json.dumps(document).encode(), status)


def register_new_image(ecs: FakeEcs) -> str:
    with serve_fake_aws(ecs) as url:
        definitions = EcsTaskDefinitions(
            make_loopback_client("ecs", url), "app", "app", lambda: LIVE, tuple
        )
        return definitions.with_image("new@sha256:" + "1" * 64)[0]


def test_fields_unknown_to_the_sdk_are_copied_at_every_depth() -> None:
    ecs = FakeEcs(lambda asked: asked)  # ECS stores the request unchanged
    assert register_new_image(ecs) == LIVE + "2"
    (sent,) = ecs.sent
    container = {**REVISION["containerDefinitions"][0], "image": "new@sha256:" + "1" * 64}
    assert sent == {
        "family": "app",
        "taskTimeout": 30,
        "containerDefinitions": [container],
        "tags": [{"key": "team", "value": "snake"}],
    }


def without(asked: dict[str, Any]) -> dict[str, Any]:
    """Return the revision that ECS would store if it ignored the unknown fields."""
    container = {"name": "app", "image": "new"}
    return {"family": asked["family"], "containerDefinitions": [container]}


REFUSED = make_json_reply({"__type": "ClientException", "message": "Unknown parameter"}, 400)


@pytest.mark.parametrize("keeps", [without, lambda _: REFUSED])
def test_error_lists_the_unknown_fields_if_ecs_drops_or_rejects_them(keeps: Any) -> None:
    with pytest.raises(InvalidRequest) as raised:
        register_new_image(FakeEcs(keeps))
    for name in UNKNOWN_FIELDS:
        assert name in str(raised.value)
    assert "deploy it with taskDefinition" in str(raised.value)
    assert "registeredBy" not in str(raised.value)  # read-only, so it's omitted on purpose
