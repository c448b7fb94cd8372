"""Drives a rolling deployment: judges the new version, opens the gate, and does the steps.

One poll repeats *observe, judge, move* until its time is over or a node is done. What it must
remember is in :class:`Memory`, which the execution stores.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

from quorumshift.domain.cluster.observation import ClusterObservation, Node
from quorumshift.domain.deployment.approval import HANDOVER, TRAFFIC, Pause, approval_of
from quorumshift.domain.deployment.poll import (
    DeploymentAssessment,
    DeploymentDecision,
    NodeByNodeObservation,
    assess_deployment,
    first_fault,
)
from quorumshift.domain.deployment.progress import (
    Deployment,
    DeploymentStage,
    EndedBy,
    HookResult,
    Progress,
    StageStatus,
    TaskFailure,
    answers_that_count,
)
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.facts import Facts, derive_facts
from quorumshift.domain.handover.rolling import Gate, Move, ServiceTasks, next_move
from quorumshift.domain.handover.steps import Step, StepKind
from quorumshift.domain.messages.notice import waits_between_nodes
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.domain.text import comma_list
from quorumshift.engines.rolling.fleet import ServiceState, Target
from quorumshift.engines.rolling.records import (
    Record,
    RollingDeployments,
    Status,
    name_of,
    unsettled,
)

if TYPE_CHECKING:
    from quorumshift.wiring import Wiring

LONGEST_POLL = 80
"""Seconds; the function may run for 290, which leaves time for a last step or the checks."""
_PAUSE, _RETRY, _IDLE = 1.0, 0.2, 10.0
"""Seconds before the next observation: while a node is replaced, after Raft has refused a step,
and while an approval or the end of a freeze is awaited."""
_SOON = 0.01
"""The shortest pause. None would keep a poll from ending with its news."""
_FRESH_SECONDS = 5.0
"""No step is done on an older observation."""
_LAG_SECONDS = 60.0
"""How long ECS may show the state from before a change, and how long a swap may take to undo."""
_OUTLIVES = 2
"""After a new voter has crashed, the next node waits so many times as long as that one voted."""
_MOST_STEPS, _MOST_EARLY = 100, 60
"""How many steps an execution keeps, and how many of its polls may end before their time."""
_WAITS = (("Terraform", 20), ("CloudFormation", 180))
"""Who waits for a steady state, and for how many minutes by default (the AWS provider's
``aws_ecs_service``, "Timeouts"; ECS Developer Guide, "Task scale-in protection")."""
HELD, FROZEN = "DeploymentHeld", "DeploymentsFrozen"
WAIT = DeploymentAssessment(DeploymentDecision.WAIT)


@dataclass(frozen=True, slots=True)
class DoneStep:
    """A step that Raft or ECS accepted. ``at``: epoch seconds."""

    at: float
    kind: StepKind
    address: str
    reason: str


@dataclass(frozen=True, slots=True)
class Memory:
    """What one poll passes to the next. Times are epoch seconds."""

    began: float
    targets: Mapping[str, Target] = field(default_factory=dict)
    """Service → its deployment, once that was seen as the primary one."""
    voters: tuple[str, ...] = ()
    """The tasks of the healthy voters."""
    steady_since: float = 0.0
    """Since when these are the same."""
    left: int = -1
    """How many tasks are outdated."""
    progress_at: float = 0.0
    """When that number last changed, or when an approval or a freeze was last awaited."""
    checked: tuple[str, ...] = ()
    """The new voters' tasks that have passed the checks."""
    fault: DeploymentAssessment | None = None
    """Why the version is bad."""
    fault_at: float = 0.0
    notified: tuple[str, ...] = ()
    sole_copies: Mapping[str, tuple[str, ...]] = field(default_factory=dict)
    """Raft id → what only this member had when it last answered."""
    voted: Mapping[str, float] = field(default_factory=dict)
    """Task → when it was first seen as a healthy voter; until it fails."""
    probation: float = 0.0
    """Seconds that the stabilisation lasts longer, because a new voter has crashed."""


@dataclass(frozen=True, slots=True)
class RollingObservation(NodeByNodeObservation):
    """One poll. ``waits_for``: what must happen before the next step, as a sentence."""

    memory: Memory = field(default_factory=lambda: Memory(0.0))
    steps: tuple[DoneStep, ...] = ()
    waits_for: str = ""


