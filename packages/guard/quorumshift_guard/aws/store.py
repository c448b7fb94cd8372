"""Stores all that a guard remembers, as items of its table.

=================  ===========================================================================
``state``          the good versions and the newest deployment; every write is conditional
``record/ID``      an earlier deployment
``evidence/ID``    its checks and approvals
others             a journal each: the cluster's identity, AWS's notices, what was reported
=================  ===========================================================================

A *journal* is an item that holds a bounded list of values, newest first. An item's *serial* counts
its writes, and is 0 if it doesn't exist. ``put(over=serial)`` writes only if that is unchanged.

Anything that an operator may want to read later is also written to the evidence log, if that's
available. The log is only an audit trail, and a copy from which ``migration`` can rebuild a deleted
``state``: it shows a line late, and AWS pages it by time, so an old line takes hundreds of calls.

A running deployment can finish or roll back while the table is unavailable. The guard tries to read
the table again before it replaces each node, so a ``pause`` takes effect as soon as DynamoDB
recovers.

A pure function computes the guard's next state from the current state and an event. The result is
saved in one place, with a conditional write that also provides mutual exclusion. Once a
deployment's Step Functions execution has ended, its record no longer blocks other deployments. Each
execution also carries a copy of its record, so it can roll back while DynamoDB is down. Locking
tasks doesn't need DynamoDB either, only ECS and the nodes.
"""

import contextlib
import functools
import json
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.adapters.aws.logs import EvidenceLog, SentMessageLog
from quorumshift.adapters.aws.streams import Stream
from quorumshift.domain.deployment.progress import HookResult, select_effective_results
from quorumshift.domain.errors import Transient
from quorumshift.domain.identity import Identity
from quorumshift.domain.maintenance.notices import (
    MAX_NOTICES,
    NOTICES,
    Retirement,
)
from quorumshift.domain.maintenance.plan import DuePlan
from quorumshift.domain.reminders import SentAlert
from quorumshift.domain.serialization import from_json, to_json
from quorumshift.domain.snapshots.backups import Backup
from quorumshift.domain.text import one_line
from quorumshift.domain.unlock import Unlock
from quorumshift.ports.system import Clock, Table
from quorumshift_guard import migration
from quorumshift_guard.decisions.change.follow import mark_superseded
from quorumshift_guard.model.alerts import OpenAlert
from quorumshift_guard.model.journals import Journal, ReportedHealth
from quorumshift_guard.model.observe_only_state import ObserveOnlyState
from quorumshift_guard.model.record import DeploymentRecord
from quorumshift_guard.model.state import GuardState

STATE = "state"
_MAX_WRITE_ATTEMPTS = 10
"""How often to try a conditional write that conflicts with other writers."""
_MAX_JOURNAL_VALUES = 200
_LOG_BACKOFF_SECONDS = 60.0
"""How long to skip the evidence log after a failure, since each failed call takes seconds."""
_JOURNALS: dict[Journal, tuple[type, int, bool]] = {
    Journal.IDENTITY: (Identity, 1, True),
    Journal.BACKUP: (Backup, 1, False),
    Journal.NO_BACKUP: (SentAlert, 1, False),
    Journal.DONE: (str, 1, True),
    Journal.EMPTIED: (float, 1, False),
    Journal.TURN: (float, 2, False),
    Journal.DUE: (DuePlan, 1, True),
    Journal.HEALTH: (ReportedHealth, 1, False),
    Journal.OUTAGES: (SentAlert, _MAX_JOURNAL_VALUES, False),
    Journal.GAPS: (SentAlert, _MAX_JOURNAL_VALUES, False),
    Journal.TROUBLES: (OpenAlert, _MAX_JOURNAL_VALUES, False),
    Journal.SIGHTINGS: (ObserveOnlyState, 1, False),
    Journal.UNLOCKS: (Unlock, _MAX_JOURNAL_VALUES, True),
}
"""The type of a journal's values, how many it keeps, and whether the evidence log gets them too."""


