"""Probes how ECS's rolling deployments treat protected tasks in an AWS account.

Each ``_probe_*`` method runs one experiment on a sandbox service with two tasks. It returns one of
the answers listed in ``questions.py``, or an empty string if the result is inconclusive.

The inherited ``_wait_until`` and ``_poll_until`` both poll a deployment's ``state`` until a
condition is true. On timeout, the former raises and the latter returns the last state. *Old* tasks
are those that predate the latest deployment.
"""

from collections.abc import Callable, Set

from quorumshift.domain.errors import ObservationFailed
from quorumshift.probe.account import REACTION_SECONDS, AccountProbes
from quorumshift.probe.questions import (
    COUNTS_STOPPING,
    KEEPS_TASKS,
    PROTECTS_DRAINING,
    PROTECTS_OUTDATED,
    ROLLED_BACK,
    ROLLING_HOOKS,
    STOPS_RELEASED,
    SUCCESSFUL,
    SUPERSEDED,
    SandboxState,
)
from quorumshift.probe.sandbox.port import HANDOVER
from quorumshift.probe.sandbox.rolling import BLOCKED, TASK_COUNT, RollingSandbox

PROMPT_STOP_SECONDS = 60.0
"""A task that stops within this time of its release counts as stopping immediately."""
DRAIN_SECONDS = 120
"""How long to keep a task in the stopping state, while the probe tries to protect another."""
LOG_DELAY_SECONDS = 30.0
"""How long an invocation of the hook may take to appear in its log."""
_FIRST_STAGE = "PRE_SCALE_UP"
_STAGES = (_FIRST_STAGE, "POST_SCALE_UP", HANDOVER)


