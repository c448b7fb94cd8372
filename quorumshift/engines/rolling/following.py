"""Gives every deployment an execution, and keeps the locks while none runs.

Events and the schedule both lead here. Two callers may start an execution at once, so its name is
made only from the name of the execution before it: only one of them succeeds.
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Sequence
from dataclasses import dataclass, replace
from functools import partial
from itertools import islice
from typing import TYPE_CHECKING, Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import code, every
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.domain.handover.facts import derive_facts
from quorumshift.domain.handover.locks import is_ours, lock_step
from quorumshift.domain.handover.rolling import lock_move, settling_move
from quorumshift.domain.handover.steps import StepKind
from quorumshift.domain.messages.failure import HOW_TO_END_A_HOLD
from quorumshift.domain.recovery.gaps import Gap, find_gaps, first_expiry
from quorumshift.domain.recovery.periodic import needs_renewal
from quorumshift.domain.request.freeze import why_frozen
from quorumshift.engines.rolling.fleet import ServiceState
from quorumshift.engines.rolling.records import (
    Record,
    RollingDeployments,
    Status,
    id_for,
    unsettled,
)
from quorumshift.usecases.periodic import PeriodicResult

if TYPE_CHECKING:
    from quorumshift.domain.cluster.observation import ClusterObservation
    from quorumshift.wiring import Wiring

FOLLOW = "follow"
"""The key of a request to follow what ECS deploys, and the start of such an execution's name."""
_REQUEST = json.dumps({FOLLOW: True, "description": "started outside quorumshift"})
READABLE_SECONDS, _LAG_SECONDS = 5.0, 60.0
"""How long after an execution's end its last record is unreadable: usually, and at most."""


def ways_out(frozen: bool) -> str:
    """Return how a hold ends. ``frozen``: only a freeze holds the deployment."""
    if not frozen:
        return HOW_TO_END_A_HOLD
    return (
        "wait, because it goes on when the freeze ends; or run `quorumshift stop` to roll it back, "
        "or `quorumshift resume --override-freeze WHY` to go on now"
    )


def abandon(deployments: RollingDeployments, record: Record, why: str, *, others: bool) -> Record:
    """Roll a deployment back if we may, and else hold it. ``others``: ``roll_back_others``."""
    record = replace(record, ended_by=record.ended_by or EndedBy.CHECK, message=why)
    if record.ungated or (record.foreign and not others):
        return deployments.hold(record, why)
    if record.mark.irreversible:
        services = deployments.fleet.services()
        if not unsettled(services):
            return deployments.hold(record, why)
    return deployments.roll_back(record)


