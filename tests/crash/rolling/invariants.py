"""Judges a rolling deployment: at every moment, after each step of ours, and at the end."""

from __future__ import annotations

import math
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.deployment.budgets import PREEMPTION_TIMEOUT_SECONDS
from tests.crash.invariants import Watcher
from tests.crash.machines import DEPLOY, Execution
from tests.crash.rolling.scheduler import (
    CRASHES,
    CRASHES_AS_VOTER,
    DRAINED,
    HANGS_AS_VOTER,
    NEVER_JOINS,
    RETIRED,
    SCALED,
)
from tests.crash.service import MEASURED_SECONDS, Task, TaskSet
from tests.crash.verdict import (
    TELL_AN_END,
    Wrong,
    messages_about,
    must_deploy,
    never_ran,
    unfinished,
)
from tests.sample import DEFINITION

if TYPE_CHECKING:
    from tests.crash.rolling.world import RollingWorld

FINAL = ("deployed", "restored", "rolled back", "failed", "held", "superseded")
"""How messages begin that report an end."""
BEYOND_TOLERANCE = "a bad version and more failures than are tolerated beside it"
CAME_BACK_BAD = "ECS replaced a lost voter with the bad version"
UNLOCKED = "ECS stopped a voter that it had no slot or no time to protect, beside a failure"
UNSEEN = "a crashing version took votes by itself while no function could act"
SCALED_OUT = "a raised desired count added a failing voter beside the one that baked"
IGNORED_ALARM = "a node was replaced under an alarm that was firing before the deployment began"
INHERITED_ALARM = "a fix ignored an alarm that fired before the guard began to track the fix"
FAIL_AS_VOTERS = (CRASHES_AS_VOTER, HANGS_AS_VOTER)
RETRY_SECONDS = 60.0
"""From the end of an outage until Lambda or Step Functions tries again."""
OLD = f"{DEFINITION}11"
URGENT_SECONDS = 48 * 3600
"""From then on a node that AWS is going to stop is replaced in a freeze too."""
HURRIED_SECONDS = 1200
"""So shortly before the date of a retirement, its bake may be left out."""
STEP_SECONDS = 1.5
"""From the first call of an observation until the step that follows from it."""


