"""Converts what earlier releases of the guard stored, so that other code knows only today's format.

================  ===============================================================================
up to 0.3.0       No table. Each change of a record is a line in the evidence log, and names
                  revisions without their images or settings.
0.4.0's CLI       Drops the service settings when it writes ``state``. Guards up to 0.10.0 kept a
                  copy in the ``setups`` item.
0.4.0 to 0.10.0   ``state`` has a ``migration`` key. It's ignored and kept, like any unknown key.
================  ===============================================================================

The guard still logs every record, so importing the log also rebuilds a deleted ``state`` item.
"""

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Any

from quorumshift.domain.identity import Identity
from quorumshift.domain.maintenance.notices import NOTICE_RETENTION_SECONDS, NOTICES, Retirement
from quorumshift_guard.model.journals import Journal
from quorumshift_guard.model.record import DeploymentRecord, RecordStatus
from quorumshift_guard.model.state import EarlierVersion, GuardState
from quorumshift_guard.model.versions import Image, Version, Versions

if TYPE_CHECKING:
    from quorumshift.ports.system import Table
    from quorumshift_guard.aws.store import Store

_MAX_EARLIER_VERSIONS = 5


def convert_state(text: str, table: Table) -> dict[str, Any]:
    """Return a ``state`` item's JSON in today's format. The next write stores it that way."""
    state: dict[str, Any] = json.loads(text)
    if "setups" not in state and (backup_text := table.get("setups").text):
        backup = json.loads(backup_text)

        def add_setup(value: dict[str, Any]) -> dict[str, Any]:
            if value.keys() >= {"revision", "deployment"}:  # a ``Version``
                return {**value, "setup": backup["fingerprints"].get(value["deployment"], "")}
            return value

        state = {**json.loads(text, object_hook=add_setup), "setups": backup["setups"]}
    return state


def complete_versions(state: GuardState, read_version: Callable[[str], Version]) -> GuardState:
    """Fill in the images and settings of each version that only names its revision.

    ``read_version`` reads a revision's task definition. Today's guard also stores such a version if
    it has to infer the good version while none of its tasks runs, so this can't happen just once.
    """

    def complete(version: Version) -> Version:
        if version.settings:  # only a complete version has this fingerprint
            return version
        full_version = read_version(version.revision)
        if version.images and full_version.images:  # only the first digest was stored
            first = replace(full_version.images[0], digest=version.images[0].digest)
            full_version = replace(full_version, images=(first, *full_version.images[1:]))
        return replace(
            full_version, deployment=version.deployment, setup_fingerprint=version.setup_fingerprint
        )

    def complete_all(versions: Versions) -> Versions:
        return {name: complete(version) for name, version in versions.items()}

    record = state.record and replace(state.record, versions=complete_all(state.record.versions))
    earlier = tuple(
        replace(entry, versions=complete_all(entry.versions)) for entry in state.earlier
    )
    return replace(state, record=record, good=complete_all(state.good), earlier=earlier)


def import_log(store: Store) -> GuardState:
    """Copy the evidence log into the table, and return the state that it describes.

    Every step can safely be repeated, and the caller saves the state last.
    """
    records = list(newest_first(store.record_log.pages()))
    import_notices(store)
    for record in link_records(records)[1:]:  # the newest goes into the state
        store.archive(record)
    if records and not records[0].is_finished:
        # Remember whether the nodes were already sent the ``done`` request for this deployment.
        done = tuple(islice(store.stream(str, "done").newest_first(records[0].began), 1))
        store.named(Journal.DONE).change(lambda current: current or done)
    if identity := store.stream(Identity, "identity").read():
        store.identity.change(lambda current: current or (identity,))
    return build_state(records)


def import_notices(store: Store) -> None:
    """Copy AWS's recent retirement notices from the evidence log into the table."""
    since = store.clock.now() - NOTICE_RETENTION_SECONDS
    if logged := tuple(store.stream(Retirement, NOTICES).newest_first(since)):
        store.notices.change(
            lambda current: tuple(sorted({*current, *logged}, key=lambda notice: -notice.at))
        )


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
    """Build the guard's state from logged records, given newest first. The good version and the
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
