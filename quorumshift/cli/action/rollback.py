"""Keeps ``task-definition: previous`` from undoing a good release.

``previous`` replaces whatever is serving. A job with ``if: failure()`` also runs if the pipeline
has already rolled the bad release back, and it would then replace the release before that.
"""

from __future__ import annotations

from itertools import islice

from quorumshift.cli.action.history import History, PastExecution
from quorumshift.cli.action.job import NotDeployed
from quorumshift.cli.action.request import Asked
from quorumshift.cli.action.rerun import list_executions_of_run
from quorumshift.cli.action.serving import NOT_DEPLOYED, find_serving
from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.messages.unfinished_release import warn_of_unfinished_release
from quorumshift.domain.request.request import PREVIOUS
from quorumshift.domain.serialization import get_mapping

_RECENT_EXECUTIONS = 5
"""How many executions are searched for the latest release, as in the CLI's preview."""


def find_release_of_run(inputs: Asked, history: History) -> PastExecution | None:
    """Return the run's latest execution that isn't a rollback. Raises ``CallFailed``."""
    for name in list_executions_of_run(inputs, history):
        execution = history.describe(name)
        if execution and execution.request.get("taskDefinition") != PREVIOUS:
            return history.read(name, execution.status)
    return None


def check_rollback_of(release: PastExecution, history: History) -> str:
    """Return any warning about rolling back this run's release. Raises ``NotDeployed`` if the
    rollback could replace another release instead, and ``CallFailed``."""
    subject = f"This run's release ({release.name})"
    if release.result in NOT_DEPLOYED:
        was_started = release.result is ExecutionResult.ROLLED_BACK
        status = "has already been rolled back" if was_started else "was never deployed"
        raise _build_skip(f"{subject} {status}")
    if release.result is ExecutionResult.RUNNING:
        raise NotDeployed(
            "Not rolled back",
            f"{subject} is still being deployed, so a rollback would also undo the release before "
            f"it. To roll back only this one, run `quorumshift stop {release.name}`.",
        )
    serving = find_serving(release.state.revision, history.read_after(release.name))
    if serving.replacement:
        raise _build_skip(f"{subject} is no longer serving, because {serving.replacement}")
    if release.result is not ExecutionResult.DEPLOYED and not _has_stayed(release.state):
        old = arn_suffix(release.state.revision.old)
        raise NotDeployed(
            "Not rolled back",
            f"{subject} ended without a result, and may already have been rolled back. Run "
            f"`quorumshift status`. If {old} isn't serving, run `quorumshift rollback --to {old}`.",
        )
    return serving.doubt and f"{subject} may no longer be serving, because {serving.doubt}."


def _has_stayed(state: DeployState) -> bool:
    """Whether a failed execution left its release in place: the guard holds it, or the deployment
    succeeded and only a later step failed."""
    decisions = (
        get_mapping(get_mapping(state.data, "observation"), "meaning").get("decision"),
        get_mapping(state.data, "stop").get("progress"),
        get_mapping(state.data, "rollback").get("decision"),
    )
    return state.outcome.held or "succeeded" in decisions


def check_rollback_without_release(history: History, *, is_push: bool) -> str:
    """Return the CLI's warning, if any, for a rollback in a run that started no execution.

    In a push, another tool may have deployed the release, and nobody is there to read a warning. So
    this raises ``NotDeployed`` instead. It also raises ``CallFailed``.
    """
    recent = list(history.read_each(islice(history.statuses, _RECENT_EXECUTIONS)))
    revisions = (
        past.state.revision.new
        if past.result is ExecutionResult.DEPLOYED
        else past.state.revision.old
        for past in recent
    )
    serving = next(filter(None, revisions), "the serving revision")
    results = ((past.result, past.state) for past in recent)
    warnings = warn_of_unfinished_release(results, serving, "the revision before it")
    if warnings and is_push and recent[0].result in NOT_DEPLOYED:
        raise _build_skip(f"The latest release isn't serving, and {arn_suffix(serving)} still is")
    return "".join(f"{warning[0].upper()}{warning[1:]}." for warning in warnings)


def _build_skip(reason: str) -> NotDeployed:
    return NotDeployed(
        "Nothing to roll back",
        f"{reason}. Nothing was changed. To undo the release that is serving, run "
        "`quorumshift rollback`.",
        ExecutionResult.SKIPPED,
    )
