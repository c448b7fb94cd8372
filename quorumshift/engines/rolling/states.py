"""What the states of ``deploy`` and the reconcilers do with rolling deployments.

Each function replaces the handler of the same name in ``tasks/``, and returns the same data.
``usual`` runs that handler.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from datetime import datetime
from itertools import islice
from typing import TYPE_CHECKING, Any

from quorumshift.adapters.aws.client import every
from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.data import from_json, to_json
from quorumshift.domain.deployment.budgets import ROOM_SECONDS
from quorumshift.domain.deployment.marks import build_mark, mark_for
from quorumshift.domain.deployment.marks import make_room as preempted_by
from quorumshift.domain.deployment.poll import DeploymentDecision, poll_metrics
from quorumshift.domain.errors import (
    DeploymentActive,
    DeploymentHeld,
    DeploymentRefused,
    InvalidRequest,
    RollbackFailed,
)
from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.messages.notice import kept
from quorumshift.domain.messages.outcome import Outcome, deployed, failed, held, rolled_back
from quorumshift.domain.recovery.rollback import RollbackDecision
from quorumshift.domain.request.request import CURRENT, PREVIOUS, REPLACE, Request
from quorumshift.domain.text import and_list, as_json
from quorumshift.engines.rolling.fitness import judge
from quorumshift.engines.rolling.fleet import ServiceState
from quorumshift.engines.rolling.following import (
    FOLLOW,
    READABLE_SECONDS,
    Follower,
    abandon,
    ways_out,
)
from quorumshift.engines.rolling.records import (
    Record,
    RollingDeployments,
    Status,
    deployments_of,
    id_for,
    unsettled,
)
from quorumshift.engines.rolling.roller import (
    FROZEN,
    HELD,
    Roller,
    RollingObservation,
    first_observation,
)
from quorumshift.usecases.retries import RetryBudget, deliver
from quorumshift.usecases.starting import Preemption, PreemptionDecision
from quorumshift.usecases.watching import RollbackStatus

if TYPE_CHECKING:
    from quorumshift.wiring import Wiring

Json = dict[str, Any]
Usual = Callable[[Json], Json]
_RETRY_SECONDS = 45.0
"""How long a function retries AWS if its state is not retried."""
RESTART = "restart"
"""The key of a request to deploy one service of ``cluster.services`` again."""
LOOKS_BACK = 100
"""How many records are searched for the revisions that ran beside one of the first service."""
_HOLD = "It is held: no further node is replaced, and the votes stay locked"


def validate_request(w: Wiring, event: Json, usual: Usual) -> Json:
    """Also takes ``{"follow": true}``: deploy nothing, and guard what ECS is deploying. And
    ``{"restart": SERVICE}``: replace the node of that service."""
    given = event.get("input")
    if isinstance(given, dict) and RESTART in given:
        return {**_validate_restart(w, event, usual), "nodeByNode": True}
    if not isinstance(given, dict) or FOLLOW not in given:
        found = usual(event)
        if "source" in found["request"]:  # without a project there is no function to say so
            w.builds.require_project()
        return {**found, "nodeByNode": True}
    rest = {key: value for key, value in given.items() if key != FOLLOW}
    if given[FOLLOW] is not True or rest.keys() & {"image", "source", "taskDefinition", "whenBusy"}:
        raise InvalidRequest("follow: must be true, and cannot name something to deploy")
    # A freeze cannot refuse what has begun. It holds between the nodes.
    found = usual({**event, "input": {"overrideFreeze": FOLLOW, **rest}})
    found["request"] |= {"overrideFreeze": rest.get("overrideFreeze", ""), FOLLOW: True}
    if not unsettled(deployments_of(w).fleet.services()):
        found["skipped"] = "ECS deploys nothing that could be followed"
    return {**found, FOLLOW: True, "nodeByNode": True}


def _validate_restart(w: Wiring, event: Json, usual: Usual) -> Json:
    """It deploys nothing new, and the node may be why an alarm fires or a snapshot fails. So no
    alarm, approval, freeze or snapshot holds it up."""
    rest = dict(event["input"])
    service, services = rest.pop(RESTART), w.settings.services
    if service not in services or rest.keys() - {"description", "initiator"}:
        raise InvalidRequest(
            f"restart: must name one of cluster.services ({', '.join(services) or 'none'}), and "
            "takes no other key but description and initiator"
        )
    found = usual({**event, "input": {"overrideFreeze": RESTART, "approval": False, **rest}})
    found["request"] |= {"overrideFreeze": "", "ignoreAlarms": True, RESTART: service}
    return {key: value for key, value in found.items() if key != "snapshot"}


def make_room(w: Wiring, event: Json, usual: Usual) -> Json:
    """Has the execution in the way roll back, and waits for that. A deployment whose execution
    has ended is held, so that this one can supersede it."""
    state, deployments = DeployState.read(event), deployments_of(w)
    last = state.optional(Preemption, "room") or Preemption(PreemptionDecision.WAIT)
    other = deployments.newest()
    if other is None or not other.is_open or last.deployment not in ("", other.id):
        return dict(to_json(replace(last, decision=PreemptionDecision.FREE)))
    if last.waited >= ROOM_SECONDS:
        raise DeploymentActive(
            f"deployment {other.id} was still being rolled back after {ROOM_SECONDS // 60} "
            "minutes. Wait for its end (`quorumshift status`), then deploy again"
        )
    listing, machine = w.client("stepfunctions").list_executions, w.settings.deploy
    executions = every(listing, "executions", stateMachineArn=machine, statusFilter="RUNNING")
    if all(id_for(one["executionArn"]) != other.id for one in executions):
        w.clock.sleep(READABLE_SECONDS)
        if (left := deployments.find(other.id)) and left.is_open:
            deployments.hold(left, "its execution has ended before it")
        waited = last.waited + state.timing.poll_seconds  # until the record can be read
        return dict(to_json(replace(last, reason=f"{other.id} has no execution", waited=waited)))
    if other.status is Status.RUNNING:
        why = preempted_by(state.execution.name, state.request.initiator, state.request.what())
        w.evidence().write(other.id, why)
        deployments.stop(other.id)
    waited, reason = last.waited + state.timing.poll_seconds, f"{other.id} is being rolled back"
    found = replace(last, reason=reason, waited=waited, deployment=other.id, stopped=True)
    return dict(to_json(found))


def register_task_definition(w: Wiring, event: Json, usual: Usual) -> Json:
    """The revisions are those of the first service that is deployed. Raises ``DeploymentRefused``
    if a service cannot be deployed one node at a time."""
    services = deployments_of(w).fleet.services()
    if restart := DeployState.read(event).request.restart:
        services = tuple(one for one in services if one.name == restart)
        _refuse_unfit(w, services, {restart: services[0].primary.revision})
    elif not event.get(FOLLOW):
        _refuse_unfit(w, services, {})
        found = usual(event)
        revisions = {one.name: one.primary.revision for one in services}
        _refuse_unfit(w, services, revisions | {services[0].name: found["to"]})
        return found
    else:  # it has begun, so a refusal holds it
        _refuse_unfit(w, services, {one.name: one.primary.revision for one in services})
    last = deployments_of(w).newest()
    if last and last.bad and not last.is_finished and _is_automatic(DeployState.read(event)):
        good = [one for one in services if one.primary.id not in last.bad]
        services = [one for one in good if one.replaced or last.is_back(one)] or services
    first = next((one for one in services if one.replaced), services[0])
    to = first.primary.revision
    return {"from": first.serving, "to": to, "image": w.definitions.image(to), "registered": False}


def _refuse_unfit(
    w: Wiring, services: Sequence[ServiceState], revisions: Mapping[str, str]
) -> None:
    if reasons := why_unfit(w, services, revisions):
        raise DeploymentRefused(reasons[0])


def why_unfit(
    w: Wiring, services: Sequence[ServiceState], revisions: Mapping[str, str]
) -> list[str]:
    """Return why the services cannot be deployed one node at a time. ``revisions``: service → ARN
    of what it would run, as far as that is known."""
    fleet, last = deployments_of(w).fleet, deployments_of(w).newest() if revisions else None
    before = last.before if last and not last.is_finished else {}
    return [
        f"the service {service.name} cannot be deployed one node at a time "
        f"({one.name}: {one.seen}): {one.fix}"
        for service in services
        for definition in [fleet.definition(revisions[service.name]) if revisions else None]
        for serving in [
            fleet.definition(before.get(service.name, service.serving)) if revisions else None
        ]
        for one in judge(w.settings, service.described, definition, serving)
        if one.refuses
    ]


def verify_raft(w: Wiring, event: Json, usual: Usual) -> Json:
    """A deployment that has begun, or that repairs an unfinished one, needs no healthy cluster:
    each release is checked by itself."""
    if _continues(w, event):
        return dict(to_json(w.observer.judge_once(None).verdict))
    return usual(event)


def save_snapshot(w: Wiring, event: Json, usual: Usual) -> Json:
    """After an unfinished deployment the last snapshot is the one to keep."""
    last = deployments_of(w).newest()
    return (
        {"location": ""} if last and not last.is_finished and _continues(w, event) else usual(event)
    )


def _continues(w: Wiring, event: Json) -> bool:
    if event.get(FOLLOW) or DeployState.read(event).request.restart:
        return True
    deployments = deployments_of(w)
    last = deployments.newest()
    return last is not None and last.holds(deployments.fleet.services())


def create_deployment(w: Wiring, event: Json, usual: Usual) -> Json:
    """Records the deployment, and updates every service that an earlier try has not updated."""
    state, deployments = DeployState.read(event), deployments_of(w)
    services, last = deployments.fleet.services(), deployments.newest()
    own = id_for(state.execution.id)
    adopted = last is not None and last.id == own
    record = last if last and adopted else _record(w, state, services, last)
    if not event.get(FOLLOW):
        wanted = _revisions(w, state, services, record)
        since = datetime.fromisoformat(state.execution.start_time).timestamp()
        done = {
            one.name: one.primary
            for one in services
            if one.primary.at >= since and one.primary.revision == wanted.get(one.name)
        }
        if not adopted:
            _refuse_other(state, last, services, unsettled(services).keys() - done.keys())
            if w.settings.manages_members:
                w.preflight.wait_until_votes_rest(state.execution.id, state.execution.start_time)
        deployments.save(record)
        deploy = deployments.fleet.deploy
        targets = {name: done.get(name) or deploy(name, arn) for name, arn in wanted.items()}
        record = replace(record, targets=targets)
    elif not adopted and last and last.is_open and not _is_automatic(state):
        _refuse_other(state, last, services, ())
    deployments.save(record)
    return {
        "id": own,
        "adopted": adopted,
        "scalingSuspended": False,
        "services": list(record.targets),
        "restores": record.restores,
        "heldIfBad": record.ungated or (record.foreign and not w.settings.roll_back_others),
    }


def _is_automatic(state: DeployState) -> bool:
    """Whether the follower has started this execution, and not the operator."""
    return state.execution.name.startswith(f"{FOLLOW}-")


def _record(
    w: Wiring, state: DeployState, services: Sequence[ServiceState], last: Record | None
) -> Record:
    """A new record. After an unfinished deployment it keeps that one's way back."""
    request, revision, foreign = state.request, state.revision, bool(state.data.get(FOLLOW))
    open_ = last if last and not last.is_finished and unsettled(services) else None
    before = {one.name: one.serving for one in services} | dict(open_.before if open_ else {})
    bad = open_.bad if open_ and _is_automatic(state) else ()
    # Alarms that fire after a deployment that was merely superseded may be this one's.
    went_wrong = open_ and not open_.frozen and (open_.ended_by or open_.bad or open_.excused)
    moving = unsettled(services) if foreign else {}
    targets = {name: one for name, one in moving.items() if one.id not in bad}
    restores = bool(open_ and open_.bad and targets) and all(
        one.revision == before[name] for name, one in targets.items()
    )
    excused: tuple[str, ...] = ()
    if went_wrong:
        excused = tuple(one.name for one in w.alarms.describe() if one.firing)
    if open_ and not _is_automatic(state):  # the operator has resumed it
        excused += tuple(one.task for one in deployments_of(w).fleet.failures_of(targets))
    return Record(
        id=id_for(state.execution.id),
        mark=mark_for(
            state.execution.id,
            services[0].primary.revision if foreign or request.restart else revision.new,
            before[services[0].name],
            irreversible=state.irreversible and not restores,
            approve=() if restores else request.approval,
            was=revision.serves,
        ),
        began=w.clock.now(),
        before=before,
        targets=targets,
        foreign=foreign,
        ungated=restores or request.ignore_alarms,
        ignores_freeze=bool(request.override_freeze) or request.goes_back,
        excused=excused,
        bad=bad,
    )


