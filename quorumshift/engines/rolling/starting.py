"""Prepares a rolling deployment: whether the services are fit, which revision each gets, and the
record that it begins with."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import replace
from datetime import datetime
from itertools import islice
from typing import TYPE_CHECKING

from quorumshift.domain.data import table
from quorumshift.domain.deployment.marks import mark_for
from quorumshift.domain.errors import DeploymentActive
from quorumshift.domain.maintenance.plan import DUE
from quorumshift.domain.request.request import CURRENT, PREVIOUS, REPLACE, Request
from quorumshift.domain.rolling.record import LAG_SECONDS, Record, Services, Status, id_for
from quorumshift.domain.rolling.rules import Due
from quorumshift.domain.rolling.services import Target, unsettled
from quorumshift.domain.text import and_list
from quorumshift.engines.rolling.fitness import judge

if TYPE_CHECKING:
    from quorumshift.domain.execution_state import DeployState
    from quorumshift.engines.rolling.records import RollingDeployments
    from quorumshift.ports.deployments import AlarmReader

FOLLOW = "follow"
"""The key of a request to follow what ECS deploys, and the start of such an execution's name."""
RESTART = "restart"
"""The key of a request to deploy one service again."""
LOOKS_BACK = 100
"""How many records are searched for the revisions that ran beside one of the first service."""


def why_unfit(
    deployments: RollingDeployments,
    services: Services,
    revisions: Mapping[str, str],
    image: str = "",
) -> list[str]:
    """Return why the services cannot be deployed one node at a time. ``revisions``: service → ARN
    of what it would run, as far as that is known. ``image``: the first service would get a copy
    with this one."""
    fleet, last = deployments.fleet, deployments.newest() if revisions else None
    before = last.before if last and not last.is_finished else {}
    found = []
    for service in services:
        definition = serving = None
        if revisions:
            definition = fleet.definition(revision := revisions[service.name])
            if image and service is services[0]:
                definition = deployments.definitions(revision).contents(revision, image)
            serving = fleet.definition(before.get(service.name, service.serving))
        found += (
            f"the service {service.name} cannot be deployed one node at a time "
            f"({one.name}: {one.seen}): {one.fix}"
            for one in judge(deployments.settings, service.described, definition, serving)
            if one.refuses
        )
    return found


def is_automatic(state: DeployState) -> bool:
    """Whether the reconciler has started this execution, and not the operator."""
    return state.execution.name.startswith(f"{FOLLOW}-")


def continues(deployments: RollingDeployments, state: DeployState) -> bool:
    """Whether the deployment has begun already, or repairs a node or an unfinished deployment."""
    if state.data.get(FOLLOW) or state.request.restart:
        return True
    last = deployments.newest()
    return last is not None and last.holds(deployments.fleet.services())


def begin(
    deployments: RollingDeployments, alarms: AlarmReader, state: DeployState
) -> tuple[Record, bool]:
    """Record the deployment, and update every service that an earlier try has not updated. Returns
    whether there was such a try, too. Raises ``DeploymentActive``."""
    services, last = deployments.fleet.services(), deployments.newest()
    adopted = last is not None and last.id == id_for(state.execution.id)
    record = last if last and adopted else new_record(deployments, alarms, state, services, last)
    if state.data.get(FOLLOW):
        if not adopted and last and last.is_open and not is_automatic(state):
            _refuse_other(state, last, services, ())
        return deployments.save(record), adopted
    wanted = _revisions(deployments, state, services, record)
    since = datetime.fromisoformat(state.execution.start_time).timestamp()
    done = {
        one.name: one.primary
        for one in services
        if one.primary.at >= since and one.primary.revision == wanted.get(one.name)
    }
    if not adopted:
        _refuse_other(state, last, services, unsettled(services).keys() - done.keys())
    deployments.save(record)
    deploy = deployments.fleet.deploy
    targets = {name: done.get(name) or deploy(name, arn) for name, arn in wanted.items()}
    return deployments.save(replace(record, targets=targets)), adopted


