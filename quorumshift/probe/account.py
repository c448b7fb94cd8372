"""Probes undocumented blue/green behaviour in an AWS account, using a throwaway sandbox service.

Each ``_probe_*`` method runs one experiment. It returns one of the answers listed in
``questions.py``, or an empty string if the result is inconclusive.

The sandbox has one task and a lifecycle hook. The hook stays pending at the stages passed to
``deploy`` until ``release_hook`` lets it succeed. In a deployment's ``state``, *old* tasks predate
the deployment, and *new* tasks were started after it began.

``HANDOVER`` is the stage after all traffic has shifted, and ``BAKE_TIME`` is the later stage in
which the old tasks are kept for a rollback (not the guard's bake). ``ROLLBACK_SHIFT`` matches any
traffic shift during a rollback, and ``ROLLBACK_TEST_SHIFT`` only that of the test traffic.
"""

from collections.abc import Callable
from itertools import pairwise

from quorumshift.domain.deployment.strategy import BAKE_TIME, SHIFT
from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import (
    ALARMS,
    BAKE,
    CODEDEPLOY_FROM_ZERO,
    CODEDEPLOY_PROTECTS,
    DETAILS,
    FROM_ZERO,
    GUARDS,
    LATE_STOP,
    ORDER,
    PROTECTED,
    PROTECTS,
    QUESTIONS,
    ROLLBACK,
    ROLLED_BACK,
    SUCCESSFUL,
    SURVIVOR,
    Evidence,
    Finding,
    SandboxState,
    infer_rollback_order,
)
from quorumshift.probe.sandbox.port import HANDOVER, ROLLBACK_SHIFT, ROLLBACK_TEST_SHIFT, Sandbox

POLL_SECONDS = 5.0
REACTION_SECONDS = 90.0
"""How long to wait before concluding that ECS will not act."""
ALARM_SECONDS = 180.0
"""How long to wait for ECS to react to an alarm, which it polls only periodically."""
ROLLBACK_SECONDS = 600.0
"""How long a rollback may take to try to stop the new tasks, in any stage, if no hook delays it."""
TASK_STOP_SECONDS = 300.0
"""How long a task may take to stop once its protection is removed."""
ZERO_BAKE_SECONDS = 30.0
"""How long a bake time of 0 minutes may really take."""
SHIFT_SECONDS = 30.0
"""How long a listener rule may take to show its new weights."""
BAKE_MINUTES = 30
"""A bake time longer than these waits, so that an alarm still counts after the hook passes."""
STAGE_TIMEOUT_SECONDS = 1200.0
"""The timeout for any deployment stage of a service with one task."""