def _revisions(
    w: Wiring, state: DeployState, services: Sequence[ServiceState], record: Record
) -> dict[str, str]:
    """Service → ARN of its revision. The request is for the first service. The others get its
    image, or in a rollback the revision that they had beside that one."""
    deployments, (first, *others) = deployments_of(w), services
    new = state.revision.new
    if restart := state.request.restart:  # a deregistered revision is copied
        return {restart: deployments.definitions(new).with_image(state.revision.image, new)[0]}
    bases = revisions_beside(deployments, services, state.request, new, record.id)
    found = {first.name: new}
    for service in others:
        base = bases.get(service.name) or service.primary.revision
        family = deployments.definitions(base)
        same = service.name in bases or new == state.revision.old
        image = family.image(base) if same else w.definitions.image(new)
        found[service.name], _ = family.with_image(image, base)
    return found


def revisions_beside(
    deployments: RollingDeployments,
    services: Sequence[ServiceState],
    request: Request,
    revision: str,
    own: str = "",
) -> Mapping[str, str]:
    """Service → ARN of the revision that it ran beside ``revision`` of the first service. Empty
    unless the request goes back to that. ``own``: the id of a record that does not count."""
    if request.image or request.task_definition in (None, CURRENT):
        return {}
    earlier = (one for one in deployments.log.newest_first() if one.id != own)
    records, first = islice(earlier, LOOKS_BACK), services[0]
    goes_back = request.as_served or request.task_definition == PREVIOUS
    if revision == first.primary.revision and not goes_back:
        return {}
    now = {one.name: one.primary.revision for one in services}
    for one in records:
        fits = one.before.keys() >= now.keys() and one.before[first.name] == revision
        if fits and (one.before != now or one.holds(services)):
            return one.before
    return {}


