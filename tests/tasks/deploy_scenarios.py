"""What a deployment's tasks find: each function sets up the service and returns the task's
event."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from typing import Any

from quorumshift.domain.rollout.marks import build_mark
from quorumshift.domain.rollout.rollout import Progress
from tasks import create_deployment, poll_deployment, validate_request
from tests.adapters.aws.api import Api, build_environment, refusal
from tests.sample import DEFINITION, EXECUTION, REPOSITORY
from tests.tasks.aws import MemoryAws
from tests.usecases.service import DEPLOYMENT

_MARKED = "[quorumshift 0123456789ab r12]"


def state_of(**more: Any) -> dict[str, Any]:
    asked = {"input": {"initiator": "ada"}, "execution": EXECUTION}
    revision = {"from": f"{DEFINITION}11", "to": f"{DEFINITION}12", "image": "i"}
    state = validate_request.handler(asked, None)
    return {**state, "revision": revision, "deployment": {"id": DEPLOYMENT}, **more}


def with_outcome(subject: str) -> dict[str, Any]:
    return state_of(outcome={"subject": subject, "message": "So it is.\n"})


def building(aws: MemoryAws) -> dict[str, Any]:
    os.environ["QUORUMSHIFT_PROJECT"] = "sample-build"  # in_memory's monkeypatch puts it back
    mark = {"name": "EXECUTION_MARK", "value": build_mark(EXECUTION["id"])}
    build = {"id": "b:1", "buildStatus": "IN_PROGRESS", "environment": build_environment([mark])}
    aws.apis["codebuild"] = Api(
        "codebuild",
        list_builds_for_project={"ids": ["b:1"]},
        batch_get_builds={"builds": [build]},
        batch_get_projects={
            "projects": [
                {
                    "name": "sample-build",
                    "source": {"type": "GITHUB", "location": "https://github.com/owner/sample"},
                }
            ]
        },
        start_build={"build": build},
        stop_build={},
    )
    source = {"repository": "owner/sample", "commit": "0" * 40}
    return validate_request.handler({"input": {"source": source}, "execution": EXECUTION}, None)


def built(aws: MemoryAws) -> dict[str, Any]:
    return {**building(aws), "build": {"id": "b:1", "waited": 0}}


def another_image(aws: MemoryAws) -> dict[str, Any]:
    ecs = aws.apis["ecs"].answers
    found = ecs["describe_task_definition"]["taskDefinition"]
    old = {**found["containerDefinitions"][0], "image": f"{REPOSITORY}@sha256:{'1' * 64}"}
    ecs["describe_task_definition"] = {"taskDefinition": {**found, "containerDefinitions": [old]}}
    ecs["list_task_definitions"] = {"taskDefinitionArns": []}
    made = {"taskDefinitionArn": f"{DEFINITION}12", "containerDefinitions": [found]}
    ecs["register_task_definition"] = {"taskDefinition": {**found, **made, **_contains(found)}}
    return validate_request.handler({"input": {"image": "v2"}, "execution": EXECUTION}, None)


def foreign_image(aws: MemoryAws) -> dict[str, Any]:
    container = {"name": "app", "image": "evil.example/app:1"}
    revision = {"family": "sample", "status": "ACTIVE", "containerDefinitions": [container]}
    aws.apis["ecs"].answers["describe_task_definition"] = {"taskDefinition": revision}
    return state_of()


def _contains(found: dict[str, Any]) -> dict[str, Any]:
    return {"containerDefinitions": found["containerDefinitions"]}


def scaling(aws: MemoryAws) -> dict[str, Any]:
    """A service that scales."""
    target = {
        "ServiceNamespace": "ecs",
        "ResourceId": "service/sample-cluster/sample",
        "ScalableDimension": "ecs:service:DesiredCount",
        "MinCapacity": 3,
        "MaxCapacity": 9,
        "RoleARN": "arn:role",
        "CreationTime": 0,
        "ScalableTargetARN": "arn:target",
    }
    tags: dict[str, str] = {}
    aws.apis["application-autoscaling"].answers |= {
        "describe_scalable_targets": {"ScalableTargets": [target]},
        "list_tags_for_resource": lambda **_: {"Tags": dict(tags)},
        "tag_resource": lambda Tags, **_: tags.update(Tags) or {},
        "register_scalable_target": {},
    }
    return state_of()


def votes_move(aws: MemoryAws) -> dict[str, Any]:
    """An earlier deployment's handover still runs."""
    aws.executions["d-0-blue-1"] = "RUNNING"
    return state_of()


def created(aws: MemoryAws) -> dict[str, Any]:
    state = state_of()
    state["deployment"] = create_deployment.handler(state, None)
    return state


def unanswered(aws: MemoryAws) -> dict[str, Any]:
    aws.apis["codedeploy"].answers["get_deployment"] = refusal("InternalFailure", status=500)
    return state_of()


def ended(aws: MemoryAws, progress: Progress) -> dict[str, Any]:
    state = created(aws)
    aws.description = _MARKED
    aws.service.lock(["arn:b1", "arn:b2"], 120)
    aws.service.rollout = replace(aws.service.rollout, progress=progress)
    return state


def rolled_back(aws: MemoryAws) -> dict[str, Any]:
    state = ended(aws, Progress.STOPPED)
    for address in ("g1", "g2", "g3"):
        aws.service.kill(address)
    observation = {"meaning": {"decision": "failed", "error": "CheckFailed", "cause": "no"}}
    return {**state, "rollback": {"undo": "d-2"}, "observation": _seen(aws, observation)}


def _seen(aws: MemoryAws, more: dict[str, Any]) -> dict[str, Any]:
    return {**json.loads(json.dumps(poll_deployment.handler(state_of(), None))), **more}


def rolling_back(aws: MemoryAws) -> dict[str, Any]:
    aws.service.stop(DEPLOYMENT)
    return state_of(observation=_seen(aws, {}), stop={"wasRunning": True})


def stopped_with_green_votes(aws: MemoryAws) -> dict[str, Any]:
    """Green has votes, and the rollout was stopped."""
    aws.service.stop(DEPLOYMENT)
    aws.service.raft.admit("g1", ["b1"])
    return state_of()


def failed(aws: MemoryAws) -> dict[str, Any]:
    created(aws)
    return {"execution": EXECUTION, "failure": {"Error": "States.Timeout", "Cause": "late"}}


def failed_while_creating(aws: MemoryAws) -> dict[str, Any]:
    state = {**failed(aws), "verification": {}}
    aws.listed_later(40)
    return state
