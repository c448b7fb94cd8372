"""Turns an observation into the rows of the node table, and the line that counts the tasks."""

from collections.abc import Collection
from datetime import UTC, datetime

from quorumshift.domain.cluster.health import evaluate_health
from quorumshift.domain.cluster.observation import ClusterObservation, Colour, Node
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.handover.locks import explain_unlocked_voters, has_our_lock, is_locked
from quorumshift.domain.text import and_list, format_count
from quorumshift.report.model.nodes import NodeNames, NodeRow

RELEASED_REASON = "the task is being replaced, or has only just become a voter"
"""Why a healthy voter has no lock during a deployment."""


def build_node_rows(
    observation: ClusterObservation, policy: Policy, *, deploying: bool, why_released: str = ""
) -> tuple[NodeRow, ...]:
    """Build a row for each node, ordered by short name.

    The options only affect the explanation for an unlocked voter. ``why_released`` is the reason to
    give for a healthy voter while ``deploying``.
    """
    names = NodeNames(observation)
    health = evaluate_health(observation, policy)
    reasons = explain_unlocked_voters(
        observation, policy, deploying=deploying, why_released=why_released
    )
    by_address = {node.address: node for node in observation.nodes}
    ordered = {address: by_address[address] for address in names.order}

    def describe_readiness(node: Node) -> str:
        return "ready" if node in health.healthy else "not ready"

    return tuple(
        NodeRow(
            name=names[address],
            address=address,
            task=node.task,
            zone=node.zone,
            standing=node.role,
            leads=node is health.leader,
            ready=node.ready,
            stopping=node.stopping,
            locked_until=node.locked_until if is_locked(node, observation.at) else None,
            ours=has_our_lock(node, observation.at),
            why_unlocked=reasons.get(address, ""),
            readiness=describe_readiness(node) if observation.declared else "",
            package=node.server.package,
        )
        for address, node in ordered.items()
    )


def format_task_counts(
    observation: ClusterObservation, assumed: Collection[str] = (), *, all_serve: bool = False
) -> str:
    """Summarize the tasks, as in ``4 tasks, 3 voting (target 3)``.

    The desired count is added if it differs from the number of blue tasks, or of all tasks with
    ``all_serve``. Addresses in ``assumed`` are ignored, because their tasks don't exist yet.
    """
    running = [node for node in observation.nodes if node.task and node.address not in assumed]
    serving = [node for node in running if all_serve or node.colour is Colour.BLUE]
    desired_note = (
        f" ({observation.desired} desired)" if len(serving) != observation.desired else ""
    )
    line = f"{format_count(len(running), 'task')}{desired_note}"
    if observation.declared:
        return line
    silent = sum(voter.report is None for voter in observation.voters)
    line += f", {len(observation.voters) - silent} voting (target {observation.desired_voters})"
    if silent:
        line += f"; {format_count(silent, 'voter')} stopped or unreachable"
    if replicas := observation.read_replicas:
        line += f"; learners outside the service (left unchanged): {and_list(replicas)}"
    if observation.more_votes_at is None:
        return line
    resume_time = datetime.fromtimestamp(observation.more_votes_at, UTC)
    return (
        f"{line}; no more voters are added until {resume_time:%H:%M}Z, "
        "because the service was scaled in"
    )
