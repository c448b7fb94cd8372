"""Maintains the good version, and the earlier ones that ``quorumshift rollback`` can return to."""

from dataclasses import replace

from quorumshift_guard.decisions.change.comparison import find_lagging_services
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import Services, ServiceState
from quorumshift_guard.model.state import EarlierVersion, GuardState
from quorumshift_guard.model.versions import Version, Versions, versions_differ

_MAX_EARLIER_VERSIONS = 10
_MAX_STORED_IMAGES = 500
"""Limits on the history, which keep the state within DynamoDB's 400 KB per item."""


def accept_as_good(state: GuardState, services: Services) -> GuardState:
    """Make what the services run the good version.

    The previous one becomes a rollback target, unless the team has just rolled back from it after
    a failure, or it was only a half-finished update.
    """
    running = {service.name: _get_best_known_version(state, service) for service in services}
    if not versions_differ(running, state.good):
        return replace(state, good=running)
    earlier = [entry for entry in state.earlier if versions_differ(running, entry.versions)]
    # ``earlier`` has lost an entry if the services have returned to that version.
    was_abandoned = state.has_failed_late and len(earlier) < len(state.earlier)
    if not (was_abandoned or _only_catches_up(state, running)):
        earlier.insert(0, EarlierVersion(state.good))
    image_count = sum(len(version.images) for version in running.values())
    max_entries = max(1, min(_MAX_EARLIER_VERSIONS, _MAX_STORED_IMAGES // max(1, image_count)))
    return replace(state, good=running, earlier=tuple(earlier[:max_entries]), watch=None)


def reopen_change(state: GuardState, previous: DeploymentRecord) -> GuardState:
    """Undo :func:`accept_as_good` for a change that turns out to have more services.

    The post-deployment watch is dropped, unless the change was replacing a version that had failed
    (so that a rollback was futile). That failure is then recorded in the watch again.
    """
    earlier = state.earlier
    if earlier and not versions_differ(earlier[0].versions, previous.versions):
        earlier = earlier[1:]
    failed_watch = None
    if state.watch and state.watch.rollback_is_futile and not previous.only_restarts:
        since = previous.unproven_since or 0.0
        failed_watch = replace(
            state.watch,
            failure="a voter failed",
            tasks_created_since=since,
            rollback_is_futile=False,
        )
    return replace(
        state, good={**state.good, **previous.versions}, earlier=earlier, watch=failed_watch
    )


def _only_catches_up(state: GuardState, running: Versions) -> bool:
    """Whether these versions only bring the last image update to services that had missed it."""
    lagging = find_lagging_services(state)
    return all(
        name in lagging and version.has_images_of(lagging[name])
        for name, version in running.items()
        if version.differs(state.good.get(name, version))
    )


def _get_best_known_version(state: GuardState, service: ServiceState) -> Version:
    """Return a service's version, using the stored digests if ECS no longer shows them. ECS
    forgets a stopped task after an hour."""
    version = service.version
    good = state.good.get(service.name, version)
    if good.is_same(version) and not version.is_complete:
        # The ECS service's own settings don't depend on a task, so they're known even then.
        return replace(
            good, setup_fingerprint=version.setup_fingerprint, setup_hashes=version.setup_hashes
        )
    return version