class AccountProbes:
    """Runs the probes, each of which leaves the sandbox idle.

    ``report_progress`` receives each new line of evidence, prefixed with the elapsed time if
    ``timestamps`` is set.
    """

    def __init__(
        self,
        sandbox: Sandbox,
        clock: Clock,
        report_progress: Callable[[str], None],
        *,
        timestamps: bool = True,
    ) -> None:
        self._timestamps = timestamps
        self._sandbox = sandbox
        self._clock = clock
        self._report_progress = report_progress
        self._started_at = 0.0
        self._evidence: list[Evidence] = []
        self._poll_times: list[float] = []
        """When each poll of a deployment finished."""

    def run_probe(self, name: str) -> Finding:
        """Run the named probe from :data:`QUESTIONS`, and return its answer with the evidence.

        Raises ``ObservationFailed`` if the deployment doesn't reach the state to be tested.
        """
        self._started_at = self._clock.now()
        self._evidence = []
        self._poll_times = []
        answer = self._get_probes_by_name()[name]()
        return Finding(name, answer, QUESTIONS[name].explain_answer(answer), tuple(self._evidence))

    def _get_probes_by_name(self) -> dict[str, Callable[[], str]]:
        return {
            CODEDEPLOY_PROTECTS.name: self._probe_codedeploy_protects,
            GUARDS.name: self._probe_guards_rollback,
            PROTECTS.name: self._probe_protects_in_rollback,
            PROTECTED.name: self._probe_protected_old_task,
            ROLLBACK.name: self._probe_rollback_order,
            CODEDEPLOY_FROM_ZERO.name: self._probe_deploys_from_zero,
            FROM_ZERO.name: self._probe_deploys_from_zero,
            ALARMS.name: self._probe_alarms_wait_for_hooks,
            BAKE.name: self._probe_bakes_for_alarms,
            SURVIVOR.name: self._probe_survivor,
            LATE_STOP.name: self._probe_stops_in_clean_up,
            DETAILS.name: self._probe_shows_hook_details,
            ORDER.name: self._probe_hook_before_shift,
        }

    def _probe_codedeploy_protects(self) -> str:
        """Test whether a protected new task keeps running when CodeDeploy rolls back."""
        deployment = self._sandbox.deploy()
        state = self._wait_until(
            deployment,
            lambda state: state.is_aborted or state.has_ended or state.stage == BAKE_TIME,
        )
        if state.is_aborted or state.has_ended:
            raise ObservationFailed(f"the deployment finished before the probe could run: {state}")
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._record("all traffic has shifted; protected the new task and stopped the deployment")
        self._wait_until(
            deployment,
            lambda state: _ended_or_lost_new_tasks(state) or not state.new_traffic_percent,
        )
        while_protected = self._poll_until(
            deployment, lambda state: not state.new_count, ROLLBACK_SECONDS
        )
        self._sandbox.protect(on=False, new=True)
        self._record("removed protection from the new task")
        after_release = self._poll_until(
            deployment, lambda state: not state.new_count, TASK_STOP_SECONDS
        )
        self._wait_until(deployment, lambda state: state.has_ended)
        # If the task also survives without protection, something else kept it running.
        return "" if after_release.new_count else str(bool(while_protected.new_count)).lower()

    def _probe_guards_rollback(self) -> str:
        """Test whether a rollback calls the TEST_TRAFFIC_SHIFT hook, and keeps the new task running
        while that hook is pending."""
        deployment = self._deploy_until_handover(rollback_stage=ROLLBACK_TEST_SHIFT)
        self._sandbox.stop(deployment)
        self._record("stopped the deployment")
        state = self._wait_until(
            deployment,
            lambda state: (
                _ended_or_lost_new_tasks(state)
                or self._sandbox.was_hook_called(ROLLBACK_TEST_SHIFT)
            ),
        )
        if not _ended_or_lost_new_tasks(state):
            self._record("ECS called the TEST_TRAFFIC_SHIFT hook, which is pending")
            state = self._poll_until(deployment, _ended_or_lost_new_tasks, REACTION_SECONDS)
        self._sandbox.release_hook()
        final_state = self._wait_until(deployment, lambda state: state.has_ended)
        return (
            str(not _ended_or_lost_new_tasks(state)).lower()
            if final_state.status == ROLLED_BACK
            else ""
        )

    def _probe_protects_in_rollback(self) -> str:
        """Test whether a protected new task keeps running when ECS rolls back."""
        deployment = self._deploy_until_handover()
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._sandbox.release_hook()
        self._record("protected the new task, stopped the deployment and let the hook succeed")
        self._poll_until(
            deployment,
            lambda state: _ended_or_lost_new_tasks(state) or state.stage == "CLEAN_UP",
            ROLLBACK_SECONDS,
        )
        state = self._poll_until(deployment, lambda state: not state.new_count, REACTION_SECONDS)
        self._sandbox.protect(on=False, new=True)
        self._record("removed protection from the new task")
        final_state = self._wait_until(deployment, lambda state: state.has_ended)
        if final_state.status != ROLLED_BACK or (state.new_count and state.new_traffic_percent):
            return ""  # the task may have survived only because the rollback never reached it
        # Wait for the task to stop, or the next probe would mistake it for its own.
        self._poll_until(deployment, lambda state: not state.new_count, REACTION_SECONDS)
        return str(bool(state.new_count)).lower()

    def _probe_protected_old_task(self) -> str:
        """Test what a deployment does with a protected old task after the traffic shift: stop it
        (``end``), finish with it still running (``leave``), or ``wait`` for it."""
        self._sandbox.protect(on=True)
        self._record("protected the old task and started a deployment")
        deployment = self._sandbox.deploy()
        self._wait_until(
            deployment,
            lambda state: state.has_ended or state.stage == "CLEAN_UP" or not state.old_count,
        )
        state = self._poll_until(
            deployment, lambda state: state.has_ended or not state.old_count, REACTION_SECONDS
        )
        self._sandbox.protect(on=False)
        self._record("removed protection from the old task")
        final_state = self._wait_until(deployment, lambda state: state.has_ended)
        if final_state.status != SUCCESSFUL:
            return ""
        if not state.old_count:
            return "end"
        # Wait for the task to stop, or the next probe would mistake it for its own.
        self._poll_until(deployment, lambda state: not state.old_count, REACTION_SECONDS)
        return "leave" if state.has_ended else "wait"

    def _probe_rollback_order(self) -> str:
        """Find the order in which a rollback calls the hook, shifts the traffic back and stops the
        new task, by checking how far it gets while the hook is pending."""
        deployment = self._deploy_until_handover()
        self._sandbox.stop(deployment)
        self._record("stopped the deployment")
        state = self._wait_until(
            deployment,
            lambda state: state.has_ended or self._sandbox.was_hook_called(ROLLBACK_SHIFT),
        )
        if not state.has_ended:
            self._record("ECS called the hook during the rollback, and the hook is pending")
            state = self._poll_until(
                deployment, lambda state: state.has_ended or not state.new_count, REACTION_SECONDS
            )
        self._sandbox.release_hook()
        self._wait_until(deployment, lambda state: state.has_ended)
        return "" if state.has_ended else infer_rollback_order(state)

    def _probe_deploys_from_zero(self) -> str:
        """Test whether a deployment finishes while the serving revision can't start a task."""
        state = self._wait_until(self._sandbox.deploy_fragile(), lambda state: state.has_ended)
        if state.status != SUCCESSFUL:
            raise ObservationFailed(f"could not deploy the revision that the probe breaks: {state}")
        self._sandbox.stop_tasks()
        self._record("stopped the only task of a revision that can't start another")
        deployment = self._sandbox.deploy()
        self._record("started a deployment of a working revision")
        state = self._poll_until(
            deployment, lambda state: state.is_aborted or state.has_ended, STAGE_TIMEOUT_SECONDS
        )
        if state.status == SUCCESSFUL:
            return "true" if state.new_count and state.new_traffic_percent == 100 else ""
        if not state.is_aborted:
            self._sandbox.stop(deployment)
            self._record("stopped the deployment")
        # A rollback may never end, because its revision can't start.
        self._poll_until(deployment, lambda state: state.has_ended, REACTION_SECONDS)
        return "false"

    def _probe_alarms_wait_for_hooks(self) -> str:
        """Fire the alarm while the hook is pending, and test whether ECS waits for the hook
        (``true``) or rolls back immediately (``false``)."""
        self._set_alarm(firing=False)
        deployment = self._deploy_until_handover(bake_minutes=BAKE_MINUTES, alarmed=True)
        self._set_alarm(firing=True)
        state = self._poll_until(
            deployment, lambda state: state.is_aborted or state.has_ended, ALARM_SECONDS
        )
        answer = "false" if state.is_aborted else ""
        self._sandbox.release_hook()
        self._record("letting the hook succeed")
        if not answer:  # ECS was waiting for the hook only if it rolls back now
            state = self._poll_until(
                deployment, lambda state: state.is_aborted or state.has_ended, ALARM_SECONDS
            )
            answer = "true" if state.is_aborted else ""
        if not (state.is_aborted or state.has_ended):
            self._sandbox.stop(deployment)
        self._wait_until(deployment, lambda state: state.has_ended)
        return answer

    def _probe_bakes_for_alarms(self) -> str:
        """Test whether a deployment with an alarm waits in the BAKE_TIME stage even though its bake
        time is 0 minutes."""
        self._set_alarm(firing=False)
        deployment = self._sandbox.deploy(alarmed=True)
        self._wait_until(
            deployment, lambda state: state.has_ended or state.stage in ("BAKE_TIME", "CLEAN_UP")
        )
        state = self._poll_until(
            deployment,
            lambda state: state.has_ended or state.stage != "BAKE_TIME",
            ZERO_BAKE_SECONDS,
        )
        answer = "" if state.is_aborted else str(state.stage == "BAKE_TIME").lower()
        longest_poll_gap = max(later - earlier for earlier, later in pairwise(self._poll_times))
        if answer == "false" and longest_poll_gap > ZERO_BAKE_SECONDS:
            self._record(
                f"{longest_poll_gap:.0f} s passed between two polls, so the probe may have missed "
                "the BAKE_TIME stage"
            )
            answer = ""
        if state.stage == "BAKE_TIME":
            self._sandbox.stop(deployment)
            self._record("stopped the deployment")
        self._wait_until(deployment, lambda state: state.has_ended)
        return answer

    def _probe_survivor(self) -> str:
        """Start a second deployment after the first has shifted all traffic, and test which tasks
        ECS keeps: the first deployment's (``serving``) or the original ones (``completed``)."""
        original_tasks = self._sandbox.tasks()
        self._deploy_until_handover()
        first_deployment_tasks = self._sandbox.tasks() - original_tasks
        second_deployment = self._sandbox.deploy(HANDOVER)
        self._record("started a second deployment")
        self._wait_until(
            second_deployment,
            lambda state: state.has_ended or self._sandbox.was_hook_called(HANDOVER),
        )
        survivors = self._sandbox.tasks()
        survivor_counts = {
            "serving": len(survivors & first_deployment_tasks),
            "completed": len(survivors & original_tasks),
        }
        self._record(
            f"tasks from the first deployment: {survivor_counts['serving']}; original tasks: "
            f"{survivor_counts['completed']}"
        )
        self._sandbox.release_hook()
        self._wait_until(second_deployment, lambda state: state.has_ended)
        answers = [answer for answer, count in survivor_counts.items() if count]
        return answers[0] if len(answers) == 1 else ""

    def _probe_stops_in_clean_up(self) -> str:
        """Test whether ECS accepts a request to stop a deployment in the CLEAN_UP stage.

        The old task is protected to keep the deployment in that stage.
        """
        self._sandbox.protect(on=True)
        deployment = self._sandbox.deploy()
        state = self._wait_until(
            deployment, lambda state: state.has_ended or state.stage == "CLEAN_UP"
        )
        answer = ""
        if not state.has_ended:
            stopped = self._sandbox.stop(deployment)
            self._record(
                f"ECS {'accepted' if stopped else 'rejected'} the request to stop the deployment"
            )
            answer = str(stopped).lower()
        self._sandbox.protect(on=False)
        self._wait_until(deployment, lambda state: state.has_ended)
        return answer

    def _probe_shows_hook_details(self) -> str:
        """Test whether ECS returns ``hookDetails`` when it describes a service and its
        deployment."""
        has_details = self._sandbox.shows_details()
        self._record(f"ECS {'returned' if has_details else 'did not return'} the hookDetails")
        return str(has_details).lower()

    def _probe_hook_before_shift(self) -> str:
        """Test whether the new task gets no traffic while the traffic shift's hook is pending."""
        deployment = self._sandbox.deploy(SHIFT)
        self._wait_until(
            deployment, lambda state: state.has_ended or self._sandbox.was_hook_called(SHIFT)
        )
        state = self._poll_until(
            deployment,
            lambda state: state.has_ended or bool(state.new_traffic_percent),
            SHIFT_SECONDS,
        )
        self._sandbox.release_hook()
        self._record("letting the hook succeed")
        self._wait_until(deployment, lambda state: state.has_ended)
        return (
            ""
            if state.has_ended or state.is_aborted
            else str(not state.new_traffic_percent).lower()
        )

    def _deploy_until_handover(
        self, *, bake_minutes: int = 0, alarmed: bool = False, rollback_stage: str = ROLLBACK_SHIFT
    ) -> str:
        """Start a deployment, wait until all traffic has shifted and the hook is pending, and
        return the deployment's ARN.

        ``alarmed`` enables the deployment alarm. If the deployment is rolled back, the hook also
        stays pending at ``rollback_stage``.
        """
        deployment = self._sandbox.deploy(
            HANDOVER, rollback_stage, bake_minutes=bake_minutes, alarmed=alarmed
        )
        state = self._wait_until(
            deployment, lambda state: state.has_ended or self._sandbox.was_hook_called(HANDOVER)
        )
        if state.has_ended:
            raise ObservationFailed(f"the deployment finished before the probe could run: {state}")
        self._record("all traffic has shifted, and the hook is pending")
        return deployment

    def _set_alarm(self, *, firing: bool) -> None:
        """Publish metric values until the alarm is in the requested state."""
        deadline = self._clock.now() + STAGE_TIMEOUT_SECONDS
        while not self._sandbox.publish_metric(bad=firing):
            if self._clock.now() > deadline:
                raise ObservationFailed("the alarm did not change state after its metric changed")
            self._clock.sleep(POLL_SECONDS)
        self._record(f"the alarm is {'firing' if firing else 'not firing'}")

    def _wait_until(
        self, deployment: str, condition: Callable[[SandboxState], bool]
    ) -> SandboxState:
        """Poll the deployment until ``condition`` is true, and return its state. Raises
        ``ObservationFailed`` on timeout."""
        state = self._poll_until(deployment, condition, STAGE_TIMEOUT_SECONDS)
        if not condition(state):
            raise ObservationFailed(f"timed out waiting for the deployment: {state}")
        return state

    def _poll_until(
        self, deployment: str, condition: Callable[[SandboxState], bool], seconds: float
    ) -> SandboxState:
        """Poll until ``condition`` is true or ``seconds`` have passed, and return the last
        state."""
        deadline = self._clock.now() + seconds
        while True:
            state = self._sandbox.observe(deployment)
            self._poll_times.append(self._clock.now())
            self._record(str(state))
            if condition(state) or self._clock.now() > deadline:
                return state
            self._clock.sleep(POLL_SECONDS)

    def _record(self, text: str) -> None:
        """Record and report a line of evidence, unless it repeats the previous line."""
        if not self._evidence or self._evidence[-1].text != text:
            seconds = round(self._clock.now() - self._started_at, 1)
            self._evidence.append(Evidence(seconds, text))
            self._report_progress(f"{seconds:>6.0f} s  {text}" if self._timestamps else text)


def _ended_or_lost_new_tasks(state: SandboxState) -> bool:
    return state.has_ended or not state.new_count
