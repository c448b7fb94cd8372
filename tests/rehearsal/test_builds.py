"""Builds of the embedded CodeBuild, as the product's own adapter sees them."""

from __future__ import annotations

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


def fail(tag: str) -> str:
    raise RuntimeError("Error while executing command: docker build. Reason: exit status 1")


@pytest.fixture
def pushed(aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The tags under which the one good commit was pushed."""
    tags: list[str] = []

    def push(tag: str) -> str:
        tags.append(tag)
        return DIGEST

    monkeypatch.setattr(aws.builds, "commits", {COMMIT: push, BROKEN: fail})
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


def source(commit: str) -> Source:
    return Source("example-org/sample", commit)


class Clock:
    """That of the builds. It moves only between two looks, so that no phase passes unseen."""

    def __init__(self, step: float) -> None:
        self._now, self._step = 0.0, step

    def monotonic(self) -> float:
        return self._now

    def until(self, look: Callable[[], BuildStatus], phase: str = "") -> BuildStatus:
        """The first look at which it has ended, or is in a phase."""
        while (seen := look()).running and seen.phase != phase:
            assert self._now < 60, seen
            self._now += self._step
        return seen


@pytest.fixture
def clock(aws: EmbeddedAws, monkeypatch: pytest.MonkeyPatch) -> Clock:
    made = Clock(aws.world.real(10))
    monkeypatch.setattr("awsstage.codebuild.builds.time", made)
    return made


def test_a_commit_becomes_an_image_under_its_whole_name(
    builds: CodeBuilds, pushed: list[str], clock: Clock
) -> None:
    build = builds.start(source(COMMIT[:7]), "mark-1")
    assert builds.start(source(COMMIT[:7]), "mark-1") == build
    first = builds.describe(build)
    assert (first.running, first.commit, first.image) == (True, "", "")
    seen = clock.until(lambda: builds.describe(build))
    assert check_image_ready(seen, COMMIT[:7], 0, 3600)
    assert (seen.commit, seen.image) == (COMMIT, f"{REPOSITORY}@{DIGEST}")
    assert pushed == [COMMIT]
    assert "/codebuild/123456789012/projects/" in seen.log


@pytest.mark.parametrize(
    ("commit", "phase", "says"),
    [
        (BROKEN, "BUILD", "exit status 1"),
        ("f" * 40, "DOWNLOAD_SOURCE", "reference not found for primary source"),
    ],
)
def test_a_build_that_fails_says_where_and_why(
    builds: CodeBuilds, clock: Clock, commit: str, phase: str, says: str
) -> None:
    build = builds.start(source(commit), uuid.uuid4().hex)
    seen = clock.until(lambda: builds.describe(build))
    assert (seen.succeeded, seen.phase) == (False, phase)
    with pytest.raises(BuildFailed, match=says):
        check_image_ready(seen, commit, 0, 3600)


def test_a_build_that_is_stopped_pushes_nothing(
    builds: CodeBuilds, pushed: list[str], clock: Clock
) -> None:
    build = builds.start(source(COMMIT), "mark-2")
    clock.until(lambda: builds.describe(build), "BUILD")
    assert builds.stop("mark-2") == build
    assert builds.stop("mark-2") is None
    seen = builds.describe(build)
    assert (seen.running, seen.phase, seen.failure_reason) == (
        False,
        "BUILD",
        "the build was stopped",
    )
    assert pushed == []


def test_another_repository_is_refused(builds: CodeBuilds) -> None:
    with pytest.raises(InvalidRequest, match="not somebody/else"):
        builds.start(Source("somebody/else", COMMIT), "mark-3")