def _refuse_other(
    state: DeployState,
    last: Record | None,
    services: Sequence[ServiceState],
    moving: Collection[str],
) -> None:
    """A held deployment may be superseded by any request, one without an execution by
    ``replace``. A restart supersedes nothing: it would take the other services in, unchecked."""
    supersedes = (last and last.holds(services)) or state.request.when_busy == REPLACE
    if last and last.is_open:
        other = f"deployment {last.id} is under way"
    elif moving and (state.request.restart or not supersedes):
        other = f"ECS is deploying {and_list(sorted(moving))}"
    else:
        return
    raise DeploymentActive(f"{other}. Wait until it has ended, or stop it, then deploy again")


def poll_deployment(w: Wiring, event: Json, usual: Usual) -> Json:
    """Replaces nodes for ``pollSeconds``."""
    state = DeployState.read(event)
    last = state.optional(RollingObservation, "observation")
    start = last or first_observation(
        state.deployment.id, w.clock.now(), state.timing.deadline_seconds
    )
    seen = Roller(w, deployments_of(w)).poll(start, state.timing.poll_seconds)
    print(as_json(poll_metrics(w.settings.service, seen, last), indent=None))
    return dict(to_json(seen))


def stop_deployment(w: Wiring, event: Json, usual: Usual) -> Json:
    """Rolls back what we may roll back. Raises ``DeploymentHeld`` if nothing goes back."""
    state, deployments = DeployState.read(event), deployments_of(w)
    last = state.optional(RollingObservation, "observation")
    record, newest = deployments.find(state.deployment.id), deployments.newest()
    if record is None or newest is None:
        raise DeploymentHeld(f"the record of {state.deployment.id} cannot be read")
    was_running = record.status is Status.RUNNING
    if newest.id != record.id or (last and last.deployment.replaced_by):
        return {"wasRunning": False, "progress": "stopped"}
    if last:  # the log may not show the poll's last lines yet
        targets = {**record.targets, **last.memory.targets}
        record = replace(record, targets=targets, ended_by=last.deployment.ended_by)
    meaning = last.meaning if last and not state.error else None
    why = meaning.cause if meaning else state.error.message if state.error else "no poll ran"
    turned = bool(last and last.deployment.undone_by) or record.status is Status.ROLLING_BACK
    others = w.settings.roll_back_others
    if record.status is Status.SUCCEEDED:
        return {"wasRunning": False, "progress": "succeeded"}
    if turned and record.foreign and not others:
        record = deployments.turn_back(record)
    elif meaning and meaning.error in (HELD, FROZEN):
        record = deployments.hold(record, why, frozen=meaning.error == FROZEN)
    else:
        record = abandon(deployments, record, why, others=others)
    if record.status is Status.HELD:
        raise DeploymentHeld(f"Deployment {record.id} cannot go on: {why}")
    return {"wasRunning": was_running, "progress": record.deployment().progress.value}


