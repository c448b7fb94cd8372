"""Tests registering and resolving task definition revisions, mostly against moto.

The live revision is the one that the service runs. ``SuccessfulDeployment(3, 1)`` means that
revision 3 replaced revision 1.

``with_image`` returns a revision's ARN, and whether it had to register that revision.
"""

from collections.abc import Iterator
from typing import Any

import pytest
from moto import mock_aws

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.ecs.task_definitions import EcsTaskDefinitions
from quorumshift.domain.deployment.serving import SuccessfulDeployment
from quorumshift.domain.errors import InvalidRequest, MissingResource
from quorumshift.domain.request.provenance import STACK_TAG
from tests.adapters.aws.api import Api
from tests.adapters.aws.loopback import get_shared_session

FAMILY = "sample"
IMAGE = "123456789012.dkr.ecr.us-east-1.amazonaws.com/sample@sha256:" + "1" * 64


@pytest.fixture
def client() -> Iterator[Any]:
    with mock_aws():
        yield lambda name: Client(
            lambda: get_shared_session().create_client(name, region_name="us-east-1")
        )


def register_revision(ecs: Any, image: str = "sample:v1") -> str:
    arn = ecs.register_task_definition(
        family=FAMILY,
        networkMode="awsvpc",
        requiresCompatibilities=["FARGATE"],
        cpu="256",
        memory="512",
        taskRoleArn="arn:aws:iam::123456789012:role/task",
        executionRoleArn="arn:aws:iam::123456789012:role/execution",
        runtimePlatform={"cpuArchitecture": "ARM64", "operatingSystemFamily": "LINUX"},
        ephemeralStorage={"sizeInGiB": 50},
        volumes=[{"name": "scratch"}],
        containerDefinitions=[
            {
                "name": "app",
                "image": image,
                "essential": True,
                "stopTimeout": 60,
                "command": ["serve"],
                "environment": [{"name": "RUST_LOG", "value": "info"}],
                "secrets": [{"name": "PASSWORD", "valueFrom": "arn:aws:secretsmanager:x"}],
                "healthCheck": {"command": ["CMD", "true"], "interval": 30},
            },
            {"name": "sidecar", "image": "proxy:1", "essential": False},
        ],
        tags=[{"key": "team", "value": "snake"}],
    )["taskDefinition"]["taskDefinitionArn"]
    return str(arn)


def make_adapter(ecs: Any, live: str, *deployed: SuccessfulDeployment) -> EcsTaskDefinitions:
    return EcsTaskDefinitions(ecs, FAMILY, "app", lambda: live, lambda: deployed)


COPIED_FIELDS = (
    "networkMode",
    "requiresCompatibilities",
    "cpu",
    "memory",
    "taskRoleArn",
    "executionRoleArn",
    "runtimePlatform",
    "ephemeralStorage",
    "volumes",
)


def test_new_revision_copies_the_live_revision_and_changes_only_the_image(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs)
    arn, registered = make_adapter(ecs, live).with_image(IMAGE)
    assert registered
    old = ecs.describe_task_definition(taskDefinition=live, include=["TAGS"])
    new = ecs.describe_task_definition(taskDefinition=arn, include=["TAGS"])
    before, after = old["taskDefinition"], new["taskDefinition"]
    assert {key: after[key] for key in COPIED_FIELDS} == {key: before[key] for key in COPIED_FIELDS}
    assert new["tags"] == old["tags"]
    app, sidecar = after["containerDefinitions"]
    assert app == {**before["containerDefinitions"][0], "image": IMAGE}
    assert sidecar == before["containerDefinitions"][1]


def test_the_same_image_makes_no_new_revision(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs, IMAGE)
    assert make_adapter(ecs, live).with_image(IMAGE) == (live, False)
    assert len(ecs.list_task_definitions(familyPrefix=FAMILY)["taskDefinitionArns"]) == 1


