"""Reaches the guard of a service that has one."""

from typing import TYPE_CHECKING, cast

if TYPE_CHECKING:
    from quorumshift.report.read.live_service import LiveService
    from quorumshift_guard.command_ports import RollingServices
    from quorumshift_guard.deployments import RollingDeployments


def get_reader(service: LiveService) -> RollingServices:
    """Return the reader of the guard's state."""
    return cast("RollingServices", service.wiring.node_by_node)


def get_deployments(service: LiveService) -> RollingDeployments:
    """Return the guard's deployments and stored state."""
    return cast("RollingDeployments", service.wiring.deployments)
