"""Runs *attended* scenarios, in which a simulated operator follows the guard's advice.

Each scenario is then repeated without a guard. The guarded run must not end worse, unless one of
the known exceptions below applies. Unlike other scenarios, an attended one may start with an
unhealthy cluster, and continues after the quorum is lost. Its engine string has the ``attended``
option.
"""

import contextlib
import random
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from guard_tests.crash.everyday import ASLEEP, CHAIN, PACE, REGROUP, SECRET, ZONE, ordinary_day
from guard_tests.crash.incidents import DECAYED, SHIFT, VALUES, incident, unreachable_node
from guard_tests.crash.invariants import FAIL_AS_VOTERS, UNLOCKED, RollingWatcher
from guard_tests.crash.operator import GOOD_NEWS, REACTS_SECONDS, Operator
from guard_tests.crash.scheduler import FIRST_GROUP, NEVER_JOINS
from guard_tests.crash.world import (
    CUT,
    DECLARED_ENGINES,
    DRAIN,
    FLAKY,
    HANG,
    LATE,
    RETIRE,
    ROLLING_ENGINES,
    SHAPES_AND_ANSWERS,
    RollingWorld,
)
from guard_tests.simulations.terminal import GuardTerminal, keyboard
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.reconciler.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.rules import Rule
from tests.crash.campaign import ATTENDED
from tests.crash.faults import Fault, Schedule
from tests.crash.functions import LONGEST_PAUSE
from tests.crash.verdict import Wrong
from tests.crash.world import BEGAN, FIRST, Ran

ATTENDED_ENGINES = tuple(
    engine + ATTENDED
    for engine in (*ROLLING_ENGINES, *DECLARED_ENGINES * 3)
    if ",outside" in engine and ",same" not in engine
    for _ in range(3 if ":static" in engine and "declared" not in engine else 1)
)
"""Static membership is listed three times, because only it can be repaired without a quorum."""
ATTENDED_DECLARED = tuple(
    engine + ATTENDED for engine in SHAPES_AND_ANSWERS if ",outside" in engine
)
EVERY_SHAPE = (*ATTENDED_ENGINES, *ATTENDED_DECLARED)
LONGER_SECONDS = 300.0
"""How much longer than an unguarded cluster a guarded cluster may be without a quorum."""
DAY_SECONDS = 2 * 3600.0
"""How long a scenario may run after its last fault."""
_UNRECOVERABLE_SECONDS = 1500.0
"""Replaces ``DAY_SECONDS`` if the cluster can't recover. A deployment has failed by then."""
# The known exceptions: accepted reasons why a guarded run ends worse than an unguarded one.
NO_EVENTS = "ECS's events were lost, so the guard came with its schedule"
NO_AWS = "the locks held while AWS did not answer"
SPOKEN_AGAINST = "an alarm, a person or a failure of a new node spoke against the version"
OLD_VERSION_FAILED = "the version from before failed after a rollback had kept it"
ALL_SAY_NO = "every node answered no, and its data would have ended with its task"
ALL_SAY_YES = "a broken node answered that it was ready, and the server could spare none"
GUESSED = "every node answered no, so the first unlock was a guess"
FAILED_MIDWAY = "the old version failed midway, and had no volumes"
BOTH_VERSIONS_BAD = "one node's value was bad, and so was the old version that replaced the others"
TURNED_BAD = "tasks began to fail only while the deployment baked or waited"
NO_ROOM = "ECS placed no task after a change of the network, which may have been why"
BREAKER_REVERTED = "ECS's circuit breaker gave one converted volume to the old version"
TOOL_GAVE_UP = "the team's tool stopped waiting, and the guard has said so"
_ROLLBACK_FAULTS = ("alarm", "silenced", "nospace", "freeze", "stop:deploy", "stop:deployment")
_CHECK_OF_RULE = {Rule.BAKING: "unbaked", Rule.CHECKS: "unchecked", Rule.FREEZE: "frozen"}
"""The invariant check that ``resume --skip`` waives for each rule. Other rules waive nothing."""
_LONGEST_OUTAGE = 1800.0
_REGRESSION_SEEDS = 100
"""Tests pin the outcomes of lower seeds, so those seeds must keep their scenarios."""
_STOPS_SECONDS = 15.0
"""A task that was released before a failure stops within this time."""


