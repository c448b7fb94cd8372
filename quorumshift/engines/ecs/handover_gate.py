"""Keeps ECS from stopping tasks until their votes have moved.

ECS invokes its last hook while both colours run, and takes the result from what the hook returns.
So the hook returns ``IN_PROGRESS`` until the handover has ended. In a rollback it does the same for
the reverse handover, and never fails: that would abort the rollback.

``PollDeployment`` is the Lambda function with which our execution monitors a deployment. The
*watchdog* resumes handovers that ended early.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace

from quorumshift.domain.cluster.degraded import has_members
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.approval import has_blue_failed
from quorumshift.domain.deployment.empty_start import list_old_members
from quorumshift.domain.deployment.progress import Deployment, DeploymentStatus
from quorumshift.domain.deployment.rollback import WATCHDOG_GRACE_SECONDS, list_non_blue_members
from quorumshift.domain.deployment.strategy import RECONCILE, VOTE_RETURN_STAGES
from quorumshift.domain.handover.steps import RETURNED
from quorumshift.engines.ecs.hook_call import HookCall, HookReply, HookStatus
from quorumshift.ports.deployments import AlarmReader, DeploymentReader, Handovers
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.observer import Observer
from quorumshift.usecases.retries import describe_hook_deployment

_MAX_WAIT_SECONDS = 50.0
"""How long one invocation waits, so that ECS learns of the end soon, in real seconds."""
_PAUSE_SECONDS = 1.0
_HANDOVER_RETRY_SECONDS = 5
"""When ECS retries after that, in AWS's time."""
_APPROVAL_RETRY_SECONDS = 15
"""When ECS retries while an approval is pending, in AWS's time."""
_ALARM_RETRY_SECONDS = 15
"""When ECS retries while an alarm fires, in AWS's time."""
_WATCH_RETRY_SECONDS = 60
"""How long green is watched between two calls, in AWS's time."""


