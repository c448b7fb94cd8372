"""Tests starting, describing and stopping CodeBuild builds.

A *mark* is a token that identifies the execution that started a build.
"""

from typing import Any

import pytest

from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.domain.errors import BuildFailed, InvalidRequest, Transient
from quorumshift.domain.request.builds import check_image_ready
from quorumshift.domain.request.request import Source
from tests.adapters.aws.api import Api, build_environment, make_client_error

ACCOUNT = "123456789012"
REGISTRY = f"{ACCOUNT}.dkr.ecr.us-east-1.amazonaws.com"
PROJECT = {"name": "sample-build", "source": {"type": "GITHUB", "location": "https://g/a/b.git"}}
SOURCE = Source("A/b", "0a1b2c3")


def make_adapter(**answers: Any) -> tuple[CodeBuilds, Api]:
    api = Api("codebuild", **{"batch_get_projects": {"projects": [PROJECT]}, **answers})
    return CodeBuilds(Client(lambda: api), "sample-build", f"{REGISTRY}/sample"), api


def test_build_starts_at_the_commit_with_the_execution_mark_as_idempotency_token() -> None:
    adapter, api = make_adapter(start_build={"build": {"id": "sample-build:1"}})
    assert adapter.start(SOURCE, "mark") == "sample-build:1"
    (asked,) = api.asked("start_build")
    assert (asked["sourceVersion"], asked["idempotencyToken"]) == ("0a1b2c3", "mark")
    # No image tag is passed: the buildspec derives it from the commit that was checked out.
    assert [each["value"] for each in asked["environmentVariablesOverride"]] == ["mark"]


def test_start_fails_for_a_wrong_repository_missing_project_or_account_limit() -> None:
    adapter, api = make_adapter()
    with pytest.raises(InvalidRequest, match=r"builds https://g/a/b\.git, not x/y"):
        adapter.start(Source("x/y", "0a1b2c3"), "mark")
    with pytest.raises(InvalidRequest, match="no build project"):
        CodeBuilds(Client(lambda: api), "", "r").start(SOURCE, "mark")  # an empty project name
    with pytest.raises(BuildFailed, match="project sample-build was not found"):
        make_adapter(batch_get_projects={"projects": []})[0].start(SOURCE, "mark")
    with pytest.raises(
        BuildFailed, match=r"AccountLimitExceededException.* request a higher quota"
    ):
        make_adapter(start_build=make_client_error("AccountLimitExceededException"))[0].start(
            SOURCE, "mark"
        )


def make_finished_build(status: str, *phases: tuple[str, str, str], **more: Any) -> dict[str, Any]:
    """Return a build description. Each phase is a (name, status, message) tuple."""
    return {
        "arn": f"arn:aws:codebuild:us-east-1:{ACCOUNT}:build/sample-build:1",
        "buildStatus": status,
        "phases": [
            {
                "phaseType": name,
                "phaseStatus": phase_status,
                "contexts": [{"message": message}] if message else [],
            }
            for name, phase_status, message in phases
        ],
        **more,
    }


def test_failed_build_reports_its_phase_reason_and_log_link() -> None:
    build = make_finished_build(
        "FAILED",
        ("INSTALL", "SUCCEEDED", ""),
        ("BUILD", "FAILED", "exit 2"),
        logs={"deepLink": "https://log", "streamName": "1"},
    )
    adapter, _ = make_adapter(batch_get_builds={"builds": [build]})
    described = adapter.describe("sample-build:1")
    assert (described.running, described.succeeded) == (False, False)
    assert (described.phase, described.failure_reason, described.log) == (
        "BUILD",
        "exit 2",
        "https://log",
    )
    assert described.image == ""


@pytest.mark.parametrize(
    ("status", "says"),
    [
        ("STOPPED", "the build was stopped"),
        ("TIMED_OUT", "the build timed out: 60 min"),
        ("FAULT", "CodeBuild had an internal error"),
    ],
)
def test_stopped_timed_out_or_faulted_build_reports_the_reason(status: str, says: str) -> None:
    build = make_finished_build(
        status, ("BUILD", status, "60 min" if status == "TIMED_OUT" else "")
    )
    described = make_adapter(batch_get_builds={"builds": [build]})[0].describe("b")
    assert (described.running, described.succeeded, described.phase) == (False, False, "BUILD")
    assert described.failure_reason.startswith(says)