def sick_day(seed: int, schedule: Schedule, size: int, engine: str) -> Schedule:
    """Extend a seed's schedule so that the serving version fails before or during its fix.

    One seed in three gets an incident instead, and one in eight gets an unreachable node (see
    ``incidents``). Half of the rest also get options from ``everyday``, and their nodes seldom
    fail.
    """
    rng = random.Random(f"unreachable {seed}")
    if seed >= _REGRESSION_SEEDS and rng.random() < 1 / 8:
        return unreachable_node(rng, size)
    rng = random.Random(f"incident {seed}")
    shift = Fault(SHIFT, 0, which=rng.randrange(size))
    if rng.random() < 1 / 3:
        return (shift, *incident(rng, size, engine))
    rng = random.Random(f"sick {seed}")
    delay = rng.choice((0, 0, 60, 720))
    at = 0 if delay else round(rng.choice((0, rng.uniform(0, 400))), 1)
    # A managed cluster without a quorum can't recover, so that case is rare here.
    max_failures = size if ":static" in engine or rng.random() < 0.1 else (size - 1) // 2
    node_failure = Fault(
        rng.choice((HANG, HANG, HANG, CUT)), at, which=rng.randint(1, max_failures)
    )
    delayed = (
        fault if fault.of_a_call else replace(fault, at=fault.at + delay)
        for fault in schedule[: seed % 4]
    )
    capped = (
        fault
        if fault.kind in (RETIRE, DRAIN)
        else replace(fault, seconds=min(fault.seconds, _LONGEST_OUTAGE))
        for fault in delayed
    )
    flaky = [Fault(FLAKY, 0, which=seed)] * (rng.random() < 0.2)
    has_failure, ordinary = rng.random() < 0.8, ()
    if rng.random() < 0.5:
        has_failure, ordinary = rng.random() < 0.15, ordinary_day(seed, engine)
        ordinary += (Fault(ASLEEP, 0),) * (rng.random() < 0.2 and not has_failure)
    return (
        *[Fault(LATE, delay)] * bool(delay),
        *[node_failure, shift] * has_failure,
        *flaky,
        *capped,
        *ordinary,
    )


class _Watcher(RollingWatcher):
    """Measures the time without a quorum, and allows for the operator's overrides.

    ``down_seconds``: the total time without a quorum, up to the last ``look``.
    ``lost_at``: when the quorum was first lost.
    ``excuse``: the known exception that ``RollingWatcher`` would give for that loss.
    ``is_overruled``: whether the operator has run ``unlock``, and not yet ``resume``.
    """

    def __init__(self, world: RollingWorld) -> None:
        super().__init__(world)
        self.down_seconds, self._looked, self._was_down = 0.0, world.hub.now, False
        self.is_overruled, self.lost_at, self.excuse = False, None, ""
        self.was_overruled = self.had_baked = False
        """Both are recorded when the quorum is first lost."""
        self._waived: set[str] = set()

    def note_command(self, line: str) -> None:
        """Exempt the guard from the checks that the operator overrides with this command."""
        match line.split():
            case ["unlock", *_]:
                self.is_overruled = True
            case ["resume", "--skip", rule, *_]:
                if check := _CHECK_OF_RULE.get(Rule(rule)):
                    self._waived.add(check)
            case ["resume", *_]:
                self.is_overruled = False
                self._waived.clear()

    def say(self, kind: str, said: str) -> None:
        if kind not in self._waived:
            super().say(kind, said)

    def look(self) -> None:
        now = self.world.hub.now
        self.down_seconds += (now - self._looked) * self._was_down
        self._looked, self._was_down = now, not self.world.cluster.has_quorum()
        if self._was_down and not self.lost_at:
            self.lost_at, self.excuse = now, super()._why_forced()
            # Skipping the bake accepts the risk that a bad version fails on several voters.
            failed_unbaked = "unbaked" in self._waived and len(self._flaws) > 1
            self.was_overruled = self.is_overruled or failed_unbaked
            self.had_baked = bool(self._baked and self._flaws)
        super().look()

    def _why_forced(self) -> str:
        return "the day without a guard is the measure"

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """Check a step only if the cluster had a quorum and the operator hasn't unlocked nodes."""
        if stood and not self.is_overruled:
            super().stepped(step, before, stood, died)