def poll_rollback(w: Wiring, event: Json, usual: Usual) -> Json:
    """Replaces the new nodes by old ones, with the same steps. Raises ``RollbackFailed`` and
    ``DeploymentHeld``."""
    state, deployments = DeployState.read(event), deployments_of(w)
    own = state.deployment.id
    forward = state.optional(RollingObservation, "observation")
    if forward and forward.deployment.replaced_by:
        done = RollbackStatus(RollbackDecision.DONE, "", 0, None, forward.deployment, None)
        return dict(to_json(done))
    stored = (event.get("rollback") or {}).get("poll")
    start = first_observation(own, w.clock.now(), state.timing.deadline_seconds)
    last = from_json(RollingObservation, stored) if stored else start
    seen = Roller(w, deployments, back=True).poll(last, state.timing.poll_seconds)
    meaning = seen.meaning
    if meaning and meaning.decision is DeploymentDecision.DANGER:
        if record := deployments.find(own):
            deployments.hold(record, meaning.cause)
        if meaning.error == HELD:
            raise DeploymentHeld(f"The rollback of {own} cannot go on: {meaning.cause}")
        raise RollbackFailed(f"the rollback of {own} did not finish: {meaning.cause}")
    waits = meaning is None or meaning.decision is DeploymentDecision.WAIT
    cluster = seen.cluster
    if cluster:  # in a report, blue is the revision from before
        swapped = {Colour.BLUE: Colour.GREEN, Colour.GREEN: Colour.BLUE}
        nodes = (replace(one, colour=swapped.get(one.colour, one.colour)) for one in cluster.nodes)
        cluster = replace(cluster, nodes=tuple(nodes))
    status = RollbackStatus(
        RollbackDecision.WAIT if waits else RollbackDecision.DONE,
        seen.waits_for,
        seen.waited,
        seen.deployment.undone_by,
        seen.deployment,
        cluster,
    )
    return {**to_json(status), "poll": to_json(replace(seen, cluster=None, verdict=None))}


