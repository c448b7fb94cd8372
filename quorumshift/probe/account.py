"""Probes undocumented AWS behaviour in an account, using a throwaway sandbox service."""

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
"""How long a rollback that no hook holds may take to try to stop the new tasks, in any stage."""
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
    """Runs the probes, each of which leaves the sandbox idle. ``tell`` receives each change."""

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
        self._tell = tell
        self._began = 0.0
        self._evidence: list[Evidence] = []
        self._looks: list[float] = []
        """When each poll of a deployment finished."""

    def ask(self, name: str) -> Finding:
        """Run one probe of :data:`QUESTIONS`. Raises ``ObservationFailed`` if the deployment does
        not reach the state to be tested."""
        self._began, self._evidence, self._looks = self._clock.now(), [], []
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
        deployment = self._sandbox.deploy()
        seen = self._follow(
            deployment, lambda seen: seen.turned or seen.over or seen.stage == BAKE_TIME
        )
        if seen.turned or seen.over:
            raise ObservationFailed(f"the deployment finished before the probe could run: {seen}")
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._note("all traffic has shifted; protected the new task and stopped the deployment")
        self._follow(deployment, lambda seen: _gone(seen) or not seen.share)
        held = self._watch(deployment, lambda seen: not seen.new, BACK_SECONDS)
        self._sandbox.protect(on=False, new=True)
        self._note("removed protection from the new task")
        released = self._watch(deployment, lambda seen: not seen.new, RELEASED_SECONDS)
        self._follow(deployment, lambda seen: seen.over)
        # A task that stays without protection too says nothing about protection.
        return "" if released.new else str(bool(held.new)).lower()

    def _guards(self) -> str:
        deployment = self._at_handover(back=GUARD)
        self._sandbox.stop(deployment)
        self._note("stopped the deployment")
        seen = self._follow(deployment, lambda seen: _gone(seen) or self._sandbox.asked(GUARD))
        if not _gone(seen):
            self._note("ECS called the TEST_TRAFFIC_SHIFT hook, which is pending")
            seen = self._watch(deployment, _gone, HELD_SECONDS)
        self._sandbox.release()
        ended = self._follow(deployment, lambda seen: seen.over)
        return str(not _gone(seen)).lower() if ended.status == ROLLED_BACK else ""

    def _protects(self) -> str:
        deployment = self._at_handover()
        self._sandbox.protect(on=True, new=True)
        self._sandbox.stop(deployment)
        self._sandbox.release()
        self._note("protected the new task, stopped the deployment and let the hook succeed")
        self._watch(deployment, lambda seen: _gone(seen) or seen.stage == "CLEAN_UP", BACK_SECONDS)
        seen = self._watch(deployment, lambda seen: not seen.new, HELD_SECONDS)
        self._sandbox.protect(on=False, new=True)
        self._note("removed protection from the new task")
        ended = self._follow(deployment, lambda seen: seen.over)
        if ended.status != ROLLED_BACK or (seen.new and seen.share):
            return ""  # the task may have stayed because the rollback did not get to it
        # The next probe would take a task that is left over for one of its own.
        self._watch(deployment, lambda seen: not seen.new, HELD_SECONDS)
        return str(bool(seen.new)).lower()

    def _protected(self) -> str:
        self._sandbox.protect(on=True)
        self._note("protected the old task and started a deployment")
        deployment = self._sandbox.deploy()
        self._follow(deployment, lambda seen: seen.over or seen.stage == "CLEAN_UP" or not seen.old)
        seen = self._watch(deployment, lambda seen: seen.over or not seen.old, HELD_SECONDS)
        self._sandbox.protect(on=False)
        self._note("removed protection from the old task")
        ended = self._follow(deployment, lambda seen: seen.over)
        if ended.status != SUCCESSFUL:
            return ""
        if not seen.old:
            return "end"
        # The next probe would take a task that is left over for one of its own.
        self._watch(deployment, lambda seen: not seen.old, HELD_SECONDS)
        return "leave" if seen.over else "wait"

    def _rollback(self) -> str:
        deployment = self._at_handover()
        self._sandbox.stop(deployment)
        self._note("stopped the deployment")
        seen = self._follow(deployment, lambda seen: seen.over or self._sandbox.asked(BACK))
        if not seen.over:
            self._note("ECS called the hook during the rollback, and the hook is pending")
            seen = self._watch(deployment, lambda seen: seen.over or not seen.new, HELD_SECONDS)
        self._sandbox.release()
        self._follow(deployment, lambda seen: seen.over)
        return "" if seen.over else order_of_rollback(seen)

    def _alarms(self) -> str:
        self._measure(bad=False)
        deployment = self._at_handover(bake_minutes=BAKE_MINUTES, alarmed=True)
        self._measure(bad=True)
        seen = self._watch(deployment, lambda seen: seen.turned or seen.over, ALARM_SECONDS)
        answer = "false" if seen.turned else ""
        self._sandbox.release()
        self._note("letting the hook succeed")
        if not answer:
            seen = self._watch(deployment, lambda seen: seen.turned or seen.over, ALARM_SECONDS)
            answer = "true" if seen.turned else ""
        if not (seen.turned or seen.over):
            self._sandbox.stop(deployment)
        self._follow(deployment, lambda seen: seen.over)
        return answer

    def _bake(self) -> str:
        self._measure(bad=False)
        deployment = self._sandbox.deploy(alarmed=True)
        self._follow(deployment, lambda seen: seen.over or seen.stage in ("BAKE_TIME", "CLEAN_UP"))
        seen = self._watch(
            deployment, lambda seen: seen.over or seen.stage != "BAKE_TIME", BAKED_SECONDS
        )
        answer = "" if seen.turned else str(seen.stage == "BAKE_TIME").lower()
        unseen = max(later - earlier for earlier, later in pairwise(self._looks))
        if answer == "false" and unseen > BAKED_SECONDS:
            self._note(
                f"{unseen:.0f} s passed between two polls, so the probe may have missed the "
                "BAKE_TIME stage"
            )
            answer = ""
        if seen.stage == "BAKE_TIME":
            self._sandbox.stop(deployment)
            self._note("stopped the deployment")
        self._follow(deployment, lambda seen: seen.over)
        return answer

    def _survivor(self) -> str:
        before = self._sandbox.tasks()
        self._at_handover()
        first = self._sandbox.tasks() - before
        second = self._sandbox.deploy(HANDOVER)
        self._note("started a second deployment")
        self._follow(second, lambda seen: seen.over or self._sandbox.asked(HANDOVER))
        left = self._sandbox.tasks()
        found = {"serving": len(left & first), "completed": len(left & before)}
        self._note(
            f"tasks from the first deployment: {found['serving']}; original tasks: "
            f"{found['completed']}"
        )
        self._sandbox.release()
        self._follow(second, lambda seen: seen.over)
        kept = [answer for answer, tasks in found.items() if tasks]
        return kept[0] if len(kept) == 1 else ""

    def _late_stop(self) -> str:
        self._sandbox.protect(on=True)
        deployment = self._sandbox.deploy()
        seen = self._follow(deployment, lambda seen: seen.over or seen.stage == "CLEAN_UP")
        answer = ""
        if not seen.over:
            stopped = self._sandbox.stop(deployment)
            self._note(
                f"ECS {'accepted' if stopped else 'rejected'} the request to stop the deployment"
            )
            answer = str(stopped).lower()
        self._sandbox.protect(on=False)
        self._follow(deployment, lambda seen: seen.over)
        return answer

    def _details(self) -> str:
        shown = self._sandbox.shows_details()
        self._note(f"ECS {'returned' if shown else 'did not return'} the hookDetails")
        return str(shown).lower()

    def _order(self) -> str:
        deployment = self._sandbox.deploy(SHIFT)
        self._follow(deployment, lambda seen: seen.over or self._sandbox.asked(SHIFT))
        seen = self._watch(deployment, lambda seen: seen.over or bool(seen.share), SHIFT_SECONDS)
        self._sandbox.release()
        self._note("letting the hook succeed")
        self._follow(deployment, lambda seen: seen.over)
        return "" if seen.over or seen.turned else str(not seen.share).lower()

    def _at_handover(
        self, *, bake_minutes: int = 0, alarmed: bool = False, back: str = BACK
    ) -> str:
        """Start a deployment, and wait until all traffic has moved and the hook holds it. ``back``:
        the stage at which the hook would hold a rollback."""
        deployment = self._sandbox.deploy(
            HANDOVER, back, bake_minutes=bake_minutes, alarmed=alarmed
        )
        seen = self._follow(deployment, lambda seen: seen.over or self._sandbox.asked(HANDOVER))
        if seen.over:
            raise ObservationFailed(f"the deployment finished before the probe could run: {seen}")
        self._note("all traffic has shifted, and the hook is pending")
        return deployment

    def _measure(self, *, bad: bool) -> None:
        """Publish good or ``bad`` metric values until the alarm's state matches them."""
        deadline = self._clock.now() + LONGEST_SECONDS
        while not self._sandbox.measure(bad=bad):
            if self._clock.now() > deadline:
                raise ObservationFailed("the alarm did not change state after its metric changed")
            self._clock.sleep(PAUSE_SECONDS)
        self._note(f"the alarm is {'firing' if bad else 'not firing'}")

    def _follow(self, deployment: str, holds: Callable[[Seen], bool]) -> Seen:
        """Poll the deployment until ``holds`` is true. Raises ``ObservationFailed`` on timeout."""
        seen = self._watch(deployment, holds, LONGEST_SECONDS)
        if not holds(seen):
            raise ObservationFailed(f"timed out waiting for the deployment: {seen}")
        return seen

    def _watch(self, deployment: str, holds: Callable[[Seen], bool], seconds: float) -> Seen:
        """Poll until ``holds`` is true or ``seconds`` have passed; return the last observation."""
        deadline = self._clock.now() + seconds
        while True:
            seen = self._sandbox.look(deployment)
            self._looks.append(self._clock.now())
            self._note(str(seen))
            if holds(seen) or self._clock.now() > deadline:
                return seen
            self._clock.sleep(PAUSE_SECONDS)

    def _note(self, text: str) -> None:
        """Record and report a line of evidence, unless it repeats the previous line."""
        if not self._evidence or self._evidence[-1].text != text:
            seconds = round(self._clock.now() - self._began, 1)
            self._evidence.append(Evidence(seconds, text))
            self._tell(f"{seconds:>6.0f} s  {text}" if self._timestamps else text)


def _gone(seen: Seen) -> bool:
    """Whether the deployment has ended or its new tasks have been stopped."""
    return seen.over or not seen.new