@dataclass(frozen=True, slots=True)
class Roller:
    """Polls one deployment, or its rollback. ``back``: the rollback."""

    w: Wiring
    deployments: RollingDeployments
    back: bool = False

    def poll(self, last: RollingObservation, seconds: int) -> RollingObservation:
        """Work for ``seconds``, or until a node is done or there is a decision."""
        clock, seen = self.w.clock, last
        until = clock.now() + min(seconds, LONGEST_POLL)
        while True:
            seen = replace(seen, at=clock.now(), waited=int(clock.now() - seen.memory.began))
            try:
                seen, pause = self._iterate(replace(seen, unseen="", meaning=WAIT))
            except Transient as error:
                seen = replace(seen, unseen=str(error))
                seen, pause = replace(seen, meaning=assess_deployment(seen, self.w.policy)), _IDLE
            if seen.meaning != WAIT:
                return seen
            news = seen.memory.left != last.memory.left or seen.checks != last.checks
            if news and pause and seen.early < _MOST_EARLY:
                return replace(seen, early=seen.early + 1)
            if clock.now() >= until:
                return seen
            clock.sleep(pause)

    def _iterate(self, seen: RollingObservation) -> tuple[RollingObservation, float]:
        """Observe and do one step. Returns the pause after it, too."""
        fleet, own, newest = self.deployments.fleet, seen.deployment.id, self.deployments.newest()
        record = newest if newest and newest.id == own else self.deployments.find(own)
        if record is None or newest is None or (self.back and record.status is Status.RUNNING):
            if seen.waited >= seen.deadline:
                raise Transient("the deployment's record cannot be read from the evidence log")
            return replace(seen, waits_for="The deployment's record is not readable yet."), _PAUSE
        services = fleet.services()
        if newest.id != record.id:
            return self._superseded(seen, record, newest.id), 0
        if self.back and (later := record.superseding(services)):
            ended = replace(record, status=Status.SUPERSEDED, message=name_of(later))
            return self._ended(seen, self.deployments.save(ended)), 0
        if not self.back:
            seen, record = self._follow_targets(seen, record, services)
            if record.status is not Status.RUNNING:
                if record.ended_by is EndedBy.ENGINE:  # perhaps before any poll saw why
                    seen = _with_failures(
                        seen, record, fleet.failures_of(record.targets, fleet.listings())
                    )
                return self._ended(seen, record), 0
            seen = self._gather(seen, record)
        read = fleet.listings()
        if not self.back:
            seen = _with_failures(seen, record, fleet.failures_of(record.targets, read))
        roster, each = fleet.tasks(services, deploying=True, read=read)
        cluster = self.w.observer.of_roster(roster)
        facts = derive_facts(cluster, self.w.dialect, self.w.policy)
        each = tuple(
            replace(tasks, may_retire=record.may_retire(service, services))
            for tasks, service in zip(each, services, strict=True)
        )
        seen = _remember(replace(seen, cluster=cluster, verdict=facts.verdict), facts, each)
        seen = self._judge(seen, record, services, each)
        checked = seen.memory.checked
        seen, gate, why = self._gate(seen, record, facts, each, services)
        move = next_move(facts, each, gate, managed=self.w.settings.manages_members)
        on_probation = seen.memory.probation and seen.at < self._stable_at(seen.memory)
        if on_probation and gate is Gate.PAUSED and _gives_up_voter(move, facts, each):
            move = Move(why)  # this swap too waits for its new voter
        reason = why if why and move.whole else move.reason
        seen = replace(seen, waits_for=reason, deployment=_staged(record, seen.memory, each))
        fault = seen.memory.fault
        if fault and (move.at_rest or seen.at - seen.memory.fault_at >= _LAG_SECONDS):
            return replace(seen, meaning=fault), 0
        if move.step:
            return self._act(seen, move.step, cluster)
        self._warn_of_waits(seen, record)
        pause = 0 if seen.memory.checked != checked else self._pause(seen, bool(why), move)
        return self._conclude(seen, record, move, gate, each, services), pause

    def _pause(self, seen: RollingObservation, gated: bool, move: Move) -> float:
        """Seconds until the next observation. One falls on the end of the stabilisation."""
        if seen.at < (stable_at := self._stable_at(seen.memory)):
            return min(_PAUSE, max(_SOON, stable_at - self.w.clock.now()))
        if gated and move.at_rest and seen.memory.progress_at == seen.at:
            return _IDLE
        return self._pause_after(seen.steps[-1]) if seen.steps else _PAUSE

    def _pause_after(self, step: DoneStep) -> float:
        """Raft shows a change within moments, and a new voter has no lock until we have seen it."""
        if step.kind in (StepKind.LOCK, StepKind.RELEASE):
            return _PAUSE
        return min(_PAUSE, max(_RETRY, (self.w.clock.now() - step.at) / 4))

    def _stable_at(self, memory: Memory) -> float:
        probation = min(memory.probation, self.w.settings.node_minutes * 60)
        return memory.steady_since + self.w.policy.stabilisation_seconds + probation

    # Whose deployment ECS makes

    def _follow_targets(
        self, seen: RollingObservation, record: Record, services: Sequence[ServiceState]
    ) -> tuple[RollingObservation, Record]:
        """Take in services that were updated late, and notice a rollback or a second deployment."""
        known, waited = dict(seen.memory.targets), seen.at - record.began
        late = {
            name: one
            for name, one in unsettled(services).items()
            if name not in record.targets and name not in known and one.id not in record.bad
        }
        targets = {**record.targets, **known, **late}
        record = replace(record, targets=targets)
        if late and record.status is Status.RUNNING:
            self.deployments.save(record)
        for service in services if record.status is Status.RUNNING else ():
            target, primary = targets.get(service.name), service.primary
            if target is None:
                continue
            if primary.id == target.id:
                known[service.name] = target
            elif service.name in known or service.has_known(target) or waited >= _LAG_SECONDS:
                return seen, self._turned(record, service, target)
        return replace(seen, memory=replace(seen.memory, targets=known)), record

    def _turned(self, record: Record, service: ServiceState, target: Target) -> Record:
        """The record after a service has got another primary deployment."""
        primary, before = service.primary, record.before[service.name]
        failed = service.why_failed(target.id)
        undone = target.revision != before or primary.at < target.at or failed
        if primary.revision != before or not undone:
            ended = replace(record, status=Status.SUPERSEDED, message=name_of(primary))
            return self.deployments.save(ended)
        why = f"the service {service.name} was rolled back: {failed or 'by ECS or its owner'}"
        return self.deployments.turn_back(replace(record, ended_by=EndedBy.ENGINE, message=why))

    def _superseded(self, seen: RollingObservation, record: Record, by: str) -> RollingObservation:
        return self._ended(seen, replace(record, status=Status.SUPERSEDED, message=by))

    def _ended(self, seen: RollingObservation, record: Record) -> RollingObservation:
        ended = replace(record.deployment(), stages=seen.deployment.stages)
        seen = replace(seen, deployment=ended, checks=self._checks(seen))
        return replace(seen, meaning=assess_deployment(seen, self.w.policy))

    # Whether the new version is good

    def _gather(self, seen: RollingObservation, record: Record) -> RollingObservation:
        alarms = () if record.ungated else self.w.alarms.describe()
        counted = tuple(one for one in alarms if one.name not in record.excused)
        return replace(seen, alarms=counted, checks=self._checks(seen))

    def _checks(self, seen: RollingObservation) -> tuple[HookResult, ...]:
        """Those of the last poll count too, because the evidence lags."""
        return answers_that_count((*seen.checks, *self.w.evidence().read(seen.deployment.id)))

    def _judge(
        self,
        seen: RollingObservation,
        record: Record,
        services: Sequence[ServiceState],
        each: Sequence[ServiceTasks],
    ) -> RollingObservation:
        """Note the first fault. It stays, so an alarm that clears does not open the gate."""
        memory = seen.memory
        if memory.fault:
            return seen
        final = record.mark.irreversible and not any(one.outdated for one in each)
        fault = None if self.back or final else first_fault(seen) or _given_up(record, services)
        if fault is None and not self.back and seen.cluster and seen.cluster.unsupported:
            fault = _fault("ClusterUnsupported", " ".join(seen.cluster.unsupported), "")
        if not self.back and not final and self.w.settings.manages_members:
            fault = _data_lost(seen) or fault
        if fault is None and seen.at - memory.progress_at >= self.w.settings.node_minutes * 60:
            fault = _fault(
                "NodeNotReplaced",
                f"no node was replaced for {self.w.settings.node_minutes} minutes: "
                f"{seen.waits_for.rstrip('. ')}",
                "Read the new task's log. If it only needs more time, raise node_minutes.",
            )
        if fault is None and seen.waited >= seen.deadline:
            frozen = not self.back and self._frozen(record)
            fault = _fault(
                FROZEN if frozen else "DeadlinePassed",
                f"the deployment was still running after {seen.deadline // 60} minutes: "
                f"{seen.waits_for.rstrip('. ')}",
                "If it only needs more time, raise deadline_minutes.",
            )
        return replace(seen, memory=replace(memory, fault=fault, fault_at=seen.at))

    def _gate(
        self,
        seen: RollingObservation,
        record: Record,
        facts: Facts,
        each: Sequence[ServiceTasks],
        services: Sequence[ServiceState],
    ) -> tuple[RollingObservation, Gate, str]:
        """Whether the next node may begin, and why not."""
        memory = seen.memory
        if memory.fault:
            return seen, Gate.CLOSED, memory.fault.cause
        if not self.back and record.targets.keys() - memory.targets.keys():
            return seen, Gate.PAUSED, "ECS does not show the deployment yet."
        if seen.at < self._stable_at(memory):
            if not memory.probation:
                return seen, Gate.PAUSED, "The cluster must stay healthy for a moment."
            why = "A new voter has crashed, so the cluster must stay healthy for longer."
            return replace(seen, memory=replace(memory, progress_at=seen.at)), Gate.PAUSED, why
        if self.back:
            return seen, Gate.OPEN, ""
        # A service whose task had no lock may have been updated before the execution began.
        since = min((one.at for one in memory.targets.values()), default=seen.at) - _LAG_SECONDS
        early = {one.name for one in services if record.foreign and one.primary.at >= since}
        updated = (one for one in each if one.name in memory.targets or one.name in early)
        new = {task for one in updated for task in one.tasks - one.outdated}
        for node in facts.health.healthy:
            if node.task in new and node.task not in memory.checked:
                why = f"{node.address} has been checked."
                return self._check(seen, record, node), Gate.PAUSED, why
        if not any(one.outdated for one in each):
            return seen, Gate.OPEN, ""
        seen, why = self._awaited_approval(seen, record)
        if not why and (why := self._frozen(record)):
            seen = self._notify_once(seen, FROZEN, "paused", f"{why}. It goes on afterwards.")
        if not why:
            return seen, Gate.OPEN, ""
        return replace(seen, memory=replace(seen.memory, progress_at=seen.at)), Gate.PAUSED, why

    def _check(self, seen: RollingObservation, record: Record, node: Node) -> RollingObservation:
        """Run the team's own checks on a new voter, and log the result."""
        checked = (*seen.memory.checked, str(node.task))
        found = HookResult(f"Node {len(checked)}", True, f"{node.address} votes and is healthy.")
        if own := self.w.own_checks:
            url = f"http://{node.address}:{self.w.settings.port}"
            found = replace(own, test_url=url).ask(record.deployment(), found)
        self.w.evidence().write(record.id, found)
        memory = replace(seen.memory, checked=checked)
        return replace(seen, checks=(*seen.checks, found), memory=memory)

    def _awaited_approval(
        self, seen: RollingObservation, record: Record
    ) -> tuple[RollingObservation, str]:
        """The first pause is before the first node, and the second one after it."""
        due = (TRAFFIC, HANDOVER) if seen.memory.checked else (TRAFFIC,)
        for pause in due:
            approval = approval_of(seen.checks, pause)
            if pause.name in record.mark.approve and not (
                approval.answer and approval.answer.passed
            ):
                asked = approval.question is not None
                why = f"It waits for `quorumshift approve` {_place(pause)}."
                return seen if asked else self._ask(seen, pause), why
        return seen, ""

    def _ask(self, seen: RollingObservation, pause: Pause) -> RollingObservation:
        text = f"It waits for your approval {_place(pause)}."
        seen = self._notify_once(seen, pause.name, "waits for your approval", text, pause)
        asking = HookResult(f"Pause {pause.name}", True, text, {pause.asks: ""})
        evidence, clock = self.w.evidence(), self.w.clock
        evidence.write(seen.deployment.id, asking)
        # Whoever follows the execution answers at once, and `approve` reads only the log.
        until = clock.now() + _IDLE
        while approval_of(evidence.read(seen.deployment.id), pause).question is None:
            if clock.now() >= until:
                break
            clock.sleep(_PAUSE)
        return replace(seen, checks=(*seen.checks, asking))

    def _frozen(self, record: Record) -> str:
        settings = self.w.settings
        if record.ignores_freeze or record.ungated:
            return ""
        return why_frozen(settings.freezes, settings.freeze_time_zone, self.w.clock.now())

    # Steps and decisions

    def _act(
        self, seen: RollingObservation, step: Step, cluster: ClusterObservation
    ) -> tuple[RollingObservation, float]:
        clock = self.w.clock
        try:
            if step.kind is not StepKind.LOCK and clock.now() - cluster.at > _FRESH_SECONDS:
                raise Transient("the nodes took too long to answer")
            self.w.handover.apply(step, cluster)
        except (ChangeRefused, Transient) as error:
            seen = replace(seen, waits_for=f"{step.kind} {step.address} failed: {error}")
            return seen, _RETRY if isinstance(error, Transient) else _PAUSE
        done = DoneStep(clock.now(), step.kind, step.address, step.reason)
        if seen.steps and replace(seen.steps[-1], at=done.at) == done:
            return seen, self._pause_after(seen.steps[-1])  # ECS or Raft does not show it yet
        return replace(seen, steps=(*seen.steps, done)[-_MOST_STEPS:]), 0

    def _conclude(
        self,
        seen: RollingObservation,
        record: Record,
        move: Move,
        gate: Gate,
        each: Sequence[ServiceTasks],
        services: Sequence[ServiceState],
    ) -> RollingObservation:
        """End the deployment once ECS has. Until its last old task has stopped, it would look like
        a new deployment to the follower and to the next request."""
        memory = seen.memory
        if (
            gate is not Gate.OPEN
            or not move.whole
            or any(o.outdated and o.may_retire for o in each)
        ):
            return seen
        kept = {one.name for one in services if self.back and not record.is_back(one)}
        if stuck := [one.name for one in each if one.outdated or one.name in kept]:
            if seen.at - memory.progress_at < _LAG_SECONDS:
                return seen
            cause = f"ECS has not rolled back {', '.join(stuck)}"
            return replace(seen, meaning=_fault(HELD, cause, ""))
        if unsettled(services):
            draining = replace(memory, progress_at=seen.at)
            return replace(seen, memory=draining, waits_for="ECS is stopping the last old tasks.")
        done = replace(record, status=Status.ROLLED_BACK if self.back else Status.SUCCEEDED)
        ended = replace(self.deployments.save(done).deployment(), stages=seen.deployment.stages)
        succeeded = DeploymentAssessment(DeploymentDecision.SUCCEEDED)
        return replace(seen, deployment=ended, meaning=succeeded)

    def _warn_of_waits(self, seen: RollingObservation, record: Record) -> None:
        """Notify before the tool that may have started the deployment stops waiting for it."""
        if not record.foreign or not seen.memory.left:
            return
        began = min((one.at for one in record.targets.values()), default=record.began)
        done, taken = len(seen.memory.checked), seen.at - began
        needed = taken * (1 + seen.memory.left / done) if done else 0
        for tool, minutes in _WAITS:
            cause = f"{record.id}-{tool}"
            if max(needed, taken / 0.75) >= minutes * 60 > taken and not self.w.sent.was_sent(
                cause
            ):
                text = (
                    f"If {tool} started it, {tool} may stop waiting in {minutes - taken / 60:.0f} "
                    f"minutes, and {seen.memory.left} nodes are left. The quorum is guarded all "
                    "the same, also in a rollback."
                )
                self._notify(seen, "takes long", text)
                self.w.sent.claim(cause)

    def _notify_once(
        self, seen: RollingObservation, key: str, title: str, text: str, pause: Pause | None = None
    ) -> RollingObservation:
        if key in seen.memory.notified:
            return seen
        self._notify(seen, title, text, pause)
        return replace(seen, memory=replace(seen.memory, notified=(*seen.memory.notified, key)))

    def _notify(
        self, seen: RollingObservation, title: str, text: str, pause: Pause | None = None
    ) -> None:
        found = waits_between_nodes(self.w.settings.service, seen.deployment.id, title, text, pause)
        self.w.notifier.publish(found.subject, found.message)


