"""Finds the problems that will cause an outage later, while the cluster still works.

In both modes, ``status`` shows them, and the periodic reconciler sends each one once a day.
``NO_CHECKSUMS`` and ``CRASHED`` are sent only once, because nothing gets worse while they last.
"""

from collections.abc import Iterable
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation

NO_CHECKSUMS = "no-checksums"
CRASHED = "crashed"
HALTED = "halted"
UNCOMPARED = "the server has no checksums, so nothing would show that the new tasks lack data"
_WARNING_PERCENTS = (80, 90, 95)
"""Each of these sends a new alert. The first leaves time for a deployment."""
_LARGEST_QUOTA = 8 << 30
"""etcd's documentation, "System limits", suggests no more."""
_MANUAL = "`quorumshift manual recovery#the-database-is-nearly-full`"


@dataclass(frozen=True, slots=True)
class ClusterWarning:
    """A problem that the operator should fix before it causes an outage."""

    code: str
    """An identifier that changes only when the problem becomes more urgent."""
    title: str
    """The problem in a few words."""
    cause: str
    """What was observed."""
    fix: str
    """What the operator should do."""

    @property
    def is_sent_once(self) -> bool:
        """Whether the operator gets no daily reminder."""
        return self.code.startswith((NO_CHECKSUMS, CRASHED))


@dataclass(frozen=True, slots=True)
class DatabaseUsage:
    """The size of one member's database file, and the size at which it rejects writes, in bytes."""

    address: str
    size: int
    quota: int

    @property
    def percent(self) -> int:
        return 100 * self.size // self.quota


def must_keep_copies(cluster: ClusterObservation, *, declines_backups: bool) -> bool:
    """Whether only an operator may replace the healthy voters, because the copies that a team's own
    snapshot code makes can't be compared. A team that declines backups has accepted such a loss."""
    lacks_checksum = any(node.report and node.report.lacks_checksum for node in cluster.voters)
    return lacks_checksum and not declines_backups


def warn_of_missing_checksums() -> ClusterWarning:
    """Explain what ``must_keep_copies`` turns off."""
    return ClusterWarning(
        NO_CHECKSUMS,
        "the copies can't be compared",
        f"The scheduled canary and zone rebalancing won't run, because {UNCOMPARED}",
        "deploy a version that implements POST /raft/checksum, or set raft.snapshot_days = 0 if "
        "you can afford to lose the data; see `quorumshift manual your-own-raft#checksums`",
    )


def warn_of_low_space(usages: Iterable[DatabaseUsage], full_advice: str) -> list[ClusterWarning]:
    """Warn about the fullest database, because one full member stops the whole cluster's writes.
    ``full_advice`` is empty unless that has already happened."""
    fullest = max(usages, key=lambda usage: usage.percent, default=None)
    if fullest is None or fullest.percent < _WARNING_PERCENTS[0]:
        return []
    cause = (
        f"The database on {fullest.address} uses {fullest.percent}% of its quota "
        f"({fullest.size:,} of {fullest.quota:,} bytes)"
    )
    if full_advice:
        cause += ", and etcd rejects all writes"
        return [ClusterWarning("database-full", "the database is full", cause, full_advice)]
    level = max(percent for percent in _WARNING_PERCENTS if percent <= fullest.percent)
    cause += ". etcd will reject all writes when it's full"
    fix = _advise_on_space(fullest)
    return [ClusterWarning(f"database-{level}", "the database is nearly full", cause, fix)]


def _advise_on_space(usage: DatabaseUsage) -> str:
    quota = min(2 * max(usage.quota, usage.size), _LARGEST_QUOTA)
    if 100 * usage.size >= _WARNING_PERCENTS[0] * quota:
        return f"delete data, and then compact and defragment the database; see {_MANUAL}"
    return (
        f'set ETCD_QUOTA_BACKEND_BYTES = "{quota}" under [service.environment], and run '
        "`quorumshift install --apply-settings`. For an adopted service, deploy that variable "
        f"with your usual tool; see {_MANUAL}"
    )
