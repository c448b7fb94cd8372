"""The CI pipeline and the on-call operator of a team that uses one of the approaches."""

import json
from enum import StrEnum

from benchmarks.comparison.cluster import DAY, HOUR, MINUTE, Cluster

REACTION_SECONDS = 15 * MINUTE
_SERVICE_TIMEOUT = 20 * MINUTE
_CANARY_SECONDS = 5 * MINUTE
_MAX_ATTEMPTS = 4
_UNATTENDED_OPTIONS = {
    "unlock": ("--yes",),
    "stop": ("--no-wait",),
    "resume": ("--yes", "--no-wait"),
    "replace": ("--yes", "--no-wait"),
    "rollback": ("--yes", "--no-wait"),
}
"""The commands that the operator runs if ``status`` recommends them, with their extra options."""


class Approach(StrEnum):
    """How a team deploys."""

    PLAIN = "Plain ECS"
    SERIAL = "Serial script"
    CAREFUL = "Careful script"
    GUARD = "Guard"

    @property
    def is_script(self) -> bool:
        """Whether the team has its own script, which updates one service at a time."""
        return self in (Approach.SERIAL, Approach.CAREFUL)


class Team:
    """Deploys to a new cluster, and records what went wrong apart from downtime."""

    def __init__(self, approach: Approach, size: int) -> None:
        self.approach = approach
        guarded = approach is Approach.GUARD
        self.cluster = Cluster(size, guarded=guarded, circuit_breaker=not guarded)
        self.serial = approach.is_script
        """Whether the deployment tool waits for each service before it updates the next."""
        self.operator_acted = False
        self.wrong_result = False
        """Whether a CI job passed with a broken version, or failed with a good one."""
        self.recovered = False
        """Whether the scenario ended with every node healthy on the last deployed version."""
        self._wanted = self.cluster.original
        self._jobs_started = self._jobs_ended = 0

    # The pipeline

    def deploy(self, version: str, nodes: list[str] | None = None, *, dies: bool = False) -> None:
        """Start a CI job. With ``dies``, its tool fails after it has updated ``nodes``."""
        cluster, position = self.cluster, self._jobs_started
        should_pass = cluster.can_run(version) and not dies

        def tool() -> int:
            # Like the guard, the careful script doesn't delay a hotfix during an outage.
            has_canary = self.approach is Approach.CAREFUL and cluster.has_quorum()
            for index, node in enumerate(nodes or cluster.nodes):
                previous = cluster.version_of(node)
                cluster.update_service(node, version)
                cluster.sleep(1)
                if self.serial:
                    if not cluster.wait_for_service(node, _SERVICE_TIMEOUT):
                        return 1
                    cluster.sleep(10)
                if has_canary and index == 0 and not self._canary_survives(node):
                    cluster.update_service(node, previous)
                    cluster.wait_for_service(node, _SERVICE_TIMEOUT)
                    return 1
            return int(dies)

        def job() -> None:
            if self.approach.is_script:  # these teams run one job at a time
                cluster.wait_until(lambda: self._jobs_ended == position, DAY)
            code = cluster.through_wait(tool) if self.approach is Approach.GUARD else tool()
            cluster.log(f"CI job {position + 1} exited with {code}")
            self.wrong_result |= (code == 0) != should_pass
            self._jobs_ended += 1

        self._wanted = version
        self._jobs_started += 1
        cluster.in_background(job)

    def _canary_survives(self, node: str) -> bool:
        """Wait, then check that the node is in the cluster and hasn't restarted."""
        task = self.cluster.healthy_task(node)
        self.cluster.sleep(_CANARY_SECONDS)
        return task is not None and self.cluster.healthy_task(node) == task

    def wait_for_jobs(self) -> bool:
        """Return whether all CI jobs end within an hour."""
        return self.cluster.wait_until(lambda: self._jobs_ended == self._jobs_started, HOUR)

    # The operator

    def intervene(self, action: str) -> None:
        """Record that the operator had to act."""
        self.operator_acted = True
        self.cluster.log(f"the operator {action}")

    def fix(self, version: str) -> None:
        """Deploy a fix after the reaction time. That counts as an intervention unless the cluster
        has already returned to its original version."""
        self.cluster.sleep(REACTION_SECONDS)
        if not self.cluster.runs(self.cluster.original):
            self.intervene("deploys a fix")
        self.deploy(version)
        self._follow_status()

    def restart_before_retirement(self) -> None:
        """Redeploy after AWS announces that it will retire all tasks, if the team has a script."""
        if self.approach.is_script:
            self.intervene("restarts the nodes before AWS retires them")
            self.deploy(self.cluster.original)

    def finish(self) -> None:
        """Wait for the last deployed version to run everywhere, and intervene if it doesn't."""
        cluster = self.cluster
        for _ in range(_MAX_ATTEMPTS):
            cluster.sleep(MINUTE)
            idle = self.wait_for_jobs()
            if idle and cluster.wait_until(lambda: cluster.runs(self._wanted), REACTION_SECONDS):
                self.recovered = True
                return
            if not self._follow_status():
                self.intervene("reruns the pipeline")
                self.deploy(self._wanted)

    def _follow_status(self) -> bool:
        """While a node is down, run the command that ``status`` recommends, if there is one."""
        if self.approach is not Approach.GUARD or self.cluster.all_up():
            return False
        self.cluster.sleep(2 * MINUTE)
        status = json.loads(self.cluster.quorumshift("status", "--output", "json")[1])
        words = (status["nextCommand"] or "").split()[1:]
        if not words or words[0] not in _UNATTENDED_OPTIONS:
            return False
        self.intervene(f"runs `{status['nextCommand']}`")
        self.cluster.quorumshift(*words, *_UNATTENDED_OPTIONS[words[0]])
        return True
