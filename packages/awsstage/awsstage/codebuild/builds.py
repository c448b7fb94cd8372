"""CodeBuild: builds go through their phases, and what a commit stands for is pushed under it.

There is no Docker and no repository of sources: whoever sets the stage says which commits there
are and what image each makes (``commits``). A build moves when it is read, by the time that
has passed at the stage's speed. moto calls every build a success that nothing has built.
"""

from __future__ import annotations

import json
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from awsstage.core.loud import NotStaged
from awsstage.core.patching import replace
from awsstage.core.world import ACCOUNT, REGION, World

Push = Callable[[str], str | Future[str]]
"""Pushes a commit's image under this tag; its digest. Raises ``RuntimeError`` with what a failed
build says. If it returns a future, the build stays in its BUILD phase until that is done."""
_SECONDS = {
    "SUBMITTED": 0,
    "QUEUED": 1,
    "PROVISIONING": 10,
    "DOWNLOAD_SOURCE": 10,
    "INSTALL": 0,
    "PRE_BUILD": 5,
    "BUILD": 60,
    "POST_BUILD": 2,
    "UPLOAD_ARTIFACTS": 0,
    "FINALIZING": 2,
}
"""Phase → how long it takes, in AWS's seconds."""
_HONOURED = {"projectName", "sourceVersion", "idempotencyToken", "environmentVariablesOverride"}
_RUNNING = "IN_PROGRESS"


class CommandFailed(RuntimeError):
    """A build failure with a ``log``, which goes to the project's default log group."""

    def __init__(self, message: str, log: str) -> None:
        super().__init__(message)
        self.log = log


@dataclass(slots=True)
class _Build:
    """``done``: phases that have succeeded. ``commit``: what was checked out."""

    id: str
    project: str
    asked: str
    variables: list[dict[str, str]]
    began: float
    status: str = _RUNNING
    commit: str = ""
    digest: str = ""
    said: str = ""
    done: list[str] = field(default_factory=list)
    push: str | Future[str] | None = None
    logs: dict[str, str] = field(default_factory=dict)

    @property
    def phase(self) -> str:
        """The one that it is in, or ended in."""
        left = [name for name in _SECONDS if name not in self.done]
        return left[0] if left else "COMPLETED"

    def described(self, environment: dict[str, Any]) -> dict[str, Any]:
        """As BatchGetBuilds returns it."""
        phases: list[dict[str, Any]] = [
            {"phaseType": name, "phaseStatus": "SUCCEEDED"} for name in self.done
        ]
        if self.status not in (_RUNNING, "SUCCEEDED"):
            contexts = [{"message": self.said}] if self.said else []
            phases.append(
                {"phaseType": self.phase, "phaseStatus": self.status, "contexts": contexts}
            )
        exported = {"IMAGE_DIGEST": self.digest} if self.digest else {}
        return {
            "id": self.id,
            "arn": f"arn:aws:codebuild:{REGION}:{ACCOUNT}:build/{self.id}",
            "projectName": self.project,
            "buildStatus": self.status,
            "buildComplete": self.status != _RUNNING,
            "currentPhase": self.phase if self.status == _RUNNING else "COMPLETED",
            "phases": phases,
            "logs": self.logs,
            "sourceVersion": self.asked,
            **({"resolvedSourceVersion": self.commit} if self.commit else {}),
            "environment": {**environment, "environmentVariables": self.variables},
            "exportedEnvironmentVariables": [
                {"name": name, "value": value} for name, value in exported.items()
            ],
        }


