"""Builds an image with CodeBuild. A build's ``mark`` identifies the execution that started it."""

import itertools
import re
from collections.abc import Iterator, Mapping
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code, aws_error_message, paginate
from quorumshift.adapters.aws.log_tail import read_log_tail
from quorumshift.domain.deleted_resources import RECREATE
from quorumshift.domain.errors import BuildFailed, InvalidRequest
from quorumshift.domain.log_excerpt import keep_last_lines
from quorumshift.domain.messages.console import link_to_build
from quorumshift.domain.request.builds import BuildStatus

if TYPE_CHECKING:
    from quorumshift.domain.request.request import Source

RAISE_QUOTA = (
    "request a higher quota in Service Quotas (AWS CodeBuild, concurrently running builds)"
)
_RUNNING = "IN_PROGRESS"
_MARK_VARIABLE = "EXECUTION_MARK"
"""The variable of a build that names the execution that waits for it."""
_DIGEST_VARIABLE = "IMAGE_DIGEST"
"""The variable that the buildspec exports (infra/deployment/buildspec.py)."""
_MAX_BUILDS_PER_CALL = 100
_MAX_BUILDS_SEARCHED = 500
_SHA256 = re.compile(r"sha256:[0-9a-f]{64}")
_STATUS_MESSAGES = {
    "STOPPED": "the build was stopped",
    "TIMED_OUT": "the build timed out",
    "FAULT": "CodeBuild had an internal error; start the deployment again",
}


