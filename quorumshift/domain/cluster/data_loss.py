"""Applies the checks in ``storage`` to the data directories that running servers report.

A task's ``storage_change`` holds its own storage (``old``) and its replacement's, if they're known.
In a node's report, ``needed`` is why the node must not stop, and ``sole_copies`` names the data
that draining the node would move elsewhere.
"""

import zlib
from collections.abc import Mapping, Sequence
from dataclasses import replace

from quorumshift.domain.cluster.observation import MemberStatus, RaftView, Task
from quorumshift.domain.cluster.storage import NodeData, is_on_volume


def find_misplaced_data(
    tasks: Sequence[Task], directories: Mapping[str, tuple[str, ...]]
) -> dict[str, str]:
    """Return a complaint, by address, for each new task that stores data outside its volume.

    Only ``unproven`` tasks, which an unfinished deployment started, are reported, and only if
    another node does use its volume. Otherwise the cluster has always run this way, or its image
    reaches the volume through a symbolic link.
    """
    tasks_with_volumes = [task for task in tasks if task.volumes and directories.get(task.address)]
    misplaced = [
        task
        for task in tasks_with_volumes
        if not is_on_volume(directories[task.address], task.volumes)
    ]
    if len(misplaced) == len(tasks_with_volumes):
        return {}
    return {
        task.address: (
            f"stores its data in {','.join(directories[task.address])} instead of on its "
            f"persistent volume ({', '.join(task.volumes)})"
        )
        for task in misplaced
        if task.unproven
    }


def add_data_locations(report: MemberStatus, task: Task, data: NodeData) -> MemberStatus:
    """Add a checksum of each data directory's location to the node's report, so that the guard
    notices a move that the task definition doesn't show.

    The replacement must keep those locations if the node has the only copy of some data, unless the
    node is itself new (``unproven``) or is already flagged as losing data.
    """
    if task.storage_change is None:
        return report
    locations = map(task.storage_change.old.locate, data.directories)
    return replace(
        report,
        data_places=tuple(zlib.crc32(location.encode()) for location in locations),
        must_keep_places=bool(data.only_copy) and not (task.unproven or report.loses_data),
    )


def protect_data(view: RaftView, tasks: Sequence[Task]) -> RaftView:
    """Amend the nodes' reports to prevent data loss.

    A new task that stores data outside its volume becomes unhealthy. A node becomes unsafe to stop
    if it has the only copy of some data, and its replacement may not find that copy.
    """
    if not view.data:
        return view
    reports = dict(view.reports)
    misplaced = find_misplaced_data(
        tasks, {address: data.directories for address, data in view.data.items()}
    )
    for task in tasks:
        report = reports.get(task.address)
        data = view.data.get(task.address)
        if not (report and data):
            continue
        if complaint := misplaced.get(task.address):
            # Draining it would make its empty copies supersede the real ones on the volume.
            report = replace(report, unhealthy_reason=complaint, sole_copies=())
        elif data.only_copy and (move := task.explain_data_move(data.directories)):
            reason = f"is not safe to stop: it has the only copy of {data.only_copy}, and {move}"
            report = replace(report, needed=reason, loses_data=True)
        reports[task.address] = add_data_locations(report, task, data)
    return replace(view, reports=reports)
