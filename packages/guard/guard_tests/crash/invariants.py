"""Checks a rolling deployment's invariants: continuously, after each guard step, and at the end.

Tests refer to a violation by its kind. The main kinds are:

- ``quorum``: the quorum was lost.
- ``second``: a voter was released while another voter was missing.
- ``exposed``: fewer than a quorum of voters were left locked.
- ``unbaked``, ``unchecked``: a node was released before the bake or the custom checks had passed.
- ``frozen``: a node was released during a freeze.
- ``bad``: a node was released after the new version had visibly failed.
- ``converted``: the old version was given a volume that the new version had converted.
- ``astray``: the run ended with something left to clean up.
- ``again``: an execution reported a deployment that had finished before it started.
"""

import math
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from guard_tests.crash.scheduler import (
    CRASHES,
    CRASHES_AS_VOTER,
    DRAINED,
    HANGS_AS_VOTER,
    NEVER_JOINS,
    RETIRED,
    SCALED,
)
from quorumshift.domain.cluster.observation import quorum
from quorumshift.domain.deployment.budgets import PREEMPTION_TIMEOUT_SECONDS
from tests.crash.invariants import Watcher
from tests.crash.machines import DEPLOY, Execution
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
    from guard_tests.crash.world import RollingWorld

FINAL = ("deployed", "restored", "rolled back", "failed", "held", "superseded")
"""The title prefixes of an execution's final notification."""
# The known exceptions: accepted reasons for a lost quorum or an ignored alarm.
BEYOND_TOLERANCE = "a bad version and more failures than are tolerated beside it"
CAME_BACK_BAD = "ECS replaced a lost voter with the bad version"
UNLOCKED = "ECS stopped a voter that it had no slot or no time to protect, beside a failure"
UNSEEN = "a crashing version took votes by itself while no function could act"
SCALED_OUT = "a raised desired count added a failing voter beside the one that baked"
IGNORED_ALARM = "a node was replaced under an alarm that was firing before the deployment began"
INHERITED_ALARM = "a fix ignored an alarm that fired before the guard began to track the fix"
FAIL_AS_VOTERS = (CRASHES_AS_VOTER, HANGS_AS_VOTER)
RETRY_SECONDS = 60.0
"""The time from the end of an outage until Lambda or Step Functions retries."""
OLD = f"{DEFINITION}11"
URGENT_SECONDS = 48 * 3600
"""A node that AWS will stop within this time is replaced even during a freeze."""
HURRIED_SECONDS = 1200
"""The bake may be skipped if a retirement is due within this time."""
STEP_SECONDS = 1.5
"""The time from an observation's first call until the step that is based on it."""


