"""Tests how a deployment request (an execution's JSON input) is parsed and validated.

``whenBusy`` selects what happens if another deployment is running: the request fails (``fail``), is
skipped (``skip``), or preempts that deployment (``replace``).
"""

from typing import Any

import pytest

from quorumshift import registry
from quorumshift.domain.deployment.strategy import parse_strategy
from quorumshift.domain.errors import InvalidRequest
from quorumshift.domain.request.request import (
    ImageReference,
    Request,
    Source,
    parse_image,
    parse_request,
)
from quorumshift.domain.serialization import from_json, to_json

DEFAULT_CONFIG = "CodeDeployDefault.ECSLinear10PercentEvery1Minutes"
DIGEST = "sha256:" + "0123456789abcdef" * 4
ARN = "arn:aws:ecs:eu-west-1:123456789012:task-definition/sample:12"
REPOSITORY = "123456789012.dkr.ecr.eu-west-1.amazonaws.com/sample"


def test_an_empty_request_redeploys_the_current_revision() -> None:
    assert parse_request({}, DEFAULT_CONFIG) == Request(deployment_config=DEFAULT_CONFIG)
    assert parse_request({}, DEFAULT_CONFIG).describe() == "task definition current"


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ({"image": f"{REPOSITORY}:v2"}, {"image": f"{REPOSITORY}:v2"}),
        ({"image": f"{REPOSITORY}@{DIGEST}"}, {"image": f"{REPOSITORY}@{DIGEST}"}),
        ({"image": "v2"}, {"image": "v2"}),
        ({"image": DIGEST}, {"image": DIGEST}),
        ({"taskDefinition": "current"}, {"task_definition": "current"}),
        ({"taskDefinition": "previous"}, {"task_definition": "previous"}),
        (
            {"taskDefinition": "sample:7", "ignoreAlarms": True},
            {"task_definition": "sample:7", "ignore_alarms": True},
        ),
        ({"taskDefinition": "sample:7"}, {"task_definition": "sample:7"}),
        ({"taskDefinition": ARN}, {"task_definition": ARN}),
        ({"image": "v2", "irreversible": True}, {"image": "v2", "irreversible": True}),
        ({"image": "v2", "approval": True}, {"image": "v2", "approval": ("before-traffic",)}),
        # Exactly the 200-character limit.
        ({"description": "why " * 50}, {"description": "why " * 50}),
        ({"description": ""}, {"description": ""}),
        ({"initiator": ""}, {"initiator": ""}),
        ({"whenBusy": "fail"}, {"when_busy": "fail"}),
        ({"whenBusy": "replace"}, {"when_busy": "replace"}),
        (
            {"taskDefinition": ARN, "skipSnapshot": True},
            {"task_definition": ARN, "skip_snapshot": True},
        ),
        ({"taskDefinition": ARN, "skipBake": True}, {"task_definition": ARN, "skip_bake": True}),
        ({"skipBake": False}, {"skip_bake": None}),
        ({"overrideFreeze": "a hotfix"}, {"override_freeze": "a hotfix"}),
        (
            {"source": {"repository": "a/b.git", "commit": "0a1b2c3"}},
            {"source": Source("a/b", "0a1b2c3")},
        ),
        ({"initiator": "run 7"}, {"initiator": "run 7"}),
        (
            {"source": {"repository": "lopatin/Snaketron", "commit": "0a1b2c3"}},
            {"source": Source("lopatin/Snaketron", "0a1b2c3")},
        ),
    ],
)
def test_each_request_key_is_parsed_into_its_field(
    given: dict[str, Any], expected: dict[str, Any]
) -> None:
    assert parse_request(given, DEFAULT_CONFIG) == Request(
        deployment_config=DEFAULT_CONFIG, **expected
    )


def test_requested_deployment_config_overrides_the_default() -> None:
    canary = "CodeDeployDefault.ECSCanary10Percent5Minutes"
    assert parse_request({"deploymentConfig": canary}, DEFAULT_CONFIG).deployment_config == canary


