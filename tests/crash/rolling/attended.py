"""Two more judges of a rolling deployment: the same day without a guard, and an operator who does
as told. The engine has ``attended`` after a comma. Such a day may begin with a sick cluster, and
goes on after a lost quorum."""

from __future__ import annotations

import contextlib
import random
import tempfile
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.recovery.periodic import RECONCILER_INTERVAL_SECONDS
from quorumshift.domain.rules import Rule
from tests.crash.faults import Fault, Schedule
from tests.crash.functions import LONGEST_PAUSE
from tests.crash.rolling.everyday import ASLEEP, CHAIN, PACE, REGROUP, SECRET, ZONE, ordinary_day
from tests.crash.rolling.incidents import SHIFT, incident, unreachable_node
from tests.crash.rolling.invariants import FAIL_AS_VOTERS, UNLOCKED, RollingWatcher
from tests.crash.rolling.operator import GOOD_NEWS, REACTS_SECONDS, Operator
from tests.crash.rolling.scheduler import FIRST_GROUP, NEVER_JOINS
from tests.crash.rolling.world import (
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
from tests.crash.verdict import Wrong
from tests.crash.world import BEGAN, FIRST, Ran
from tests.engines.rolling.terminal import Terminal, keyboard

ATTENDED = ",attended"
ATTENDED_ENGINES = tuple(
    one + ATTENDED
    for one in (*ROLLING_ENGINES, *DECLARED_ENGINES * 3)
    if ",outside" in one and ",same" not in one
    for _ in range(3 if ":static" in one and "declared" not in one else 1)
)
"""Static members count thrice: only they can be mended without a quorum."""
ATTENDED_DECLARED = tuple(one + ATTENDED for one in SHAPES_AND_ANSWERS if ",outside" in one)
EVERY_SHAPE = (*ATTENDED_ENGINES, *ATTENDED_DECLARED)
LONGER_SECONDS = 300.0
"""For so much longer a guarded cluster may be without a quorum."""
DAY_SECONDS = 2 * 3600.0
"""After the last fault."""
_HOPELESS_SECONDS = 1500.0
"""The same if the cluster cannot come back. A deployment has failed by then."""
NO_EVENTS = "ECS's events were lost, so the guard came with its schedule"
NO_AWS = "the locks held while AWS did not answer"
SPOKEN_AGAINST = "an alarm, a person or a failure of a new node spoke against the version"
OLD_VERSION_FAILED = "the version from before failed after a rollback had kept it"
ALL_SAY_NO = "every node answered no, and its data would have ended with its task"
ALL_SAY_YES = "a broken node answered that it was ready, and the server could spare none"
GUESSED = "every node answered no, so the first unlock was a guess"
FAILED_MIDWAY = "the old version failed midway, and had no volumes"
TURNED_BAD = "tasks began to fail only while the deployment baked or waited"
NO_ROOM = "ECS placed no task after a change of the network, which may have been why"
BREAKER_REVERTED = "ECS's circuit breaker gave one converted volume to the old version"
TOOL_GAVE_UP = "the team's tool stopped waiting, and the guard has said so"
_AGAINST = ("alarm", "silenced", "nospace", "freeze", "stop:deploy", "stop:deployment")
_CHECK_OF_RULE = {Rule.BAKING: "unbaked", Rule.CHECKS: "unchecked", Rule.FREEZE: "frozen"}
"""The invariant check that ``resume --skip`` waives for each rule. Other rules waive nothing."""
_LONGEST_OUTAGE = 1800.0
_REGRESSION_SEEDS = 100
"""Tests pin the outcomes of lower seeds, so those seeds must keep their scenarios."""
_STOPS_SECONDS = 15.0
"""A task that was released before a failure has stopped by then."""


def sick_day(seed: int, schedule: Schedule, size: int, engine: str) -> Schedule:
    """Add to a seed's schedule that the version which serves fails, before its fix or during it.
    Every other seed has an ordinary day too, and is seldom sick. One seed in three is an incident
    instead, and one in eight has an unreachable node; see ``incidents``."""
    dice = random.Random(f"unreachable {seed}")
    if seed >= _REGRESSION_SEEDS and dice.random() < 1 / 8:
        return unreachable_node(dice, size)
    dice = random.Random(f"incident {seed}")
    shift = Fault(SHIFT, 0, which=dice.randrange(size))
    if dice.random() < 1 / 3:
        return (shift, *incident(dice, size, engine))
    dice = random.Random(f"sick {seed}")
    delay = dice.choice((0, 0, 60, 720))
    at = 0 if delay else round(dice.choice((0, dice.uniform(0, 400))), 1)
    # A managed cluster without a quorum is beyond help, so that is rare here.
    most = size if ":static" in engine or dice.random() < 0.1 else (size - 1) // 2
    sick = Fault(dice.choice((HANG, HANG, HANG, CUT)), at, which=dice.randint(1, most))
    others = (
        one if one.of_a_call else replace(one, at=one.at + delay) for one in schedule[: seed % 4]
    )
    kept = (
        one
        if one.kind in (RETIRE, DRAIN)
        else replace(one, seconds=min(one.seconds, _LONGEST_OUTAGE))
        for one in others
    )
    flaky = [Fault(FLAKY, 0, which=seed)] * (dice.random() < 0.2)
    is_sick, ordinary = dice.random() < 0.8, ()
    if dice.random() < 0.5:
        is_sick, ordinary = dice.random() < 0.15, ordinary_day(seed, engine)
        ordinary += (Fault(ASLEEP, 0),) * (dice.random() < 0.2 and not is_sick)
    return (*[Fault(LATE, delay)] * bool(delay), *[sick, shift] * is_sick, *flaky, *kept, *ordinary)


class _Watcher(RollingWatcher):
    """``down_seconds``: without a quorum, until the last look. ``lost_at``: when it was first.
    ``excuse``: what the judge of the matrix says of that."""

    def __init__(self, world: RollingWorld) -> None:
        super().__init__(world)
        self.down_seconds, self._looked, self._was_down = 0.0, world.hub.now, False
        self.is_overruled, self.lost_at, self.excuse = False, None, ""
        self.was_overruled = self.had_baked = False
        """Both when the quorum was first lost."""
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
        """Only a cluster that has a quorum can be harmed, and the operator has the last word."""
        if stood and not self.is_overruled:
            super().stepped(step, before, stood, died)


class _Day(RollingWorld):
    watcher_kind = _Watcher
    watcher: _Watcher

    @property
    def last_fault(self) -> float:
        return BEGAN + max((one.at + one.seconds for one in self._timed), default=0)

    def is_whole(self) -> bool:
        """Whether each task votes, and there is no other member."""
        service, voters = self.service, self.cluster.voters()
        counts = {len(self.watcher.voting()), len(voters), len(service.tasks)}
        return len(counts) == 1 and len(voters) >= min(3, self.size)

    def has_data(self) -> bool:
        """Whether a quorum of the members can come back. Without a volume a node's data end with
        its task, and nobody gets them out of one that hangs."""
        if self.service.shape.static:
            return not self.service.unread
        return len(self.watcher.voting()) >= quorum(len(self.cluster.voters()))

    def keeps_tasks(self) -> bool:
        """Whether no acknowledged write has gone with its tasks."""
        if self.service.shape.static:
            return not self.service.unread
        running, voters = {task.address for task in self.service.tasks}, self.cluster.voters()
        return sum(one.address in running for one in voters) > len(voters) - quorum(len(voters))

    def has_good_version(self) -> bool:
        """Whether every node runs a new version that has no flaw."""
        service = self.service
        first, sets = service.digest(service.made[0]), {task.set for task in service.tasks}
        versions = {(service.digest(one), service.security_groups[one]) for one in sets}
        is_new = (first, FIRST_GROUP) not in versions
        return is_new and not any(map(service.flaw_of, sets)) and self.is_whole()


class Unguarded(_Day):
    """No function runs, and no task is locked. It lasts ``until`` then."""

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
    """``operator``: is there while it runs. ``twin``: the same day without a guard, afterwards."""

    def __init__(self, schedule: Schedule = (), size: int = 3, *, engine: str, **_: Any) -> None:
        super().__init__(schedule, size, engine=engine)
        self._engine, self._excuses = engine, list[str]()

    @contextlib.contextmanager
    def _wired(self) -> Iterator[None]:
        with super()._wired(), tempfile.TemporaryDirectory() as folder, keyboard(self):
            self.operator = Operator(self, Terminal(self, Path(folder), ""))
            yield

    def _is_over(self) -> bool:
        lasts = DAY_SECONDS if self.has_data() else _HOPELESS_SECONDS
        if self.hub.now >= self.last_fault + lasts:
            return True
        return self.watcher.at_rest() and not self.operator.is_busy and self.is_whole()

    def _judge(self) -> Iterator[Wrong]:
        """Each harm needs an excuse of its own."""
        self.watcher.look()
        until = max(self.hub.now, self.last_fault + RECONCILER_INTERVAL_SECONDS)
        self.twin = Unguarded(self.schedule, self.size, engine=self._engine, until=until)
        self.twin.run()
        for kind, said, excuse in self._harms():
            if excuse:
                self._excuses.append(excuse)
            else:
                yield kind, said

    def _harms(self) -> Iterator[tuple[str, str, str]]:
        twin, watcher = self.twin, self.watcher
        blind, lost = self._why_nobody_can_tell(), self._why_lost()
        # Without volumes a quorum never comes back, so what explains its loss explains the rest.
        for_good = "" if self.has_data() else lost
        if watcher.lost_at and not (self._fell_sick() or watcher.was_overruled):
            yield "quorum", f"the quorum is lost at {watcher.lost_at - BEGAN:.0f} s", lost
        if self.has_data() and not (self.is_whole() or ASLEEP in self.setup):
            yield "sick", f"the data exist, and the advice ends with: {self.operator.last}", blind
        blind = blind if self._was_warned() else ""
        if twin.keeps_tasks() and not self.keeps_tasks():
            # If the others say that they are ready, a silent node is replaced as the broken one.
            is_kept = for_good == FAILED_MIDWAY and not (self.server and self.server.early)
            yield (
                "data",
                "data are lost that the day without a guard keeps",
                "" if is_kept else for_good or BREAKER_REVERTED * watcher.is_lost_to_breaker(),
            )
        if (longer := watcher.down_seconds - twin.watcher.down_seconds - LONGER_SECONDS) > 0:
            both = f"{watcher.down_seconds:.0f} s, and {twin.watcher.down_seconds:.0f} s"
            excuse = for_good or blind or self._why_longer(longer)
            yield "longer", f"without a quorum for {both} without a guard", excuse
        if twin.has_good_version() and not (self.has_good_version() or ASLEEP in self.setup):
            excuse = for_good or blind or self._why_undeployed()
            yield "undeployed", "a good version is deployed only without a guard", excuse

    def _fell_sick(self) -> Fault | None:
        """The failure of the old version that has cost the quorum, perhaps beside a release."""
        stops = _STOPS_SECONDS + self.setup.get(PACE, Fault(PACE, 0)).seconds / 4
        sick = (one for one in self.schedule if one.kind in (HANG, CUT))
        lost = (self.watcher.lost_at or 0) - BEGAN
        return next((one for one in sick if -0.001 <= lost - one.at < stops), None)

    def _why_lost(self) -> str:
        """Why no guard could have kept the quorum; empty: it was kept, or we answer for it."""
        if sick := self._fell_sick():
            return FAILED_MIDWAY if sick.at else ""
        if self.watcher.excuse == UNLOCKED and self.server and self.server.wide:
            return ALL_SAY_NO
        is_late = any(one.at and one.kind in (SECRET, *FAIL_AS_VOTERS) for one in self.schedule)
        return self.watcher.excuse or TURNED_BAD * (is_late and self.watcher.had_baked)

    def _why_undeployed(self) -> str:
        """It counts only if the cluster serves in the end, and somebody was told of the end."""
        told = [subject.partition(": ")[2] for _, subject, _ in self.aws.messages]
        if not self.cluster.has_quorum():
            return ""
        ends = (
            one.ended.at
            for one in self.machines.all.values()
            if one.ended and '"image"' in one.given
        )
        if "FailedUnheard" in ends:  # no function ran for a request, so only its sender knows
            return NO_AWS
        # If nobody leads once the version has a member, it may be the cause.
        kinds = {one.kind for one in self.schedule if one.kind != CUT or one.at}
        ends = ("rolled back", "held", "restored", "cleaned up")
        has_ended = any(one.startswith(ends) for one in told)
        if kinds & {*_AGAINST, CUT, SECRET} and (has_ended or "stop:deployment" in kinds):
            return SPOKEN_AGAINST
        if self.deeds.new_node_was_unreachable and has_ended:
            return SPOKEN_AGAINST
        if kinds >= {REGROUP, ZONE} and has_ended:
            return NO_ROOM
        return TOOL_GAVE_UP * (
            CHAIN in self.setup and self.has_given_up and "deployed in part" in told
        )

    def _why_nobody_can_tell(self) -> str:
        """A node is cut off or has never joined, and answers just as the sound ones do."""
        is_cut = any(one.cut for one in self.cluster.voters())
        is_cut |= {CUT, RETIRE} <= {one.kind for one in self.schedule}  # until AWS replaced it
        if self.server and self.server.early:
            lying = [t for t in self.service.tasks if self.service.flaws.get(t) == NEVER_JOINS]
            by_secret = any(not self.service.flaw_of(task.set) for task in lying)
            return ALL_SAY_YES if is_cut or by_secret or len(lying) >= quorum(self.size) else ""
        is_echo = is_cut and self.server and self.server.wide and self.service.shape.pooled
        return ALL_SAY_NO if is_echo else ""

    def _was_warned(self) -> bool:
        """Whether a message about the wait came in time. A guard that cannot tell must say so."""
        late = (BEGAN + one.at for one in self.schedule if one.kind in (LATE, CUT, SECRET))
        outages = sum(one.seconds + LONGEST_PAUSE for one in self.schedule if one.api)
        waits = (
            self.settings.node_minutes * 60
            + self.settings.node_bake_seconds
            + RECONCILER_INTERVAL_SECONDS
        )
        by = max(late, default=BEGAN) + outages + waits
        told = (subject.partition(": ")[2] for at, subject, _ in self.aws.messages if at <= by)
        return not all(title.startswith(GOOD_NEWS) for title in told)

    def _why_longer(self, seconds: float) -> str:
        """The exception of docs/reference/guarantees.md that explains so many seconds more."""
        outages = sum(one.seconds + LONGEST_PAUSE for one in self.schedule if one.api)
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
        secrets = (one.seconds for one in self.schedule if one.kind == SECRET and one.at)
        bound = late + LONGER_SECONDS + (sum(secrets) if self._why_lost() == TURNED_BAD else 0)
        if self._why_lost() == TURNED_BAD and ASLEEP in self.setup and "hold" in self._how:
            bound = seconds  # rollbacks are off, nobody answers the page, and ECS sees no hang
        if is_spared and any(self.service.flaws.values()) and seconds <= bound:
            return TURNED_BAD
        is_guess = self.server and seconds <= 2 * REACTS_SECONDS * self._unlocks_in_vain()
        return GUESSED if is_guess else ""

    def _unlocks_in_vain(self) -> int:
        """Each costs the operator two commands."""
        return sum(one.startswith("unlock") for one in self.operator.typed) - 1

    def _has_failed_after_rollback(self) -> bool:
        """Whether the first version fell sick when it had been kept against a new one."""
        sick = max((BEGAN + one.at for one in self.schedule if one.kind in (HANG, CUT)), default=0)
        told = (subject.partition(": ")[2] for at, subject, _ in self.aws.messages if at < sick)
        return any(one.startswith(("rolling back", "held")) for one in told)

    def _ran(self) -> Ran:
        ran = super()._ran()
        survives = self.twin.has_data() and self.twin.cluster.has_quorum()
        exception = next(iter(self._excuses), self.watcher.ignored_alarm)
        return replace(ran, forced=exception, twin_died=not survives)
