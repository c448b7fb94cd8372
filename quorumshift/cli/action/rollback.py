"""Keeps ``task-definition: previous`` from undoing another workflow run's release.

The state machine refuses ``previous`` unless the service's latest release is serving. But only the
action knows which release this run has started, and that's the only one that it may undo.
"""

from quorumshift.cli.action.history import History, PastExecution
from quorumshift.cli.action.job import NotDeployed
from quorumshift.cli.action.request import Asked
from quorumshift.cli.action.rerun import list_executions_of_run
from quorumshift.cli.action.serving import NOT_DEPLOYED, find_serving
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.request.request import PREVIOUS


def find_release_of_run(inputs: Asked, history: History) -> PastExecution | None:
    """Return the run's latest execution that isn't a rollback. Raises ``CallFailed``."""
    for name in list_executions_of_run(inputs, history):
        execution = history.describe(name)
        if execution and execution.request.get("taskDefinition") != PREVIOUS:
            return history.read(name, execution.status)
    return None


def check_rollback_of(release: PastExecution, history: History) -> str:
    """Return any warning about rolling back this run's release. Raises ``NotDeployed`` if another
    release is serving, and ``CallFailed``."""
    subject = f"This run's release ({release.name})"
    advice = "To undo the release that is serving, run `quorumshift rollback`"
    if release.result in NOT_DEPLOYED:
        raise build_skip(f"{subject} isn't serving. {advice}")
    serving = find_serving(release.state.revision, history.read_after(release.name))
    if serving.replacement:
        raise build_skip(f"{subject} is no longer serving, because {serving.replacement}. {advice}")
    return serving.doubt and f"{subject} may no longer be serving, because {serving.doubt}."


def build_skip(reason: str) -> NotDeployed:
    text = f"{reason[0].upper()}{reason[1:]}"
    return NotDeployed("Nothing to roll back", text, ExecutionResult.SKIPPED)
