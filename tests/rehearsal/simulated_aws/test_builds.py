"""Tests quorumshift's CodeBuild adapter against the simulated CodeBuild.

A value such as ``mark-1`` identifies a build request, so that it can be repeated or stopped.
"""

import uuid
from collections.abc import Callable, Iterator

import pytest

from awsstage.server import EmbeddedAws
from quorumshift.adapters.aws.client import Client
from quorumshift.adapters.aws.codebuild import CodeBuilds
from quorumshift.domain.errors import BuildFailed, InvalidRequest
from quorumshift.domain.request.builds import BuildStatus, check_image_ready
from quorumshift.domain.request.request import Source

COMMIT = "0a1b2c3d" * 5
BROKEN = "1" * 40
DIGEST = "sha256:" + "7" * 64
REPOSITORY = "123456789012.dkr.ecr.us-east-1.amazonaws.com/sample"


def fail_build(tag: str) -> str:
    raise RuntimeError("Error while executing command: docker build. Reason: exit status 1")


@pytest.fixture
def pushed(aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The tags under which the one good commit was pushed."""
    tags: list[str] = []

    def push(tag: str) -> str:
        tags.append(tag)
        return DIGEST

    monkeypatch.setattr(aws.builds, "commits", {COMMIT: push, BROKEN: fail_build})
    return tags


@pytest.fixture
def builds(aws: EmbeddedAws, role: str, pushed: list[str]) -> Iterator[CodeBuilds]:
    codebuild, name = aws.world.client("codebuild"), f"build-{uuid.uuid4().hex[:8]}"
    codebuild.create_project(
        name=name,
        source={"type": "GITHUB", "location": "https://github.com/example-org/sample.git"},
        artifacts={"type": "NO_ARTIFACTS"},
        environment={
            "type": "LINUX_CONTAINER",
            "image": "aws/codebuild/standard:7.0",
            "computeType": "BUILD_GENERAL1_SMALL",
        },
        serviceRole=role,
    )
    yield CodeBuilds(Client(lambda: codebuild), name, REPOSITORY)
    codebuild.delete_project(name=name)


def make_source(commit: str) -> Source:
    return Source("example-org/sample", commit)


class Clock:
    """The simulated CodeBuild's clock. It advances only between polls, so no phase is missed."""

    def __init__(self, step: float) -> None:
        self._now, self._step = 0.0, step

    def monotonic(self) -> float:
        return self._now

    def until(self, describe: Callable[[], BuildStatus], phase: str = "") -> BuildStatus:
        """Poll until the build ends or reaches ``phase``, and return its status."""
        while (status := describe()).running and status.phase != phase:
            assert self._now < 60, status
            self._now += self._step
        return status


@pytest.fixture
def clock(aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch) -> Clock:
    manual_clock = Clock(aws.world.real(10))
    monkeypatch.setattr("awsstage.codebuild.builds.time", manual_clock)
    return manual_clock


def test_short_commit_is_built_once_and_tagged_with_its_full_hash(
    builds: CodeBuilds, pushed: list[str], clock: Clock
) -> None:
    build = builds.start(make_source(COMMIT[:7]), "mark-1")
    assert builds.start(make_source(COMMIT[:7]), "mark-1") == build
    first = builds.describe(build)
    assert (first.running, first.commit, first.image) == (True, "", "")
    status = clock.until(lambda: builds.describe(build))
    assert check_image_ready(status, COMMIT[:7], 0, 3600)
    assert (status.commit, status.image) == (COMMIT, f"{REPOSITORY}@{DIGEST}")
    assert pushed == [COMMIT]
    assert "/codebuild/123456789012/projects/" in status.log


@pytest.mark.parametrize(
    ("commit", "phase", "says"),
    [
        (BROKEN, "BUILD", "exit status 1"),
        ("f" * 40, "DOWNLOAD_SOURCE", "reference not found for primary source"),
    ],
)
def test_failed_build_reports_its_phase_and_reason(
    builds: CodeBuilds, clock: Clock, commit: str, phase: str, says: str
) -> None:
    build = builds.start(make_source(commit), uuid.uuid4().hex)
    status = clock.until(lambda: builds.describe(build))
    assert (status.succeeded, status.phase) == (False, phase)
    with pytest.raises(BuildFailed, match=says):
        check_image_ready(status, commit, 0, 3600)


def test_a_build_that_is_stopped_pushes_nothing(
    builds: CodeBuilds, pushed: list[str], clock: Clock
) -> None:
    build = builds.start(make_source(COMMIT), "mark-2")
    clock.until(lambda: builds.describe(build), "BUILD")
    assert builds.stop("mark-2") == build
    assert builds.stop("mark-2") is None
    status = builds.describe(build)
    assert (status.running, status.phase, status.failure_reason) == (
        False,
        "BUILD",
        "the build was stopped",
    )
    assert pushed == []


def test_source_from_another_repository_is_rejected(builds: CodeBuilds) -> None:
    with pytest.raises(InvalidRequest, match="not somebody/else"):
        builds.start(Source("somebody/else", COMMIT), "mark-3")
