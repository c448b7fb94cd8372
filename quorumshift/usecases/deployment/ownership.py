"""Stores which execution owns a blue/green service; see ``domain/deployment/ownership.py``.

Every change is a conditional write, so only one of two simultaneous claims succeeds. Nothing has
to release a claim, because it counts only while its execution is running.

The *owner record* holds the owning execution's ARN. Its ``steps`` and ``creation`` say which
execution last ran pre-deploy steps or began creating a deployment, and until when that may last. An
owner is *preparing* until it has created its deployment.
"""

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from datetime import datetime

from quorumshift.domain.deployment.origin import format_origin
from quorumshift.domain.deployment.ownership import (
    Owner,
    Work,
    execution_name,
    require_no_deployment,
    require_ownership,
    take_ownership,
)
from quorumshift.domain.deployment.step_task import format_stop_command
from quorumshift.domain.errors import DeploymentActive, StoppedForAnother, Transient
from quorumshift.domain.execution_state import Claim, DeployState
from quorumshift.domain.request.request import REPLACE
from quorumshift.domain.serialization import from_partial_json, to_json
from quorumshift.logs import logger
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.system import Clock, Table
from quorumshift.usecases.retries import IN_FLIGHT_SECONDS, POLL_PAUSE_SECONDS, RetryBudget

_OWNER_KEY = "owner"
_WRITE_ATTEMPTS = 5
_WRITE_RETRY_SECONDS = 30.0
"""How long to keep trying to record that the pre-deploy steps have ended."""


