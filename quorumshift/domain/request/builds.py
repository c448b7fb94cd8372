"""Decides whether a build has produced its image."""

from dataclasses import dataclass

from quorumshift.domain.errors import BuildFailed
from quorumshift.domain.log_excerpt import quote_lines


@dataclass(frozen=True, slots=True)
class BuildStatus:
    """The status of a build.

    ``commit``: the commit that was checked out; empty before that.
    ``image``: the image that was pushed, with its digest; empty before that.
    ``phase``: the phase that it is in, or in which it failed.
    ``failure_reason``: why it failed.
    ``log``: a link to its log.
    ``log_tail``: the last lines of its output, if it has failed.
    """

    id: str
    running: bool
    succeeded: bool
    commit: str
    image: str
    phase: str
    failure_reason: str
    log: str
    log_tail: str = ""


def check_image_ready(build: BuildStatus, commit: str, waited: int, deadline: int) -> bool:
    """Return ``True`` if the image is ready, or ``False`` if the build needs more time.

    ``commit`` is the requested SHA, which may be abbreviated. ``waited`` and ``deadline`` are in
    seconds. Raises ``BuildFailed`` if there will be no image, or if another commit was built, which
    can happen when a branch or tag is named like a SHA.
    """
    if build.running and waited < deadline:
        return False
    if build.running:
        raise _create_build_error(build, f"the build timed out after {waited // 60} minutes")
    if not build.succeeded:
        raise _create_build_error(build, build.failure_reason)
    if not build.commit.startswith(commit):
        raise _create_build_error(
            build,
            f"CodeBuild checked out {build.commit or 'an unknown commit'} instead of {commit}; "
            "use the full 40-character commit SHA",
        )
    if not build.image:
        raise _create_build_error(
            build,
            "the build succeeded but did not report an image; deploy the stack again to reset "
            "the buildspec",
        )
    return True


def _create_build_error(build: BuildStatus, reason: str) -> BuildFailed:
    if build.phase == "DOWNLOAD_SOURCE" and "authentication required" in reason:
        reason += ". For a private repository, set build.connection and run `quorumshift install`"
    return BuildFailed(describe_build_failure(build, reason))


def describe_build_failure(build: BuildStatus, reason: str) -> str:
    """Return the reason, with the end of the build's output and the location of its log."""
    quoted = quote_lines(build.log_tail)
    output = f"Its output ends with:\n{quoted}" if quoted else ""
    where = f"at {build.log}" if build.log else "in the CodeBuild console"
    return (
        f"build {build.id} did not produce an image (phase {build.phase}): {reason.rstrip('.')}. "
        f"{output}See the build log {where}"
    )