class RollingWatcher(Watcher):
    """``settled``: from when to when only current tasks ran and voted, and their digests.
    ``bad_since``: since when an alarm fires or a task of a bad version has failed."""

    world: RollingWorld

    def __init__(self, world: RollingWorld) -> None:
        super().__init__(world)
        self.settled: list[tuple[float, float, frozenset[str]]] = []
        self.bad_since: float | None = None
        self._kept: set[Task] = set()
        self._locked: set[Task] = set()
        self._ever_locked: set[Task] = set()
        self._locked_quorum = True
        self._alarmed = False
        self._passed: set[Task] = set()
        self._refused: set[TaskSet] = set()
        self._given_up_in_freeze = 0
        self.failures: list[Task] = []
        """The voters that have failed for no fault of a version since the cluster was whole."""
        self.is_lost = False
        self.forced = self.ignored_alarm = ""
        self._flaws: list[float] = []
        self._released: set[str] = set()
        self._voted: dict[Task, float] = {}
        self._voting: list[Task] = []
        self._baked: set[str] = set()
        self._failed: set[Task] = set()
        """The tasks that have crashed, or have stopped answering."""

    def was_checked(self, task: Task, *, passed: bool) -> None:
        """The task has answered the team's check."""
        if passed:
            self._passed.add(task)
        else:
            self._refused.add(task.set)
            self.world.service.touch()

    def voting(self) -> list[Task]:
        """The tasks whose nodes vote and are up."""
        up = {one.address for one in self.world.cluster.voters() if one.up}
        return [task for task in self.world.service.tasks if task.running and task.address in up]

    def kept(self) -> set[Task]:
        """The voters that ECS is not about to stop."""
        service, now = self.world.service, self.world.hub.now
        staying = (task for task in self.voting() if task not in service.stopping)
        wanted = {task for task in service.tasks if service.is_current(task)} - {*service.evicted}
        return {task for task in staying if task.locked(now) or task in wanted}

    def locked(self) -> set[Task]:
        """The voters that no deployment can stop."""
        return {task for task in self.kept() if task.locked(self.world.hub.now)}

    def tolerates(self, addresses: set[str]) -> bool:
        """See there. A voter that was released has spent the tolerance like one that failed."""
        doomed = set(self.voting()) - self.kept()
        return super().tolerates(addresses | {task.address for task in doomed})

    def flaw_strikes(self, task: Task) -> None:
        """A bad version takes this task down now."""
        self._failed.add(task)
        if task in self.voting():
            self._flaws.append(self.world.hub.now)

    def _why_forced(self) -> str:
        """Why no guard could have kept the quorum; empty: it is ours to answer for. Each of these
        is in docs/reference/guarantees.md. A step of ours is judged by itself, whatever this
        says."""
        world, service = self.world, self.world.service
        tolerance = (world.size - 1) // 2
        down = {one.address for one in world.cluster.voters() if not one.up}
        failures = sum(task.address in down for task in self.failures)
        removed = sum(not world.cluster.at(task.address) for task in self.failures)
        unfilled = min(removed, max(0, world.size - len(world.cluster.voters())))
        if failures + unfilled >= tolerance and self._flaws:
            return BEYOND_TOLERANCE
        if self._flaws and failures + self._replaced_by_bad(down) >= tolerance:
            return CAME_BACK_BAD
        flawed = sum(task.address in down for task in self._failed if service.flaws.get(task))
        votes_unasked = service.shape.joins or service.shape.pooled
        most = sum(n * service.percent[name][1] // 100 for name, n in service.counts.items())
        added = most - world.size if service.desired > world.size else 0
        if votes_unasked and 1 < flawed == len(down) <= added:
            return SCALED_OUT
        retired = {at for _, at, why in service.ended if why == RETIRED} & down
        flaws = set(map(service.flaw_of, service.primaries.values()))
        drained = {task.address for task, why in service.evicted.items() if why == DRAINED}
        if (retired or drained & down) and self.is_lost_to_breaker():
            return BEYOND_TOLERANCE  # no node can be spared beside that one
        if retired and flaws <= {CRASHES, NEVER_JOINS}:
            return BEYOND_TOLERANCE  # no successor could take their place before the date
        stopped = {at for _, at, why in service.ended if why == SCALED} & down
        if failures + bool(self._flaws) >= tolerance and stopped - self._released:
            return UNLOCKED
        # A released member that nobody could remove has spent the tolerance like a crash.
        unremoved = service.shape.joins and down & self._released and self._is_out()
        if unremoved and stopped - self._released:
            return UNLOCKED
        unseen = (task for task in self._voted if task.address in stopped - self._released)
        if service.shape.joins and any(not self._could_lock(task) for task in unseen):
            return UNLOCKED
        dead_since = self._flaws[-1] if self._flaws else 0
        dead_since = max((at for at in self._flaws if at < dead_since), default=dead_since)
        if service.shape.joins and self._flaws and not self._could_act_since(dead_since):
            return UNSEEN
        return ""

    def is_lost_to_breaker(self) -> bool:
        """Whether one node cannot start, because ECS's circuit breaker has given its converted
        volume to the old version."""
        service = self.world.service
        names = {task.set.group for task in service.unread}
        tripped = {one.group for one in service.broken if service.has_tripped(one)}
        return len(names) == 1 and names <= tripped

    def _replaced_by_bad(self, down: set[str]) -> int:
        """How many failed voters ECS has brought back in a flawed version, which has failed too.
        Only with static members does the successor vote without our doing."""
        service = self.world.service
        if not (service.shape.static or service.shape.joins):
            return 0
        flawed = (task for task, flaw in service.flaws.items() if flaw and task.address in down)
        groups = {task.set.group for task in flawed}
        return sum(t.address not in down and t.set.group in groups for t in self.failures)

    def _is_out(self) -> bool:
        return any(map(self.world.calls.out, ("lambda", "ecs", "raft")))

    def _could_lock(self, task: Task) -> bool:
        """Whether a function could have locked a task that took its vote by itself."""
        return task in self._ever_locked or self._could_act_since(self._voted[task])

    def _could_act_since(self, at: float) -> bool:
        """Whether a function knew of the deployment, and reached ECS and the nodes."""
        world = self.world
        called = (one.by for one in world.calls.made if one.at > at and one.api == "raft")
        needed = ("all", "lambda", "ecs", "raft")
        outages = (one for one in world.schedule if one.api in needed)
        out = any(
            one.at <= world.hub.now - world.began
            and at - world.began <= one.at + one.seconds + RETRY_SECONDS
            for one in outages
        )
        return not out and (not world.is_deaf or any(by != "Keep" for by in called))

    def has_failures(self) -> bool:
        """See there. A voter that we had ECS stop is no failure."""
        lost = self._just_lost(float("inf"), "ecs")
        down = (one for one in self.world.cluster.voters() if not one.up)
        return any(one.address in lost or self._is_frozen(one) for one in down)

    def look(self) -> None:
        """After each thing that happened."""
        world, service = self.world, self.world.service
        seen = (service.version, len(world.cluster.log))
        if seen == self._seen and self._alarmed == bool(world.aws.alarms):
            return
        self._seen = seen
        voting = self.voting()
        self._voted = {
            task: self._voted.get(task, world.hub.now) for task in (*self._voted, *voting)
        }
        for task in self._voting:
            is_new = service.created[task] >= world.began
            if is_new and world.hub.now - self._voted[task] >= world.settings.node_bake_seconds:
                self._baked.add(service.digest(task.set))
        self._failed |= {task for task in self._voting if task not in voting and task.running}
        self._voting = voting
        self._ever_locked |= self.locked()
        # A voter whose version is going to take it down spends the tolerance already.
        sound = {t for t in self.kept() if service.flaws.get(t) not in (CRASHES, *FAIL_AS_VOTERS)}
        if len(voting) == len(world.cluster.voters()) >= world.size and sound >= {*voting}:
            self.failures, self._flaws = [], []
        if not world.cluster.has_quorum() and not self.is_lost:
            self.is_lost, self.forced = True, self._why_forced()
            if not self.forced:
                self.say("quorum", "the cluster has lost its quorum")
        failed = (self._has_failed(one) for one in service.primaries.values())
        shows = (world.aws.alarms and not self._why_alarm_is_ignored()) or any(failed)
        self.bad_since = (self.bad_since or world.hub.now) if shows else None
        self._alarmed = bool(world.aws.alarms)
        settled = all(map(service.is_current, service.staying)) and not self._misplaced()
        was = bool(self.settled) and self.settled[-1][1] > world.hub.now
        if was and not settled:
            self.settled[-1] = (self.settled[-1][0], world.hub.now, self.settled[-1][2])
        if settled and not was:
            digests = frozenset(service.digest(task.set) for task in service.staying)
            self.settled.append((world.hub.now, float("inf"), digests))
        if service.unread and not self.world.deeds.reverted:
            self.say(
                "converted", f"the old version got the volume of {service.unread[0].set.group}"
            )

    def _why_alarm_is_ignored(self) -> str:
        """Return the known exception that lets a tool's deployment ignore the alarm, if any.

        If the tool deployed while the alarm fired, ECS ignores that alarm for the whole deployment,
        and so does the guard: it may be the reason for a fix."""
        world = self.world
        alarms = [one for one in world.schedule if one.kind == "alarm"]
        made = min(one.made for one in world.service.primaries.values()) - world.began
        if not any(one.kind == "update" and abs(one.at - made) < 1 for one in world.schedule):
            return ""
        if any(one.at < made < one.at + one.seconds for one in alarms):
            return IGNORED_ALARM
        return INHERITED_ALARM if self._inherits_alarm(world.began + made) else ""

    def _inherits_alarm(self, deployed_at: float) -> bool:
        """Whether the alarm was firing when the guard began to track a deployment that interrupted
        the rollback of a failed version. The guard attributes the alarm to that version."""
        world = self.world
        reads = (
            call.at
            for call in world.calls.made
            if (call.by, call.operation) == ("CreateDeployment", "describe_alarms")
        )
        tracked_at = next((at for at in reads if at > deployed_at), math.inf)
        was_firing = any(
            fault.at < tracked_at - world.began < fault.at + fault.seconds
            for fault in world.schedule
            if fault.kind in ("alarm", "silenced")
        )
        was_rolling_back = any(
            execution.started < deployed_at < (execution.stopped or 0)
            and any(
                title.startswith("rolling back") for title, _ in messages_about(world, execution)
            )
            for execution in world.machines.all.values()
            if execution.ended and execution.ended.at == "Superseded"
        )
        return was_firing and was_rolling_back

    def _has_failed(self, one: TaskSet) -> bool:
        """Up to two tasks that no poll has seen vote are forgiven once their secret is mended."""
        service = self.world.service
        flaws = {flaw for task, flaw in service.flaws.items() if task.set is one}
        is_missed = self.world.is_deaf or not service.votes_for
        unseen = {CRASHES, CRASHES_AS_VOTER} if is_missed else {CRASHES}
        is_mended = bool(flaws & unseen) and not service.flaw_of(one)
        return service.failed[one] > 2 * is_mended or one in self._refused

    def before_step(self) -> None:
        """Remember what ``stepped`` compares with."""
        self._kept, self._locked = self.kept(), self.locked()
        self._locked_quorum = len(self._locked) >= self._lockable_quorum()

    def _lockable_quorum(self) -> int:
        """In a pool, ECS has a slot for the task that is one more only after a release. So a
        pool of two cannot keep both locked."""
        world, voters = self.world, len(self.world.cluster.voters())
        slots = min(world.size, max(3, world.service.desired))
        if not world.service.shape.pooled:
            return quorum(voters)
        return min(quorum(min(voters, slots)), max(1, world.service.desired - 1))

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """See there."""
        world, service = self.world, self.world.service
        if stood and not world.cluster.has_quorum():
            self.say("quorum", f"{step} lost the quorum")
        if overruled := self._overruled():
            self.say("overruled", f"{step}: {overruled}")
        kept, locked = self.kept(), self.locked()
        unseen = max(died, self._failed_unseen())
        self._released |= {task.address for task in self._locked - locked}
        self._released -= {task.address for task in locked}
        given_up = self._kept - kept
        # A rollback may have corrected a pool's percentages, so that no task starts beside it.
        has_no_room = service.shape.pooled and all(p[1] <= 100 for p in service.percent.values())
        # An unreachable voter looks hung, so it may be removed before its replacement joins.
        looks_hung = {task.address for task in given_up} <= world.unreachable
        stops_first = service.shape.stops_first or has_no_room or looks_hung
        least = min(world.size, service.desired) - stops_first
        # A rollback between the observation and the step dooms the one voter without a lock.
        doomed = len(self.voting()) > len(kept) and world.hub.now - service.turned_at < STEP_SECONDS
        if given_up and len(kept) + unseen + doomed < least:
            self.say("second", f"{step} left {len(kept)} voters, while another one is missing")
        if self._locked_quorum and len(locked) + unseen < self._lockable_quorum():
            self.say("exposed", f"{step} left only {len(locked)} voters locked")
        shown = self.bad_since is not None and world.hub.now - self.bad_since > MEASURED_SECONDS
        scaled_in = len(self._locked) > service.desired
        for task in () if scaled_in else self._locked - locked:
            forward = service.primaries[task.set.group] not in service.rollbacks
            did = f"{step} gave up {task.address}"
            if not (service.is_current(task) or self._may_leave_unbaked(task, forward)):
                self._judge_bake(did, service.digest(service.primaries[task.set.group]))
            if forward and not service.is_current(task):
                if shown and not (self._repairs(task) or self._is_due(task)):
                    self.say("bad", f"{did} after the version had shown as bad")
                if world.aws.alarms and (exception := self._why_alarm_is_ignored()):
                    self.ignored_alarm = exception
                self._judge_gates(did, task)

    def _may_leave_unbaked(self, task: Task, forward: bool) -> bool:
        """Whether it has started for a change that is rolled back, or that has had a failure."""
        world, service = self.world, self.world.service
        if service.created[task] < world.began:
            return False
        polls = (one.by for one in reversed(world.calls.made) if one.by.startswith("Poll"))
        failed = any(service.digest(one.set) == service.digest(task.set) for one in self._failed)
        return failed or not forward or next(polls, "") == "PollRollback"

    def _judge_bake(self, did: str, digest: str) -> None:
        """That a version has served before counts for nothing. ``digest``: of the successor."""
        world, service, now = self.world, self.world.service, self.world.hub.now
        running = (one for one in world.machines.all.values() if one.status == "RUNNING")
        is_skipped = any('"skipBake": true' in one.given for one in running)
        dates = world.deeds.deadlines.values()
        if is_skipped and min(dates, default=now) - now < HURRIED_SECONDS:
            return
        if digest in self._baked:
            return
        new = (t for t in self.kept() if service.is_current(t) and t.set.made >= world.began)
        tenures = [now - self._voted.get(t, now) for t in new if service.digest(t.set) == digest]
        scaled_in = service.desired < world.size  # then the new voter is one too many
        early = (not service.shape.stops_first or scaled_in) and not service.shape.joins
        if len(tenures) > early and max(tenures) < world.settings.node_bake_seconds:
            self.say("unbaked", f"{did} when the new version had voted for {max(tenures):.0f} s")

    def _judge_gates(self, did: str, task: Task) -> None:
        """A swap that has begun is finished first, and its new voter is checked after that."""
        world, service = self.world, self.world.service
        polls = (one.by for one in reversed(world.calls.made) if one.by.startswith("Poll"))
        if next(polls, "") == "PollRollback":
            return  # no gate holds up a rollback, which the revision alone does not always show
        primaries = {*service.primaries.values()}
        is_first = {*map(service.digest, primaries)} == {service.digest(service.made[0])}
        if is_first and world.deeds.reverted and primaries & service.rollbacks:
            return  # the team's revert also restarts the services that its change had not reached
        begun = not service.shape.stops_first
        primary = service.primaries[task.set.group]
        same = service.digest(task.set) == service.digest(primary)
        left = world.deeds.deadlines.get(task.set.group, math.inf) - world.hub.now
        # As documented, a freeze only delays the start of a replacement for AWS maintenance.
        decided = primary.made if same and left < math.inf else world.hub.now
        frozen = any(a + MEASURED_SECONDS < decided < b for a, b in world.freezes)
        self._given_up_in_freeze += frozen and not (same and left <= URGENT_SECONDS)
        if self._given_up_in_freeze > begun:
            self.say("frozen", f"{did} during a freeze")
        new = [
            one for one in self.kept() if service.is_current(one) and one.set.made >= world.began
        ]
        forward = (one for one in new if one.set not in service.rollbacks)
        # ECS may have replaced a lost node, in the first version, before this deployment began.
        made, first = service.primaries[task.set.group].made, service.digest(service.made[0])
        own = (t for t in forward if service.created[t] >= made or service.digest(t.set) != first)
        unchecked = [one.address for one in own if one not in self._passed]
        if world.settings.checks and len(unchecked) > begun and not self._is_due(task):
            self.say("unchecked", f"{did} before {unchecked} had passed the checks")

    def _is_due(self, task: Task) -> bool:
        """Whether AWS is going to stop it, whatever fires, and its successor is no new version."""
        group, service = task.set.group, self.world.service
        same = service.digest(task.set) == service.digest(service.primaries[group])
        return same and group in self.world.deeds.deadlines

    def _repairs(self, task: Task) -> bool:
        """Whether the task gives way to a later deployment than the one that made it go wrong."""
        service = self.world.service
        primary = service.primaries[task.set.group]
        has_run = any(service.digest(t.set) == service.digest(primary) for t in service.flaws)
        if self._failed and not has_run:  # an alarm is that of the version which has failed
            return True
        is_no_worse = service.flaws.get(task) or not service.flaw_of(primary)
        return bool(is_no_worse) and primary.made > (self.bad_since or 0)

    def _failed_unseen(self) -> int:
        """How many voters have failed so recently that no observation has to show it."""
        since = self.world.hub.now - MEASURED_SECONDS
        return sum(at > since for at in (*self.world.deeds.struck, *self._flaws))

    def _misplaced(self) -> str:
        world = self.world
        members = sorted(world.cluster.nodes[one].address for one in world.cluster.config())
        # ECS starts a task beside one that it drains. That one needs no vote yet.
        staying = world.service.staying
        drains = {task.set.group for task in staying if task in world.service.evicted}
        needed = (one for one in staying if one.address in members or one.set.group not in drains)
        tasks = sorted(task.address for task in needed)
        if members == tasks == sorted(task.address for task in self.voting()):
            return ""
        voting = sorted(task.address for task in self.voting())
        return f"the members are {members}, of which {voting} vote, and the tasks are {tasks}"

    def may_run(self, one: Execution) -> bool:
        """The repair loop runs for as long as a version that votes by itself is held, or ECS
        starts tasks that cannot join. The watch matters only for a bad version."""
        service = self.world.service
        if one.name.startswith("watch-"):
            return not any(service.flaws.get(task) in FAIL_AS_VOTERS for task in self.voting())
        return (self.world.service.shape.joins and self.is_held()) or self._cannot_be_whole()

    def _cannot_be_whole(self) -> bool:
        """Whether a version has turned bad after it was deployed, or the team has put the old one
        on a converted volume, and the operator was told that a voter is missing."""
        service = self.world.service
        flawed = (one for one in service.completed.values() if one in service.primaries.values())
        fails = any(service.flaw_of(one) in (CRASHES, NEVER_JOINS) for one in flawed)
        reverted = service.unread and self.world.deeds.reverted
        last = self.world.aws.messages[-1:] if fails or reverted else ()
        return any(
            re.search(r"voters\s+(are\s+healthy|healthy\s+\()|nodes\s+are\s+ready", text)
            for _, _, text in last
        )

    def _executes(self) -> bool:
        running = (one for one in self.world.machines.all.values() if one.status == "RUNNING")
        return any(one.machine == DEPLOY or not self.may_run(one) for one in running)

    def is_held(self) -> bool:
        """Whether the operator was told of a hold, and no service was deployed since."""
        world = self.world
        deployed = max(one.made for one in world.service.primaries.values())
        return any(at >= deployed and " is held" in text for at, _, text in world.aws.messages)

    def astray(self) -> str:
        """What a deployment has left, in words."""
        service, now = self.world.service, self.world.hub.now
        if not (self.is_held() or self._cannot_be_whole()):
            if not all(map(service.is_current, service.tasks)):
                return "outdated tasks run, and nobody was told of a hold"
            if len(service.tasks) != service.desired:
                return f"{len(service.tasks)} tasks run"
            if misplaced := self._misplaced():
                return misplaced
        if self.world.server and self.world.server.drained:
            return "what a drain has switched off is still off"
        # A known exception: during a hold, ECS has no slot for a voter that joined by itself.
        full = service.shape.joins and self.is_held() and len(self.locked()) >= service.desired
        for task in () if full else self.voting():
            if not task.locked(now):
                return f"{task.address} votes and is not locked"
        return self._overruled()


def judge(world: RollingWorld) -> Iterator[Wrong]:
    """Everything that is wrong in the end."""
    yield from unfinished(world)
    for one in world.machines.all.values():
        if one.machine == DEPLOY and one.status != "RUNNING":
            yield from _told(world, one)
    ours = [name for by, name in world.updates if by == "CreateDeployment"]
    asked = sum(
        "follow" not in one.given for one in world.machines.all.values() if one.machine == DEPLOY
    )
    if any(ours.count(name) > asked for name in ours):
        yield "twice", "a service was deployed twice for one execution"
    ran = [digests for _, _, digests in world.watcher.settled]
    another = any(one.name in ("second", "skip") for one in world.machines.all.values())
    registered = (world.first.data or {}).get("revision") if world.deploys_itself else None
    new = registered["to"] if registered else world.new  # a doubled call registers two
    if must_deploy(world) and not any(
        _digests(world, new) >= one for one in (ran if another else ran[-1:])
    ):
        yield "deployed", "the new version does not run"


def _told(world: RollingWorld, one: Execution) -> Iterator[Wrong]:
    """One last message, and a true one."""
    last = {each: text for each, text in messages_about(world, one) if each.startswith(FINAL)}
    quiet = one.ended is None or one.ended.at == "Skipped"
    if len(last) > 1 or not (last or quiet or never_ran(world, one, TELL_AN_END)):
        yield f"told {one.name}", f"the last messages about {one.name} were {sorted(last)}"
    meanwhile = {
        digests
        for begin, end, digests in world.watcher.settled
        if one.started < end and begin <= (one.stopped or 0)
    }
    earlier = [each for each in world.machines.all.values() if each.started < one.started]
    idle = all(made.made < one.started for made in world.service.made) and any(
        begin <= (each.stopped or 0) and (one.stopped or 0) <= end
        for begin, end, _ in world.watcher.settled
        for each in earlier
        if each.machine == DEPLOY and each.ended and each.ended.at in ("Deployed", "RolledBack")
    )
    succeeded = last.keys() & {"deployed", "deployed in part", "restored"}
    if idle and succeeded:
        yield "again", f"{one.name} reported a deployment that was over before it started"
    outage = any(fault.api and fault.seconds > 600 for fault in world.schedule)
    if (
        one.states.count("WaitForRoom") * world.settings.poll_seconds >= PREEMPTION_TIMEOUT_SECONDS
        and not outage
    ):
        yield "stalled", f"{one.name} waited for a rollback that nobody made"
    verdict = (one.data or {}).get("verification") or {"decision": "proceed"}
    passed = any(re.search("Raft cluster +pass", text) for text in last.values())
    if passed and verdict["decision"] != "proceed":
        yield "evidence", f"the messages of {one.name} say that an unhealthy cluster has passed"
    revision = (one.data or {}).get("revision") or {}
    # Somebody else may deploy only some of the services. We register a revision for each.
    some = "follow" in one.given or one.name.startswith("due-")
    wanted = _digests(world, revision.get("to", ""))
    if succeeded and not any(each & wanted if some else each <= wanted for each in meanwhile):
        yield f"true {one.name}", f"{one.name} has not deployed, and it was said"
    back = any(each <= _served(world, one) for each in meanwhile)
    if any(each.startswith("rolled back") for each in last) and not back:
        yield f"true {one.name}", f"{one.name} was not rolled back, and it was said"
    if any(each.startswith("superseded") for each in last):
        later = sum(made.made >= one.started for made in world.service.made)
        # Whoever stops a rollback makes the deployment from before it primary again.
        stopped = (made for made, at in world.service.broken.items() if at >= one.started)
        later += sum(made in world.service.rollbacks for made in stopped)
        if later <= (0 if "follow" in one.given else len(world.service.counts)):
            yield f"true {one.name}", f"{one.name} was not superseded, and it was said"


def _digests(world: RollingWorld, revision: str) -> set[str]:
    """What the deployments of a revision, or of a copy of it, have run."""
    service, images = world.service, world.aws.source.revisions
    its = (one for one in service.made if images[one.revision] == images.get(revision))
    return {service.digest(one) for one in its}


def _served(world: RollingWorld, one: Execution) -> set[str]:
    """The digests that a rollback of this execution may end with: those of the first version, or of
    the last one that an earlier execution has deployed."""
    ends = [
        each.stopped
        for each in world.machines.all.values()
        if each.machine == DEPLOY and "VerifyOutcome" in each.states and each.started < one.started
    ]
    last = max(filter(None, ends), default=0)
    settled = [digests for begin, _, digests in world.watcher.settled if begin <= last]
    return {*settled[-1]} if settled else {world.service.digest(world.service.made[0])}