class _Day(RollingWorld):
    """A scenario that measures the time without a quorum, and can describe its outcome."""

    watcher_kind = _Watcher
    watcher: _Watcher

    @property
    def last_fault(self) -> float:
        return BEGAN + max((fault.at + fault.seconds for fault in self._timed), default=0)

    def is_whole(self) -> bool:
        """Whether every task is a healthy voter, and there are no other voters."""
        service, voters = self.service, self.cluster.voters()
        counts = {len(self.watcher.voting()), len(voters), len(service.tasks)}
        return len(counts) == 1 and len(voters) >= min(3, self.size)

    def has_data(self) -> bool:
        """Whether a quorum of the members can recover. Without a volume, a node's data is lost with
        its task, and can't be retrieved from a hung node."""
        if self.service.shape.static:
            return not self.service.unread
        return len(self.watcher.voting()) >= quorum(len(self.cluster.voters()))

    def keeps_tasks(self) -> bool:
        """Whether every acknowledged write still exists on a task or a readable volume."""
        if self.service.shape.static:
            return not self.service.unread
        running, voters = {task.address for task in self.service.tasks}, self.cluster.voters()
        return sum(voter.address in running for voter in voters) > len(voters) - quorum(len(voters))

    def has_good_version(self) -> bool:
        """Whether every node runs a new version that has no flaw."""
        service = self.service
        old_digest, deployments = (
            service.digest(service.made[0]),
            {task.set for task in service.tasks},
        )
        versions = {
            (service.digest(deployment), service.security_groups[deployment])
            for deployment in deployments
        }
        is_new = (old_digest, FIRST_GROUP) not in versions
        return is_new and not any(map(service.flaw_of, deployments)) and self.is_whole()


class Unguarded(_Day):
    """Runs a scenario with no Lambda functions and no locks, up to the time ``until``."""

    def __init__(self, schedule: Schedule, size: int, *, engine: str, until: float) -> None:
        super().__init__(schedule, size, engine=engine)
        self.functions.send = lambda *_: None
        self._until = until
        for task in self.service.tasks:
            task.locked_until = None

    def _deploy(self, name: str, given: dict[str, Any]) -> None:
        if name == FIRST:
            self.deploy_as_team()
        elif name != "skip":
            self.update_all(self.register(name))

    def _is_over(self) -> bool:
        return self.hub.now >= self._until

    def _judge(self) -> Iterator[Wrong]:
        return iter(())


