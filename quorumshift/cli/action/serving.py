"""Decides from the later executions whether a run's release is still serving.

A *release* is the revision and image that an execution deployed. A *redeployment*, such as the
scheduled canary, restarts the same release, although it may use a copy of the revision.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.cli.action.history import PastExecution
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.execution_state import DeployState, RevisionChange
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.images import digest_of
from quorumshift.domain.request.request import CURRENT

NOT_DEPLOYED = (ExecutionResult.REFUSED, ExecutionResult.SKIPPED, ExecutionResult.ROLLED_BACK)
"""The results that leave the service with the release that it had before."""


@dataclass(frozen=True, slots=True)
class Serving:
    """``replacement`` says what is serving instead of the release, and ``doubt`` says why that's
    unknown. If both are empty, the release is serving."""

    replacement: str = ""
    doubt: str = ""


def find_serving(release: RevisionChange, later: Iterable[PastExecution]) -> Serving:
    """Compare ``release`` with the newest change among the ``later`` executions, which are ordered
    newest first."""
    doubt = ""
    for execution in later:
        revision, name = execution.state.revision, execution.name
        if execution.result is ExecutionResult.DEPLOYED:
            if revision.new == release.new and digest_of(release.image):
                break
            if _is_redeployment(execution.state, release):
                continue
            return _compare(release, execution, doubt)
        if execution.result is ExecutionResult.ROLLED_BACK:
            if revision.old != revision.new == release.new:
                return Serving(f"{name} rolled the service back to {arn_suffix(revision.old)}")
        elif execution.result not in NOT_DEPLOYED and not _is_redeployment(
            execution.state, release
        ):
            is_running = execution.result is ExecutionResult.RUNNING
            status = "is still running" if is_running else "ended without a result"
            doubt = doubt or f"the later deployment {name} {status}"
    return Serving(doubt=doubt)


def _is_redeployment(state: DeployState, release: RevisionChange) -> bool:
    """Whether an execution only restarts what was serving, and that may have been ``release``."""
    request, revision = state.known_request, state.revision
    if request is None or revision.moved:
        return False
    if request.restart:
        return True
    if len({digest_of(release.image), digest_of(revision.image)} - {""}) > 1:
        return False
    if request.follow:  # the other tool may have moved a tag
        return revision.new == revision.old and bool(digest_of(revision.image))
    names_version = request.has_image or request.task_definition not in (None, CURRENT)
    keeps_revision = bool(revision.new) and revision.new == revision.old
    return keeps_revision or not (names_version or request.apply_settings)


def _compare(release: RevisionChange, newest: PastExecution, doubt: str) -> Serving:
    """Compare ``release`` with the ``newest`` execution that changed the service."""
    request, revision = newest.state.known_request, newest.state.revision
    deployed = f"{newest.name} deployed {describe_release(revision)}"
    if revision.new == release.new and not revision.moved:
        if request and request.is_rollback:  # it uses the digest that the revision ran
            return Serving(doubt=doubt)
        return Serving(doubt=f"{deployed} again, and its image tag may have moved")
    # Returning to an image can register a new revision, whose other settings the job can't read.
    may_be_copy = request and (request.is_rollback or request.has_image)
    has_same_image = digest_of(release.image) and release.image == revision.image
    if may_be_copy and has_same_image and revision.old != release.new:
        return Serving(doubt=f"{deployed}, which has the same image but may have other settings")
    return Serving(deployed)


def describe_release(revision: RevisionChange) -> str:
    image = f" (image {revision.image})" if revision.image else ""
    return f"{arn_suffix(revision.new) or 'another release'}{image}"
