"""Decides whether a build has produced its image."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.errors import BuildFailed


@dataclass(frozen=True, slots=True)
class BuildStatus:
    """The status of a build.

    ``id``: the build's.
    ``running``: it has not ended.
    ``succeeded``: it has succeeded.
    ``commit``: the commit that was checked out; empty before that.
    ``image``: the image that was pushed, with its digest; empty before that.
    ``phase``: the phase that it is in, or in which it failed.
    ``said``: why it failed.
    ``log``: a link to its log.
    """

    id: str
    running: bool
    succeeded: bool
    commit: str
    image: str
    phase: str
    said: str
    log: str


def judge(build: BuildStatus, commit: str, waited: int, deadline: int) -> bool:
    """Whether the image is ready.

    ``commit``: the commit that was requested, perhaps shortened.
    ``waited``, ``deadline``: seconds.

    Raises ``BuildFailed`` if there will be no image, or if another commit was built: a branch or a
    tag may have the name of a commit.
    """
    if build.running and waited < deadline:
        return False
    if build.running:
        raise _failed(build, f"it was still running after {waited // 60} minutes")
    if not build.succeeded:
        raise _failed(build, build.said)
    if not build.commit.startswith(commit):
        raise _failed(
            build,
            f"it checked out {build.commit or 'an unknown commit'} instead of {commit}; write all "
            "40 digits of the commit",
        )
    if not build.image:
        raise _failed(
            build,
            "it succeeded but did not report the image; deploy the stack again to restore its "
            "buildspec",
        )
    return True


def _failed(build: BuildStatus, why: str) -> BuildFailed:
    return BuildFailed(
        f"build {build.id} produced no image (phase {build.phase}): {why.rstrip('.')}. "
        f"Its log is {f'at {build.log}' if build.log else 'in the CodeBuild console'}"
    )
