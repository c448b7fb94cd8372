"""Asks an account how its rolling deployments treat protected tasks."""

from __future__ import annotations

from collections.abc import Callable, Set

from quorumshift.domain.errors import ObservationFailed
from quorumshift.probe.account import HELD_SECONDS, AccountProbes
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
    Seen,
)
from quorumshift.probe.sandbox.port import HANDOVER
from quorumshift.probe.sandbox.rolling import BLOCKED, TASKS, RollingSandbox

PROMPT_SECONDS = 60.0
"""A stop within this time counts as at once."""
DRAIN_SECONDS = 120
"""How long the task stays stopping while another one is protected."""
LOG_SECONDS = 30.0
"""By then the hook's log shows its last invocation."""
_FIRST_STAGE = "PRE_SCALE_UP"
_STAGES = (_FIRST_STAGE, "POST_SCALE_UP", HANDOVER)


class RollingProbes(AccountProbes):
    """Answers the questions of ``ROLLING``."""

    _sandbox: RollingSandbox

    def _probes(self) -> dict[str, Callable[[], str]]:
        return {
            PROTECTS_OUTDATED.name: self._protects_outdated,
            STOPS_RELEASED.name: self._stops_released,
            COUNTS_STOPPING.name: self._counts_stopping,
            ROLLING_HOOKS.name: self._hooks,
            SUPERSEDED.name: self._superseded,
            KEEPS_TASKS.name: self._keeps_tasks,
            PROTECTS_DRAINING.name: self._protects_draining,
        }

    def _protects_draining(self) -> str:
        tasks = sorted(self._sandbox.tasks())
        self._protect(*tasks)
        deployment = self._sandbox.drain_instance()
        self._note(f"protected {TASKS} tasks and started draining their instance")

        def one_is_gone(_: Seen) -> bool:
            return any(map(self._is_gone, tasks))

        stays = not one_is_gone(self._watch(deployment, one_is_gone, HELD_SECONDS))
        self._release(*tasks)
        self._follow(deployment, one_is_gone)  # else something other than the lock kept them
        return str(stays).lower()

    def _protects_outdated(self) -> str:
        old, deployment, _ = self._held(TASKS)
        # ECS may refuse only once it has tried to stop them.
        held = self._watch(deployment, lambda seen: seen.old < TASKS, HELD_SECONDS).old
        refusals = {self._sandbox.set_protection(task, on=True) for task in old}
        self._note(
            "renewing the tasks' protection: "
            f"{', '.join(sorted(filter(None, refusals))) or 'succeeded'}"
        )
        self._release(*old)
        self._end(deployment)
        return "" if held < TASKS else str(not any(refusals)).lower()

    def _stops_released(self) -> str:
        (old, *_), deployment, _ = self._held(1)
        # ECS stops the other old task once the new ones are healthy.
        self._follow(deployment, lambda seen: seen.old <= 1)
        held = self._watch(deployment, lambda seen: not seen.old, HELD_SECONDS).old
        self._release(old)
        late = self._watch(deployment, lambda seen: not seen.old, PROMPT_SECONDS).old
        self._note(f"the unprotected task {'is still running' if late else 'was stopped'}")
        if self._end(deployment).status != SUCCESSFUL or not held:
            return ""
        return "late" if late else "at-once"

    def _counts_stopping(self) -> str:
        (stopping, other), deployment, new = self._held(TASKS)
        self._sandbox.drain_for(DRAIN_SECONDS)
        self._sandbox.stop_task(stopping)
        refusal = self._sandbox.set_protection(new, on=True)
        in_time = not self._sandbox.having("STOPPED", {stopping})
        self._note(
            f"protecting a new task while a protected one is stopping: {refusal or 'succeeded'}"
        )
        self._sandbox.drain_for(5)
        self._release(other, new)
        self._end(deployment)
        return "true" if refusal == BLOCKED else "false" if in_time and not refusal else ""

    def _hooks(self) -> str:
        deployment = self._sandbox.deploy_with_hook(_STAGES)
        if not deployment:
            self._note("ECS rejected the lifecycle hook for a rolling deployment")
            return "none"
        ended = self._end(deployment)
        self._watch(deployment, lambda _: all(map(self._sandbox.asked, _STAGES)), LOG_SECONDS)
        invoked = [*filter(self._sandbox.asked, _STAGES)]
        self._note(f"the hook was invoked at {', '.join(invoked) or 'no stage'}")
        answers = {(): "none", (_FIRST_STAGE,): "pre-scale-up", _STAGES: "all"}
        return answers.get(tuple(invoked), "") if ended.status == SUCCESSFUL else ""

    def _superseded(self) -> str:
        (old, *_), _, of_first = self._held(1)
        self._protect(of_first)
        before = self._sandbox.tasks()
        second = self._sandbox.deploy()
        self._note("protected a task from the first deployment and started a second deployment")
        self._release(old)
        self._follow(second, lambda _: len(self._running(before)) >= TASKS)
        self._follow(second, lambda seen: seen.old <= 1)
        seen = self._watch(second, lambda s: s.over or self._is_gone(of_first), 2 * HELD_SECONDS)
        answer = "end" if self._is_gone(of_first) else "leave" if seen.over else "wait"
        self._release(of_first)
        return answer if self._end(second).status == SUCCESSFUL else ""

    def _keeps_tasks(self) -> str:
        old, deployment, _ = self._held(TASKS)
        stopped = self._sandbox.stop(deployment)
        self._note(f"ECS {'accepted' if stopped else 'rejected'} the rollback request")
        self._watch(deployment, lambda seen: seen.over, HELD_SECONDS)
        self._release(*old)
        ended = self._follow(deployment, lambda seen: seen.over)
        # ECS may call it complete while it still has to stop the released tasks.
        self._follow(deployment, lambda seen: seen.old + seen.new <= TASKS)
        kept = {*old} & self._sandbox.tasks()
        if ended.status != ROLLED_BACK or 0 < len(kept) < TASKS:
            return ""
        return str(bool(kept)).lower()

    def _held(self, count: int) -> tuple[list[str], str, str]:
        """Protect so many tasks, and deploy. Returns them, the deployment, and a new task, once all
        new tasks run."""
        before = self._sandbox.tasks()
        old = sorted(before)[:count]
        self._protect(*old)
        deployment = self._sandbox.deploy()
        self._note(f"protected {count} of {TASKS} tasks and started a deployment")
        self._follow(deployment, lambda seen: seen.over or len(self._running(before)) >= TASKS)
        if not (new := self._running(before)):
            raise ObservationFailed("the deployment finished before the probe could run")
        return old, deployment, new[0]

    def _running(self, but: Set[str]) -> list[str]:
        return self._sandbox.having("RUNNING", self._sandbox.tasks() - but)

    def _is_gone(self, task: str) -> bool:
        return task not in self._sandbox.tasks()

    def _protect(self, *tasks: str) -> None:
        for task in tasks:
            if refusal := self._sandbox.set_protection(task, on=True):
                raise ObservationFailed(f"ECS refused to protect the task: {refusal}")

    def _release(self, *tasks: str) -> None:
        for task in tasks:
            self._sandbox.set_protection(task, on=False)
        self._note(f"removed protection from {len(tasks)} of the tasks")

    def _end(self, deployment: str) -> Seen:
        """Wait until the deployment has ended, and no old task is left."""
        return self._follow(deployment, lambda seen: seen.over and (seen.turned or not seen.old))
