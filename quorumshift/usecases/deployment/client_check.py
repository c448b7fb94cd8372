"""Finds a new version that fails its clients only once it has votes.

Until then, the new tasks only forward their requests, so the hooks can't have seen that.
"""

from dataclasses import dataclass

from quorumshift.domain.cluster.observation import ClusterObservation, Colour
from quorumshift.domain.deployment.checks import find_green_leader
from quorumshift.ports.raft import RaftControl, TaskChecks
from quorumshift.ports.system import Clock
from quorumshift.usecases.deployment.default_trial import DefaultTrial
from quorumshift.usecases.deployment.trial_requests import TrialRequests

_PATIENCE_SECONDS = 10.0
"""How long the test requests must keep failing. Some may fail just after leadership has moved."""
_PAUSE_SECONDS = 1.0


@dataclass(frozen=True, slots=True)
class LeaderTrial:
    """Repeats the hooks' test requests while a green task leads."""

    requests: TrialRequests
    raft: RaftControl
    clock: Clock
    default_trial: DefaultTrial | None = None

    def find_problem(self, deployment: str, cluster: ClusterObservation) -> str:
        """Return why the requests keep failing under one green leader, or an empty string."""
        if (leader := find_green_leader(cluster)) is None:
            return ""
        voters = _list_green_voters(cluster)
        default = self.default_trial
        if default and default.is_excused(deployment):
            default = None
        deadline = self.clock.now() + _PATIENCE_SECONDS
        while failure := (default and default.send(leader.address)) or self._send(voters, cluster):
            if self.clock.now() >= deadline:
                break
            self.clock.sleep(_PAUSE_SECONDS)
        if not failure:
            return ""
        # An election or a lost voter explains the failures too, and has its own rules.
        reports = self.raft.observe([node.address for node in cluster.voters]).reports
        leaders = {reports[address].leader if address in reports else None for address in voters}
        if leaders != {leader.raft_id}:
            return ""
        return f"the test requests fail while the new version leads ({leader.address}): {failure}"

    def _send(self, voters: list[str], cluster: ClusterObservation) -> str:
        # The listener also has tasks that have just died, so it only confirms a direct failure.
        if self.requests.port and not self.requests.send_to_tasks(voters):
            return ""
        replies = self.requests.send_to_listener(cluster.desired)
        return next((reply.text for reply in replies if not reply.ok), "")


def find_failing_voter(
    checks: TaskChecks | None,
    trial: LeaderTrial | None,
    deployment: str,
    cluster: ClusterObservation,
) -> str:
    """Have each green voter make a write, or repeat the test requests if one of them leads. Return
    why that failed, or an empty string. The load balancer's alarms come minutes later, and never
    see a client that connects through Cloud Map.

    This can take many seconds if one fails. Callers must not let it block a rollback, which ignores
    the alarms, or a fix with ``allowDegraded``, because the requests may have been failing before.
    """
    if checks and (problem := checks.find_client_problem(_list_green_voters(cluster))):
        return f"the new voter {problem}"
    return trial.find_problem(deployment, cluster) if trial else ""


def _list_green_voters(cluster: ClusterObservation) -> list[str]:
    return [node.address for node in cluster.voters if node.colour is Colour.GREEN and node.report]
