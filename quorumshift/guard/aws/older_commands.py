"""Reads what a command of release 0.3.0 or earlier has asked for.

Such a command writes to the evidence log, and reports success. It knows no table, so the guard must
look in the log, or nothing would follow.
"""

from __future__ import annotations

from itertools import islice

from quorumshift.guard.aws.store import Store
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.journals import Identity
from quorumshift.guard.model.record import LAG_SECONDS, DeploymentRecord

_RECENT_SECONDS = 1500.0
"""How far back the log is read: two runs of the periodic reconciler, and some time to spare."""


def has_stopped(store: Store, record: DeploymentRecord) -> bool:
    """Whether its ``stop`` has asked to roll this deployment back."""
    began = min((target.at for target in record.targets.values()), default=record.began)
    since = max(began - LAG_SECONDS, store.clock.now() - _RECENT_SECONDS)
    lines: list[DeploymentRecord] = []
    store.audit(
        lambda: lines.extend(store.stream(DeploymentRecord, "deployments").newest_first(since))
    )
    return any(legacy_records.stops(line, record) for line in lines)


def has_accepted_cluster(store: Store) -> bool:
    """Whether its ``resume --accept-cluster`` came after the last identity that was stored."""
    lines = store.stream(Identity, "identity").newest_first(store.clock.now() - _RECENT_SECONDS)
    newest: list[Identity] = []
    store.audit(lambda: newest.extend(islice(lines, 1)))
    return newest == [Identity()]
