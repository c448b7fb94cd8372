"""Keeps a rollback to ``previous`` from undoing a good release.

The ``ValidateRequest`` state refuses such a request in both modes, before anything has changed.
The CLI's preview makes the same check.
"""

from collections.abc import Callable, Iterator
from itertools import islice
from typing import TYPE_CHECKING

from quorumshift.domain.errors import DeploymentActive, NothingToRollBack
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.execution import ExecutionResult, classify_execution
from quorumshift.domain.messages.unfinished_release import (
    find_release_to_undo,
    find_unfinished_release,
)
from quorumshift.domain.request.request import PREVIOUS

if TYPE_CHECKING:
    from quorumshift.adapters.aws.stepfunctions.executions import StepFunctionsExecutions

_MAX_EXECUTIONS_LISTED = 100
_MAX_EXECUTIONS_READ = 10
"""How many executions are searched for the latest release. Each costs two calls."""


def read_recent_executions(
    executions: StepFunctionsExecutions, release: str = ""
) -> Iterator[tuple[ExecutionResult, DeployState]]:
    """Yield the results and data of the recent executions, or only of the one named ``release``.

    The one that ended last comes first, so that a request that a deployment blocked doesn't hide
    that deployment. Unsuccessful requests for ``previous`` don't count, or repeating one would push
    the release out of the search.
    """
    named = executions.find(release) if release else None
    relevant = (
        execution
        for execution in ([named] if named else executions.recently_active(_MAX_EXECUTIONS_LISTED))
        if execution.status == "SUCCEEDED" or execution.request.get("taskDefinition") != PREVIOUS
    )
    for execution in islice(relevant, _MAX_EXECUTIONS_READ):
        position = executions.read_position(execution.id)
        # An execution that has only just started has no data yet.
        data = position.document or {
            "input": execution.request,
            "execution": {"name": execution.name},
        }
        yield classify_execution(execution.status, position), DeployState.read(data)


def refuse_needless_rollback(
    executions: StepFunctionsExecutions,
    initiator: str,
    serving: str,
    find_target: Callable[[], str],
    *,
    is_guarded: bool,
) -> None:
    """Raise ``DeploymentActive`` or ``NothingToRollBack`` unless the release to undo is serving.

    That's the latest release, unless the request's ``initiator`` names one. ``serving`` is the live
    revision, and ``find_target`` returns the one that ``previous`` means.
    """
    recent = read_recent_executions(executions, find_release_to_undo(initiator))
    if release := find_unfinished_release(recent, serving, is_guarded=is_guarded):
        error = DeploymentActive if release.is_running else NothingToRollBack
        raise error(release.explain(serving, find_target()))
