"""Whether a node works: what its health checks answer."""

from __future__ import annotations

from dataclasses import dataclass

from quorumshift_rehearsal.service.node import Node


@dataclass(frozen=True, slots=True)
class Fault:
    """Why not: an HTTP ``status``, and a ``reason`` for the operator."""

    status: int
    reason: str


class Health:
    """It reports whether *this node* works, not whether the cluster has a leader at the moment:
    otherwise one election would make every node unhealthy at once, and all of them would be
    replaced. And the first tasks must be healthy before they are bootstrapped. ``draining``: the
    node was asked to end."""

    def __init__(self, node: Node) -> None:
        self.draining = False
        self._node = node

    def fault(self) -> Fault | None:
        """``None`` until the node is asked to end."""
        if self._node.behaviour == "unhealthy":
            return Fault(500, "simulated health check failure")
        if self.draining:
            return Fault(503, "shutting down")
        return None
