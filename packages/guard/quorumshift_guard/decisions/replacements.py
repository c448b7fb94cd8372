"""Adds to each task what a server's adapter needs in order to check its replacement."""

from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import Task
from quorumshift.domain.cluster.storage import Storage, StorageChange
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.services import Services, ServiceState
from quorumshift_guard.model.state import GuardState


def list_revisions(services: Services, state: GuardState) -> list[str]:
    """Return the revisions whose storage :func:`mark_tasks` compares."""
    revisions = {service.primary.revision for service in services}
    revisions |= {task.version.revision for service in services for task in service.wanted_tasks}
    revisions |= {_revision_to_roll_back_to(service, state.record) for service in services}
    revisions |= {
        _previous_revision(service, state) for service in services if service.outdated_deployments
    }
    return sorted(filter(None, revisions))


def mark_tasks(
    tasks: Sequence[Task], services: Services, state: GuardState, storage: Mapping[str, Storage]
) -> tuple[Task, ...]:
    """Annotate each task with its volumes, whether it's unproven, and how a replacement would
    change its storage. ``storage`` is keyed by revision, and omits deleted revisions."""
    tasks_by_arn = {task.arn: task for task in tasks}
    for service in services:
        unproven = _find_unproven(service, state.record)
        for task in (task for task in service.tasks if task.arn in tasks_by_arn):
            task_storage = storage.get(task.version.revision)
            tasks_by_arn[task.arn] = replace(
                tasks_by_arn[task.arn],
                volumes=tuple(task_storage.mounts) if task_storage else (),
                unproven=task.arn in unproven,
                storage_change=_find_storage_change(task_storage, service, state, storage),
            )
    return tuple(tasks_by_arn.values())


def _find_storage_change(
    old: Storage | None, service: ServiceState, state: GuardState, storage: Mapping[str, Storage]
) -> StorageChange | None:
    """Pair a task's storage with its replacement's, or return ``None`` if either is unknown. A
    rollback to the original storage is reported as unchanged."""
    new = storage.get(service.primary.revision)
    if not (old and new):
        return None
    if new == storage.get(_revision_to_roll_back_to(service, state.record)):
        return StorageChange(old, old)  # the original data is there, so nothing may delay this
    # An image's default directory is unknown, which alone must not block a later rollback.
    may_be_same_place = not new.directories and {*old.mounts.values()} == {*new.mounts.values()}
    if may_be_same_place and new == storage.get(_previous_revision(service, state)):
        return StorageChange(old, old)
    return StorageChange(old, new)


def _previous_revision(service: ServiceState, state: GuardState) -> str:
    """Return the service's good revision before the current one, or an empty string."""
    history = (state.good, *(earlier.versions for earlier in state.earlier))
    revisions = [entry[service.name].revision for entry in history if service.name in entry]
    return next((revision for revision in revisions if revision != revisions[0]), "")


def _revision_to_roll_back_to(service: ServiceState, record: DeploymentRecord | None) -> str:
    """Return the revision that an unfinished deployment would roll back to, or an empty string."""
    return (
        record.get_good_version(service.name).revision if record and not record.is_finished else ""
    )


def _find_unproven(service: ServiceState, record: DeploymentRecord | None) -> set[str]:
    """Return the tasks that an unfinished change has started, other than for its rollback."""
    if record is None or record.is_finished:
        return set()
    is_rolled_back = record.rolls_back and record.is_on_good_version(service)
    rollback_tasks = {task.arn for task in service.primary_tasks} if is_rolled_back else set()
    return record.find_suspect_tasks(service) - rollback_tasks
