"""Decides whether a deployment may *start empty*, which means without a Raft cluster.

If every task is gone and the serving revision can't start, ``recover`` has no task to restore onto,
and only a deployment can start another revision. That deployment stops the old tasks without a
handover, so it's allowed only if none of them can have the cluster's data.

A task whose server is running, but doesn't say whether it has data, is a *suspect* until it replies
or stops. There's one exception, because a crashing revision may always have such a task. A server
starts on an empty disk, and gets data only from a cluster or from ``recover``. So if it started
after the search began, it's a suspect only once it has passed its health check.
"""

from collections.abc import Collection, Mapping
from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.approval import BEFORE_HANDOVER, BEFORE_TRAFFIC
from quorumshift.domain.text import and_list

NO_DATA = "No task has any Raft data, so there is no cluster to protect."


@dataclass(frozen=True, slots=True)
class DataFindings:
    """The tasks that have Raft data, or may have."""

    holders: tuple[str, ...]
    """The addresses of the tasks that have data."""
    suspects: Mapping[str, str]
    """The address of each task that may have data, by its ARN."""

    @property
    def obstacle(self) -> str:
        """Why a deployment can't start empty, with advice, or an empty string if it can."""
        if self.holders:
            verb = "has" if len(self.holders) == 1 else "have"
            return (
                f"{and_list(self.holders)} still {verb} Raft data, which this deployment would "
                "delete. Do not stop any tasks, and run `quorumshift recover`."
            )
        if self.suspects:
            return (
                f"{and_list(sorted(self.suspects.values()))} did not report whether any Raft data "
                "is left, so this deployment might delete the only copy. Check the task logs, and "
                "run `quorumshift doctor` to check that the Lambda functions can reach the tasks."
            )
        return ""


def find_data(
    cluster: ClusterObservation,
    servers: Mapping[str, str],
    replies: Mapping[str, bool | None],
    earlier_suspects: Collection[str],
) -> DataFindings:
    """Classify the tasks in ``servers``, which maps their ARNs to their addresses.

    ``replies`` says whether each address has data, and lacks those that weren't asked.
    """
    ready = {node.task for node in cluster.nodes if node.ready}
    holders = sorted(address for address in servers.values() if replies.get(address))
    suspects = {
        task: address
        for task, address in servers.items()
        if replies.get(address) is None and (task in earlier_suspects or task in ready)
    }
    return DataFindings(tuple(holders), suspects)


def list_old_members(cluster: ClusterObservation) -> tuple[str, ...]:
    """Return the addresses of the running Raft members that aren't green.

    They can appear after a deployment has started empty, and it must not stop their tasks. Green
    members are harmless, because their tasks stay.
    """
    return tuple(
        node.address
        for node in cluster.nodes
        if node.colour is not Colour.GREEN
        if node.other_cluster or (node.raft_id and (node.task or node.report))
    )


def move_approval_before_traffic(approvals: tuple[str, ...]) -> tuple[str, ...]:
    """Return the approval points for a deployment that starts empty. It has no handover, so an
    approval that is required for the handover is requested before the traffic shifts."""
    return (BEFORE_TRAFFIC,) if BEFORE_HANDOVER in approvals else approvals