def verify_outcome(w: Wiring, event: Json, usual: Usual) -> Json:
    """The last poll has seen the cluster whole and locked. This measures what runs."""
    return _verified(w, event, lambda state, another: deployed(w.settings.service, state, another))


def verify_rollback(w: Wiring, event: Json, usual: Usual) -> Json:
    """See :func:`verify_outcome`."""
    service = w.settings.service
    return _verified(w, event, lambda state, other: rolled_back(service, state, w.policy, other))


def _verified(w: Wiring, event: Json, outcome: Callable[[DeployState, str], Outcome]) -> Json:
    state = DeployState.read(event)
    last = state.optional(RollingObservation, "observation")
    undone = state.optional(RollbackStatus, "rollback")
    ended = (one.deployment for one in (undone, last) if one and one.deployment)
    another = next((one.replaced_by for one in ended if one.replaced_by), "")
    found = {
        "checks": to_json(w.evidence().read(state.deployment.id)),
        "cluster": to_json(w.observer.judge_once(None).verdict),
        "serving": running(w),
    }
    return {**to_json(outcome(DeployState.read({**event, "outcome": found}), another)), **found}


def running(w: Wiring) -> str:
    """Which revisions run, as a sentence."""
    names = [arn.rpartition("/")[2] for arn in w.service.revisions().values()]
    each = sorted({name: names.count(name) for name in names}.items())
    counted = [f"{name} ({count} task{'s' * (count != 1)})" for name, count in each]
    return f"Now running: {and_list(counted)}" if each else "No task runs"