@dataclass(frozen=True, slots=True)
class Follower:
    """``scheduled``: the schedule calls, not an event. Only then is a failed execution repeated."""

    w: Wiring
    deployments: RollingDeployments
    scheduled: bool

    def run(self) -> PeriodicResult | None:
        """Do what is due. ``None``: no deployment is under way, and the members are managed, so the
        usual reconciler applies."""
        record = self.deployments.newest()
        if record and record.is_open and not self._executions(statusFilter="RUNNING"):
            self.w.clock.sleep(READABLE_SECONDS)  # its execution may have closed it just now
            record = self.deployments.newest()
        services = self.deployments.fleet.services()
        busy = bool(unsettled(services) or (record and record.is_open))
        if not busy and self.w.settings.manages_members:
            return None
        followed = busy and bool(self._executions(statusFilter="RUNNING"))
        if followed and not self.scheduled:
            return PeriodicResult(("followed",))
        held = bool(record and record.holds(services))
        # The last function of a stopped execution may still be at work when its event arrives.
        settles = held and self.scheduled and self.w.settings.manages_members
        seen, failed = self._lock(services, beside_execution=followed, settles=settles)
        found = PeriodicResult((), failed, (), self._gaps(seen, failed))
        if not busy or followed:
            return found
        if record and held and not self._thawed(record):
            cause = f"Deployment {record.id} is held: {record.message.rstrip('. ')}"
            gap = Gap(f"held-{record.id}", cause, ways_out(record.frozen))
            return replace(found, gaps=(*found.gaps, gap))
        return self._follow(found, record, services)

    def _follow(
        self, found: PeriodicResult, record: Record | None, services: Sequence[ServiceState]
    ) -> PeriodicResult:
        last = next(iter(self._executions()), {})
        if last.get("status") == "RUNNING":
            return found
        stopped = last["stopDate"].timestamp() if last.get("stopDate") else 0.0
        recent = self.w.clock.now() - stopped < _LAG_SECONDS
        if record and record.is_open and not self._may_have_ended_it(record, last, recent):
            record, text = self._orphaned(record)
            found = replace(found, messages=(text,) if text else ())
            if record.status is Status.HELD:
                return found
            services = self.deployments.fleet.services()
        repeated = _has_followed(last, record, services) and (recent or not self.scheduled)
        if repeated or not unsettled(services):
            return found
        name = f"{FOLLOW}-{hashlib.sha256(str(last.get('name')).encode()).hexdigest()[:16]}"
        try:
            self.w.client("stepfunctions").start_execution(
                stateMachineArn=self.w.settings.deploy, name=name, input=_REQUEST
            )
        except ClientError as error:
            if code(error) != "ExecutionAlreadyExists":
                raise
        return replace(found, actions=(f"started {name}",))

    def _may_have_ended_it(self, record: Record, last: dict[str, Any], recent: bool) -> bool:
        """An execution that reaches its end closes its record, which may not be readable yet."""
        own = record.id == id_for(str(last.get("executionArn")))
        return own and recent and last["status"] in ("SUCCEEDED", "FAILED")

    def _orphaned(self, record: Record) -> tuple[Record, str]:
        """End a deployment whose execution was stopped. Returns what to notify of, too."""
        services = self.deployments.fleet.services()
        changed = any(
            one.name in record.targets and one.primary.id != record.targets[one.name].id
            for one in services
        )
        if record.status is Status.ROLLING_BACK or changed or not unsettled(services):
            ended = replace(record, status=Status.SUPERSEDED, message="a later execution")
            return self.deployments.save(ended), ""
        why = "its execution has ended before it"
        record = abandon(self.deployments, record, why, others=self.w.settings.roll_back_others)
        if record.status is Status.HELD:
            return record, f"Deployment {record.id} is held: {why}. Next: {HOW_TO_END_A_HOLD}."
        return record, f"Deployment {record.id} is rolled back: {why}."

    def _lock(
        self, services: Sequence[ServiceState], *, beside_execution: bool, settles: bool
    ) -> tuple[ClusterObservation, tuple[str, ...]]:
        """Renew the locks, and take the missing ones. Returns what failed, too. ``settles``: also
        end a swap that is half-done."""
        w, fleet = self.w, self.deployments.fleet
        failed, tried = [], set()
        while True:
            roster, each = fleet.tasks(services, deploying=False)
            seen = w.observer.of_roster(roster)
            sweep = partial(lock_move, managed=w.settings.manages_members)
            decide = settling_move if settles else sweep
            facts = derive_facts(seen, w.dialect, w.policy)
            step = None if beside_execution else decide(facts, each)
            ours = [node for node in seen.nodes if is_ours(node, seen.at)]
            if not tried and ours and needs_renewal(seen, w.policy):
                step = lock_step(StepKind.LOCK, ours, "The locks are renewed.")
            if step is None or (key := (step.kind, step.address, step.tasks)) in tried:
                return seen, tuple(failed)
            tried.add(key)
            try:
                if step.kind is StepKind.LOCK:
                    w.locks.apply(step)
                else:
                    w.handover.apply(step, seen)
            except (ChangeRefused, Transient) as error:
                failed.append(str(error))

    def _gaps(self, seen: ClusterObservation, failed: Sequence[str]) -> tuple[Gap, ...]:
        """An election looks like a gap, so a gap counts if a second observation shows it too."""
        w = self.w
        if not self.scheduled:
            return ()
        gaps = find_gaps(seen, w.policy)
        if gaps:
            w.clock.sleep(min(w.policy.stabilisation_seconds, 30))
            codes = {gap.code for gap in gaps}
            again = find_gaps(w.observer.observe(None), w.policy)
            gaps = tuple(gap for gap in again if gap.code in codes)
        if not failed:
            return gaps
        cause = f"A vote could not be locked: {failed[0].rstrip('. ')}"
        return (*gaps, Gap("lock-failed", cause, "run `quorumshift doctor`", first_expiry(seen)))

    def _thawed(self, record: Record) -> bool:
        settings = self.w.settings
        frozen = why_frozen(settings.freezes, settings.freeze_time_zone, self.w.clock.now())
        return record.frozen and not frozen

    def _executions(self, **which: Any) -> list[dict[str, Any]]:
        """The newest execution of ``deploy``, if there is one."""
        listing, machine = self.w.client("stepfunctions").list_executions, self.w.settings.deploy
        found = every(listing, "executions", stateMachineArn=machine, maxResults=1, **which)
        return list(islice(found, 1))


def _has_followed(
    last: dict[str, Any], record: Record | None, services: Sequence[ServiceState]
) -> bool:
    """Whether the execution ``last`` was started to follow the primary deployments of now."""
    if not str(last.get("name")).startswith(f"{FOLLOW}-"):
        return False
    own = record.targets if record and record.id == id_for(last["executionArn"]) else {}
    began = last["startDate"].timestamp()
    return all(
        one.primary.id == own[one.name].id if one.name in own else one.primary.at <= began
        for one in services
    )