class CodeBuilds:
    """Implements ``ports.Builds``. The project's buildspec pushes the image to ``repository`` (a
    URI), and exports the image's digest. ``logs`` is the CloudWatch Logs client for quoting a
    failed build's output.

    ``project`` is empty if the service has no build project.
    """

    def __init__(self, codebuild: Any, project: str, repository: str, logs: Any = None) -> None:
        self._codebuild = codebuild
        self._logs = logs
        self._project = project
        self._repository = repository

    def start(self, source: Source, mark: str) -> str:
        """Start a build, or find the one that ``mark`` started. Returns its id.

        Raises ``InvalidRequest`` if the project does not build this repository, and ``BuildFailed``
        if CodeBuild refuses to start.
        """
        self.check_source(source)
        # The token is valid for five minutes, which is longer than our retries.
        return self.start_build(mark, sourceVersion=source.commit, idempotencyToken=mark)

    def start_build(self, mark: str, **request: str) -> str:
        """Call StartBuild, and return the build's ID. Raises ``BuildFailed``."""
        try:
            build = self._codebuild.start_build(
                projectName=self._project,
                environmentVariablesOverride=[
                    {"name": _MARK_VARIABLE, "value": mark, "type": "PLAINTEXT"}
                ],
                **request,
            )
        except ClientError as error:
            advice = "Run `quorumshift doctor` to check the build project"
            if aws_error_code(error) == "AccountLimitExceededException":
                advice = f"A new account may be allowed no builds, so {RAISE_QUOTA}"
            raise BuildFailed(
                f"CodeBuild could not start {self._project}: {aws_error_message(error)} "
                f"({aws_error_code(error)}). {advice}"
            ) from error
        return str(build["build"]["id"])

    def describe(self, build: str) -> BuildStatus:
        """Read the status of a build. Raises ``BuildFailed`` if CodeBuild does not know it."""
        builds = self._codebuild.batch_get_builds(ids=[build])["builds"]
        if not builds:
            raise BuildFailed(f"CodeBuild build {build} was not found; start the deployment again")
        status = str(builds[0]["buildStatus"])
        phase, message = _find_failed_phase(builds[0].get("phases") or [])
        return BuildStatus(
            id=build,
            running=status == _RUNNING,
            succeeded=status == "SUCCEEDED",
            commit=str(builds[0].get("resolvedSourceVersion") or ""),
            image=self._find_built_image(builds[0]),
            phase=phase or str(builds[0].get("currentPhase") or status),
            failure_reason=": ".join(
                part for part in (_STATUS_MESSAGES.get(status), message) if part
            )
            or status,
            log=_choose_log_link(builds[0]),
            log_tail="" if status in (_RUNNING, "SUCCEEDED") else self._read_output(builds[0]),
        )

    def _read_output(self, build: Mapping[str, Any]) -> str:
        """Return the end of the commands' output, without CodeBuild's own progress lines."""
        location = build.get("logs") or {}
        group, stream = location.get("groupName"), location.get("streamName")
        if self._logs is None or not group or not stream:
            return ""
        tail = read_log_tail(self._logs, group, stream, max_lines=60, max_characters=20_000)
        lines = [line for line in tail.splitlines() if not line.startswith("[Container] ")]
        return keep_last_lines(lines[-25:], max_characters=2000)

    def stop(self, mark: str) -> str | None:
        """Stop the build that ``mark`` started, if it still runs, and return its id.

        Only the last five hundred builds are searched. CodeBuild lists the newest first; to ask for
        an order is an error when there are more builds than one page holds.
        """
        if not self._project:
            return None
        for build in self._fetch_recent_builds():
            if build["buildStatus"] == _RUNNING and _find_mark(build) == mark:
                self._codebuild.stop_build(id=build["id"])
                return str(build["id"])
        return None

    def _fetch_recent_builds(self) -> Iterator[dict[str, Any]]:
        """Yield the details of the project's latest builds, newest batch first."""
        build_ids = paginate(
            self._codebuild.list_builds_for_project,
            key="ids",
            optional=True,  # a page without builds may omit "ids"
            projectName=self._project,
        )
        newest = itertools.islice(build_ids, _MAX_BUILDS_SEARCHED)
        while batch := list(itertools.islice(newest, _MAX_BUILDS_PER_CALL)):
            yield from self._codebuild.batch_get_builds(ids=batch)["builds"]

    def _find_built_image(self, build: Mapping[str, Any]) -> str:
        """Return the image's URI, or an empty string if the build exported no valid digest."""
        exported = {
            variable["name"]: variable.get("value") or ""
            for variable in build.get("exportedEnvironmentVariables") or []
        }
        digest = exported.get(_DIGEST_VARIABLE, "")
        return f"{self._repository}@{digest}" if _SHA256.fullmatch(digest) else ""

    def require_project(self) -> None:
        """Raise ``InvalidRequest`` if the service builds nothing."""
        if not self._project:
            raise InvalidRequest(
                "source: this service has no build project; deploy an image or a taskDefinition, "
                "or configure a project"
            )

    def check_source(self, source: Source) -> None:
        """Raise unless the project exists and builds the requested source repository."""
        self.require_project()
        projects = self._codebuild.batch_get_projects(names=[self._project])["projects"]
        if not projects:
            raise BuildFailed(f"CodeBuild project {self._project} was not found; {RECREATE}")
        location = str((projects[0].get("source") or {}).get("location") or "")
        repository_url = location.removesuffix("/").removesuffix(".git")
        if not repository_url.lower().endswith("/" + source.repository.lower()):
            raise InvalidRequest(
                f"source.repository: CodeBuild project {self._project} builds "
                f"{location or 'no repository'}, not {source.repository}; use the project's "
                "repository"
            )


def _find_failed_phase(phases: list[dict[str, Any]]) -> tuple[str, str]:
    """Return the first failed phase's name and messages, or two empty strings."""
    for phase in phases:
        if phase.get("phaseStatus") not in (None, "SUCCEEDED", _RUNNING, "QUEUED"):
            contexts = phase.get("contexts") or []
            message = "; ".join(
                str(context["message"]) for context in contexts if context.get("message")
            )
            return str(phase.get("phaseType")), message
    return "", ""


def _choose_log_link(build: Mapping[str, Any]) -> str:
    """A link to the log, or to the build's page while there is no log. CodeBuild always gives a
    link to the log, but it leads nowhere until the log exists (API reference, LogsLocation)."""
    logs = build.get("logs") or {}
    if logs.get("streamName") and logs.get("deepLink"):
        return str(logs["deepLink"])
    return link_to_build(str(build.get("arn") or ""))


def _find_mark(build: Mapping[str, Any]) -> str | None:
    variables = (build.get("environment") or {}).get("environmentVariables") or []
    return next(
        (variable["value"] for variable in variables if variable["name"] == _MARK_VARIABLE), None
    )
