"""Counts how often somebody's tool has deployed a version that was then rolled back.

A tool that enforces its own state deploys the bad version again after each rollback, and each try
costs a node. So the third try is held before its first node.
"""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift.domain.data import KeepsUnknownKeys
from quorumshift.domain.deployment.progress import EndedBy
from quorumshift.guard.decisions.record import Record, Status
from quorumshift.guard.decisions.versions import Versions, differ

MOST_TRIES = 2


@dataclass(frozen=True, slots=True)
class Rejected(KeepsUnknownKeys):
    """The last version that was rolled back as bad. ``last``: the id of its last deployment."""

    versions: Versions
    last: str
    tries: int = 1

    def covers(self, versions: Versions) -> bool:
        """Whether nothing shows that these are another version."""
        return bool(versions.keys() & self.versions.keys()) and not differ(versions, self.versions)


def counted(known: Rejected | None, record: Record) -> Rejected | None:
    """Return what is known with this deployment. One that the operator has stopped is not bad."""
    if record.status is Status.SUCCEEDED and record.bakes:
        return None
    turned = record.status in (Status.ROLLING_BACK, Status.ROLLED_BACK)
    is_bad = turned and record.ended_by in (EndedBy.CHECK, EndedBy.ENGINE)
    if not (is_bad and record.foreign and record.tried) or (known and known.last == record.id):
        return known
    tries = known.tries if known and known.covers(record.tried) else 0
    return Rejected(record.tried, record.id, tries + 1)
