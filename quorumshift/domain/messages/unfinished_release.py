"""Decides whether a rollback would undo a good version, because the latest release isn't serving.

``previous`` replaces whatever is serving. A script that uses it to undo v3, while v3 is still
migrating or after v3 has been rolled back, would replace v2 with v1.

A *release* here is an execution that deploys a different version, not the removal of a lock.
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.request import CURRENT, PREVIOUS
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import quote_argument

UNDOES = "undoes"


@dataclass(frozen=True, slots=True)
class UnfinishedRelease:
    """The latest release's ``execution`` (a name), and a ``status`` that says why it isn't
    serving."""

    execution: str
    status: str
    is_running: bool

    def explain(self, serving: str, target: str) -> str:
        """Say what a rollback from ``serving`` to ``target`` would do, and what to run instead.
        Both are revisions, and ``target`` is empty if there is no earlier one."""
        subject = f"the latest release ({self.execution}) {self.status}"
        if self.is_running:
            return (
                f"{subject}, so a rollback would also undo the release before it. To roll back "
                f"only the latest one, run `quorumshift stop {quote_argument(self.execution)}`"
            )
        old, new = arn_suffix(serving), arn_suffix(target)
        if not new:
            return f"{subject}, and {old} is the only version that has been deployed"
        return (
            f"{subject}, so a rollback would replace {old}, the version from before that release, "
            f"with {new}. If {old} is bad too, run `quorumshift rollback --to {new}`"
        )


def find_release_to_undo(initiator: str) -> str:
    """Return the execution that a rollback's initiator names, or an empty string.

    The GitHub action names its own run's release, so that a later run's failure doesn't keep it
    from undoing that release.
    """
    match = re.search(rf" \({UNDOES} ([\w-]+)\)$", initiator)
    return match[1] if match else ""


def find_unfinished_release(
    executions: Iterable[tuple[ExecutionResult, DeployState]], serving: str, *, is_guarded: bool
) -> UnfinishedRelease | None:
    """Return the latest release, unless it's serving.

    ``executions`` are ordered newest first, and ``serving`` is the live revision's ARN.
    """
    for result, state in executions:
        request = state.known_request
        if request and request.is_rollback and result is not ExecutionResult.DEPLOYED:
            continue  # an earlier attempt at this rollback
        if result is ExecutionResult.SKIPPED or not (state.reverts or _changes_version(state)):
            continue
        # Blue/green has no execution for another tool's deployment, which only shows in the serving
        # revision. A guard has one, and its own rollback may serve a copy of the old revision.
        was_replaced = not is_guarded and state.revision.old not in ("", serving)
        is_running = result is ExecutionResult.RUNNING
        status = _describe_status(result, state, serving)
        if not status or (was_replaced and not is_running):
            return None
        return UnfinishedRelease(state.execution.name, status, is_running and not state.stop)
    return None


def _changes_version(state: DeployState) -> bool:
    """Return whether the execution is more than a redeployment, such as the scheduled canary."""
    revision = state.revision
    if revision.new:  # ``moved`` means that the same revision's tag now points to another image
        return revision.new != revision.old or bool(revision.moved)
    # No revision has been chosen, so go by the request, or by the input if that wasn't accepted.
    request = get_mapping(state.data, "request") or get_mapping(state.data, "input")
    names_revision = request.get("taskDefinition") not in (None, CURRENT, PREVIOUS)
    return names_revision or any(request.get(key) for key in ("image", "source", "applySettings"))


def _describe_status(result: ExecutionResult, state: DeployState, serving: str) -> str:
    """Explain why the release isn't serving, or return an empty string if it may be."""
    if result is ExecutionResult.ROLLED_BACK:
        return "has already been rolled back"
    if result is ExecutionResult.DEPLOYED:
        return "has already rolled an unfinished deployment back" if state.reverts else ""
    if _has_stayed(state):
        return ""
    if result is ExecutionResult.RUNNING:
        return "has already been stopped" if state.stop else "is still being deployed"
    if result is ExecutionResult.REFUSED:
        is_external = state.known_request and state.known_request.follow  # ECS deploys it anyway
        return "" if is_external else "ended without being deployed"
    is_undone = serving == state.revision.old != state.revision.new
    return "has failed, and isn't serving" if is_undone else ""


def _has_stayed(state: DeployState) -> bool:
    """Whether an execution that hasn't succeeded has left its release in place: the guard holds it,
    or the deployment succeeded and only a later step remains."""
    decisions = (
        get_mapping(get_mapping(state.data, "observation"), "meaning").get("decision"),
        get_mapping(state.data, "stop").get("progress"),
        get_mapping(state.data, "rollback").get("decision"),
    )
    return state.outcome.held or "succeeded" in decisions