class BuildsEngine:
    """``commits``: whole commit → what pushes its image."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.commits: dict[str, Push] = {}
        self._builds: dict[str, _Build] = {}
        self._by_token: dict[str, str] = {}
        self._lock = threading.Lock()

    def install(self) -> None:
        """Put these builds in the place of moto's."""
        from moto.codebuild.exceptions import ResourceNotFoundException
        from moto.codebuild.models import CodeBuildBackend
        from moto.codebuild.responses import CodeBuildResponse
        from moto.core.responses import ActionResult

        engine = self

        def start_build(self: Any) -> Any:
            asked = json.loads(self.body)
            if unread := set(asked) - _HONOURED:
                raise NotStaged(f"StartBuild: {', '.join(sorted(unread))} would be ignored")
            if asked["projectName"] not in self.codebuild_backend.codebuild_projects:
                return start(self)  # which says so
            found = engine.start_build(asked, self.codebuild_backend)
            return ActionResult({"build": engine.tell(found, self.codebuild_backend)})

        def batch_get_builds(self: Any, ids: list[str]) -> list[dict[str, Any]]:
            return [engine.tell(each, self) for each in ids if each in engine._builds]

        def list_builds_for_project(self: Any, project_name: str) -> list[str]:
            return list(reversed(self.build_history.get(project_name, [])))

        def stop_build(self: Any, build_id: str) -> dict[str, Any]:
            engine.stop_build(build_id)
            return engine.tell(build_id, self)

        def update_project(self: Any) -> Any:
            changes = json.loads(self.body)
            project = self.codebuild_backend.codebuild_projects.get(changes["name"])
            if project is None:
                raise ResourceNotFoundException(f"Project cannot be found: {changes['name']}")
            project.project_metadata.update(changes)
            return ActionResult({"project": project.project_metadata})

        setattr(CodeBuildResponse, update_project.__name__, update_project)  # moto lacks it
        start = replace(CodeBuildResponse, "start_build", start_build, "self")
        replace(CodeBuildBackend, "batch_get_builds", batch_get_builds, "self ids")
        name = "list_builds_for_project"
        replace(CodeBuildBackend, name, list_builds_for_project, "self project_name")
        replace(CodeBuildBackend, "stop_build", stop_build, "self build_id")

    def start(self) -> None:
        """Nothing of its own runs."""

    def stop(self) -> None:
        """Nothing of its own runs."""

    def start_build(self, asked: dict[str, Any], backend: Any) -> str:
        """Start one, or find the one that the token started; its id."""
        token, project = asked.get("idempotencyToken") or uuid.uuid4().hex, asked["projectName"]
        with self._lock:
            if token not in self._by_token:
                source = asked.get("sourceVersion") or ""
                variables = asked.get("environmentVariablesOverride") or []
                build = f"{project}:{uuid.uuid4()}"
                began = time.monotonic()
                self._builds[build] = _Build(build, project, source, variables, began)
                self._by_token[token] = build
                backend.build_history[project].append(build)
            return self._by_token[token]

    def stop_build(self, build: str) -> None:
        """End one that runs."""
        with self._lock:
            self._move(self._builds[build])
            if self._builds[build].status == _RUNNING:
                self._builds[build].status = "STOPPED"

    def tell(self, build: str, backend: Any) -> dict[str, Any]:
        """How one stands now."""
        with self._lock:
            found = self._builds[build]
            self._move(found)
            project = backend.codebuild_projects[found.project].project_metadata
            return found.described(project["environment"])

    def _move(self, build: _Build) -> None:
        passed = (time.monotonic() - build.began) * self.world.speed
        while build.status == _RUNNING:
            if passed < sum(_SECONDS[name] for name in (*build.done, build.phase)):
                return
            phase = build.phase
            self._end_phase(build)
            if build.phase == phase:
                return

    def _end_phase(self, build: _Build) -> None:
        try:
            if build.phase == "DOWNLOAD_SOURCE":
                build.commit = self._checked_out(build.asked)
            if build.phase == "BUILD":
                push = build.push = build.push or self.commits[build.commit](build.commit)
                if not isinstance(push, str) and not push.done():
                    return
                build.digest = push if isinstance(push, str) else push.result()
        except RuntimeError as error:
            if isinstance(error, CommandFailed):
                self._write_log(build, error.log)
            build.status, build.said = "FAILED", str(error)
            return
        build.done.append(build.phase)
        if len(build.done) == len(_SECONDS):
            build.status = "SUCCEEDED"

    def _write_log(self, build: _Build, log: str) -> None:
        group, stream = f"/aws/codebuild/{build.project}", build.id.partition(":")[2]
        logs, at = self.world.client("logs"), int(time.time() * 1000)
        events = [{"timestamp": at, "message": line} for line in log.splitlines(keepends=True)]
        logs.create_log_stream(logGroupName=group, logStreamName=stream)
        logs.put_log_events(logGroupName=group, logStreamName=stream, logEvents=events)
        build.logs = {"groupName": group, "streamName": stream}

    def _checked_out(self, asked: str) -> str:
        found = [commit for commit in self.commits if asked and commit.startswith(asked)]
        if len(found) != 1:
            raise RuntimeError(f"reference not found for primary source and source version {asked}")
        return found[0]