class Store:
    """Implements ``ports.Storage``."""

    def __init__(self, table: Table, logs: Any, group: str, clock: Clock) -> None:
        self.table = table
        self.clock = clock
        self._logs = logs
        self._group = group
        self._audits_from = 0.0
        # A poll reads the same state again and again.
        self._parse_state = functools.lru_cache(1)(self._read_item)
        self.record_log = self.stream(DeploymentRecord, "deployments")
        self.identity: StoredJournal[Identity] = self.named(Journal.IDENTITY)
        self.notices = self.journal(Retirement, NOTICES, most=MAX_NOTICES)
        self.evidence = StoredEvidence(self, EvidenceLog(logs, group, clock))
        self.sent = SentCauses(
            self.journal(str, "sent", audited=False), SentMessageLog(logs, group)
        )

    def stream[T](self, kind: type[T], name: str) -> Stream[T]:
        """Return a stream of the evidence log."""
        return Stream(kind, name, self._logs, self._group, self.clock)

    def journal[T](
        self, kind: type[T], name: str, *, most: int = _MAX_JOURNAL_VALUES, audited: bool = True
    ) -> StoredJournal[T]:
        """Return the journal of this name, which keeps the ``most`` newest values."""
        return StoredJournal(self, kind, name, most, self.stream(kind, name) if audited else None)

    def named(self, journal: Journal) -> StoredJournal[Any]:
        """Return one of the guard's own journals."""
        kind, most, audited = _JOURNALS[journal]
        return self.journal(kind, journal.value, most=most, audited=audited)

    def audit(self, operation: Callable[[], None]) -> None:
        """Run a read or write on the evidence log. If it fails, warn and skip such calls for a
        minute."""
        if self.clock.now() < self._audits_from:
            return
        try:
            operation()
        except Exception as error:  # noqa: BLE001 # a log failure must never block a step
            self._audits_from = self.clock.now() + _LOG_BACKOFF_SECONDS
            print(
                one_line(f"quorumshift: failed to write to the evidence log: {error}"),
                file=sys.stderr,
            )

    # The state

    def load(self) -> GuardState:
        """Read the guard's state. Raises ``Transient``."""
        item = self.table.get(STATE)
        return self._parse_state(item.text, item.serial) if item.text else GuardState()

    def load_or_rebuild(self) -> GuardState:
        """Like ``load``, but if there is no state, first write one from the evidence log."""
        state = self.load()
        if state.serial:
            return state
        self.save(state, migration.import_log(self))
        return self.load()

    def _read_item(self, text: str, serial: int) -> GuardState:
        try:
            state = from_json(GuardState, migration.convert_state(text, self.table))
        except ValueError as error:
            raise Transient(
                f"cannot parse item {STATE} in the guard's DynamoDB table ({str(error)[:200]}). "
                "Install the quorumshift version that wrote it, or delete the item so that the "
                "guard rebuilds it from the evidence log"
            ) from None
        return replace(state, serial=serial)

    def initialize_state(self) -> None:
        """Write an empty state if none exists, so that nothing is imported from the evidence
        log."""
        self.save(GuardState(), GuardState())

    def save(self, old: GuardState, new: GuardState) -> bool:
        """Write ``new`` if ``old`` is still stored, and return ``False`` on a conflict.

        Also archives a replaced deployment record, and logs a changed one. Raises ``Transient``.
        """
        old_record = old.record
        record = new.record
        if new == old and old.serial:
            return True
        if old_record and record and old_record.id != record.id:
            self.archive(
                mark_superseded(old_record, record.id) if old_record.is_open else old_record
            )
        if not self.table.put(STATE, json.dumps(to_json(new)), over=old.serial):
            return False
        if record and record != old_record:
            self.audit(lambda: self.record_log.write(record))
        return True

    def records(self, state: GuardState) -> Iterator[DeploymentRecord]:
        """Yield all deployment records, newest first, by following each one's link to its
        predecessor."""
        record = state.record
        while record:
            yield record
            record = self.archived(record.after) if record.after else None

    def archived(self, deployment: str) -> DeploymentRecord | None:
        """Read an earlier deployment's record, or return ``None``. The newest record is in the
        state."""
        text = self.table.get(f"record/{deployment}").text
        return from_json(DeploymentRecord, json.loads(text)) if text else None

    def archive(self, record: DeploymentRecord) -> None:
        """Store a record that is no longer the newest."""
        self.table.put(f"record/{record.id}", json.dumps(to_json(record)), over=None)


