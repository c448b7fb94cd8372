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
from quorumshift.guard.model.state import Earlier, GuardState
from quorumshift.guard.model.versions import Image, Version, Versions, fingerprint

_MOST_EARLIER = 5


def newest_first(pages: Iterable[Sequence[DeploymentRecord]]) -> Iterator[DeploymentRecord]:
    """Return each record as it was written last, the one that began last first. ``pages``: the
    lines, newest first."""
    known: dict[str, DeploymentRecord] = {}
    for page in pages:
        new = {record.id: record for record in reversed(page) if record.id not in known}
        known |= new
        yield from sorted(new.values(), key=lambda record: (record.began, record.id), reverse=True)


def linked(records: Sequence[DeploymentRecord]) -> list[DeploymentRecord]:
    """Return the records, each with the id of the one before it."""
    before = (*(record.id for record in records[1:]), "")
    return [replace(record, after=after) for record, after in zip(records, before, strict=False)]


def state_of(records: Sequence[DeploymentRecord]) -> GuardState:
    """Return the state that these records mean, newest first. The services will tell the good
    version, and the revisions their images."""
    succeeded = [
        record
        for record in records
        if record.status is RecordStatus.SUCCEEDED and _may_change_version(record)
    ]
    earlier = tuple(Earlier(_versions_before(record)) for record in succeeded[:_MOST_EARLIER])
    newest = next(iter(linked(records)), None)
    return GuardState(
        newest and replace(newest, versions=_versions_before(newest)), earlier=earlier
    )


def _may_change_version(record: DeploymentRecord) -> bool:
    """Whether it may have changed the version."""
    revisions = {name: target.revision for name, target in record.targets.items()}
    return bool(record.metadata.previous_digest) or not revisions.items() <= record.before.items()


def _versions_before(record: DeploymentRecord) -> Versions:
    """Return the versions to which a record would roll back. The mark may have the digest of the
    first service's deployed container."""
    versions = {name: Version(revision) for name, revision in record.before.items()}
    if (digest := record.metadata.previous_digest) and versions:
        first = next(iter(versions))
        versions[first] = replace(versions[first], images=(Image("", "", digest),))
    return record.versions or versions


def as_logged(record: DeploymentRecord) -> DeploymentRecord:
    """Return the record as those releases write it."""
    return replace(record, versions={}, target_versions={}, rollback_deployments={}, after="")


def ended(record: DeploymentRecord, by: str) -> DeploymentRecord:
    """Return a record that a later one follows. An open one has been superseded."""
    return replace(record, status=RecordStatus.SUPERSEDED, message=by) if record.is_open else record


def fingerprint_of(records: Iterable[DeploymentRecord]) -> str:
    """Return what tells these lines from others."""
    return fingerprint(*(json.dumps(to_json(record), sort_keys=True) for record in records))


def caught_up(state: GuardState, lines: Iterable[DeploymentRecord]) -> GuardState:
    """Return the state with what an old function or command has written since the migration.
    ``lines``: newest first. Ours have ``versions``."""
    line = next((record for record in lines if not record.versions), None)
    ours = state.record
    if not (line and state.migration) or state.migration.imported == fingerprint_of([line]):
        return state
    state = replace(state, migration=replace(state.migration, imported=fingerprint_of([line])))
    if ours is None or (line.id != ours.id and line.began > ours.began):
        record = replace(line, versions=_versions_before(line), after=ours.id if ours else "")
    elif line.id != ours.id or ours.is_finished or _is_behind(line, ours):
        return state
    else:
        kept = {name: getattr(ours, name) for name in ("versions", "target_versions", "after")}
        record = replace(line, **kept)
    if record.status is RecordStatus.SUCCEEDED and _may_change_version(record):
        return replace(
            state,
            record=record,
            good={},
            earlier=(Earlier(_versions_before(record)), *state.earlier),
        )
    return replace(state, record=record)


def stops(line: DeploymentRecord, ours: DeploymentRecord) -> bool:
    """Whether a line is an old command's stop of our deployment, or the stop that has caused it.
    That command deploys the revisions from before, whose tags may name the stopped image by now."""
    is_stop = line.status is RecordStatus.ROLLING_BACK and line.ended_by is EndedBy.REQUEST
    if line.versions or not is_stop or ours.rolls_back:
        return False
    revisions = {name: target.revision for name, target in ours.targets.items()}
    follows = ours.started_externally and not {*line.failed_deployment_ids}.isdisjoint(
        ours.leftover_deployment_ids
    )
    return line.id == ours.id or (follows and revisions.items() <= line.before.items())


def _is_behind(line: DeploymentRecord, ours: DeploymentRecord) -> bool:
    return line.status is RecordStatus.RUNNING and ours.status is not RecordStatus.RUNNING
