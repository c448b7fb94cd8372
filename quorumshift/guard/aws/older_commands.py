"""Reads requests from the CLI of release 0.3.0 or earlier.

That CLI doesn't know the DynamoDB table. It writes to the evidence log and reports success, so the
guard has to look there. If the log is unavailable, ``store.audit`` swallows the error, and no
request is found.
"""

from __future__ import annotations

from itertools import islice

from quorumshift.domain.identity import Identity
from quorumshift.guard.aws.store import Store
from quorumshift.guard.decisions import legacy_records
from quorumshift.guard.model.record import ECS_LAG_SECONDS, DeploymentRecord

_RECENT_SECONDS = 1500.0
"""How far back the log is read: two runs of the periodic reconciler, and some time to spare."""


def has_stopped(store: Store, record: DeploymentRecord) -> bool:
    """Return whether an older CLI's ``stop`` has recently asked to roll this deployment back."""
    # ``targets`` are the record's ECS deployments, which may be older than the record itself.
    started_at = min((target.at for target in record.targets.values()), default=record.began)
    since = max(started_at - ECS_LAG_SECONDS, store.clock.now() - _RECENT_SECONDS)
    lines: list[DeploymentRecord] = []
    store.audit(
        lambda: lines.extend(store.stream(DeploymentRecord, "deployments").newest_first(since))
    )
    return any(legacy_records.is_legacy_stop(line, record) for line in lines)


def has_accepted_cluster(store: Store) -> bool:
    """Return whether the latest logged identity is the empty one that an older CLI's ``resume
    --accept-cluster`` writes."""
    lines = store.stream(Identity, "identity").newest_first(store.clock.now() - _RECENT_SECONDS)
    newest: list[Identity] = []
    store.audit(lambda: newest.extend(islice(lines, 1)))
    return newest == [Identity()]
