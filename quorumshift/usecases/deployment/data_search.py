"""Searches the tasks for Raft data, for a deployment that starts empty.

``domain/deployment/empty_start.py`` has the rules.
"""

from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from functools import partial

from quorumshift.domain.cluster.degraded import has_members
from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.cluster.policy import Policy
from quorumshift.domain.deployment.empty_start import DataFindings, find_data
from quorumshift.ports.raft import MemberRestart
from quorumshift.ports.system import Clock
from quorumshift.usecases.cluster.observer import PAUSE, Observer, retry_until


@dataclass(frozen=True, slots=True)
class DataSearch:
    """Polls until no task can have data, or the policy's deadline passes. Raises ``Transient``.

    ``list_servers``: returns the address of each task whose server may be running, by its ARN.
    ``recovery_port``: ``None`` if the tasks can't report whether they have data.
    """

    observer: Observer
    list_servers: Callable[[], Mapping[str, str]]
    recovery_port: MemberRestart | None
    clock: Clock
    policy: Policy

    def search_all_tasks(self) -> DataFindings | None:
        """Search before a deployment. Return ``None`` if the ordinary health check applies instead,
        because a member responds or the service is scaled to zero."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        suspects: Collection[str] | None = None
        while True:
            cluster = retry_until(partial(self.observer.observe, None), self.clock, deadline)
            if has_members(cluster) or not cluster.desired:
                return None
            servers = retry_until(self.list_servers, self.clock, deadline)
            findings = self._ask(cluster, servers, servers if suspects is None else suspects)
            if not findings.obstacle or self.clock.now() >= deadline:
                return findings
            suspects = findings.suspects
            self.clock.sleep(PAUSE)

    def search_old_tasks(self, deployment: str) -> DataFindings:
        """Continue the search that allowed this deployment, leaving out its own tasks."""
        deadline = self.clock.now() + self.policy.settle_deadline_seconds
        suspects: Collection[str] = ()
        while True:
            cluster = self.observer.observe(deployment)
            green = {node.task for node in cluster.nodes if node.colour is Colour.GREEN}
            servers = {task: at for task, at in self.list_servers().items() if task not in green}
            findings = self._ask(cluster, servers, suspects)
            if findings.holders or not findings.suspects or self.clock.now() >= deadline:
                return findings
            suspects = findings.suspects
            self.clock.sleep(PAUSE)

    def _ask(
        self, cluster: ClusterObservation, servers: Mapping[str, str], suspects: Collection[str]
    ) -> DataFindings:
        addresses = sorted(servers.values())
        replies = self.recovery_port.have_data(addresses) if self.recovery_port else {}
        return find_data(cluster, servers, replies, suspects)
