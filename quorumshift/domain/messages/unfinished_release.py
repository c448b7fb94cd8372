"""Warns if a rollback would undo a good version because the latest release isn't serving.

``rollback`` replaces whatever is serving. An operator who runs it to undo v3, while v3 is still
migrating or after v3 has been rolled back, would replace v2 with v1.

A *release* here is an execution that deploys a different version, not the removal of a lock.
"""

from __future__ import annotations

from collections.abc import Iterable

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.request import CURRENT


def warn_of_unfinished_release(
    executions: Iterable[tuple[ExecutionResult, DeployState]], serving: str, target: str
) -> list[str]:
    """Return a warning if the latest release hasn't replaced the ``serving`` revision.

    ``executions`` are ordered newest first. ``serving`` and the rollback's ``target`` are ARNs.
    """
    for result, state in executions:
        if result is ExecutionResult.SKIPPED or not _changes_version(state):
            continue
        if state.request.is_rollback and result is not ExecutionResult.DEPLOYED:
            continue  # an earlier attempt at this rollback
        status = _describe_status(result, state)
        # Don't warn if the release may be serving, or if its starting revision no longer is.
        if not status or state.revision.old not in ("", serving):
            return []
        old, new = (arn_suffix(arn) for arn in (serving, target))
        advice = f"Continue only if {old} is bad too"
        if result is ExecutionResult.RUNNING and not state.deployment.id:
            advice = f"To cancel only that release, run `quorumshift stop {state.execution.name}`"
        return [
            f"the latest release ({state.execution.name}) {status}. This rollback would replace "
            f"{old}, the version from before that release, with {new}. {advice}"
        ]
    return []


def _changes_version(state: DeployState) -> bool:
    """Return whether the execution is more than a redeployment, such as the scheduled canary."""
    request, revision = state.known_request, state.revision
    if request is None:
        return False
    if revision.new:  # ``moved`` means that the same revision's tag now points to another image
        return revision.new != revision.old or bool(revision.moved)
    # No revision has been chosen yet, so go by what the request asks for.
    names_revision = request.task_definition not in (None, CURRENT)
    return request.has_image or names_revision or bool(request.apply_settings)


def _describe_status(result: ExecutionResult, state: DeployState) -> str:
    """Explain why the release isn't serving, or return an empty string if it may be."""
    if result is ExecutionResult.ROLLED_BACK:
        return "has already been rolled back"
    if result is ExecutionResult.RUNNING and state.stop:
        return "has already been stopped"
    if state.deployment.id or state.request.follow:  # new tasks may have started
        return ""
    if result is ExecutionResult.RUNNING:
        return "hasn't started deploying yet"
    return "ended without being deployed" if result is ExecutionResult.REFUSED else ""
