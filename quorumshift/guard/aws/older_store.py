"""Lets a command work with a guard of release 0.3.0 or earlier, which has no table.

Such a guard keeps all that it remembers in the evidence log.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import cached_property
from typing import Any, cast

from quorumshift.adapters.aws.streams import Stream
from quorumshift.adapters.aws.table import NoTable, TableDenied
from quorumshift.domain.errors import Transient
from quorumshift.domain.identity import Identity
from quorumshift.guard.aws.store import STATE, Store
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.journals import Journal
from quorumshift.guard.model.record import DeploymentRecord
from quorumshift.guard.model.state import GuardState


class OlderStore:
    """Has those parts of ``Store`` that the commands use.

    The signatures match ``Store``'s, so some parameters are unused. Each *journal* (a short list of
    values in one DynamoDB item) is a log stream here.
    """

    has_table = False

    def __init__(self, store: Store) -> None:
        self.table = store.table
        self.stream = store.stream
        self.audit = store.audit
        self.evidence = store.evidence.log
        self.sent = store.sent.log
        self.identity = store.stream(Identity, Journal.IDENTITY.value)
        self._store = store
        self._records = store.stream(DeploymentRecord, "deployments")

    def journal(self, kind: type[Any], name: str, *, most: int) -> Stream[Any]:
        """Return the stream of this name, which keeps all values."""
        return self.stream(kind, name)

    def named(self, journal: Journal) -> Stream[Any]:
        """Return the stream of one of the guard's own journals."""
        return self.stream(self._store.named(journal).kind, journal.value)

    def load(self, *, migrates: bool = False) -> GuardState:
        """Rebuild the guard's state from the deployment records in the log."""
        return legacy_records.build_state(list(self.records(GuardState())))

    def save(self, old: GuardState, new: GuardState) -> bool:
        """Log the record if it has changed. Nothing else of the state is kept. Always returns
        ``True``, because the log can't detect a conflicting write."""
        line = new.record and legacy_records.as_logged(new.record)
        if line and line != (old.record and legacy_records.as_logged(old.record)):
            self._records.write(line)
        return True

    def records(self, state: GuardState) -> Iterator[DeploymentRecord]:
        """Read all deployment records, newest first."""
        return legacy_records.newest_first(self._records.pages())

    def archived(self, deployment: str) -> DeploymentRecord | None:
        """Read the record with this id."""
        return next(
            (record for record in self.records(GuardState()) if record.id == deployment), None
        )


def with_log_fallback(store: Store, predates_table: Callable[[], bool]) -> Store:
    """Wrap the store so that it uses the evidence log if, on first use, the guard has no table.

    ``predates_table`` returns whether the installed release is older than the table.
    """
    return cast("Store", _EitherStore(store, predates_table))


@dataclass
class _EitherStore:
    """Delegates to the DynamoDB store or to ``OlderStore``, whichever the guard uses."""

    _store: Store
    _predates_table: Callable[[], bool]

    def __getattr__(self, name: str) -> Any:
        return getattr(self._chosen, name)

    @cached_property
    def _chosen(self) -> Store | OlderStore:
        return self._store if self._has_table() else OlderStore(self._store)

    def _has_table(self) -> bool:
        """Return whether the guard has written its state to DynamoDB.

        An unavailable table is assumed to exist. If access is denied, the installed release
        decides.
        """
        try:
            return bool(self._store.table.get(STATE).serial)  # the item's number of writes
        except TableDenied:
            return not self._predates_table()
        except Transient as error:
            return not isinstance(error, NoTable)
