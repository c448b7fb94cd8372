"""Simulates CodeBuild: a build goes through its phases, and pushes an image tagged with its commit.

There is no Docker or source repository. Instead, the caller registers each commit in
``BuildsEngine.commits``, or sets ``BuildsEngine.builder``. Whenever a build is read, it advances
by the simulated time that has passed. moto alone would report every build as successful without
building anything.
"""

import json
import threading
import time
import uuid
from collections.abc import Callable
from concurrent.futures import Future
from dataclasses import dataclass, field
from typing import Any

from awsstage.core.patching import patch_moto
from awsstage.core.unsupported import NotStaged, Refused
from awsstage.core.world import ACCOUNT, REGION, World

Push = Callable[[str], str | Future[str]]
"""Pushes a commit's image with the given tag, and returns its digest. To fail the build, it raises
``RuntimeError`` with the failure message. If it returns a future, the build stays in its BUILD
phase until the future is done."""
Builder = Callable[[dict[str, Any], str], str | Future[str]]
"""Like :data:`Push`, but gets the project as BatchGetProjects describes it, and the commit. That is
empty if the project has no source."""
_PHASE_SECONDS = {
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
"""The phases in order, with their durations in simulated seconds."""
_SUPPORTED_PARAMETERS = {
    "projectName",
    "sourceVersion",
    "idempotencyToken",
    "environmentVariablesOverride",
}
_RUNNING = "IN_PROGRESS"


class CommandFailed(RuntimeError):
    """A build failure with a ``log``, which goes to the project's default log group."""

    def __init__(self, message: str, log: str) -> None:
        super().__init__(message)
        self.log = log


class _AccountLimitExceeded(Refused):
    code = "AccountLimitExceededException"


@dataclass(slots=True)
class _Build:
    """The state of one build.

    ``commit``: the full ID of the commit that was checked out.
    ``done``: the phases that have succeeded.
    ``push``: what the commit's :data:`Push` returned, kept so that it's called only once.
    """

    id: str
    project: str
    definition: dict[str, Any]
    source_version: str
    variables: list[dict[str, str]]
    began: float
    status: str = _RUNNING
    commit: str = ""
    digest: str = ""
    failure_message: str = ""
    done: list[str] = field(default_factory=list)
    push: str | Future[str] | None = None
    logs: dict[str, str] = field(default_factory=dict)

    @property
    def phase(self) -> str:
        """The first phase that hasn't succeeded, or COMPLETED."""
        remaining = [name for name in _PHASE_SECONDS if name not in self.done]
        return remaining[0] if remaining else "COMPLETED"

    def describe(self) -> dict[str, Any]:
        """Return the build in the format of BatchGetBuilds."""
        phases: list[dict[str, Any]] = [
            {"phaseType": name, "phaseStatus": "SUCCEEDED"} for name in self.done
        ]
        if self.status not in (_RUNNING, "SUCCEEDED"):
            contexts = [{"message": self.failure_message}] if self.failure_message else []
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
            "sourceVersion": self.source_version,
            **({"resolvedSourceVersion": self.commit} if self.commit else {}),
            "environment": {
                **self.definition["environment"],
                "environmentVariables": self.variables,
            },
            "exportedEnvironmentVariables": [
                {"name": name, "value": value} for name, value in exported.items()
            ],
        }


