"""Simulates CodeBuild, ECR and the service's task definition family, which starts at revision
11."""

import copy
import hashlib
import math
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from tests.adapters.aws.api import make_client_error
from tests.crash.virtual_time import Hub
from tests.sample import DEFINITION, DIGEST, REPOSITORY

Operation = Callable[..., Any]
PROJECT = "sample-build"
COMMIT = "0a1b2c3d" * 5
SOURCE = {"repository": "team/sample", "commit": COMMIT}
BUILD_SECONDS = 240.0
"""A build's duration, which outlasts Lambda's three attempts to invoke the watchdog."""


@dataclass
class Build:
    """A CodeBuild build. ``mark`` identifies the execution that waits for it, and ``ended`` is in
    epoch seconds."""

    id: str
    commit: str
    mark: str
    token: str
    status: str = "IN_PROGRESS"
    ended: float = math.inf


class Source:
    """The account's builds, images and revisions.

    ``revisions``: each revision's image, by ARN, oldest first.
    ``variables``, ``labels``: each revision's environment variables and Docker labels, by ARN.
    ``tags``: the digest that each image tag points to now.
    ``deleted``: the digests that are no longer in ECR.
    """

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
            "batch_get_builds": lambda ids: {"builds": [self._told(build_id) for build_id in ids]},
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
        """Return the digest that the revision pins, or an empty string if it uses a tag."""
        return self.revisions[revision].partition("@")[2]

    def resolve(self, revision: str) -> str:
        """The digest that a pull of this revision's image gets now."""
        tag = self.revisions[revision].rpartition(":")[2]
        return self.digest(revision) or self.tags.get(tag, DIGEST)

    def version(self, revision: str) -> str:
        """Return the resolved digest, followed by ``+VALUE`` for each environment variable."""
        values = (variable["value"] for variable in self.variables.get(revision, ()))
        return "+".join((self.resolve(revision), *values))

    def _images(self, imageIds: list[dict[str, str]], **_: Any) -> dict[str, Any]:
        (image_id,) = imageIds
        digest = image_id.get("imageDigest") or self.tags.get(image_id["imageTag"], DIGEST)
        if digest in self.deleted:
            raise make_client_error("ImageNotFoundException")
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
        new_build = Build(f"{PROJECT}:{len(self.builds)}", sourceVersion, mark, idempotencyToken)
        self.builds[new_build.id] = new_build
        self._hub.after(BUILD_SECONDS, lambda: self._end(new_build, "SUCCEEDED"))
        return {"build": {"id": new_build.id}}

    def _stop(self, id: str) -> dict[str, Any]:
        self._end(self.builds[id], "STOPPED")
        return {"build": {"id": id}}

    def _told(self, id: str) -> dict[str, Any]:
        """Render a build as BatchGetBuilds returns it."""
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
            raise make_client_error("ClientException")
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

    def _end(self, build: Build, status: str) -> None:
        if build.status == "IN_PROGRESS":
            build.status, build.ended = status, self._hub.now