def first_observation(deployment: str, now: float, deadline: int) -> RollingObservation:
    """What the first poll starts from."""
    running = Deployment(deployment, Progress.RUNNING)
    return RollingObservation(now, 0, deadline, running, memory=Memory(now, progress_at=now))


def _with_failures(
    seen: RollingObservation, record: Record, found: Sequence[TaskFailure]
) -> RollingObservation:
    failures = (*seen.failures, *(one for one in found if one.task not in record.excused))
    return replace(
        seen, failures=tuple({one.task: one for one in failures}.values())[-_MOST_STEPS:]
    )


def _remember(
    seen: RollingObservation, facts: Facts, each: Sequence[ServiceTasks]
) -> RollingObservation:
    memory = seen.memory
    voters = tuple(sorted(str(node.task) for node in facts.health.healthy))
    if voters != memory.voters or not voters:
        memory = replace(memory, voters=voters, steady_since=seen.at)
    if (left := sum(len(one.outdated) for one in each)) != memory.left:
        memory = replace(memory, left=left, progress_at=seen.at)
    if members := [node for node in facts.observation.nodes if node.raft_id]:
        held = {
            str(node.raft_id): names
            for node in members
            for before in [memory.sole_copies.get(str(node.raft_id))]
            if (names := node.report.sole_copies if node.report else before)
        }
        memory = replace(memory, sole_copies=held)
    # One crash may be chance. If it is the version, the next one comes before the next release.
    voted = dict.fromkeys(voters, seen.at) | dict(memory.voted)
    lives = [seen.at - voted.pop(one.task) for one in seen.failures if one.task in voted]
    least = facts.policy.stabilisation_seconds if seen.failures else 0  # it may have voted unseen
    probation = max(memory.probation, least, _OUTLIVES * max(lives, default=0))
    return replace(seen, memory=replace(memory, voted=voted, probation=probation))


