"""Reads and writes the records of releases up to 0.3.0, which are the lines of a log stream.

Such a record names revisions, and no digests. Each change of it is a new line.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace

from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.domain.serialization import to_json
from quorumshift.guard.model.record import DeploymentRecord, RecordStatus
from quorumshift.guard.model.state import EarlierVersion, GuardState
from quorumshift.guard.model.versions import Image, Version, Versions, fingerprint

_MAX_EARLIER_VERSIONS = 5


def newest_first(pages: Iterable[Sequence[DeploymentRecord]]) -> Iterator[DeploymentRecord]:
    """Yield the last written form of each record, starting with the most recently begun. ``pages``
    holds the log lines, newest first."""
    records_by_id: dict[str, DeploymentRecord] = {}
    for page in pages:
        new = {record.id: record for record in reversed(page) if record.id not in records_by_id}
        records_by_id |= new
        yield from sorted(new.values(), key=lambda record: (record.began, record.id), reverse=True)


def link_records(records: Sequence[DeploymentRecord]) -> list[DeploymentRecord]:
    """Set each record's ``after`` to the ID of its predecessor. ``records`` is newest first."""
    previous_ids = (*(record.id for record in records[1:]), "")
    return [
        replace(record, after=after) for record, after in zip(records, previous_ids, strict=False)
    ]


def build_state(records: Sequence[DeploymentRecord]) -> GuardState:
    """Build the guard's state from legacy records, given newest first. The good version and the
    images are filled in later, from the services and their revisions."""
    succeeded = [
        record
        for record in records
        if record.status is RecordStatus.SUCCEEDED and _may_change_version(record)
    ]
    earlier = tuple(
        EarlierVersion(_versions_before(record)) for record in succeeded[:_MAX_EARLIER_VERSIONS]
    )
    newest = next(iter(link_records(records)), None)
    return GuardState(
        newest and replace(newest, versions=_versions_before(newest)), earlier=earlier
    )


def _may_change_version(record: DeploymentRecord) -> bool:
    """Whether the deployment changed a revision, or recorded an image digest that it may have
    replaced."""
    revisions = {name: target.revision for name, target in record.targets.items()}
    return bool(record.metadata.previous_digest) or not revisions.items() <= record.before.items()


def _versions_before(record: DeploymentRecord) -> Versions:
    """Return the versions that a rollback of the record would return to. Its metadata may have
    the digest of the first service's deployed container."""
    versions = {name: Version(revision) for name, revision in record.before.items()}
    if (digest := record.metadata.previous_digest) and versions:
        first = next(iter(versions))
        versions[first] = replace(
            versions[first], images=(Image(container="", name="", digest=digest),)
        )
    return record.versions or versions


def as_logged(record: DeploymentRecord) -> DeploymentRecord:
    """Return the record without the fields that legacy releases don't write."""
    return replace(record, versions={}, target_versions={}, rollback_deployments={}, after="")


def supersede_if_open(record: DeploymentRecord, by: str) -> DeploymentRecord:
    """Mark an open record as superseded ``by`` a later deployment."""
    return replace(record, status=RecordStatus.SUPERSEDED, message=by) if record.is_open else record


def fingerprint_of(records: Iterable[DeploymentRecord]) -> str:
    return fingerprint(*(json.dumps(to_json(record), sort_keys=True) for record in records))


def import_legacy_writes(state: GuardState, lines: Iterable[DeploymentRecord]) -> GuardState:
    """Update the state with the newest record that a legacy Lambda function or CLI has written
    since the migration. ``lines`` is newest first, and legacy lines are those without ``versions``.
    """
    line = next((record for record in lines if not record.versions), None)
    current = state.record
    if not (line and state.migration) or state.migration.imported == fingerprint_of([line]):
        return state
    state = replace(state, migration=replace(state.migration, imported=fingerprint_of([line])))
    if current is None or (line.id != current.id and line.began > current.began):
        record = replace(line, versions=_versions_before(line), after=current.id if current else "")
    elif line.id != current.id or current.is_finished or _is_behind(line, current):
        return state
    else:
        preserved_fields = {
            name: getattr(current, name) for name in ("versions", "target_versions", "after")
        }
        record = replace(line, **preserved_fields)
    if record.status is RecordStatus.SUCCEEDED and _may_change_version(record):
        return replace(
            state,
            record=record,
            good={},  # inferred from the services again later
            earlier=(EarlierVersion(_versions_before(record)), *state.earlier),
        )
    return replace(state, record=record)


def is_legacy_stop(line: DeploymentRecord, current: DeploymentRecord) -> bool:
    """Whether the line is a legacy CLI's ``stop`` that targets the current deployment, or caused
    it.

    That command redeploys the previous revisions, whose tags may point to the stopped image by now.
    """
    is_stop = line.status is RecordStatus.ROLLING_BACK and line.ended_by is EndedBy.REQUEST
    if line.versions or not is_stop or current.rolls_back:
        return False
    revisions = {name: target.revision for name, target in current.targets.items()}
    follows_stopped_deployment = current.started_externally and not {
        *line.failed_deployment_ids
    }.isdisjoint(current.leftover_deployment_ids)
    return line.id == current.id or (
        follows_stopped_deployment and revisions.items() <= line.before.items()
    )


def _is_behind(line: DeploymentRecord, current: DeploymentRecord) -> bool:
    """Whether the log line shows the deployment as running, although its record has moved on."""
    return line.status is RecordStatus.RUNNING and current.status is not RecordStatus.RUNNING