class AttendedWorld(_Day):
    """Runs a scenario with an operator, and compares the outcome with an unguarded run.

    ``operator`` is set when the run starts. ``twin`` is the unguarded run, and is set at the end.
    """

    def __init__(self, schedule: Schedule = (), size: int = 3, *, engine: str, **_: Any) -> None:
        super().__init__(schedule, size, engine=engine)
        self._engine, self._excuses = engine, list[str]()

    @contextlib.contextmanager
    def _wired(self) -> Iterator[None]:
        with super()._wired(), tempfile.TemporaryDirectory() as folder, keyboard(self):
            self.operator = Operator(self, GuardTerminal(self, Path(folder), ""))
            yield

    def _is_over(self) -> bool:
        lasts = DAY_SECONDS if self.has_data() else _UNRECOVERABLE_SECONDS
        if self.hub.now >= self.last_fault + lasts:
            return True
        return self.watcher.at_rest() and not self.operator.is_busy and self.is_whole()

    def _judge(self) -> Iterator[Wrong]:
        """Yield each harm that no known exception explains."""
        self.watcher.look()
        until = max(self.hub.now, self.last_fault + RECONCILER_INTERVAL_SECONDS)
        self.twin = Unguarded(self.schedule, self.size, engine=self._engine, until=until)
        self.twin.run()
        for kind, message, exception in self._harms():
            if exception:
                self._excuses.append(exception)
            else:
                yield kind, message

    def _harms(self) -> Iterator[tuple[str, str, str]]:
        """Yield each harm's kind, message and known exception (empty if there is none)."""
        twin, watcher = self.twin, self.watcher
        undetectable, loss_reason = self._why_nobody_can_tell(), self._why_lost()
        # Without volumes a quorum never comes back, so what explains its loss explains the rest.
        permanent_loss = "" if self.has_data() else loss_reason
        if watcher.lost_at and not (self._fell_sick() or watcher.was_overruled):
            yield "quorum", f"the quorum is lost at {watcher.lost_at - BEGAN:.0f} s", loss_reason
        if self.has_data() and not (self.is_whole() or ASLEEP in self.setup):
            yield (
                "sick",
                f"the data exist, and the advice ends with: {self.operator.last}",
                undetectable,
            )
        undetectable = undetectable if self._was_warned() else ""
        if twin.keeps_tasks() and not self.keeps_tasks():
            # If the others say that they are ready, a silent node is replaced as the broken one.
            is_kept = permanent_loss == FAILED_MIDWAY and not (self.server and self.server.early)
            yield (
                "data",
                "data are lost that the day without a guard keeps",
                ""
                if is_kept
                else permanent_loss or BREAKER_REVERTED * watcher.is_lost_to_breaker(),
            )
        if (longer := watcher.down_seconds - twin.watcher.down_seconds - LONGER_SECONDS) > 0:
            durations = f"{watcher.down_seconds:.0f} s, and {twin.watcher.down_seconds:.0f} s"
            exception = permanent_loss or undetectable or self._why_longer(longer)
            yield "longer", f"without a quorum for {durations} without a guard", exception
        if twin.has_good_version() and not (self.has_good_version() or ASLEEP in self.setup):
            exception = permanent_loss or undetectable or self._why_undeployed()
            yield "undeployed", "a good version is deployed only without a guard", exception

    def _fell_sick(self) -> Fault | None:
        """Return the ``hang`` or ``cut`` fault that lost the quorum, possibly during a release."""
        stop_seconds = _STOPS_SECONDS + self.setup.get(PACE, Fault(PACE, 0)).seconds / 4
        failures = (fault for fault in self.schedule if fault.kind in (HANG, CUT))
        lost_at = (self.watcher.lost_at or 0) - BEGAN
        return next(
            (fault for fault in failures if -0.001 <= lost_at - fault.at < stop_seconds), None
        )

    def _why_lost(self) -> str:
        """Explain why no guard could have kept the quorum. Return an empty string if the quorum was
        kept, or if no exception applies."""
        if failure := self._fell_sick():
            return FAILED_MIDWAY if failure.at else ""
        if self.watcher.excuse == UNLOCKED and self.server and self.server.wide:
            return ALL_SAY_NO
        if self._lost_quorum_rolling_back_good_nodes():
            return BOTH_VERSIONS_BAD
        is_late = any(
            fault.at and fault.kind in (SECRET, *FAIL_AS_VOTERS) for fault in self.schedule
        )
        return self.watcher.excuse or TURNED_BAD * (is_late and self.watcher.had_baked)

    def _lost_quorum_rolling_back_good_nodes(self) -> bool:
        """Whether nodes whose new value worked were rolled back to an old version that fails."""
        lost_at = self.watcher.lost_at or 0
        titles = (
            subject.partition(": ")[2] for at, subject, _ in self.aws.messages if at < lost_at
        )
        return (
            self.setup.keys() >= {DECAYED, VALUES}
            and self.watcher.had_baked
            and any(title.startswith("rolling back") for title in titles)
        )

    def _why_undeployed(self) -> str:
        """Return the known exception for a good version that wasn't deployed. The cluster must end
        with a quorum, and someone must have learned of the outcome."""
        titles = [subject.partition(": ")[2] for _, subject, _ in self.aws.messages]
        if not self.cluster.has_quorum():
            return ""
        ends = (
            execution.ended.at
            for execution in self.machines.all.values()
            if execution.ended and '"image"' in execution.given
        )
        if "FailedUnheard" in ends:  # no function ran for a request, so only its sender knows
            return NO_AWS
        # If the leader is lost once the new version has a member, that version may be the cause.
        kinds = {fault.kind for fault in self.schedule if fault.kind != CUT or fault.at}
        ends = ("rolled back", "held", "restored", "cleaned up")
        has_ended = any(title.startswith(ends) for title in titles)
        if kinds & {*_ROLLBACK_FAULTS, CUT, SECRET} and (has_ended or "stop:deployment" in kinds):
            return SPOKEN_AGAINST
        if self.deeds.new_node_was_unreachable and has_ended:
            return SPOKEN_AGAINST
        if kinds >= {REGROUP, ZONE} and has_ended:
            return NO_ROOM
        return TOOL_GAVE_UP * (
            CHAIN in self.setup and self.has_given_up and "deployed in part" in titles
        )

    def _why_nobody_can_tell(self) -> str:
        """Return the known exception for a node that is partitioned or never joined, but responds
        exactly like the healthy nodes."""
        is_cut = any(voter.cut for voter in self.cluster.voters())
        is_cut |= {CUT, RETIRE} <= {fault.kind for fault in self.schedule}  # until AWS replaced it
        if self.server and self.server.early:
            lying = [
                task for task in self.service.tasks if self.service.flaws.get(task) == NEVER_JOINS
            ]
            by_secret = any(not self.service.flaw_of(task.set) for task in lying)
            return ALL_SAY_YES if is_cut or by_secret or len(lying) >= quorum(self.size) else ""
        is_echo = is_cut and self.server and self.server.wide and self.service.shape.pooled
        return ALL_SAY_NO if is_echo else ""

    def _was_warned(self) -> bool:
        """Whether the operator was alerted in time. A guard that can't find the broken node must
        report that it's waiting."""
        fault_times = (
            BEGAN + fault.at for fault in self.schedule if fault.kind in (LATE, CUT, SECRET)
        )
        outages = sum(fault.seconds + LONGEST_PAUSE for fault in self.schedule if fault.api)
        waits = (
            self.settings.node_minutes * 60
            + self.settings.node_bake_seconds
            + RECONCILER_INTERVAL_SECONDS
        )
        deadline = max(fault_times, default=BEGAN) + outages + waits
        titles = (
            subject.partition(": ")[2] for at, subject, _ in self.aws.messages if at <= deadline
        )
        return not all(title.startswith(GOOD_NEWS) for title in titles)

    def _why_longer(self, seconds: float) -> str:
        """Return the exception in docs/concepts/guarantees.md that explains this much extra time
        without a quorum."""
        outages = sum(fault.seconds + LONGEST_PAUSE for fault in self.schedule if fault.api)
        late = outages + RECONCILER_INTERVAL_SECONDS * self.is_deaf
        if seconds <= late:
            return NO_AWS if outages else NO_EVENTS
        if (
            self._has_failed_after_rollback()
            and seconds <= late + RECONCILER_INTERVAL_SECONDS + LONGER_SECONDS
        ):
            return OLD_VERSION_FAILED
        is_spared = sum(map(bool, self.twin.service.flaws.values())) <= (self.size - 1) // 2
        # A secret that has turned bad behind the baking node keeps the others down while it lasts.
        secrets = (fault.seconds for fault in self.schedule if fault.kind == SECRET and fault.at)
        bound = late + LONGER_SECONDS + (sum(secrets) if self._why_lost() == TURNED_BAD else 0)
        if self._why_lost() == TURNED_BAD and ASLEEP in self.setup and "hold" in self._how:
            bound = seconds  # rollbacks are off, nobody answers the page, and ECS sees no hang
        if is_spared and any(self.service.flaws.values()) and seconds <= bound:
            return TURNED_BAD
        is_guess = self.server and seconds <= 2 * REACTS_SECONDS * self._unlocks_in_vain()
        return GUESSED if is_guess else ""

    def _unlocks_in_vain(self) -> int:
        """Count the ``unlock`` commands that didn't help. Each costs the operator two commands."""
        return sum(command.startswith("unlock") for command in self.operator.typed) - 1

    def _has_failed_after_rollback(self) -> bool:
        """Whether the old version failed after the new version had been rolled back or held."""
        failed_at = max(
            (BEGAN + fault.at for fault in self.schedule if fault.kind in (HANG, CUT)), default=0
        )
        titles = (
            subject.partition(": ")[2] for at, subject, _ in self.aws.messages if at < failed_at
        )
        return any(title.startswith(("rolling back", "held")) for title in titles)

    def _ran(self) -> Ran:
        result = super()._ran()
        survives = self.twin.has_data() and self.twin.cluster.has_quorum()
        exception = next(iter(self._excuses), self.watcher.ignored_alarm)
        return replace(result, forced=exception, twin_died=not survives)
