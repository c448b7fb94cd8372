"""Applies the checks in ``storage`` to the data directories that running servers report."""

from __future__ import annotations

import zlib
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberStatus, RaftView, Task
from quorumshift.domain.cluster.storage import NodeData, is_on_volume


def find_misplaced(
    tasks: Sequence[Task], directories: Mapping[str, tuple[str, ...]]
) -> dict[str, str]:
    """Return a complaint, by address, for each replacement whose data has left its volume.

    Another node must report a directory on its own volume. Otherwise the cluster has always run
    this way, or its image reaches the volume through a symbolic link.
    """
    mounting = [task for task in tasks if task.volumes and directories.get(task.address)]
    outside = [
        task for task in mounting if not is_on_volume(directories[task.address], task.volumes)
    ]
    if len(outside) == len(mounting):
        return {}
    return {
        task.address: (
            f"stores its data in {','.join(directories[task.address])} instead of on its "
            f"persistent volume ({', '.join(task.volumes)})"
        )
        for task in outside
        if task.unproven
    }


def add_places(report: MemberStatus, task: Task, data: NodeData) -> MemberStatus:
    """Add where the node's data is, so that the guard notices a move that no revision shows."""
    if task.storage_change is None:
        return report
    places = map(task.storage_change.old.locate, data.directories)
    return replace(
        report,
        data_places=tuple(zlib.crc32(place.encode()) for place in places),
        must_keep_places=bool(data.only_copy) and not (task.unproven or report.loses_data),
    )


def protect_data(view: RaftView, tasks: Sequence[Task]) -> RaftView:
    """Use ``view.data`` to fail misplaced replacements, and to keep each node whose replacement
    may not find the only copy of some data."""
    if not view.data:
        return view
    reports = dict(view.reports)
    misplaced = find_misplaced(tasks, {at: data.directories for at, data in view.data.items()})
    for task in tasks:
        report, data = reports.get(task.address), view.data.get(task.address)
        if not (report and data):
            continue
        if complaint := misplaced.get(task.address):
            # Draining it would make its empty copies supersede the real ones on the volume.
            report = replace(report, unhealthy_reason=complaint, sole_copies=())
        elif data.only_copy and (move := task.explain_data_move(data.directories)):
            needed = f"is not safe to stop: it has the only copy of {data.only_copy}, and {move}"
            report = replace(report, needed=needed, loses_data=True)
        reports[task.address] = add_places(report, task, data)
    return replace(view, reports=reports)
