"""Probes undocumented blue/green behaviour in an AWS account, using a throwaway sandbox service.

Each ``_probe_*`` method runs one experiment. It returns one of the answers listed in
``questions.py``, or an empty string if the result is inconclusive.

The sandbox has one task and a lifecycle hook. The hook stays pending at the stages passed to
``deploy`` until ``release_hook`` lets it succeed. In a deployment's ``state``, *old* tasks predate
the deployment, and *new* tasks were started after it began.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise

from quorumshift.domain.deployment.strategy import BAKE_TIME, SHIFT
from quorumshift.domain.errors import ObservationFailed
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import (
    ALARMS,
    BAKE,
    CODEDEPLOY_PROTECTS,
    DETAILS,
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
    Seen,
    order_of_rollback,
)
from quorumshift.probe.sandbox.port import BACK, GUARD, HANDOVER, Sandbox

PAUSE_SECONDS = 5.0
HELD_SECONDS = 90.0
"""How long to wait before concluding that ECS will not act."""
ALARM_SECONDS = 180.0
"""How long to wait for ECS to react to an alarm, which it polls only periodically."""
BACK_SECONDS = 600.0
"""How long a rollback may take to try to stop the new tasks, in any stage, if no hook delays it."""
RELEASED_SECONDS = 300.0
"""How long a task may take to stop once its protection is removed."""
BAKED_SECONDS = 30.0
"""How long a bake time of 0 minutes may really take."""
SHIFT_SECONDS = 30.0
"""How long a listener rule may take to show its new weights."""
BAKE_MINUTES = 30
"""A bake time longer than these waits, so that an alarm still counts after the hook passes."""
LONGEST_SECONDS = 1200.0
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
        tell: Callable[[str], None],
        *,
        timestamps: bool = True,
    ) -> None:
        self._timestamps = timestamps
        self._sandbox = sandbox
        self._clock = clock
        self._report_progress = tell
        self._started_at = 0.0
        self._evidence: list[Evidence] = []
        self._poll_times: list[float] = []
        """When each poll of a deployment finished."""

    def ask(self, name: str) -> Finding:
        """Run the named probe from :data:`QUESTIONS`, and return its answer with the evidence.

        Raises ``ObservationFailed`` if the deployment doesn't reach the state to be tested.
        """
        self._started_at = self._clock.now()
        self._evidence = []
        self._poll_times = []
        answer = self._probes()[name]()
        return Finding(name, answer, QUESTIONS[name].means(answer), tuple(self._evidence))

    def _probes(self) -> dict[str, Callable[[], str]]:
        return {
            CODEDEPLOY_PROTECTS.name: self._codedeploy_protects,
            GUARDS.name: self._guards,
            PROTECTS.name: self._protects,
            PROTECTED.name: self._protected,
            ROLLBACK.name: self._rollback,
            ALARMS.name: self._alarms,
            BAKE.name: self._bake,
            SURVIVOR.name: self._survivor,
            LATE_STOP.name: self._late_stop,
            DETAILS.name: self._details,
            ORDER.name: self._order,
        }

    def _codedeploy_protects(self) -> str:
        """Test whether a protected new task keeps running when CodeDeploy rolls back."""
        deployment = self._sandbox.deploy()
        state = self._follow(
            deployment, lambda state: state.turned or state.over or state.stage == BAKE_TIME
        )
        if state.turned or state.over:
            raise ObservationFailed(f"the deployment finished before the probe could run: {state}")
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._note("all traffic has shifted; protected the new task and stopped the deployment")
        self._follow(deployment, lambda state: _ended_or_lost_new_tasks(state) or not state.share)
        while_protected = self._watch(deployment, lambda state: not state.new, BACK_SECONDS)
        self._sandbox.protect(on=False, new=True)
        self._note("removed protection from the new task")
        after_release = self._watch(deployment, lambda state: not state.new, RELEASED_SECONDS)
        self._follow(deployment, lambda state: state.over)
        # If the task also survives without protection, something else kept it running.
        return "" if after_release.new else str(bool(while_protected.new)).lower()

    def _guards(self) -> str:
        """Test whether a rollback calls the TEST_TRAFFIC_SHIFT hook, and keeps the new task running
        while that hook is pending."""
        deployment = self._at_handover(back=GUARD)
        self._sandbox.stop(deployment)
        self._note("stopped the deployment")
        state = self._follow(
            deployment, lambda state: _ended_or_lost_new_tasks(state) or self._sandbox.asked(GUARD)
        )
        if not _ended_or_lost_new_tasks(state):
            self._note("ECS called the TEST_TRAFFIC_SHIFT hook, which is pending")
            state = self._watch(deployment, _ended_or_lost_new_tasks, HELD_SECONDS)
        self._sandbox.release()
        final_state = self._follow(deployment, lambda state: state.over)
        return (
            str(not _ended_or_lost_new_tasks(state)).lower()
            if final_state.status == ROLLED_BACK
            else ""
        )

    def _protects(self) -> str:
        """Test whether a protected new task keeps running when ECS rolls back."""
        deployment = self._at_handover()
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._sandbox.release()
        self._note("protected the new task, stopped the deployment and let the hook succeed")
        self._watch(
            deployment,
            lambda state: _ended_or_lost_new_tasks(state) or state.stage == "CLEAN_UP",
            BACK_SECONDS,
        )
        state = self._watch(deployment, lambda state: not state.new, HELD_SECONDS)
        self._sandbox.protect(on=False, new=True)
        self._note("removed protection from the new task")
        final_state = self._follow(deployment, lambda state: state.over)
        if final_state.status != ROLLED_BACK or (state.new and state.share):
            return ""  # the task may have survived only because the rollback never reached it
        # Wait for the task to stop, or the next probe would mistake it for its own.
        self._watch(deployment, lambda state: not state.new, HELD_SECONDS)
        return str(bool(state.new)).lower()

    def _protected(self) -> str:
        """Test what a deployment does with a protected old task after the traffic shift: stop it
        (``end``), finish with it still running (``leave``), or ``wait`` for it."""
        self._sandbox.protect(on=True)
        self._note("protected the old task and started a deployment")
        deployment = self._sandbox.deploy()
        self._follow(
            deployment, lambda state: state.over or state.stage == "CLEAN_UP" or not state.old
        )
        state = self._watch(deployment, lambda state: state.over or not state.old, HELD_SECONDS)
        self._sandbox.protect(on=False)
        self._note("removed protection from the old task")
        final_state = self._follow(deployment, lambda state: state.over)
        if final_state.status != SUCCESSFUL:
            return ""
        if not state.old:
            return "end"
        # Wait for the task to stop, or the next probe would mistake it for its own.
        self._watch(deployment, lambda state: not state.old, HELD_SECONDS)
        return "leave" if state.over else "wait"

    def _rollback(self) -> str:
        """Find the order in which a rollback calls the hook, shifts the traffic back and stops the
        new task, by checking how far it gets while the hook is pending."""
        deployment = self._at_handover()
        self._sandbox.stop(deployment)
        self._note("stopped the deployment")
        state = self._follow(deployment, lambda state: state.over or self._sandbox.asked(BACK))
        if not state.over:
            self._note("ECS called the hook during the rollback, and the hook is pending")
            state = self._watch(deployment, lambda state: state.over or not state.new, HELD_SECONDS)
        self._sandbox.release()
        self._follow(deployment, lambda state: state.over)
        return "" if state.over else order_of_rollback(state)

    def _alarms(self) -> str:
        """Fire the alarm while the hook is pending, and test whether ECS waits for the hook
        (``true``) or rolls back immediately (``false``)."""
        self._measure(bad=False)
        deployment = self._at_handover(bake_minutes=BAKE_MINUTES, alarmed=True)
        self._measure(bad=True)
        state = self._watch(deployment, lambda state: state.turned or state.over, ALARM_SECONDS)
        answer = "false" if state.turned else ""
        self._sandbox.release()
        self._note("letting the hook succeed")
        if not answer:
            state = self._watch(deployment, lambda state: state.turned or state.over, ALARM_SECONDS)
            answer = "true" if state.turned else ""
        if not (state.turned or state.over):
            self._sandbox.stop(deployment)
        self._follow(deployment, lambda state: state.over)
        return answer

    def _bake(self) -> str:
        """Test whether a deployment with an alarm waits in the BAKE_TIME stage even though its bake
        time is 0 minutes."""
        self._measure(bad=False)
        deployment = self._sandbox.deploy(alarmed=True)
        self._follow(
            deployment, lambda state: state.over or state.stage in ("BAKE_TIME", "CLEAN_UP")
        )
        state = self._watch(
            deployment, lambda state: state.over or state.stage != "BAKE_TIME", BAKED_SECONDS
        )
        answer = "" if state.turned else str(state.stage == "BAKE_TIME").lower()
        longest_poll_gap = max(later - earlier for earlier, later in pairwise(self._poll_times))
        if answer == "false" and longest_poll_gap > BAKED_SECONDS:
            self._note(
                f"{longest_poll_gap:.0f} s passed between two polls, so the probe may have missed "
                "the BAKE_TIME stage"
            )
            answer = ""
        if state.stage == "BAKE_TIME":
            self._sandbox.stop(deployment)
            self._note("stopped the deployment")
        self._follow(deployment, lambda state: state.over)
        return answer

    def _survivor(self) -> str:
        """Start a second deployment after the first has shifted all traffic, and test which tasks
        ECS keeps: the first deployment's (``serving``) or the original ones (``completed``)."""
        original_tasks = self._sandbox.tasks()
        self._at_handover()
        first_deployment_tasks = self._sandbox.tasks() - original_tasks
        second_deployment = self._sandbox.deploy(HANDOVER)
        self._note("started a second deployment")
        self._follow(second_deployment, lambda state: state.over or self._sandbox.asked(HANDOVER))
        survivors = self._sandbox.tasks()
        survivor_counts = {
            "serving": len(survivors & first_deployment_tasks),
            "completed": len(survivors & original_tasks),
        }
        self._note(
            f"tasks from the first deployment: {survivor_counts['serving']}; original tasks: "
            f"{survivor_counts['completed']}"
        )
        self._sandbox.release()
        self._follow(second_deployment, lambda state: state.over)
        answers = [answer for answer, count in survivor_counts.items() if count]
        return answers[0] if len(answers) == 1 else ""

    def _late_stop(self) -> str:
        """Test whether ECS accepts a request to stop a deployment in the CLEAN_UP stage.

        The old task is protected to keep the deployment in that stage.
        """
        self._sandbox.protect(on=True)
        deployment = self._sandbox.deploy()
        state = self._follow(deployment, lambda state: state.over or state.stage == "CLEAN_UP")
        answer = ""
        if not state.over:
            stopped = self._sandbox.stop(deployment)
            self._note(
                f"ECS {'accepted' if stopped else 'rejected'} the request to stop the deployment"
            )
            answer = str(stopped).lower()
        self._sandbox.protect(on=False)
        self._follow(deployment, lambda state: state.over)
        return answer

    def _details(self) -> str:
        """Test whether ECS returns ``hookDetails`` when it describes a service and its
        deployment."""
        has_details = self._sandbox.shows_details()
        self._note(f"ECS {'returned' if has_details else 'did not return'} the hookDetails")
        return str(has_details).lower()

    def _order(self) -> str:
        """Test whether the new task gets no traffic while the traffic shift's hook is pending."""
        deployment = self._sandbox.deploy(SHIFT)
        self._follow(deployment, lambda state: state.over or self._sandbox.asked(SHIFT))
        state = self._watch(
            deployment, lambda state: state.over or bool(state.share), SHIFT_SECONDS
        )
        self._sandbox.release()
        self._note("letting the hook succeed")
        self._follow(deployment, lambda state: state.over)
        return "" if state.over or state.turned else str(not state.share).lower()

    def _at_handover(
        self, *, bake_minutes: int = 0, alarmed: bool = False, back: str = BACK
    ) -> str:
        """Start a deployment, wait until all traffic has shifted and the hook is pending, and
        return the deployment's ARN.

        ``alarmed`` enables the deployment alarm. If the deployment is rolled back, the hook also
        stays pending at ``rollback_stage``.
        """
        deployment = self._sandbox.deploy(
            HANDOVER, back, bake_minutes=bake_minutes, alarmed=alarmed
        )
        state = self._follow(deployment, lambda state: state.over or self._sandbox.asked(HANDOVER))
        if state.over:
            raise ObservationFailed(f"the deployment finished before the probe could run: {state}")
        self._note("all traffic has shifted, and the hook is pending")
        return deployment

    def _measure(self, *, bad: bool) -> None:
        """Publish metric values until the alarm is in the requested state."""
        deadline = self._clock.now() + LONGEST_SECONDS
        while not self._sandbox.measure(bad=bad):
            if self._clock.now() > deadline:
                raise ObservationFailed("the alarm did not change state after its metric changed")
            self._clock.sleep(PAUSE_SECONDS)
        self._note(f"the alarm is {'firing' if bad else 'not firing'}")

    def _follow(self, deployment: str, condition: Callable[[Seen], bool]) -> Seen:
        """Poll the deployment until ``condition`` is true, and return its state. Raises
        ``ObservationFailed`` on timeout."""
        state = self._watch(deployment, condition, LONGEST_SECONDS)
        if not condition(state):
            raise ObservationFailed(f"timed out waiting for the deployment: {state}")
        return state

    def _watch(self, deployment: str, condition: Callable[[Seen], bool], seconds: float) -> Seen:
        """Poll until ``condition`` is true or ``seconds`` have passed, and return the last
        state."""
        deadline = self._clock.now() + seconds
        while True:
            state = self._sandbox.look(deployment)
            self._poll_times.append(self._clock.now())
            self._note(str(state))
            if condition(state) or self._clock.now() > deadline:
                return state
            self._clock.sleep(PAUSE_SECONDS)

    def _note(self, text: str) -> None:
        """Record and report a line of evidence, unless it repeats the previous line."""
        if not self._evidence or self._evidence[-1].text != text:
            seconds = round(self._clock.now() - self._started_at, 1)
            self._evidence.append(Evidence(seconds, text))
            self._report_progress(f"{seconds:>6.0f} s  {text}" if self._timestamps else text)


def _ended_or_lost_new_tasks(state: Seen) -> bool:
    return state.over or not state.new
