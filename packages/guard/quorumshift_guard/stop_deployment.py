"""Implements ``StopDeployment`` and the states that clean up after a failure.

Each gets an event from ``decisions.endings`` and applies it. ``data`` is the execution's data, and
its *cache* is the execution's copy of the deployment record. A deployment is *withdrawn* from a
service if ECS has cancelled it there and kept the old tasks.
"""

import contextlib
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.domain.errors import DeploymentHeld, Transient
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import Notification
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import and_list
from quorumshift.usecases.retries import send_final_notification
from quorumshift_guard.create_deployment import read_alarms, record_request
from quorumshift_guard.decisions import endings
from quorumshift_guard.decisions.endings import FailureOutcome
from quorumshift_guard.deployments import RollingDeployments
from quorumshift_guard.executor import Executor
from quorumshift_guard.model.actions import StopBuild
from quorumshift_guard.model.notifications import Publish
from quorumshift_guard.model.payload_compaction import pack_cache, unpack_last_cache
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus, derive_record_id
from quorumshift_guard.views.messages import (
    GuardMessages,
    build_sender,
    describe_end_state,
    describe_nodes,
)

_STOPPED = {"wasRunning": False, "progress": "stopped"}


def stop_deployment(deployments: RollingDeployments, data: DeployState) -> dict[str, Any]:
    """Start rolling back the execution's deployment, and return the state's JSON output.

    Does nothing if a later deployment has taken over. Raises ``DeploymentHeld`` if the deployment
    is held instead of rolled back.
    """
    deployment_id = data.deployment.id
    poll = data.read_optional_section(PollState, "observation")  # the last poll's result
    if poll and poll.deployment.replaced_by:
        return dict(_STOPPED)
    cache = unpack_last_cache(data.data)
    applied = deployments.apply(endings.event_after_polls(data, poll), cache)
    if (record := applied.state.record) is None:
        raise DeploymentHeld(f"cannot read the record for deployment {deployment_id}")
    if record.id != deployment_id or record.status is RecordStatus.SUPERSEDED:
        return dict(_STOPPED)
    if record.status is RecordStatus.HELD:
        withdrawn_note = (
            f". The deployment was withdrawn from {and_list(applied.withdrawn)}"
            if applied.withdrawn
            else ""
        )
        raise DeploymentHeld(
            f"Deployment {deployment_id} cannot continue: {record.message}{withdrawn_note}"
        )
    # Drop the cached task lists, so that the rollback's first poll lists the tasks again.
    cache = cache and replace(applied.update_cache(cache), tasks={}, counts={})
    had_ended = (poll and poll.deployment.undone_by) or record.status is RecordStatus.SUCCEEDED
    return {
        "wasRunning": not had_ended,
        "progress": record.to_deployment().progress.value,
        "nothingToUndo": record.has_nothing_to_undo,
        **(pack_cache(cache, data.data, "stop") if cache else {}),
    }


def hold_if_stuck(deployments: RollingDeployments, poll: PollState) -> None:
    """If the rollback can't continue, hold it and raise ``DeploymentHeld`` or
    ``RollbackFailed``."""
    if end := endings.find_rollback_failure(poll):
        event, error = end
        deployments.apply(event, poll.cache)
        raise error


def roll_back_or_hold(
    deployments: RollingDeployments, data: DeployState
) -> tuple[FailureOutcome, DeploymentRecord | None]:
    """Roll back or hold a failed execution's deployment, first recording it if necessary.

    Returns the condition in which the services are left, and the record if there is one.
    """
    deployment_id = derive_record_id(data.execution.id)
    if endings.has_been_held(data):  # by an earlier state, so only the record is still needed
        with contextlib.suppress(Transient):
            if (record := deployments.find(deployment_id)) and record.status is RecordStatus.HELD:
                return FailureOutcome.HELD, record
        return FailureOutcome.HELD, None
    cache = unpack_last_cache(data.data)
    if not cache and (
        (newest := deployments.read_newest_record()) is None or newest.id != deployment_id
    ):
        if end_state := endings.find_outcome_without_record(data, newest):
            return end_state, None
        # The execution was meant to follow another tool's deployment, which ECS is still running.
        record_request(deployments, data, read_alarms(deployments, data))
    record = deployments.apply(endings.event_after_failure(data), cache).state.record
    return endings.get_recorded_outcome(record, deployment_id), record


@dataclass(frozen=True, slots=True)
class _FailureNotifier:
    """Sends a failed execution's last notification, which pages someone if ``is_urgent``."""

    executor: Executor
    is_urgent: bool

    def notify(self, notification: Notification) -> None:
        self.executor.execute(
            Publish(notification, is_urgent=self.is_urgent, why=notification.subject)
        )


def end_failed_execution(deployments: RollingDeployments, data: DeployState) -> dict[str, Any]:
    """Roll back or hold a failed execution's deployment, and send the final notification. Never
    raises."""
    # ``LOCKED`` claims only that the voters are still locked, so it's the safe default.
    end_state = FailureOutcome.LOCKED
    record = None
    try:
        end_state, record = roll_back_or_hold(deployments, data)
        if end_state is FailureOutcome.UNTOUCHED:
            text = _stop_build(deployments, data) + describe_end_state(end_state, record)
        else:
            text = (
                f"{describe_end_state(end_state, record)}. "
                f"{describe_nodes(data, deployments.fleet.read_services_with_tasks())}"
            )
    except Exception as error:  # noqa: BLE001 # the execution must still reach its end
        end_state = end_state if end_state is FailureOutcome.HELD else FailureOutcome.LOCKED
        text = f"The voters remain locked. Cleanup failed: {error}"
    text = " ".join(text.split())
    messages = GuardMessages(build_sender(deployments.settings))
    is_touched = end_state is not FailureOutcome.UNTOUCHED
    if end_state is FailureOutcome.HELD:
        hold_options = endings.describe_hold_options(
            data, record, managed=deployments.settings.manages_members
        )
        outcome = messages.held(data, text, hold_options)
    else:
        outcome = messages.failed(data, text, is_touched)
    notifier = _FailureNotifier(deployments.executor, is_urgent=endings.is_rollback_stuck(data))
    outcome = send_final_notification(outcome, notifier, deployments.clock)
    return {**to_json(outcome), "touched": is_touched, "held": end_state is FailureOutcome.HELD}


def _stop_build(deployments: RollingDeployments, data: DeployState) -> str:
    """Stop the execution's build if it's running. Return a sentence about that, or an empty
    string."""
    if not data.build.id:
        return ""
    build = deployments.executor.execute(
        StopBuild(data.execution.id, why="The execution that started this build failed.")
    ).value
    return f"Build {build} was still running and has been stopped. " if build else ""