class RollingWatcher(Watcher):
    """Checks the invariants while a scenario runs.

    ``settled``: the start, end and digests of each period in which only current tasks ran and
    voted.
    ``bad_since``: when an alarm or a failed task first showed that the version is bad.
    ``is_lost``: whether the quorum has been lost.
    ``forced``, ``ignored_alarm``: the known exception for that loss, or for an ignored alarm.
    """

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
        """The voters lost to external faults since the cluster was last fully healthy."""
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
        """Record the result of a custom check on this task."""
        if passed:
            self._passed.add(task)
        else:
            self._refused.add(task.set)
            self.world.service.touch()

    def voting(self) -> list[Task]:
        """The tasks whose nodes vote and are up."""
        up = {voter.address for voter in self.world.cluster.voters() if voter.up}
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
        """Whether the quorum survives losing these nodes. Released voters count as already lost."""
        doomed = set(self.voting()) - self.kept()
        return super().tolerates(addresses | {task.address for task in doomed})

    def flaw_strikes(self, task: Task) -> None:
        """Record that a bad version is taking this task down."""
        self._failed.add(task)
        if task in self.voting():
            self._flaws.append(self.world.hub.now)

    def _why_forced(self) -> str:
        """Explain why no guard could have kept the quorum, or return an empty string.

        docs/concepts/guarantees.md lists each exception. The guard's own steps are checked
        separately, and no exception applies to them.
        """
        world, service = self.world, self.world.service
        tolerance = (world.size - 1) // 2
        down = {voter.address for voter in world.cluster.voters() if not voter.up}
        failures = sum(task.address in down for task in self.failures)
        removed = sum(not world.cluster.at(task.address) for task in self.failures)
        unfilled = min(removed, max(0, world.size - len(world.cluster.voters())))
        if failures + unfilled >= tolerance and self._flaws:
            return BEYOND_TOLERANCE
        if self._flaws and failures + self._replaced_by_bad(down) >= tolerance:
            return CAME_BACK_BAD
        flawed = sum(task.address in down for task in self._failed if service.flaws.get(task))
        votes_unasked = service.shape.joins or service.shape.pooled
        max_tasks = sum(n * service.percent[name][1] // 100 for name, n in service.counts.items())
        added = max_tasks - world.size if service.desired > world.size else 0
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
        tripped = {
            deployment.group for deployment in service.broken if service.has_tripped(deployment)
        }
        return len(names) == 1 and names <= tripped

    def _replaced_by_bad(self, down: set[str]) -> int:
        """Count the failed voters that ECS replaced with a bad version, which then failed too.

        This only applies if a replacement gets its vote without the guard's help.
        """
        service = self.world.service
        if not (service.shape.static or service.shape.joins):
            return 0
        flawed = (task for task, flaw in service.flaws.items() if flaw and task.address in down)
        groups = {task.set.group for task in flawed}
        return sum(t.address not in down and t.set.group in groups for t in self.failures)

    def _is_out(self) -> bool:
        """Whether Lambda, ECS or the network path to the nodes is down."""
        return any(map(self.world.calls.out, ("lambda", "ecs", "raft")))

    def _could_lock(self, task: Task) -> bool:
        """Whether the guard had a chance to lock a task that became a voter automatically."""
        return task in self._ever_locked or self._could_act_since(self._voted[task])

    def _could_act_since(self, at: float) -> bool:
        """Whether the guard knew of the deployment, and could reach ECS and the nodes."""
        world = self.world
        callers = (call.by for call in world.calls.made if call.at > at and call.api == "raft")
        needed = ("all", "lambda", "ecs", "raft")
        outages = (fault for fault in world.schedule if fault.api in needed)
        had_outage = any(
            outage.at <= world.hub.now - world.began
            and at - world.began <= outage.at + outage.seconds + RETRY_SECONDS
            for outage in outages
        )
        return not had_outage and (not world.is_deaf or any(caller != "Keep" for caller in callers))

    def has_failures(self) -> bool:
        """Whether a voter is down, other than one that the guard let ECS stop."""
        lost = self._just_lost(float("inf"), "ecs")
        down = (voter for voter in self.world.cluster.voters() if not voter.up)
        return any(voter.address in lost or self._is_frozen(voter) for voter in down)

    def look(self) -> None:
        """Update the history and check the invariants. Called after every simulated event."""
        world, service = self.world, self.world.service
        state = (service.version, len(world.cluster.log))
        if state == self._seen and self._alarmed == bool(world.aws.alarms):
            return
        self._seen = state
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
        healthy = {t for t in self.kept() if service.flaws.get(t) not in (CRASHES, *FAIL_AS_VOTERS)}
        if len(voting) == len(world.cluster.voters()) >= world.size and healthy >= {*voting}:
            self.failures, self._flaws = [], []
        if not world.cluster.has_quorum() and not self.is_lost:
            self.is_lost, self.forced = True, self._why_forced()
            if not self.forced:
                self.say("quorum", "the cluster has lost its quorum")
        failed = (self._has_failed(deployment) for deployment in service.primaries.values())
        looks_bad = (world.aws.alarms and not self._why_alarm_is_ignored()) or any(failed)
        self.bad_since = (self.bad_since or world.hub.now) if looks_bad else None
        self._alarmed = bool(world.aws.alarms)
        settled = all(map(service.is_current, service.staying)) and not self._misplaced()
        was_settled = bool(self.settled) and self.settled[-1][1] > world.hub.now
        if was_settled and not settled:
            self.settled[-1] = (self.settled[-1][0], world.hub.now, self.settled[-1][2])
        if settled and not was_settled:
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
        alarms = [fault for fault in world.schedule if fault.kind == "alarm"]
        deployed_at = (
            min(deployment.made for deployment in world.service.primaries.values()) - world.began
        )
        if not any(
            fault.kind == "update" and abs(fault.at - deployed_at) < 1 for fault in world.schedule
        ):
            return ""
        if any(alarm.at < deployed_at < alarm.at + alarm.seconds for alarm in alarms):
            return IGNORED_ALARM
        return INHERITED_ALARM if self._inherits_alarm(world.began + deployed_at) else ""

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

    def _has_failed(self, deployment: TaskSet) -> bool:
        """Whether a deployment has visibly failed. Once a broken secret is fixed, up to two failed
        tasks are ignored if no poll saw them vote."""
        service = self.world.service
        flaws = {flaw for task, flaw in service.flaws.items() if task.set is deployment}
        is_missed = self.world.is_deaf or not service.votes_for
        unseen = {CRASHES, CRASHES_AS_VOTER} if is_missed else {CRASHES}
        is_fixed = bool(flaws & unseen) and not service.flaw_of(deployment)
        return service.failed[deployment] > 2 * is_fixed or deployment in self._refused

    def before_step(self) -> None:
        """Remember what ``stepped`` compares with."""
        self._kept, self._locked = self.kept(), self.locked()
        self._locked_quorum = len(self._locked) >= self._lockable_quorum()

    def _lockable_quorum(self) -> int:
        """Return how many voters must stay locked. In a pool, ECS can only protect the extra task
        after a release, so a pool of two can't keep both voters locked."""
        world, voters = self.world, len(self.world.cluster.voters())
        slots = min(world.size, max(3, world.service.desired))
        if not world.service.shape.pooled:
            return quorum(voters)
        return min(quorum(min(voters, slots)), max(1, world.service.desired - 1))

    def stepped(self, step: str, before: int, stood: bool, died: int) -> None:
        """Check that a guard step was safe. ``Watcher.stepped`` describes the arguments."""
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
        min_voters = min(world.size, service.desired) - stops_first
        # A rollback between the observation and the step dooms the one voter without a lock.
        doomed = len(self.voting()) > len(kept) and world.hub.now - service.turned_at < STEP_SECONDS
        if given_up and len(kept) + unseen + doomed < min_voters:
            self.say("second", f"{step} left {len(kept)} voters, while another one is missing")
        if self._locked_quorum and len(locked) + unseen < self._lockable_quorum():
            self.say("exposed", f"{step} left only {len(locked)} voters locked")
        looks_bad = self.bad_since is not None and world.hub.now - self.bad_since > MEASURED_SECONDS
        scaled_in = len(self._locked) > service.desired
        for task in () if scaled_in else self._locked - locked:
            forward = service.primaries[task.set.group] not in service.rollbacks
            action = f"{step} gave up {task.address}"
            if not (service.is_current(task) or self._may_leave_unbaked(task, forward)):
                self._judge_bake(action, service.digest(service.primaries[task.set.group]))
            if forward and not service.is_current(task):
                if looks_bad and not (self._repairs(task) or self._is_due(task)):
                    self.say("bad", f"{action} after the version had shown as bad")
                if world.aws.alarms and (exception := self._why_alarm_is_ignored()):
                    self.ignored_alarm = exception
                self._judge_gates(action, task)

    def _may_leave_unbaked(self, task: Task, forward: bool) -> bool:
        """Whether the task belongs to a change that has failed or is being rolled back."""
        world, service = self.world, self.world.service
        if service.created[task] < world.began:
            return False
        polls = (call.by for call in reversed(world.calls.made) if call.by.startswith("Poll"))
        failed = any(
            service.digest(other.set) == service.digest(task.set) for other in self._failed
        )
        return failed or not forward or next(polls, "") == "PollRollback"

    def _judge_bake(self, action: str, digest: str) -> None:
        """Check that the incoming version, ``digest``, has baked, even if it has served before."""
        world, service, now = self.world, self.world.service, self.world.hub.now
        running = (
            execution for execution in world.machines.all.values() if execution.status == "RUNNING"
        )
        is_skipped = any('"skipBake": true' in execution.given for execution in running)
        dates = world.deeds.deadlines.values()
        if is_skipped and min(dates, default=now) - now < HURRIED_SECONDS:
            return
        if digest in self._baked:
            return
        new = (
            task
            for task in self.kept()
            if service.is_current(task) and task.set.made >= world.began
        )
        tenures = [
            now - self._voted.get(task, now) for task in new if service.digest(task.set) == digest
        ]
        scaled_in = service.desired < world.size  # then the new voter is one too many
        early = (not service.shape.stops_first or scaled_in) and not service.shape.joins
        if len(tenures) > early and max(tenures) < world.settings.node_bake_seconds:
            self.say("unbaked", f"{action} when the new version had voted for {max(tenures):.0f} s")

    def _judge_gates(self, action: str, task: Task) -> None:
        """Check that a release respects freezes and custom checks.

        A replacement that has already started may finish, and its new voter is checked afterwards.
        """
        world, service = self.world, self.world.service
        polls = (call.by for call in reversed(world.calls.made) if call.by.startswith("Poll"))
        if next(polls, "") == "PollRollback":
            return  # no gate holds up a rollback, which the revision alone does not always show
        primaries = {*service.primaries.values()}
        is_first = {*map(service.digest, primaries)} == {service.digest(service.made[0])}
        if is_first and world.deeds.reverted and primaries & service.rollbacks:
            return  # the team's revert also restarts the services that its change had not reached
        begun = not service.shape.stops_first
        primary = service.primaries[task.set.group]
        same = service.digest(task.set) == service.digest(primary)
        seconds_left = world.deeds.deadlines.get(task.set.group, math.inf) - world.hub.now
        # As documented, a freeze only delays the start of a replacement for AWS maintenance.
        decided = primary.made if same and seconds_left < math.inf else world.hub.now
        frozen = any(start + MEASURED_SECONDS < decided < end for start, end in world.freezes)
        self._given_up_in_freeze += frozen and not (same and seconds_left <= URGENT_SECONDS)
        if self._given_up_in_freeze > begun:
            self.say("frozen", f"{action} during a freeze")
        new = [
            voter
            for voter in self.kept()
            if service.is_current(voter) and voter.set.made >= world.began
        ]
        forward = (voter for voter in new if voter.set not in service.rollbacks)
        # ECS may have replaced a lost node, in the first version, before this deployment began.
        deployed_at, old_digest = (
            service.primaries[task.set.group].made,
            service.digest(service.made[0]),
        )
        own = (
            voter
            for voter in forward
            if service.created[voter] >= deployed_at or service.digest(voter.set) != old_digest
        )
        unchecked = [voter.address for voter in own if voter not in self._passed]
        if world.settings.checks and len(unchecked) > begun and not self._is_due(task):
            self.say("unchecked", f"{action} before {unchecked} had passed the checks")

    def _is_due(self, task: Task) -> bool:
        """Whether AWS will stop the task regardless of alarms, and its version isn't changing."""
        group, service = task.set.group, self.world.service
        same = service.digest(task.set) == service.digest(service.primaries[group])
        return same and group in self.world.deeds.deadlines

    def _repairs(self, task: Task) -> bool:
        """Whether the task is being replaced by a later deployment than the one that failed."""
        service = self.world.service
        primary = service.primaries[task.set.group]
        has_run = any(service.digest(t.set) == service.digest(primary) for t in service.flaws)
        if self._failed and not has_run:  # an alarm is that of the version which has failed
            return True
        is_no_worse = service.flaws.get(task) or not service.flaw_of(primary)
        return bool(is_no_worse) and primary.made > (self.bad_since or 0)

    def _failed_unseen(self) -> int:
        """Count the voters that failed too recently for the guard to be sure to have noticed."""
        since = self.world.hub.now - MEASURED_SECONDS
        return sum(at > since for at in (*self.world.deeds.struck, *self._flaws))

    def _misplaced(self) -> str:
        """Describe any mismatch between the members, the voters and the tasks."""
        world = self.world
        members = sorted(world.cluster.nodes[raft_id].address for raft_id in world.cluster.config())
        # ECS starts a replacement alongside a draining task. The replacement needs no vote yet.
        staying = world.service.staying
        drains = {task.set.group for task in staying if task in world.service.evicted}
        needed = (
            task for task in staying if task.address in members or task.set.group not in drains
        )
        tasks = sorted(task.address for task in needed)
        if members == tasks == sorted(task.address for task in self.voting()):
            return ""
        voting = sorted(task.address for task in self.voting())
        return f"the members are {members}, of which {voting} vote, and the tasks are {tasks}"

    def may_run(self, execution: Execution) -> bool:
        """Whether this execution may still be running when the scenario ends.

        The repair loop runs while a version whose nodes vote automatically is held, or while ECS
        starts tasks that can't join. A ``watch-`` execution only has to finish for a bad version.
        """
        service = self.world.service
        if execution.name.startswith("watch-"):
            return not any(service.flaws.get(task) in FAIL_AS_VOTERS for task in self.voting())
        return (self.world.service.shape.joins and self.is_held()) or self._cannot_be_whole()

    def _cannot_be_whole(self) -> bool:
        """Whether a voter can't be restored, and the operator has been notified. Either the version
        broke after it was deployed, or the team put the old version on a converted volume."""
        service = self.world.service
        flawed = (
            deployment
            for deployment in service.completed.values()
            if deployment in service.primaries.values()
        )
        fails = any(service.flaw_of(deployment) in (CRASHES, NEVER_JOINS) for deployment in flawed)
        reverted = service.unread and self.world.deeds.reverted
        last = self.world.aws.messages[-1:] if fails or reverted else ()
        return any(
            re.search(r"voters\s+(are\s+healthy|healthy\s+\()|nodes\s+are\s+ready", text)
            for _, _, text in last
        )

    def _executes(self) -> bool:
        running = (
            execution
            for execution in self.world.machines.all.values()
            if execution.status == "RUNNING"
        )
        return any(
            execution.machine == DEPLOY or not self.may_run(execution) for execution in running
        )

    def is_held(self) -> bool:
        """Whether a hold has been reported, and no service has been deployed since."""
        world = self.world
        deployed = max(deployment.made for deployment in world.service.primaries.values())
        return any(at >= deployed and " is held" in text for at, _, text in world.aws.messages)

    def astray(self) -> str:
        """Describe what is left to clean up, or return an empty string."""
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
    """Yield the violations that can only be detected once the scenario has ended."""
    yield from unfinished(world)
    for execution in world.machines.all.values():
        if execution.machine == DEPLOY and execution.status != "RUNNING":
            yield from _told(world, execution)
    updated = [name for by, name in world.updates if by == "CreateDeployment"]
    request_count = sum(
        "follow" not in execution.given
        for execution in world.machines.all.values()
        if execution.machine == DEPLOY
    )
    if any(updated.count(name) > request_count for name in updated):
        yield "twice", "a service was deployed twice for one execution"
    served = [digests for _, _, digests in world.watcher.settled]
    has_later_request = any(
        execution.name in ("second", "skip") for execution in world.machines.all.values()
    )
    registered = (world.first.data or {}).get("revision") if world.deploys_itself else None
    new = registered["to"] if registered else world.new  # a doubled call registers two
    if must_deploy(world) and not any(
        _collect_digests(world, new) >= digests
        for digests in (served if has_later_request else served[-1:])
    ):
        yield "deployed", "the new version does not run"


def _told(world: RollingWorld, execution: Execution) -> Iterator[Wrong]:
    """Check that the execution sent exactly one final notification, and that it was true."""
    final_messages = {
        title: text for title, text in messages_about(world, execution) if title.startswith(FINAL)
    }
    quiet = execution.ended is None or execution.ended.at == "Skipped"
    if len(final_messages) > 1 or not (
        final_messages or quiet or never_ran(world, execution, TELL_AN_END)
    ):
        yield (
            f"told {execution.name}",
            f"the last messages about {execution.name} were {sorted(final_messages)}",
        )
    meanwhile = {
        digests
        for begin, end, digests in world.watcher.settled
        if execution.started < end and begin <= (execution.stopped or 0)
    }
    earlier = [other for other in world.machines.all.values() if other.started < execution.started]
    idle = all(deployment.made < execution.started for deployment in world.service.made) and any(
        begin <= (other.stopped or 0) and (execution.stopped or 0) <= end
        for begin, end, _ in world.watcher.settled
        for other in earlier
        if other.machine == DEPLOY and other.ended and other.ended.at in ("Deployed", "RolledBack")
    )
    succeeded = final_messages.keys() & {"deployed", "deployed in part", "restored"}
    if idle and succeeded:
        yield "again", f"{execution.name} reported a deployment that was over before it started"
    outage = any(fault.api and fault.seconds > 600 for fault in world.schedule)
    if (
        execution.states.count("WaitForRoom") * world.settings.poll_seconds
        >= PREEMPTION_TIMEOUT_SECONDS
        and not outage
    ):
        yield "stalled", f"{execution.name} waited for a rollback that nobody made"
    verdict = (execution.data or {}).get("verification") or {"decision": "proceed"}
    passed = any(re.search("Raft cluster +pass", text) for text in final_messages.values())
    if passed and verdict["decision"] != "proceed":
        yield (
            "evidence",
            f"the messages of {execution.name} say that an unhealthy cluster has passed",
        )
    revision = (execution.data or {}).get("revision") or {}
    # Somebody else may deploy only some of the services. We register a revision for each.
    may_be_partial = "follow" in execution.given or execution.name.startswith("due-")
    wanted = _collect_digests(world, revision.get("to", ""))
    if succeeded and not any(
        digests & wanted if may_be_partial else digests <= wanted for digests in meanwhile
    ):
        yield f"true {execution.name}", f"{execution.name} has not deployed, and it was said"
    was_restored = any(digests <= _find_rollback_digests(world, execution) for digests in meanwhile)
    if any(title.startswith("rolled back") for title in final_messages) and not was_restored:
        yield f"true {execution.name}", f"{execution.name} was not rolled back, and it was said"
    if any(title.startswith("superseded") for title in final_messages):
        later = sum(deployment.made >= execution.started for deployment in world.service.made)
        # Whoever stops a rollback makes the deployment from before it primary again.
        stopped = (
            deployment for deployment, at in world.service.broken.items() if at >= execution.started
        )
        later += sum(deployment in world.service.rollbacks for deployment in stopped)
        if later <= (0 if "follow" in execution.given else len(world.service.counts)):
            yield f"true {execution.name}", f"{execution.name} was not superseded, and it was said"


def _collect_digests(world: RollingWorld, revision: str) -> set[str]:
    """Return the digests that deployments of this revision, or of a copy of it, have run."""
    service, images = world.service, world.aws.source.revisions
    deployments = (
        deployment
        for deployment in service.made
        if images[deployment.revision] == images.get(revision)
    )
    return {service.digest(deployment) for deployment in deployments}


def _find_rollback_digests(world: RollingWorld, execution: Execution) -> set[str]:
    """Return the digests that this execution may roll back to: those of the last version that an
    earlier execution deployed, or else those of the initial version."""
    ends = [
        other.stopped
        for other in world.machines.all.values()
        if other.machine == DEPLOY
        and "VerifyOutcome" in other.states
        and other.started < execution.started
    ]
    last = max(filter(None, ends), default=0)
    settled = [digests for begin, _, digests in world.watcher.settled if begin <= last]
    return {*settled[-1]} if settled else {world.service.digest(world.service.made[0])}