def notify_failed(w: Wiring, event: Json, usual: Usual) -> Json:
    """Rolls back or holds what is still open, and notifies the operator."""
    state = DeployState.read(event)
    is_held = False
    try:
        now, touched = _leave_safe(w, state)
        is_held = now == _HOLD
        now = f"{now}. {running(w)}" if touched else now
    except Exception as error:  # noqa: BLE001 # the execution must still reach its end
        now, touched = f"The votes stay locked. This could not be done: {error}", True
    if is_held:
        last = state.optional(RollingObservation, "observation")
        frozen = bool(last and last.meaning and last.meaning.error == FROZEN)
        outcome = held(w.settings.service, state, now, ways_out(frozen))
    else:
        outcome = failed(w.settings.service, state, now, touched)
    outcome = deliver(outcome, w.notifier, w.clock)
    return {**to_json(outcome), "touched": touched, "held": is_held}


def _leave_safe(w: Wiring, state: DeployState) -> tuple[str, bool]:
    """Returns the state of the services, and whether a deployment had begun."""
    deployments, error = deployments_of(w), state.error
    why = error.message if error else "its execution has failed"
    if error and error.name in (HELD, RollbackFailed.__name__):
        return _HOLD, True
    record = deployments.newest()
    if record is None or record.id != id_for(state.execution.id):
        if state.deployment.id or not state.data.get(FOLLOW) or (record and record.is_open):
            return (
                ("The votes stay locked", True)
                if state.deployment.id
                else (_untouched(w, state), False)
            )
        record = _record(w, state, deployments.fleet.services(), record)
    if record.status is Status.RUNNING:
        record = abandon(deployments, record, why, others=w.settings.roll_back_others)
    if record.status is Status.HELD:
        return _HOLD, True
    if record.status is Status.ROLLING_BACK:
        return f"Deployment {record.id} is being rolled back; another execution follows that", True
    return f"Deployment {record.id} has ended ({record.deployment().progress.value})", True


def _untouched(w: Wiring, state: DeployState) -> str:
    build = w.builds.stop(build_mark(state.execution.id)) if state.build.id else ""
    return (f"Build {build} still ran and was stopped. " if build else "") + "Nothing was touched"


def reconcile(w: Wiring, event: Json, usual: Usual) -> Json:
    """An event: a deployment, a task or an execution has changed."""
    follower = Follower(w, deployments_of(w), scheduled=False)
    found = RetryBudget(w.clock, w.clock.now() + _RETRY_SECONDS).call(follower.run)
    if found is None:
        return usual(event)
    if found.messages:
        notification = kept(w.settings.service, found.messages)
        w.notifier.publish(notification.subject, notification.message)
    return {"started": "", "reason": " ".join((*found.actions, *found.failed))}


HANDLERS: Mapping[str, Callable[[Wiring, Json, Usual], Json]] = {
    one.__name__: one
    for one in (
        *(validate_request, make_room, register_task_definition, verify_raft, save_snapshot),
        *(create_deployment, poll_deployment, stop_deployment, poll_rollback),
        *(verify_outcome, verify_rollback, notify_failed, reconcile),
    )
}
