"""Chooses a restored cluster's revision, which must be higher than any that its clients have seen.

A client that resumes a watch after a revision that the cluster hasn't reached gets neither events
nor an error (etcd-io/etcd issue 16028), and locks use the revision as their fencing token.

The cluster that is being replaced may be gone, so its revision is unknown. A restore therefore
continues from the clock, at 100,000 revisions a second since 2026. No cluster writes that fast.
Until 2057 the result has at most 14 digits, which is all that Lua's JSON library preserves.

The launcher's archive includes this module, so it can import only the standard library.
"""

from __future__ import annotations

LONG_REVISIONS = 10**14
"""A cluster that quorumshift 0.10.0 restored is above this revision, because that release counted
microseconds since 1970. Its later restores have to continue from that clock."""
_START_OF_2026 = 1_767_225_600
_FALLBACK_BUMP = 1_000_000_000
"""Added to a revision that is already ahead of the clock."""


def choose_revision_bump(snapshot_revision: int, now: float, used_revision: int = 0) -> int:
    """Return the value for ``etcdutl snapshot restore --bump-revision``.

    ``now`` is in epoch seconds. ``used_revision`` is a revision that the service has reached since
    the snapshot, if one is known.
    """
    highest = max(snapshot_revision, used_revision)
    if highest >= LONG_REVISIONS:
        clock = int(now * 1_000_000)
    else:
        clock = int((now - _START_OF_2026) * 100_000)
    return (clock if clock > highest else highest + _FALLBACK_BUMP) - snapshot_revision