@dataclass(frozen=True, slots=True)
class Ownership:
    """Claims the service for an execution, and checks the claim before each step that matters.

    An execution without a claim isn't checked: it's a guard's, or a rollback that couldn't reach
    the DynamoDB table.

    ``is_running``: returns whether the execution with this ARN is running.
    ``list_step_tasks``: returns the ARNs of the unfinished pre-deploy tasks.
    ``wait_seconds``: how long an execution waits for such a task.
    """

    table: Table
    is_running: Callable[[str], bool]
    deployments: DeploymentReader
    clock: Clock
    list_step_tasks: Callable[[], list[str]]
    wait_seconds: int

    def claim(self, state: DeployState) -> Claim:
        """Make this execution the only one that may deploy the service, or check that it still is.

        The result names any other execution whose pre-deploy steps it must wait for. Raises
        ``DeploymentActive``, ``StoppedForAnother`` and ``Transient``.
        """
        execution = state.execution.id
        with _optional_for_rollback(state):
            if state.claim.owns:
                owner = self._read_as_owner(execution)
            else:
                owner = self._update_owner(lambda owner: self._take_ownership(owner, state))
            # The next states can't see a deployment that is still being created.
            while owner.creation.blocks(execution, self.clock.now()):
                self.clock.sleep(POLL_PAUSE_SECONDS)
                owner = self._read_as_owner(execution)
            return self._find_other_steps(owner, state) if state.pre_deploy else Claim(owns=True)
        return Claim()  # only reached by a rollback that continues without ownership

    def check_during_build(self, state: DeployState) -> None:
        """Raise ``StoppedForAnother`` if the execution has been replaced. A build is harmless, so
        it continues if the table can't be read."""
        if not state.claim.owns:  # this execution never became the owner
            return
        try:
            self._read_as_owner(state.execution.id)
        except Transient as error:
            logger.warning("Could not check who owns the service: %s", error)

    def begin_steps(self, state: DeployState, until: float) -> None:
        """Record that the pre-deploy steps are starting, and may run until this time. Raises
        ``StoppedForAnother`` and ``Transient``."""
        if not state.claim.owns:  # this execution never became the owner
            return
        work = Work(state.execution.id, until)
        self._update_owner(
            lambda owner: replace(require_ownership(owner, work.execution), steps=work)
        )

    def end_steps(self, state: DeployState, until: float = 0.0) -> None:
        """Record that the pre-deploy steps have ended, or will have by ``until``. If that fails,
        the next execution waits until the time given to :meth:`begin_steps`."""
        if not state.claim.owns:  # this execution never became the owner
            return
        work = Work(state.execution.id, until)

        def set_end_time(owner: Owner) -> Owner:
            """Update when the steps end, unless the record now describes another execution's
            steps."""
            return replace(owner, steps=work) if owner.steps.execution == work.execution else owner

        retries = RetryBudget(self.clock, self.clock.now() + _WRITE_RETRY_SECONDS)
        try:
            retries.call(lambda: self._update_owner(set_end_time))
        except Transient as error:
            logger.warning("Could not record that the pre-deploy steps have ended: %s", error)

    def begin_creation(self, state: DeployState) -> None:
        """Record that the deployment is being created. Raises ``StoppedForAnother`` and
        ``Transient``.

        If another execution takes over, it waits for this, so that it doesn't miss the deployment.
        """
        if not state.claim.owns:  # this execution never became the owner
            return
        execution = state.execution
        work = Work(execution.id, self.clock.now() + IN_FLIGHT_SECONDS)
        try:
            with _optional_for_rollback(state):
                self._update_owner(
                    lambda owner: replace(require_ownership(owner, execution.id), creation=work)
                )
        except StoppedForAnother, Transient:
            # If an earlier attempt created the deployment, this execution has to follow it.
            if not self.deployments.find_by_execution(execution.id, execution.start_time):
                raise

    def end_creation(self, state: DeployState) -> None:
        """Record that the deployment exists. If that fails, the execution counts as preparing one
        until it ends."""
        if not state.claim.owns:  # this execution never became the owner
            return

        def mark_created(owner: Owner) -> Owner:
            """Clear this execution's pending creation and, if it's the owner, note its
            deployment."""
            if owner.creation.execution == state.execution.id:
                owner = replace(owner, creation=Work())
            if owner.execution == state.execution.id:
                owner = replace(owner, has_deployment=True)
            return owner

        try:
            self._update_owner(mark_created)
        except Transient as error:
            logger.warning("Could not record that the deployment exists: %s", error)

    def _find_other_steps(self, owner: Owner, state: DeployState) -> Claim:
        """Return this execution's ownership, with any earlier pre-deploy steps that it must wait
        for.

        Raises ``DeploymentActive`` if an earlier step's ECS task still runs ``wait_seconds`` after
        this execution started.
        """
        other = execution_name(owner.steps.execution) or "(unknown)"
        now = self.clock.now()
        # ``command_step`` is set if this execution has pre-deploy commands to run.
        if state.command_step and (tasks := self.list_step_tasks()):
            started = datetime.fromisoformat(state.execution.start_time).timestamp()
            if now >= started + self.wait_seconds:
                raise DeploymentActive(
                    "an earlier pre-deploy task is still running. Wait for it to finish or stop it "
                    f"(`{format_stop_command(tasks[0])}`), then deploy again"
                )
            return Claim(
                owns=True, waits_for=other, until=started + self.wait_seconds, task=tasks[0]
            )
        if owner.steps.blocks(state.execution.id, now):
            return Claim(owns=True, waits_for=other, until=owner.steps.until)
        return Claim(owns=True)

    def _take_ownership(self, owner: Owner, state: DeployState) -> Owner:
        """Return the owner record with this execution as the owner, or raise if it may not take
        over."""
        execution, request = state.execution, state.request
        if owner.execution == execution.id:
            return owner
        if request.when_busy != REPLACE and (active := self.deployments.active()):
            require_no_deployment(active, self._find_origin(owner))
        started = datetime.fromisoformat(execution.start_time).timestamp()
        return take_ownership(
            owner,
            execution.id,
            started,
            request.initiator,
            owner_blocks=owner.may_block(started) and self.is_running(owner.execution),
            replaces=request.replaces_preparation,
        )

    def _find_origin(self, owner: Owner) -> str:
        """Describe who started the active deployment, or return an empty string if that's unknown.
        The record outlives its execution, so it counts only while that execution runs."""
        with suppress(Transient):  # the refusal matters more than this detail
            if owner.has_deployment and self.is_running(owner.execution):
                return format_origin(owner.initiator, execution_name(owner.execution))
        return ""

    def _read_as_owner(self, execution: str) -> Owner:
        """Read the owner record. Raises ``StoppedForAnother`` if ``execution`` has been
        replaced."""
        return require_ownership(_parse_owner(self.table.get(_OWNER_KEY).text), execution)

    def _update_owner(self, change: Callable[[Owner], Owner]) -> Owner:
        """Apply ``change`` to the owner record with a conditional write, retrying after a
        conflict."""
        for _ in range(_WRITE_ATTEMPTS):
            item = self.table.get(_OWNER_KEY)
            owner = change(_parse_owner(item.text))
            if self.table.put(_OWNER_KEY, json.dumps(to_json(owner)), over=item.serial):
                return owner
        raise Transient("several other executions are claiming the service; try again")


def _parse_owner(text: str) -> Owner:
    """Parse the stored owner record. Empty text means that the service has no owner."""
    return from_partial_json(Owner, json.loads(text or "{}"))


@contextmanager
def _optional_for_rollback(state: DeployState) -> Iterator[None]:
    """Let a rollback continue during a DynamoDB outage. It runs no pre-deploy steps, and it's
    still refused if another deployment exists."""
    try:
        yield
    except Transient as error:
        if not state.request.is_rollback:
            raise
        logger.warning("Rolling back without checking who owns the service: %s", error)
