"""What the states of a build hand on to each other, and to the task definition."""

from __future__ import annotations

import pytest

from quorumshift.domain.errors import (
    InvalidRequest,
)
from tasks import poll_build, register_task_definition, start_build
from tests.sample import REPOSITORY
from tests.tasks.aws import MemoryAws
from tests.tasks.deploy_scenarios import building, state_of


def test_the_image_that_was_built_is_the_one_that_is_deployed(aws: MemoryAws) -> None:
    state = building(aws)
    state["build"] = start_build.handler(state, None)
    assert state["build"] == {"id": "b:1", "waited": 0}
    (build,) = aws.apis["codebuild"].answers["batch_get_builds"]["builds"]
    build |= {"currentPhase": "BUILD", "logs": {"deepLink": "https://log", "streamName": "1"}}
    state["build"] = poll_build.handler(state, None)
    assert (state["build"]["status"], state["build"]["waited"]) == ("running", 15)
    digest = "sha256:" + "3" * 64
    image = f"{REPOSITORY}@{digest}"
    build |= {
        "buildStatus": "SUCCEEDED",
        "currentPhase": "COMPLETED",
        "exportedEnvironmentVariables": [{"name": "IMAGE_DIGEST", "value": digest}],
        "resolvedSourceVersion": "0" * 40,
    }
    state["build"] = poll_build.handler(state, None)
    assert state["build"] == {
        "id": "b:1",
        "status": "succeeded",
        "phase": "COMPLETED",
        "log": "https://log",
        "image": image,
        "waited": 30,
    }
    register_task_definition.handler(state, None)
    assert aws.apis["ecr"].asked("describe_images")[0]["imageIds"] == [{"imageDigest": digest}]


def test_without_a_commit_nothing_is_built(aws: MemoryAws) -> None:
    with pytest.raises(InvalidRequest, match="source: missing"):
        start_build.handler(state_of(), None)