def test_log_link_points_to_the_build_page_if_there_is_no_log_yet() -> None:
    """CodeBuild's own link then names the log group "null"."""
    nowhere = {"deepLink": "https://console/#logEvent:group=null;stream=null"}
    build = make_finished_build("FAILED", ("PROVISIONING", "FAILED", "no capacity"), logs=nowhere)
    described = make_adapter(batch_get_builds={"builds": [build]})[0].describe("b")
    assert described.log.endswith(
        f"/codebuild/{ACCOUNT}/projects/sample-build/build/sample-build%3A1/?region=us-east-1"
    )


def test_built_image_comes_from_the_exported_image_digest() -> None:
    digest = "sha256:" + "4" * 64
    told = [{"name": "IMAGE", "value": "r:c"}, {"name": "IMAGE_DIGEST", "value": digest}]
    build = make_finished_build(
        "SUCCEEDED", resolvedSourceVersion="0a1b2c3d", exportedEnvironmentVariables=told
    )
    described = make_adapter(batch_get_builds={"builds": [build]})[0].describe("b")
    assert (described.succeeded, described.commit) == (True, "0a1b2c3d")
    assert described.image == f"{REGISTRY}/sample@{digest}"
    told[1]["value"] = "None"  # IMAGE_DIGEST is no longer a digest
    assert make_adapter(batch_get_builds={"builds": [build]})[0].describe("b").image == ""


def test_stop_only_stops_the_running_build_with_the_executions_mark() -> None:
    def started(build: str, status: str, mark: str) -> dict[str, Any]:
        variables = [{"name": "EXECUTION_MARK", "value": mark, "type": "PLAINTEXT"}]
        return {"id": build, "buildStatus": status, "environment": build_environment(variables)}

    known = [
        started("b:3", "IN_PROGRESS", "another"),
        started("b:2", "IN_PROGRESS", "mark"),
        started("b:1", "FAILED", "over"),
    ]
    adapter, api = make_adapter(
        list_builds_for_project={"ids": [each["id"] for each in known]},
        batch_get_builds={"builds": known},
        stop_build={},
    )
    assert adapter.stop("mark") == "b:2"
    assert adapter.stop("over") is None
    assert adapter.stop("nobody's") is None
    assert [asked["id"] for asked in api.asked("stop_build")] == ["b:2"]
    assert make_adapter(list_builds_for_project={})[0].stop("mark") is None
    assert CodeBuilds(Client(lambda: Api("codebuild")), "", "r").stop("mark") is None


def test_response_without_its_projects_or_builds_list_is_transient() -> None:
    """JSON from a proxy must not be taken to mean that the project or build doesn't exist."""
    adapter, _ = make_adapter(batch_get_projects={}, batch_get_builds={})
    with pytest.raises(Transient, match="is missing projects"):
        adapter.start(SOURCE, "mark")
    with pytest.raises(Transient, match="is missing builds"):
        adapter.describe("b")


def test_running_build_reports_its_phase_and_missing_build_is_an_error() -> None:
    build = {"buildStatus": "IN_PROGRESS", "currentPhase": "BUILD", "sourceVersion": "c"}
    described = make_adapter(batch_get_builds={"builds": [build]})[0].describe("b")
    assert (described.running, described.phase) == (True, "BUILD")
    with pytest.raises(BuildFailed, match="build b was not found"):
        make_adapter(batch_get_builds={"builds": []})[0].describe("b")


def describe_failure(log_response):
    build = make_finished_build(
        "FAILED", ("BUILD", "FAILED", "exit 2"), logs={"groupName": "g", "streamName": "s"}
    )
    codebuild = Api("codebuild", batch_get_builds={"builds": [build]})
    logs = Api("logs", get_log_events=log_response)
    with pytest.raises(BuildFailed) as failure:
        check_image_ready(
            CodeBuilds(codebuild, "p", "r", logs).describe("p:1"), SOURCE.commit, 0, 3600
        )
    return str(failure.value)


def test_a_failed_build_quotes_its_output_without_codebuilds_own_lines():
    lines = [*["x" * 300] * 50, "cc: not found", *["[Container] 2027/01/01 Phase complete"] * 9]
    message = describe_failure({"events": [{"message": f"{line}\n"} for line in lines]})
    assert "\n| cc: not found\nSee the build log" in message
    assert len(message) < 2500  # the log has over 15,000 characters


def test_an_unreadable_log_does_not_hide_the_failure():
    message = describe_failure(make_client_error("AccessDeniedException"))
    assert "exit 2" in message
    assert "logs:GetLogEvents was denied" in message