def new_record(
    deployments: RollingDeployments,
    alarms: AlarmReader,
    state: DeployState,
    services: Services,
    last: Record | None,
) -> Record:
    """Return the record of this execution. After an unfinished deployment it keeps that one's
    revisions to roll back to."""
    request, revision, foreign = state.request, state.revision, bool(state.data.get(FOLLOW))
    open_ = last if last and not last.is_finished and unsettled(services) else None
    before = {one.name: one.serving for one in services} | dict(open_.before if open_ else {})
    if foreign and not open_:
        before |= _replaced_unseen(deployments, services, last)
    bad = open_.bad if open_ and is_automatic(state) else ()
    moving = unsettled(services) if foreign else {}
    back = [one.revision == before[name] for name, one in moving.items() if one.id not in bad]
    if open_ and back and all(back):
        moving |= (kept := _left_unproven(services, open_))
        bad = tuple(one for one in bad if one not in {each.id for each in kept.values()})
    targets = {name: one for name, one in moving.items() if one.id not in bad}
    all_back = all(one.revision == before[name] for name, one in targets.items())
    after_bad = bool(open_ and open_.bad and targets)
    # ECS may have rolled back before we came, and may even be done with that.
    vanished = revision.new not in (one.primary.revision for one in services)
    by_ecs = any(one.goes_back for one in services) or vanished
    restores = foreign and all_back and (after_bad or by_ecs)
    excused: tuple[str, ...] = ()
    # Alarms that fire after a deployment that was merely superseded may be this one's.
    if open_ and not open_.frozen and (open_.ended_by or open_.bad or open_.excused):
        excused = tuple(one.name for one in alarms.describe() if one.firing)
    elif foreign and last and last.status is Status.SUCCEEDED:
        firing = tuple(one.name for one in alarms.describe() if one.firing)
        excused = firing if firing and _undoes(deployments, targets, last) else ()
    if resumed := bool(open_ and not is_automatic(state)):
        primaries = {one.name: one.primary for one in services if foreign}
        excused += tuple(one.task for one in deployments.fleet.failures_of(primaries))
    ungated = restores or request.ignore_alarms
    due = {task: Due(why) for task, why in table(state.data, DUE).items()}
    # ECS resolves a tag anew for each deployment, and nobody watches this one.
    may_differ = bool(due) and "@sha256:" not in revision.image
    record = Record(
        id=id_for(state.execution.id),
        mark=mark_for(
            state.execution.id,
            services[0].primary.revision if foreign or request.restart else revision.new,
            before[services[0].name],
            irreversible=state.irreversible and not restores,
            approve=() if restores else request.approval,
            was=revision.serves,
        ),
        began=deployments.clock.now(),
        before=before,
        targets=targets,
        foreign=foreign,
        ungated=ungated,
        ignores_freeze=bool(request.override_freeze) or request.goes_back,
        excused=excused,
        bad=bad,
        bakes=may_differ or not (ungated or request.goes_back or request.as_served),
        resumed=resumed,
        unfit=revision.unfit,
        unproven=_unproven(services, open_, before),
        restarts=request.restart or "",
        due=due,
    )
    return (
        record.superseded("a later deployment") if foreign and vanished and not restores else record
    )


def _undoes(deployments: RollingDeployments, targets: Mapping[str, Target], last: Record) -> bool:
    """Whether the images from before the last deployment come back. A rollback for the alarm that
    this one has caused would deploy it again."""

    def image(revision: str) -> str:
        return deployments.definitions(revision).image(revision)

    before = {name: last.before.get(name, "") for name in targets}
    return all(arn and image(arn) == image(targets[name].revision) for name, arn in before.items())


def _replaced_unseen(
    deployments: RollingDeployments, services: Services, last: Record | None
) -> dict[str, str]:
    """Service → its revision from before, if it was updated with the others and ECS has finished
    that already. Its task had stopped, and no event had told us of the deployment."""
    since = min((one.at for one in unsettled(services).values()), default=math.inf) - LAG_SECONDS
    done = [one for one in services if not one.replaced and one.primary.at >= since]
    known = deployments.reported.read() if done else None
    if not known or (last and last.began > known.revisions_at):
        return {}
    return {one.name: known.revisions.get(one.name, one.serving) for one in done}


def _left_unproven(services: Services, open_: Record) -> dict[str, Target]:
    """Service → its deployment, if it has stayed on the version of an unfinished one while others
    go back. Its node must prove that version before another one is released."""
    settled = (one for one in services if not one.replaced and not open_.is_back(one))
    return {one.name: one.primary for one in settled if one.primary.id in open_.suspects}


def _unproven(
    services: Services, open_: Record | None, before: Mapping[str, str]
) -> tuple[str, ...]:
    """The deployments that still have tasks, and never served alone."""
    suspects = open_.suspects if open_ else ()
    return tuple(
        one.id
        for service in services
        for one in (*service.replaced, service.primary)
        if one.id in suspects or (one != service.primary and one.revision != before[service.name])
    )


def _revisions(
    deployments: RollingDeployments, state: DeployState, services: Services, record: Record
) -> dict[str, str]:
    """Service → ARN of its revision. The request is for the first service. The others get its
    image, or in a rollback the revision that they had beside that one."""
    (first, *others), new = services, state.revision.new
    if restart := state.request.restart:  # a deregistered revision is copied
        return {restart: deployments.definitions(new).with_image(state.revision.image, new)[0]}
    bases = revisions_beside(deployments, services, state.request, new, record.id)
    found = {first.name: new}
    for service in others:
        base = bases.get(service.name) or service.primary.revision
        of = base if service.name in bases or new == state.revision.old else new
        image = deployments.definitions(of).image(of)
        found[service.name], _ = deployments.definitions(base).with_image(image, base)
    return found


def revisions_beside(
    deployments: RollingDeployments,
    services: Services,
    request: Request,
    revision: str,
    own: str = "",
) -> Mapping[str, str]:
    """Service → ARN of the revision that it ran beside ``revision`` of the first service. Empty
    unless the request goes back to that. ``own``: the id of a record that does not count."""
    if request.image or request.task_definition in (None, CURRENT):
        return {}
    earlier = (one for one in deployments.newest_first() if one.id != own)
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
    state: DeployState, last: Record | None, services: Services, moving: Collection[str]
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
