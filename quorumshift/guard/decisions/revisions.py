"""Decides which revision each service gets when a deployment begins.

``replace`` and maintenance restarts keep the image digests that are currently running. For images
outside ECR, they always deploy a copy of the task definition that pins those digests.
"""

from __future__ import annotations

from collections.abc import Mapping
from datetime import datetime

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.request import CURRENT, Request
from quorumshift.guard.decisions.requests import FOLLOW, goes_back
from quorumshift.guard.model.actions import Deploy, Register, RegisterUnpinned, RegisterWithImage
from quorumshift.guard.model.poll_state import PollState
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.services import EcsDeploymentRef, Services, ServiceState, select
from quorumshift.guard.model.state import GuardState
from quorumshift.guard.model.versions import Versions


def wanted_revisions(data: DeployState, services: Services) -> Mapping[str, str | Register]:
    """Return the revision of each service that a request deploys. The request is for the first one.
    The others get its image, unless revisions were registered for them beside that one."""
    first, *others = services
    revision = data.revision
    if data.data.get(FOLLOW):
        return {}
    if data.request.restart:
        return {data.request.restart: revision.new}
    if revision.other_revisions:
        back = {first.name: revision.new, **revision.other_revisions}
        return {name: back[name] for name in revision.setups or back}
    wanted: dict[str, str | Register] = {first.name: revision.new}
    for service in others:
        own = service.primary.revision
        wanted[service.name] = RegisterWithImage(
            own, image_of=own if revision.new == revision.old else revision.new
        )
    return wanted


def first_deployments(
    data: DeployState,
    state: GuardState,
    services: Services,
    revisions: Mapping[str, str],
    *,
    is_retry: bool,
) -> dict[str, Deploy | EcsDeploymentRef]:
    """Return for each service the action that deploys its revision (ARN), or the deployment that an
    earlier try of this execution has made."""
    withdrawn = state.record.withdrawn if state.record else {}
    setups = {name: version.setup for name, version in withdrawn.items()} or data.revision.setups
    began = datetime.fromisoformat(data.execution.start_time).timestamp()
    by_name = {service.name: service for service in services}
    planned: dict[str, Deploy | EcsDeploymentRef] = {}
    for name, revision in revisions.items():
        primary = by_name[name].primary
        if is_retry and primary.at >= began and primary.revision == revision:
            planned[name] = primary
        else:
            parameters = state.parameters_for(by_name[name], setups.get(name, ""))
            planned[name] = Deploy(revision, parameters, node=name, why=data.request.description)
    return planned


def _withdrawn(state: GuardState, services: Services) -> Versions:
    """Return what a hold has taken back from its untouched services."""
    return state.record.withdrawn if state.record and state.record.holds(services) else {}


def updated_by_tool(state: GuardState, services: Services) -> list[ServiceState]:
    """Return the services that somebody else has updated so far."""
    names = state.changed(services).keys() - _withdrawn(state, services).keys()
    return select(services, names)


def newly_updated(
    last: PollState, record: DeploymentRecord, services: Services
) -> list[ServiceState]:
    """Return the services that somebody else has updated since the last poll."""
    if record.rolls_back or not record.started_externally:
        return []
    return [
        service
        for service in services
        if service.replaced and service.primary.id not in record.failed_deployment_ids
        if last.memory.targets.get(service.name) != service.primary
    ]


def followed_change(
    state: GuardState, services: Services, *, automatic: bool
) -> tuple[str, str | Register]:
    """Return the old and the new revision of the first service that somebody else deploys. Only the
    operator goes on with a bad version."""
    changed = state.changed(services)
    last = state.record
    candidates = services
    if last and last.failed_deployment_ids and not last.is_finished and automatic:
        sound = (
            service for service in services if service.primary.id not in last.failed_deployment_ids
        )
        candidates = [
            service for service in sound if service.name in changed or last.is_back(service)
        ] or services
    updated = select(candidates, changed) or candidates[:1]
    # The tool may be about to replace a leftover, so prefer one of its own deployments.
    leftovers = [*last.targets.values(), *last.rollback_deployments.values()] if last else []
    first = min(updated, key=lambda service: service.primary in leftovers)
    new = _withdrawn(state, services).get(first.name, first.primary).revision
    return state.good[first.name].revision, RegisterUnpinned(new) if state.asks_for_tag(
        first
    ) else new


def versions_beside(
    stored: GuardState, services: Services, request: Request, revision: str
) -> Versions:
    """Return the good version in which the first service ran ``revision`` (ARN). Empty unless the
    request goes back to that."""
    first = services[0]
    if request.has_image or request.task_definition in (None, CURRENT):
        return {}
    if (request.every_node or revision == first.primary.revision) and not goes_back(request):
        return {}
    return next(
        (one for one in stored.ways_back(services) if one[first.name].revision == revision), {}
    )


def edits_first_service(
    stored: GuardState, services: Services, request: Request, revision: str
) -> bool:
    """Whether the request names a ``revision`` (ARN) whose settings other services may lack."""
    if len(services) == 1 or request.task_definition in (None, CURRENT):
        return False
    return not versions_beside(stored, services, request, revision)


def changing(services: Services, versions: Versions) -> list[str]:
    """Return the services that a rollback to these versions deploys."""
    kept = {
        one.name for one in services if one.name in versions and one.runs_only(versions[one.name])
    }
    return [one.name for one in services if one.name not in kept]


def previous(stored: GuardState, services: Services) -> str:
    """Return the first service's revision (ARN) in the version that a rollback deploys; empty: none
    is stored."""
    return next((one[services[0].name].revision for one in stored.ways_back(services)), "")