def test_reserved_aws_tags_are_not_copied() -> None:
    """RegisterTaskDefinition refuses keys that begin with ``aws:``; CloudFormation adds three."""
    adapter = {"key": "team", "value": "snake"}
    revision = {
        "family": FAMILY,
        "containerDefinitions": [{"name": "app", "image": "sample:v1"}],
    }
    api = Api(
        "ecs",
        describe_task_definition={
            "taskDefinition": revision,
            "tags": [{"key": "aws:cloudformation:stack-name", "value": "sample"}, adapter],
        },
        list_task_definitions={"taskDefinitionArns": [f"arn:task-definition/{FAMILY}:1"]},
        register_task_definition={"taskDefinition": {"taskDefinitionArn": f"arn:{FAMILY}:2"}},
    )
    arn, registered = make_adapter(api, f"arn:task-definition/{FAMILY}:1").with_image(IMAGE)
    assert (arn, registered) == (f"arn:{FAMILY}:2", True)
    assert api.asked("register_task_definition")[0]["tags"] == [adapter]


def test_retry_reuses_the_revision_that_the_first_attempt_registered(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs)
    first, registered = make_adapter(ecs, live).with_image(IMAGE)
    assert registered
    assert make_adapter(ecs, live).with_image(IMAGE) == (first, False)


def test_resolve_accepts_current_previous_a_revision_name_and_an_arn(client: Any) -> None:
    ecs = client("ecs")
    oldest, older, live = (register_revision(ecs, f"sample:v{n}") for n in (1, 2, 3))
    adapter = make_adapter(
        ecs, live, SuccessfulDeployment(3, 1), SuccessfulDeployment(1)
    )  # the second was rolled back
    assert adapter.resolve("current") == live
    assert adapter.resolve("previous") == oldest
    assert adapter.resolve("sample:1") == oldest
    assert adapter.resolve(older) == older


def test_resolve_rejects_a_missing_revision_or_another_family(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs)
    adapter = make_adapter(ecs, live)
    with pytest.raises(
        InvalidRequest, match=r"'sample:9' was not found\. Recent revisions: sample:1"
    ):
        adapter.resolve("sample:9")
    with pytest.raises(InvalidRequest, match="another family; this service runs sample"):
        adapter.resolve("other:1")
    with pytest.raises(InvalidRequest, match=r"no other revision that .* no older revisions"):
        adapter.resolve("previous")
    gone = register_revision(ecs)
    ecs.deregister_task_definition(taskDefinition=gone)
    assert not adapter.is_active(adapter.resolve(gone))


def test_a_rollback_without_a_history_suggests_no_revision_of_a_failed_install(client: Any) -> None:
    ecs = client("ecs")
    adopted, failed, live = (register_revision(ecs) for _ in range(3))
    ecs.tag_resource(resourceArn=failed, tags=[{"key": STACK_TAG, "value": "v1"}])
    with pytest.raises(InvalidRequest, match=r"Specify an older revision: sample:1$"):
        make_adapter(ecs, live).resolve("previous")
    ecs.deregister_task_definition(taskDefinition=adopted)
    with pytest.raises(InvalidRequest, match="no older revisions"):
        make_adapter(ecs, live).resolve("previous")


def test_missing_container_error_lists_the_existing_containers(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs)
    with pytest.raises(MissingResource, match=r"no container named web \(found: app, sidecar\)"):
        EcsTaskDefinitions(ecs, FAMILY, "web", lambda: live, tuple).with_image(IMAGE)


def test_rollback_to_a_revision_before_an_irreversible_deployment_is_unsafe(
    client: Any,
) -> None:
    ecs = client("ecs")
    old, live = register_revision(ecs, "sample:v1"), register_revision(ecs, "sample:v2")
    adapter = make_adapter(ecs, live, SuccessfulDeployment(2, 1, irreversible=True))
    assert "sample:1 may not be able to read the current data" in adapter.why_rollback_is_unsafe(
        old
    )
    assert adapter.why_rollback_is_unsafe(live) == ""
    assert make_adapter(ecs, live, SuccessfulDeployment(2, 1)).why_rollback_is_unsafe(old) == ""


def test_deregistered_live_revision_is_copied_even_if_the_image_is_unchanged(client: Any) -> None:
    ecs = client("ecs")
    live = register_revision(ecs, IMAGE)
    ecs.deregister_task_definition(taskDefinition=live)
    adapter = make_adapter(ecs, live)
    copy, registered = adapter.with_image(IMAGE)
    assert registered
    assert adapter.contents(adapter.resolve(copy)) == adapter.contents(live)
    assert adapter.with_image(IMAGE) == (copy, False)
