"""Repairs our own listeners after CloudFormation has reset them.

CloudFormation sends the template's weights whenever it updates a listener or rule. The stack
refuses most such updates, but it can't see one that only changes the stack's tags.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorumshift.domain.cluster.observation import Colour
from quorumshift.domain.deployment.serving import Routing
from quorumshift.domain.reconciler.routing import (
    build_actions,
    find_destination,
    forwards_to_empty_group,
)
from quorumshift.ports.deployments import DeploymentReader
from quorumshift.ports.tasks import TaskDiscovery


@dataclass(frozen=True, slots=True)
class RouteRepair:
    """Points a route at the serving tasks if it forwards to an empty target group.

    ``read_routings`` reads only the listeners or rules that our stacks own.
    """

    read_routings: Callable[[], Sequence[Routing]]
    set_actions: Callable[[str, Sequence[Mapping[str, Any]]], None]
    tasks: TaskDiscovery
    deployments: DeploymentReader

    def run(self) -> str:
        """Return the name of the target group that now gets the traffic, or an empty string if
        nothing was changed."""
        broken = [routing for routing in self.read_routings() if forwards_to_empty_group(routing)]
        if not broken:
            return ""
        tasks = self.tasks.roster(deployment=None).tasks
        serving = {task.address for task in tasks if task.colour is Colour.BLUE and task.ready}
        if self.deployments.active():  # a deployment or a rollback moves the traffic on purpose
            return ""
        repaired = ""
        for routing in broken:
            if destination := find_destination(routing, serving):
                self.set_actions(routing.arn, build_actions(routing, destination))
                repaired = routing.groups[destination].group
        return repaired
