"""Decides which revision each service gets when a deployment begins.

A *setup* is the fingerprint of an ECS service's own settings. A held deployment is *withdrawn*
(cancelled until ``resume``) if its locks are expiring. A *leftover* is an earlier execution's ECS
deployment. To *unpin* is to put back the image tags that a rollback replaced with digests.

``replace`` and maintenance restarts keep the image digests that are currently running. For images
outside ECR, they always deploy a copy of the task definition that pins those digests.
"""

from collections.abc import Mapping
from datetime import datetime

from quorumshift.domain.execution_state import DeployState
from quorumshift.domain.request.request import CURRENT, Request
from quorumshift_guard.decisions.requests import FOLLOW, is_rollback_request
from quorumshift_guard.model.actions import Deploy, Register, RegisterUnpinned, RegisterWithImage
from quorumshift_guard.model.poll_state import PollState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import (
    EcsDeploymentRef,
    Services,
    ServiceState,
    select_services,
)
from quorumshift_guard.model.state import GuardState
from quorumshift_guard.model.versions import Versions


def wanted_revisions(data: DeployState, services: Services) -> Mapping[str, str | Register]:
    """Return the revision to deploy or register for each service.

    The request describes the first service. The other services get its image, unless revisions have
    already been registered for them.
    """
    first, *others = services
    revision = data.revision
    # Another tool has already deployed.
    if data.data.get(FOLLOW):
        return {}
    if data.request.restart:
        return {data.request.restart: revision.new}
    if revision.other_revisions:
        registered = {first.name: revision.new, **revision.other_revisions}
        # In a rollback, ``setups`` lists only the services that must change.
        return {name: registered[name] for name in revision.setups or registered}
    wanted: dict[str, str | Register] = {first.name: revision.new}
    for service in others:
        current_revision = service.primary.revision
        wanted[service.name] = RegisterWithImage(
            current_revision,
            # If the first service keeps its revision, the others keep their own images.
            image_of=current_revision if revision.new == revision.old else revision.new,
        )
    return wanted


def plan_first_deployments(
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
    setups = {
        name: version.setup_fingerprint for name, version in withdrawn.items()
    } or data.revision.setups
    began = datetime.fromisoformat(data.execution.start_time).timestamp()
    by_name = {service.name: service for service in services}
    planned: dict[str, Deploy | EcsDeploymentRef] = {}
    for name, revision in revisions.items():
        primary = by_name[name].primary
        if is_retry and primary.at >= began and primary.revision == revision:
            planned[name] = primary
        else:
            parameters = state.build_setup_parameters(by_name[name], setups.get(name, ""))
            planned[name] = Deploy(revision, parameters, node=name, why=data.request.description)
    return planned


def _get_withdrawn_versions(state: GuardState, services: Services) -> Versions:
    """Return the versions that a held deployment has withdrawn from the services whose nodes it
    hadn't replaced."""
    return state.record.withdrawn if state.record and state.record.is_still_held(services) else {}


def list_externally_updated(state: GuardState, services: Services) -> list[ServiceState]:
    """Return the services that somebody else has updated so far."""
    names = (
        state.find_deployments_to_follow(services).keys()
        - _get_withdrawn_versions(state, services).keys()
    )
    return select_services(services, names)


def list_newly_updated(
    last: PollState, record: DeploymentRecord, services: Services
) -> list[ServiceState]:
    """Return the services that somebody else has updated since the last poll."""
    if record.rolls_back or not record.started_externally:
        return []
    return [
        service
        for service in services
        if service.outdated_deployments and service.primary.id not in record.failed_deployment_ids
        if last.history.targets.get(service.name) != service.primary
    ]


def find_followed_change(
    state: GuardState, services: Services, *, automatic: bool
) -> tuple[str, str | Register]:
    """Return the old and new revisions of the first service that another tool is deploying. An
    ``automatic`` execution prefers services whose deployment hasn't failed, because only the
    operator may continue a bad version."""
    changed = state.find_deployments_to_follow(services)
    record = state.record
    candidates = services
    if record and record.failed_deployment_ids and not record.is_finished and automatic:
        not_failed = (
            service
            for service in services
            if service.primary.id not in record.failed_deployment_ids
        )
        candidates = [
            service
            for service in not_failed
            if service.name in changed or record.is_on_good_version(service)
        ] or services
    updated = select_services(candidates, changed) or candidates[:1]
    # The tool may be about to replace a leftover, so prefer one of its own deployments.
    leftovers = [*record.targets.values(), *record.rollback_deployments.values()] if record else []
    first = min(updated, key=lambda service: service.primary in leftovers)
    new = _get_withdrawn_versions(state, services).get(first.name, first.primary).revision
    old = state.good[first.name].revision
    return old, (RegisterUnpinned(new) if state.needs_unpinning(first) else new)


def find_rollback_versions(
    state: GuardState, services: Services, request: Request, revision: str
) -> Versions:
    """Return every service's version from when the first service ran ``revision`` (an ARN) as its
    good version. The result is empty unless the request returns to that version."""
    first = services[0]
    if request.has_image or request.task_definition in (None, CURRENT):
        return {}
    # An edit for every node, or a redeployment, may name an old revision without being a rollback.
    if (request.every_node or revision == first.primary.revision) and not is_rollback_request(
        request
    ):
        return {}
    return next(
        (
            versions
            for versions in state.iter_rollback_versions(services)
            if versions[first.name].revision == revision
        ),
        {},
    )


def edits_first_service(
    state: GuardState, services: Services, request: Request, revision: str
) -> bool:
    """Whether the request names a ``revision`` (ARN) whose settings other services may lack."""
    if len(services) == 1 or request.task_definition in (None, CURRENT):
        return False
    return not find_rollback_versions(state, services, request, revision)


def list_services_to_roll_back(services: Services, versions: Versions) -> list[str]:
    """Return the services that a rollback to these versions deploys."""
    unchanged = {
        service.name
        for service in services
        if service.name in versions and service.runs_only(versions[service.name])
    }
    return [service.name for service in services if service.name not in unchanged]


def find_previous_revision(state: GuardState, services: Services) -> str:
    """Return the revision ARN that a rollback deploys to the first service, or an empty string if
    none is stored."""
    return next(
        (
            versions[services[0].name].revision
            for versions in state.iter_rollback_versions(services)
        ),
        "",
    )