class RollingProbes(AccountProbes):
    """Runs the probes for the questions in ``questions.ROLLING``."""

    _sandbox: RollingSandbox

    def _get_probes_by_name(self) -> dict[str, Callable[[], str]]:
        return {
            PROTECTS_OUTDATED.name: self._probe_protects_outdated,
            STOPS_RELEASED.name: self._probe_stops_released,
            COUNTS_STOPPING.name: self._probe_counts_stopping,
            ROLLING_HOOKS.name: self._probe_rolling_hooks,
            SUPERSEDED.name: self._probe_superseded,
            KEEPS_TASKS.name: self._probe_rollback_keeps_tasks,
            PROTECTS_DRAINING.name: self._probe_protects_draining,
        }

    def _probe_protects_draining(self) -> str:
        """Test whether protected tasks keep running while their EC2 instance is drained."""
        tasks = sorted(self._sandbox.tasks())
        self._protect(*tasks)
        deployment = self._sandbox.drain_instance()
        self._record(f"protected {TASK_COUNT} tasks and started draining their instance")

        def is_any_task_gone(_: SandboxState) -> bool:
            return any(map(self._is_gone, tasks))

        all_survived = not is_any_task_gone(
            self._poll_until(deployment, is_any_task_gone, REACTION_SECONDS)
        )
        self._release(*tasks)
        # Confirm that it was the protection that kept the tasks running.
        self._wait_until(deployment, is_any_task_gone)
        return str(all_survived).lower()

    def _probe_protects_outdated(self) -> str:
        """Test whether ECS renews the protection of old tasks that a deployment is waiting to
        stop."""
        old_tasks, deployment, _ = self._start_blocked_deployment(TASK_COUNT)
        # Wait first, because ECS might refuse a renewal only after it has tried to stop the tasks.
        surviving_count = self._poll_until(
            deployment, lambda state: state.old_count < TASK_COUNT, REACTION_SECONDS
        ).old_count
        refusals = {self._sandbox.set_protection(task, on=True) for task in old_tasks}
        self._record(
            "renewing the tasks' protection: "
            f"{', '.join(sorted(filter(None, refusals))) or 'succeeded'}"
        )
        self._release(*old_tasks)
        self._wait_for_end(deployment)
        return "" if surviving_count < TASK_COUNT else str(not any(refusals)).lower()

    def _probe_stops_released(self) -> str:
        """Test whether a waiting deployment stops an old task promptly once it's unprotected."""
        (old_task, *_), deployment, _ = self._start_blocked_deployment(count=1)
        # ECS stops the other old task once the new ones are healthy.
        self._wait_until(deployment, lambda state: state.old_count <= 1)
        survived_while_protected = self._poll_until(
            deployment, lambda state: not state.old_count, REACTION_SECONDS
        ).old_count
        self._release(old_task)
        still_running = self._poll_until(
            deployment, lambda state: not state.old_count, PROMPT_STOP_SECONDS
        ).old_count
        self._record(
            f"the unprotected task {'is still running' if still_running else 'was stopped'}"
        )
        if self._wait_for_end(deployment).status != SUCCESSFUL or not survived_while_protected:
            return ""
        return "late" if still_running else "at-once"

    def _probe_counts_stopping(self) -> str:
        """Test whether a protected task that is stopping counts toward ECS's limit of
        ``desiredCount`` protected tasks. If it does, ECS refuses to protect one more task."""
        (stopping_task, other_task), deployment, new_task = self._start_blocked_deployment(
            TASK_COUNT
        )
        self._sandbox.set_drain_seconds(DRAIN_SECONDS)
        self._sandbox.stop_task(stopping_task)
        refusal = self._sandbox.set_protection(new_task, on=True)
        still_stopping = not self._sandbox.filter_by_status("STOPPED", {stopping_task})
        self._record(
            f"protecting a new task while a protected one is stopping: {refusal or 'succeeded'}"
        )
        self._sandbox.set_drain_seconds(5)  # put back the sandbox's usual delay
        self._release(other_task, new_task)
        self._wait_for_end(deployment)
        if refusal == BLOCKED:  # the service is at its limit of protected tasks
            return "true"
        # Success proves nothing if the old task had already stopped.
        return "false" if still_stopping and not refusal else ""

    def _probe_rolling_hooks(self) -> str:
        """Find the stages of a rolling deployment at which ECS invokes a lifecycle hook."""
        deployment = self._sandbox.deploy_with_hook(_STAGES)
        if not deployment:
            self._record("ECS rejected the lifecycle hook for a rolling deployment")
            return "none"
        final_state = self._wait_for_end(deployment)
        self._poll_until(
            deployment,
            lambda _: all(map(self._sandbox.was_hook_called, _STAGES)),
            LOG_DELAY_SECONDS,
        )
        invoked_stages = [*filter(self._sandbox.was_hook_called, _STAGES)]
        self._record(f"the hook was invoked at {', '.join(invoked_stages) or 'no stage'}")
        answers = {(): "none", (_FIRST_STAGE,): "pre-scale-up", _STAGES: "all"}
        return answers.get(tuple(invoked_stages), "") if final_state.status == SUCCESSFUL else ""

    def _probe_superseded(self) -> str:
        """Test what a second deployment does with a protected task from the first: stop it
        (``end``), finish with it still running (``leave``), or ``wait`` for it."""
        (original_task, *_), _, superseded_task = self._start_blocked_deployment(count=1)
        self._protect(superseded_task)
        earlier_tasks = self._sandbox.tasks()
        deployment = self._sandbox.deploy()
        self._record("protected a task from the first deployment and started a second deployment")
        self._release(original_task)
        self._wait_until(
            deployment, lambda _: len(self._list_running_except(earlier_tasks)) >= TASK_COUNT
        )
        # Wait until ECS has stopped the unprotected old tasks.
        self._wait_until(deployment, lambda state: state.old_count <= 1)
        state = self._poll_until(
            deployment,
            lambda state: state.has_ended or self._is_gone(superseded_task),
            2 * REACTION_SECONDS,
        )
        if self._is_gone(superseded_task):
            answer = "end"
        elif state.has_ended:
            answer = "leave"
        else:
            answer = "wait"
        self._release(superseded_task)
        return answer if self._wait_for_end(deployment).status == SUCCESSFUL else ""

    def _probe_rollback_keeps_tasks(self) -> str:
        """Test whether a rollback keeps the old tasks that are still running, or replaces them."""
        old_tasks, deployment, _ = self._start_blocked_deployment(TASK_COUNT)
        stopped = self._sandbox.stop(deployment)
        self._record(f"ECS {'accepted' if stopped else 'rejected'} the rollback request")
        self._poll_until(deployment, lambda state: state.has_ended, REACTION_SECONDS)
        self._release(*old_tasks)
        final_state = self._wait_until(deployment, lambda state: state.has_ended)
        # ECS may report the rollback as complete before it stops the released tasks.
        self._wait_until(deployment, lambda state: state.old_count + state.new_count <= TASK_COUNT)
        survivors = {*old_tasks} & self._sandbox.tasks()
        if final_state.status != ROLLED_BACK or 0 < len(survivors) < TASK_COUNT:
            return ""
        return str(bool(survivors)).lower()

    def _start_blocked_deployment(self, count: int) -> tuple[list[str], str, str]:
        """Protect ``count`` tasks, start a deployment, and wait until all its new tasks are
        running.

        Returns the ARNs of the protected tasks, the deployment and one new task.
        """
        earlier_tasks = self._sandbox.tasks()
        protected_tasks = sorted(earlier_tasks)[:count]
        self._protect(*protected_tasks)
        deployment = self._sandbox.deploy()
        self._record(f"protected {count} of {TASK_COUNT} tasks and started a deployment")
        self._wait_until(
            deployment,
            lambda state: (
                state.has_ended or len(self._list_running_except(earlier_tasks)) >= TASK_COUNT
            ),
        )
        if not (new_tasks := self._list_running_except(earlier_tasks)):
            raise ObservationFailed("the deployment finished before the probe could run")
        return protected_tasks, deployment, new_tasks[0]

    def _list_running_except(self, excluded_tasks: Set[str]) -> list[str]:
        return self._sandbox.filter_by_status("RUNNING", self._sandbox.tasks() - excluded_tasks)

    def _is_gone(self, task: str) -> bool:
        """Whether the task's desired status is no longer RUNNING."""
        return task not in self._sandbox.tasks()

    def _protect(self, *tasks: str) -> None:
        for task in tasks:
            if refusal := self._sandbox.set_protection(task, on=True):
                raise ObservationFailed(f"ECS refused to protect the task: {refusal}")

    def _release(self, *tasks: str) -> None:
        for task in tasks:
            self._sandbox.set_protection(task, on=False)
        self._record(f"removed protection from {len(tasks)} of the tasks")

    def _wait_for_end(self, deployment: str) -> SandboxState:
        """Wait until the deployment has ended and, if it succeeded, its old tasks are gone."""
        return self._wait_until(
            deployment, lambda state: state.has_ended and (state.is_aborted or not state.old_count)
        )
