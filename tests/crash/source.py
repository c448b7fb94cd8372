"""Where a revision comes from: CodeBuild, the images in ECR, the task definitions of the family."""

from __future__ import annotations

import copy
import hashlib
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.adapters.aws.api import refusal
from tests.crash.virtual_time import Hub
from tests.sample import DEFINITION, DIGEST, REPOSITORY

Operation = Callable[..., Any]
PROJECT = "sample-build"
COMMIT = "0a1b2c3d" * 5
SOURCE = {"repository": "team/sample", "commit": COMMIT}
BUILD_SECONDS = 240.0
"""Longer than it takes until Lambda has tried three times to tell the watchdog."""


@dataclass
class Build:
    """``status``: in CodeBuild's words. ``mark``: of the execution that waits for it. ``ended``:
    epoch seconds."""

    id: str
    commit: str
    mark: str
    token: str
    status: str = "IN_PROGRESS"
    ended: float = math.inf


class Source:
    """``builds``: id → build. ``revisions``: ARN → image, oldest first. ``labels``: ARN → its
    container's. ``tags``: tag → the digest that it names now. ``deleted``: digests that ECR has
    lost."""

    def __init__(self, hub: Hub) -> None:
        self._hub = hub
        self.builds: dict[str, Build] = {}
        self.revisions = {f"{DEFINITION}11": f"{REPOSITORY}@{DIGEST}"}
        self.variables: dict[str, list[dict[str, str]]] = {}
        self.labels: dict[str, dict[str, str]] = {}
        self.tags: dict[str, str] = {}
        self.deleted: set[str] = set()
        self.codebuild: dict[str, Operation] = {
            "batch_get_projects": lambda **_: {
                "projects": [{"source": {"location": "https://github.com/team/sample.git"}}]
            },
            "start_build": self._start,
            "batch_get_builds": lambda ids: {"builds": [self._told(each) for each in ids]},
            "list_builds_for_project": lambda **_: {"ids": [*reversed(self.builds)]},
            "stop_build": self._stop,
        }
        self.ecr: dict[str, Operation] = {
            "describe_images": self._images,
            "describe_repositories": lambda **_: {
                "repositories": [{"imageTagMutability": "MUTABLE"}]
            },
            "batch_get_image": lambda **_: {"images": [{"imageManifest": "{}"}]},
        }
        self.ecs: dict[str, Operation] = {
            "describe_task_definition": self._describe,
            "list_task_definitions": lambda **_: {"taskDefinitionArns": [*self.revisions]},
            "register_task_definition": self._register,
        }

    def digest(self, revision: str) -> str:
        """The one that this revision names; empty: it names a tag."""
        return self.revisions[revision].partition("@")[2]

    def resolve(self, revision: str) -> str:
        """The digest that a pull of this revision's image gets now."""
        tag = self.revisions[revision].rpartition(":")[2]
        return self.digest(revision) or self.tags.get(tag, DIGEST)

    def version(self, revision: str) -> str:
        """That digest, followed by ``+VALUE`` for each of the revision's environment variables."""
        values = (variable["value"] for variable in self.variables.get(revision, ()))
        return "+".join((self.resolve(revision), *values))

    def _images(self, imageIds: list[dict[str, str]], **_: Any) -> dict[str, Any]:
        (asked,) = imageIds
        digest = asked.get("imageDigest") or self.tags.get(asked["imageTag"], DIGEST)
        if digest in self.deleted:
            raise refusal("ImageNotFoundException")
        return {"imageDetails": [{"imageDigest": digest}]}

    def _start(
        self,
        sourceVersion: str,
        idempotencyToken: str,
        environmentVariablesOverride: list[dict[str, str]],
        **_: Any,
    ) -> dict[str, Any]:
        for build in self.builds.values():
            if build.token == idempotencyToken:
                return {"build": {"id": build.id}}
        mark = environmentVariablesOverride[0]["value"]
        made = Build(f"{PROJECT}:{len(self.builds)}", sourceVersion, mark, idempotencyToken)
        self.builds[made.id] = made
        self._hub.after(BUILD_SECONDS, lambda: self._end(made, "SUCCEEDED"))
        return {"build": {"id": made.id}}

    def _stop(self, id: str) -> dict[str, Any]:
        self._end(self.builds[id], "STOPPED")
        return {"build": {"id": id}}

    def _told(self, id: str) -> dict[str, Any]:
        build = self.builds[id]
        done = build.status == "SUCCEEDED"
        digest = f"sha256:{hashlib.sha256(build.commit.encode()).hexdigest()}"
        return {
            "id": id,
            "buildStatus": build.status,
            "resolvedSourceVersion": build.commit,
            "environment": {
                "environmentVariables": [{"name": "EXECUTION_MARK", "value": build.mark}]
            },
            "exportedEnvironmentVariables": [{"name": "IMAGE_DIGEST", "value": digest}]
            if done
            else [],
        }

    def _describe(self, taskDefinition: str, **_: Any) -> dict[str, Any]:
        arn = taskDefinition
        if not arn.startswith("arn:"):
            arn = f"{DEFINITION}{taskDefinition.rpartition(':')[2]}"
        if arn not in self.revisions:
            raise refusal("ClientException")
        container = {
            "name": "app",
            "image": self.revisions[arn],
            "healthCheck": {"command": ["CMD-SHELL", "true"]},
            **({"dockerLabels": {**self.labels[arn]}} if self.labels.get(arn) else {}),
        }
        if variables := self.variables.get(arn):
            container["environment"] = copy.deepcopy(variables)
        return {
            "taskDefinition": {
                "taskDefinitionArn": arn,
                "family": "sample",
                "status": "ACTIVE",
                "networkMode": "awsvpc",
                "containerDefinitions": [container],
            }
        }

    def _register(self, containerDefinitions: list[dict[str, Any]], **_: Any) -> dict[str, Any]:
        arn = f"{DEFINITION}{11 + len(self.revisions)}"
        self.revisions[arn] = str(containerDefinitions[0]["image"])
        self.labels[arn] = containerDefinitions[0].get("dockerLabels", {})
        self.variables[arn] = containerDefinitions[0].get("environment", [])
        return copy.deepcopy(self._describe(arn))

    def _end(self, build: Build, how: str) -> None:
        if build.status == "IN_PROGRESS":
            build.status, build.ended = how, self._hub.now