def test_irreversible_defaults_to_the_service_setting_unless_the_request_overrides_it() -> None:
    def read(**given: Any) -> bool:
        return parse_request(given, DEFAULT_CONFIG, irreversible=True).irreversible

    assert read(image="v2")
    assert not read(image="v2", irreversible=False)
    assert not read(taskDefinition="previous", ignoreAlarms=True)  # a rollback doesn't inherit it


def test_approval_defaults_to_the_service_setting_and_overrides_are_validated() -> None:
    first, second = "before-traffic", "before-handover"
    for given, waits in (
        ({}, (second,)),
        ({"approval": True}, (second,)),
        ({"approval": False}, ()),
        ({"approval": []}, ()),
        ({"approval": [second, first, second]}, (first, second)),
    ):
        assert parse_request(given, DEFAULT_CONFIG, approval=(second,)).approval == waits
    for wrong in (second, ["before-votes"], [[]], {}, None, 1):
        with pytest.raises(
            InvalidRequest, match=r"approval: .* a list containing before-traffic and/or "
        ):
            parse_request({"approval": wrong}, DEFAULT_CONFIG)


def test_a_request_round_trips_through_json() -> None:
    request = parse_request({"source": {"repository": "a/b", "commit": "0" * 40}}, DEFAULT_CONFIG)
    assert from_json(Request, to_json(request)) == request


@pytest.mark.parametrize(
    ("given", "says"),
    [
        ([], "must be a JSON object, not a list"),
        ("deploy", "must be a JSON object, not text"),
        (None, "must be a JSON object, not null"),
        ({"imgae": "v2"}, "imgae: unknown key; did you mean image?"),
        ({"cluster": "prod"}, "cluster: unknown key; allowed: source, image"),
        (
            {"image": "v2", "taskDefinition": "current"},
            "image and taskDefinition: cannot be used together",
        ),
        ({"image": "v2", "source": {}}, "source and image: cannot be used together"),
        ({"image": None}, "image: expected a string, not null"),
        ({"image": 2}, "image: expected a string, not a number"),
        ({"image": ""}, "image: must not be empty"),
        ({"image": f"{REPOSITORY}"}, "add a tag or a digest"),
        ({"image": "a/b@sha256:12"}, "64 hex digits"),
        ({"image": "a b"}, "a tag can contain only letters"),
        ({"image": "a/B:c"}, "image: 'a/B:c' is not valid"),
        ({"image": "a_b.example/c:d"}, "use <registry>/<name>:<tag>"),
        ({"image": "a/b:c d"}, "use <registry>/<name>:<tag>"),
        ({"image": "x" * 513}, "too long (513 characters"),
        ({"taskDefinition": "x" * 513}, "too long (513 characters"),
        ({"whenBusy": "wait"}, "'wait' is not valid; use fail, skip"),
        ({"source": {"repository": 7, "commit": ""}}, "source.repository: expected a string"),
        ({"source": {"repository": "a/b", "commit": ""}}, "source.commit: must not be empty"),
        ({"taskDefinition": "sample"}, "family:revision"),
        ({"taskDefinition": "sample:0"}, "family:revision"),
        ({"taskDefinition": ARN.replace("ecs", "ec2")}, "a task definition ARN"),
        ({"description": "x" * 201}, "description: too long (201 characters, limit 200)"),
        ({"description": "a\nb"}, "control character"),
        ({"deploymentConfig": "no spaces"}, "the name of a CodeDeploy deployment configuration"),
        ({"taskDefinition": "a:1", "ignoreAlarms": "yes"}, "ignoreAlarms: expected true or false"),
        ({"ignoreFiringAlarms": "yes"}, "ignoreFiringAlarms: expected true or false"),
        (
            {"taskDefinition": "previous", "ignoreAlarms": True, "whenBusy": "skip"},
            "ignoreAlarms and whenBusy skip",
        ),
        (
            {"taskDefinition": "previous", "ignoreAlarms": True, "irreversible": True},
            "ignoreAlarms and irreversible",
        ),
        ({"image": "v2", "skipBake": True}, "skipBake: only allowed when rolling back"),
        ({"taskDefinition": ARN, "skipBake": "yes"}, "skipBake: expected"),
        ({"image": "v2", "skipSnapshot": True}, "skipSnapshot: only allowed when rolling back"),
        (
            {"taskDefinition": "previous", "skipSnapshot": True, "whenBusy": "skip"},
            "skipSnapshot and whenBusy skip",
        ),
        ({"source": "main"}, "source: expected an object"),
        ({"source": {"repository": "a/b"}}, "source.commit: missing"),
        ({"source": {"repository": "a/b", "commit": "main"}}, "not a branch"),
        ({"source": {"repository": "https://x/a", "commit": "0" * 40}}, "use owner/name"),
        ({"source": {"repository": "a/b", "comit": "1"}}, "source.comit: unknown key; did you"),
    ],
)
def test_an_invalid_request_is_rejected_with_the_key_and_the_problem(given: Any, says: str) -> None:
    with pytest.raises(InvalidRequest) as caught:
        parse_request(
            given, DEFAULT_CONFIG, check_strategy=registry.engine("codedeploy").check_strategy
        )
    assert says in str(caught.value)
    assert str(caught.value).startswith(tuple(given) if isinstance(given, dict) else "the input")


