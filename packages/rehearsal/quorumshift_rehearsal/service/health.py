"""Decides the result of a sample node's health checks."""

from dataclasses import dataclass

from quorumshift_rehearsal.service.node import Node


@dataclass(frozen=True, slots=True)
class Fault:
    """A failed health check's HTTP status, and the reason for the operator."""

    status: int
    reason: str


class Health:
    """The health of this node alone. ``draining`` is set once the node starts to shut down.

    It ignores whether the cluster has a leader. Otherwise, an election would make every node
    unhealthy, and all would be replaced. The first tasks must also be healthy before the bootstrap.
    """

    def __init__(self, node: Node) -> None:
        self.draining = False
        self._node = node

    def fault(self) -> Fault | None:
        """Return why the health check fails, or ``None`` if the node is healthy."""
        if self._node.behaviour == "unhealthy":
            return Fault(500, "simulated health check failure")
        if self.draining:
            return Fault(503, "shutting down")
        return None