@dataclass(frozen=True, slots=True)
class HandoverGate:
    """Decides the last hook's result.

    ``watch_minutes`` is how long green serves all traffic before the votes move. ``votes_may_move``
    returns whether its metric checks have passed. ``approved`` returns the operator's decision, or
    ``None`` while that is pending.
    """

    observer: Observer
    deployments: DeploymentReader
    handovers: Handovers
    clock: Clock
    watch_minutes: int
    votes_may_move: Callable[[Deployment], bool]
    approved: Callable[[Deployment], bool | None]
    alarms: AlarmReader

    def answer(self, call: HookCall) -> HookReply:
        """Decide whether ECS may continue past the last hook, must roll back, or should call again.

        The handover starts once green has served for ``watch_minutes``, passed the metric checks
        and received any approval. Raises ``Transient``.
        """
        if call.stage in VOTE_RETURN_STAGES:
            return self._wait_for_votes_on_blue(call)
        details = describe_hook_deployment(self.deployments, call.deployment)
        if details.creates_service:  # there are no blue voters to replace
            return HookReply(HookStatus.SUCCEEDED)
        if details.progress is not DeploymentStatus.RUNNING:
            return HookReply(HookStatus.FAILED)  # ECS called late, and ignores the result
        if details.starts_empty:
            return self._pass_without_handover(call)
        timed_call = self._update_time_waited(call)
        if (seconds_left := self.watch_minutes * 60 - timed_call.waited) > 0:
            pause = min(_WATCH_RETRY_SECONDS, seconds_left)
            return replace(timed_call, waited=timed_call.waited + pause).retry_after(pause)
        if not self.votes_may_move(details):
            return timed_call.retry_after(_WATCH_RETRY_SECONDS)
        if (approved := self.approved(details)) is None:
            return timed_call.retry_after(_APPROVAL_RETRY_SECONDS)
        if not approved:
            return HookReply(HookStatus.FAILED)
        return self._hand_over(timed_call, details)

    def _pass_without_handover(self, call: HookCall) -> HookReply:
        """Let ECS stop the old tasks, unless one has become a member. ``PollDeployment`` then stops
        the deployment."""
        if list_old_members(self.observer.observe(call.deployment)):
            return call.retry_after(_WATCH_RETRY_SECONDS)
        return HookReply(HookStatus.SUCCEEDED)

    def _hand_over(self, call: HookCall, details: Deployment) -> HookReply:
        """Start the handover to green, wait briefly for it, and return the reply for ECS.

        A firing alarm delays both the start and, unless the deployment is irreversible, the passing
        reply. That's needed because ECS may ignore alarms during a hook, and our poll waits a
        minute before it stops the deployment.
        """
        if not self._has_handover_started(call.deployment) and self._is_alarm_firing(details):
            return call.retry_after(_ALARM_RETRY_SECONDS)
        # ``RETURNED`` tells the handover to send no result, because this hook returns it to ECS.
        self.handovers.start(call.deployment, RETURNED, Colour.GREEN)
        reply = self._wait_for_result(call, lambda: self._read_handover_result(call.deployment))
        can_roll_back = reply.status is HookStatus.SUCCEEDED and not details.irreversible
        return (
            call.retry_after(_ALARM_RETRY_SECONDS)
            if can_roll_back and self._is_alarm_firing(details)
            else reply
        )

    def _has_handover_started(self, deployment: str) -> bool:
        """Return whether the deployment's handover is running or has already ended."""
        return (
            self.handovers.state(deployment).running
            or self._read_handover_result(deployment) is not None
        )

    def _is_alarm_firing(self, details: Deployment) -> bool:
        """Return whether an alarm is firing that will make ``PollDeployment`` stop this deployment.

        Waiting for any other alarm would only block the hook until ECS times out and rolls back.
        """
        # ``revision`` comes from our metadata. No execution polls another tool's deployment.
        started_by_us = details.revision is not None
        watches_alarms = started_by_us and not details.ignores_alarms
        if not (watches_alarms and details.is_stopped_by(self.alarms.describe())):
            return False
        # If blue can no longer take the votes back, the poll lets the deployment finish.
        return not has_blue_failed(details, self.observer.observe(details.id))

    def _update_time_waited(self, call: HookCall) -> HookCall:
        """Return the call with ``waited`` raised to the time that has really passed since the first
        call.

        ECS always calls back slightly late. Over a day, that would use up the hour reserved for the
        handover.
        """
        now = self.clock.now()
        since = call.since or now
        return replace(call, waited=max(call.waited, int(now - since)), since=since)

    def _wait_for_votes_on_blue(self, call: HookCall) -> HookReply:
        """In a rollback or ECS's reconcile stage, delay ECS until the tasks that it will stop have
        left the cluster. Otherwise, pass at once.

        In a rollback, the traffic is already back on blue at this point. The reconcile stage
        decides which old tasks stay when a deployment starts during another one.
        """
        if call.stage != RECONCILE and not self._is_rolling_back(call):
            return HookReply(HookStatus.SUCCEEDED)
        return self._wait_for_result(call, lambda: self._move_votes_to_blue(call))

    def _is_rolling_back(self, call: HookCall) -> bool:
        """Return whether the hook was invoked for a rollback, asking ECS if the event doesn't
        say."""
        if call.is_rollback is not None:
            return call.is_rollback
        details = describe_hook_deployment(self.deployments, call.deployment)
        return details.progress is not DeploymentStatus.RUNNING

    def _wait_for_result(self, call: HookCall, read_result: Callable[[], bool | None]) -> HookReply:
        """Poll ``read_result``, and pass or fail the hook accordingly. If it keeps returning
        ``None``, ask ECS to call again."""
        deadline = self.clock.now() + _MAX_WAIT_SECONDS
        while (passed := read_result()) is None:
            if self.clock.now() >= deadline:
                return call.retry_after(_HANDOVER_RETRY_SECONDS)
            self.clock.sleep(_PAUSE_SECONDS)
        return HookReply(HookStatus.SUCCEEDED if passed else HookStatus.FAILED)

    def _read_handover_result(self, deployment: str) -> bool | None:
        """Return whether the deployment's handover succeeded, or ``None`` if it has no result yet.

        A handover that was stopped within the grace period has none, because the watchdog may still
        resume it.
        """
        resumable_since = self.clock.now() - WATCHDOG_GRACE_SECONDS
        return self.handovers.succeeded(deployment, resumable_since)

    def _move_votes_to_blue(self, call: HookCall) -> bool | None:
        """Start a handover to the blue tasks if other members remain and none is running.

        Returns ``True`` once only blue tasks are members, and ``None`` until then. A deployment
        that started empty may have no members at all.

        ``RETURNED`` tells the handover to send no result, because this hook returns it to ECS.
        """
        if self.handovers.state(call.deployment).running:
            return None
        observation = self.observer.observe(call.deployment)
        if not has_members(observation) and self._starts_empty(call.deployment):
            return True
        if observation.membership_unknown:
            return None
        if not list_non_blue_members(observation):
            return True
        # ``hand_back`` is for stopped deployments, but this one continues after the reconcile
        # stage.
        if call.stage == RECONCILE:
            self.handovers.start(call.deployment, RETURNED, Colour.BLUE)
        else:
            self.handovers.hand_back(call.deployment)
        return None

    def _starts_empty(self, deployment: str) -> bool:
        return describe_hook_deployment(self.deployments, deployment).starts_empty