@pytest.mark.parametrize(
    ("text", "parts"),
    [
        ("v2", ("", "", "v2", "")),
        (DIGEST, ("", "", "", DIGEST)),
        ("sample:v2", ("", "sample", "v2", "")),
        (f"sample@{DIGEST}", ("", "sample", "", DIGEST)),
        (f"host.example:5000/a/b:v2@{DIGEST}", ("host.example:5000", "a/b", "v2", DIGEST)),
    ],
)
def test_an_image_reference_is_split_into_registry_name_tag_and_digest(
    text: str, parts: tuple[str, ...]
) -> None:
    assert parse_image(text) == ImageReference(*parts)


def test_a_request_is_described_by_its_image_or_commit() -> None:
    assert Request(DEFAULT_CONFIG, image="v2").describe() == "image v2"
    assert Request(DEFAULT_CONFIG, Source("a/b", "0a1b2c3")).describe() == "commit 0a1b2c3 of a/b"


def test_a_request_is_an_explicit_rollback_only_with_previous_or_ignore_alarms() -> None:
    assert Request(DEFAULT_CONFIG, task_definition="previous").is_explicit_rollback
    assert Request(
        DEFAULT_CONFIG, task_definition="sample:7", ignore_alarms=True
    ).is_explicit_rollback
    assert not Request(DEFAULT_CONFIG, task_definition="sample:7").is_explicit_rollback


def test_a_requested_ecs_strategy_must_be_supported_and_finish_before_the_deadline() -> None:
    def read(config: str) -> str:
        given = {"deploymentConfig": config}
        return parse_request(
            given, DEFAULT_CONFIG, check_strategy=parse_strategy, minutes=5
        ).deployment_config

    # The default takes longer than five minutes, but only a requested strategy is checked.
    assert parse_request({}, DEFAULT_CONFIG, check_strategy=parse_strategy, minutes=5) == Request(
        DEFAULT_CONFIG
    )
    assert read("canary:10%/4m") == "canary:10%/4m"
    for config, says in (
        ("canary:10%/5m", "the traffic shift takes 5 minutes"),
        ("Ours", "ECS does not support this"),
    ):
        with pytest.raises(InvalidRequest, match=f"^deploymentConfig: '{config}' .*; {says}"):
            read(config)


def test_an_unknown_approval_point_is_rejected() -> None:
    with pytest.raises(InvalidRequest, match=r"^approval: .*before-lunch.*before-handover"):
        parse_request({"approval": ["before-lunch"]}, "CodeDeployDefault.ECSAllAtOnce")