class BuildsEngine:
    """Runs simulated builds. ``commits`` maps each full commit ID to the function that pushes its
    image, and ``builder`` runs every other build. ``quota`` is the account's quota of concurrent
    builds, which only matters if it's zero."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.commits: dict[str, Push] = {}
        self.builder: Builder | None = None
        self.quota = 1
        self._builds: dict[str, _Build] = {}
        self._by_token: dict[str, str] = {}
        self._lock = threading.Lock()

    def install(self) -> None:
        """Replace moto's build operations, and add UpdateProject."""
        from moto.codebuild.exceptions import ResourceNotFoundException
        from moto.codebuild.models import CodeBuildBackend
        from moto.codebuild.responses import CodeBuildResponse
        from moto.core.responses import ActionResult

        engine = self

        def start_build(self: Any) -> Any:
            request = json.loads(self.body)
            if unsupported := set(request) - _SUPPORTED_PARAMETERS:
                raise NotStaged(f"StartBuild: {', '.join(sorted(unsupported))} would be ignored")
            if request["projectName"] not in self.codebuild_backend.codebuild_projects:
                return original_start_build(self)  # moto reports the missing project
            if not engine.quota:  # as in awslabs/landing-zone-accelerator-on-aws, issue 1013
                raise _AccountLimitExceeded(
                    "Cannot have more than 0 builds in queue for the account"
                )
            build_id = engine.start_build(request, self.codebuild_backend)
            return ActionResult({"build": engine.describe_build(build_id)})

        def batch_get_builds(self: Any, ids: list[str]) -> list[dict[str, Any]]:
            return [
                engine.describe_build(build_id) for build_id in ids if build_id in engine._builds
            ]

        def stop_build(self: Any, build_id: str) -> dict[str, Any]:
            engine.stop_build(build_id)
            return engine.describe_build(build_id)

        def update_project(self: Any) -> Any:
            changes = json.loads(self.body)
            project = self.codebuild_backend.codebuild_projects.get(changes["name"])
            if project is None:
                raise ResourceNotFoundException(f"Project cannot be found: {changes['name']}")
            project.project_metadata.update(changes)
            return ActionResult({"project": project.project_metadata})

        setattr(CodeBuildResponse, update_project.__name__, update_project)  # moto lacks it
        original_start_build = patch_moto(CodeBuildResponse, "start_build", start_build, "self")
        patch_moto(CodeBuildBackend, "batch_get_builds", batch_get_builds, "self ids")
        patch_moto(CodeBuildBackend, "stop_build", stop_build, "self build_id")

    def start(self) -> None:
        """Do nothing, because this engine has no background work."""

    def stop(self) -> None:
        """Do nothing, because this engine has no background work."""

    def start_build(self, request: dict[str, Any], backend: Any) -> str:
        """Start a build and return its ID. A repeated idempotency token returns the earlier build's
        ID."""
        token = request.get("idempotencyToken") or uuid.uuid4().hex
        project = request["projectName"]
        with self._lock:
            if token not in self._by_token:
                source = request.get("sourceVersion") or ""
                variables = request.get("environmentVariablesOverride") or []
                build_id = f"{project}:{uuid.uuid4()}"
                began = time.monotonic()
                definition = dict(backend.codebuild_projects[project].project_metadata)
                self._builds[build_id] = _Build(
                    build_id, project, definition, source, variables, began
                )
                self._by_token[token] = build_id
                backend.build_history[project].append(build_id)
            return self._by_token[token]

    def stop_build(self, build_id: str) -> None:
        """Stop a build, unless it has already ended."""
        with self._lock:
            self._advance(self._builds[build_id])
            if self._builds[build_id].status == _RUNNING:
                self._builds[build_id].status = "STOPPED"

    def describe_build(self, build_id: str) -> dict[str, Any]:
        """Bring a build up to date, and return it in the format of BatchGetBuilds."""
        with self._lock:
            build = self._builds[build_id]
            self._advance(build)
            return build.describe()

    def _advance(self, build: _Build) -> None:
        """Finish each phase whose simulated time is up."""
        elapsed_seconds = (time.monotonic() - build.began) * self.world.speed
        while build.status == _RUNNING:
            if elapsed_seconds < sum(_PHASE_SECONDS[name] for name in (*build.done, build.phase)):
                return
            phase = build.phase
            self._end_phase(build)
            if build.phase == phase:  # the phase failed, or is waiting for the push
                return

    def _end_phase(self, build: _Build) -> None:
        """Do the current phase's work and record its result, unless the push is still running."""
        try:
            if (
                build.phase == "DOWNLOAD_SOURCE"
                and build.definition["source"]["type"] != "NO_SOURCE"
            ):
                build.commit = self._resolve_commit(build.source_version)
            if build.phase == "BUILD":
                if not build.push:
                    build.push = self._start_push(build)
                push = build.push
                if not isinstance(push, str) and not push.done():
                    return
                build.digest = push if isinstance(push, str) else push.result()
        except RuntimeError as error:
            if isinstance(error, CommandFailed):
                self._write_log(build, error.log)
            build.status = "FAILED"
            build.failure_message = str(error)
            return
        build.done.append(build.phase)
        if len(build.done) == len(_PHASE_SECONDS):
            build.status = "SUCCEEDED"

    def _start_push(self, build: _Build) -> str | Future[str]:
        if push_image := self.commits.get(build.commit):
            return push_image(build.commit)
        if self.builder is None:
            raise RuntimeError("the simulated CodeBuild has no builder for this project")
        return self.builder(build.definition, build.commit)

    def _write_log(self, build: _Build, log: str) -> None:
        group = f"/aws/codebuild/{build.project}"
        stream = build.id.partition(":")[2]
        logs = self.world.client("logs")
        now_ms = int(time.time() * 1000)
        events = [{"timestamp": now_ms, "message": line} for line in log.splitlines(keepends=True)]
        logs.create_log_stream(logGroupName=group, logStreamName=stream)
        logs.put_log_events(logGroupName=group, logStreamName=stream, logEvents=events)
        build.logs = {"groupName": group, "streamName": stream}

    def _resolve_commit(self, prefix: str) -> str:
        matches = [commit for commit in self.commits if prefix and commit.startswith(prefix)]
        if self.builder and prefix and not matches:
            return prefix.ljust(40, "0")
        if len(matches) != 1:
            raise RuntimeError(
                f"reference not found for primary source and source version {prefix}"
            )
        return matches[0]