def _gives_up_voter(move: Move, facts: Facts, each: Sequence[ServiceTasks]) -> bool:
    """Whether the step removes a healthy voter that is outdated."""
    step = move.step
    if step is None or step.kind is not StepKind.REMOVE or step.address not in facts.healthy:
        return False
    return any(step.task in one.outdated for one in each)


def _staged(record: Record, memory: Memory, each: Sequence[ServiceTasks]) -> Deployment:
    """The deployment, with a stage for each node."""
    done = len(memory.checked)
    total = max(done, sum(one.desired for one in each if one.name in record.targets))
    running = StageStatus.FAILED if memory.fault else StageStatus.RUNNING
    statuses = [*[StageStatus.DONE] * done, running, *[StageStatus.PENDING] * total][:total]
    stages = (DeploymentStage(f"Node {n}", status) for n, status in enumerate(statuses, 1))
    return replace(record.deployment(), stages=tuple(stages))


def _given_up(record: Record, services: Sequence[ServiceState]) -> DeploymentAssessment | None:
    for one in services:
        if one.name in record.targets and (why := one.why_failed(record.targets[one.name].id)):
            cause = f"ECS gave up the deployment of {one.name}: {why}"
            return _fault("RolloutFailed", cause, "If the image is the cause, fix it.")
    return None


def _data_lost(seen: RollingObservation) -> DeploymentAssessment | None:
    """The server may replace what is lost with an empty copy, and look healthy again."""
    for node in seen.cluster.voters if seen.cluster else ():
        names = seen.memory.sole_copies.get(str(node.raft_id))
        if names and not (node.task or node.report):
            cause = f"the task of {node.address} stopped with the only copy of {comma_list(names)}"
            return _fault("DataLost", cause, "Restore that from a backup, with more replicas.")
    return None


def _fault(error: str, cause: str, advice: str) -> DeploymentAssessment:
    return DeploymentAssessment(DeploymentDecision.DANGER, error, cause, advice)


def _place(pause: Pause) -> str:
    return "before the first node" if pause is TRAFFIC else "after the first node"