@dataclass(frozen=True, slots=True)
class StoredJournal[T]:
    """Implements ``ports.Journal`` with one item. ``log``: gets each value too."""

    store: Store
    kind: type[T]
    name: str
    most: int
    log: Stream[T] | None

    def write(self, value: T) -> None:
        """Put a value first in the journal, removing any duplicate, and log it if that's a
        change."""
        log = self.log
        changed = self.change(
            lambda current: (value, *(other for other in current if other != value))
        )
        if changed and log:
            self.store.audit(lambda: log.write(value))

    def change(self, transform: Callable[[tuple[T, ...]], tuple[T, ...]]) -> bool:
        """Apply ``transform`` to the values, retrying on conflicts. Return whether they changed."""
        for _ in range(_MAX_WRITE_ATTEMPTS):
            item = self.store.table.get(self.name)
            current = self._parse_values(item.text)
            if (values := transform(current)[: self.most]) == current:
                return False
            # A value that stays is written as it was read: a newer release may have added keys.
            stored_json = json.loads(item.text or "[]")
            new_json = [
                stored_json[current.index(value)] if value in current else to_json(value)
                for value in values
            ]
            if self.store.table.put(self.name, json.dumps(new_json), over=item.serial):
                return True
        raise Transient(
            f"too many concurrent writes to item {self.name} in the guard's DynamoDB table; try "
            "again"
        )

    def wait_until_readable(self) -> None:
        """Return at once, because the table's reads are strongly consistent."""

    def read(self) -> T | None:
        """Return the newest value."""
        return next(self.newest_first(), None)

    def newest_first(self, since: float = 0.0) -> Iterator[T]:
        """Read all values, newest first. ``since`` is ignored, because one read returns them
        all."""
        return iter(self._parse_values(self.store.table.get(self.name).text))

    def _parse_values(self, text: str) -> tuple[T, ...]:
        return tuple(from_json(self.kind, value) for value in json.loads(text or "[]"))


@dataclass(frozen=True, slots=True)
class StoredEvidence:
    """Implements ``ports.Evidence``."""

    store: Store
    log: EvidenceLog

    def write(self, deployment: str, check: HookResult) -> None:
        """Store and log the result of a check or approval, unless it's already stored."""
        if self._get_journal(deployment).change(
            lambda current: current if check in current else (check, *current)
        ):
            self.store.audit(lambda: self.log.write(deployment, check))

    def stored(self, deployment: str) -> tuple[HookResult, ...]:
        """Return the results in the table, oldest first."""
        return select_effective_results(reversed([*self._get_journal(deployment).newest_first()]))

    def read(self, deployment: str) -> tuple[HookResult, ...]:
        """Return the results in the table and, if it's available, the evidence log. Only the log
        has those of a guard up to 0.3.0, or of a deleted table."""
        results = list(self.stored(deployment))
        self.store.audit(lambda: results.extend(self.log.read(deployment)))
        return select_effective_results(results)

    def _get_journal(self, deployment: str) -> StoredJournal[HookResult]:
        return self.store.journal(HookResult, f"evidence/{deployment}", audited=False)


@dataclass(frozen=True, slots=True)
class SentCauses:
    """Implements ``ports.SentMessages``, which deduplicates notifications by their *cause*.

    Falls back to ``log`` while DynamoDB is down. If both are down, every notification is sent.
    """

    causes: StoredJournal[str]
    log: SentMessageLog

    def was_sent(self, cause: str) -> bool:
        """Return whether a notification with this cause is known to have been sent."""
        with contextlib.suppress(Transient):
            return cause in self.causes.newest_first()
        return self._query_log(lambda: self.log.was_sent(cause), otherwise=False)

    def claim(self, cause: str) -> bool:
        """Record the cause as sent, and return ``False`` if it already was."""
        with contextlib.suppress(Transient):
            return self.causes.change(
                lambda current: current if cause in current else (cause, *current)
            )
        return self._query_log(lambda: self.log.claim(cause), otherwise=True)

    def _query_log(self, query: Callable[[], bool], *, otherwise: bool) -> bool:
        """Return the result of ``query``, or ``otherwise`` if the evidence log is unavailable."""
        answers = [otherwise]
        self.causes.store.audit(lambda: answers.append(query()))
        return answers[-1]
