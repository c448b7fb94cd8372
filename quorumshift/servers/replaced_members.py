"""Tells a restored cluster from the one that it replaces, while both respond.

``domain/recovery/overwrite.py`` defines the *holder* and the *fence*.
"""

from collections.abc import Sequence
from dataclasses import replace

from quorumshift.domain.cluster.unfinished_restore import UnfinishedRestore
from quorumshift.servers.statuses import NodeStatus


def split_off_replaced_members[Status: NodeStatus](
    statuses: Sequence[Status],
) -> tuple[list[Status], UnfinishedRestore | None]:
    """Leave out each holder whose restored cluster responds, along with the rest of its cluster.

    Returns the remaining statuses, and the latest of those holders' restores. A stopped task can
    run for minutes, so the holder of the previous restore may still respond during the next one.
    """
    fences = {
        status.address: status.restore.fence
        for status in statuses
        if status.restore and status.restore.fence
    }
    holders = sorted(
        (status for status in statuses if status.address in fences),
        key=lambda status: fences[status.address].at,
    )
    fenced_clusters = {status.cluster for status in holders}
    has_working_cluster = any(
        status.report.voters and status.cluster not in fenced_clusters for status in statuses
    )
    replaced = holders if has_working_cluster else holders[:-1]
    if not replaced or (restore := replaced[-1].restore) is None:
        return list(statuses), None
    old_clusters = {status.cluster for status in replaced}
    remaining = [status for status in statuses if status.cluster not in old_clusters]
    return remaining, replace(restore, has_new_cluster=True)
