"""Tests a team's own handler if its trial path is only the health check, which a server usually
answers without calling that handler.

We don't know the API, so any status below 500 passes, and the new leader only has to do as well as
the old one. Every node forwards to the leader, so the two can't be asked at the same time, and a
hook records the old one's response. The requests bypass the load balancer and its alarms.
"""

from collections.abc import Callable
from dataclasses import dataclass, replace
from http import HTTPStatus

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.ports.deployments import Evidence
from quorumshift.ports.traffic import Probe

_TIMEOUT_SECONDS = 5.0
_OLD_FAILURE_KEY = "oldLeaderFailure"


@dataclass(frozen=True, slots=True)
class DefaultTrial:
    """Sends ``GET /`` to a leader's service ``port``."""

    probe: Probe
    port: int
    evidence: Callable[[], Evidence]

    def send(self, leader: str) -> str:
        """Return the failure, which is a 5xx status or no response, or else an empty string."""
        reply = self.probe.status(f"http://{leader}:{self.port}/", _TIMEOUT_SECONDS)
        return "" if 0 < reply.code < HTTPStatus.INTERNAL_SERVER_ERROR else reply.text

    def add_baseline(self, result: HookResult, old_leader: str) -> HookResult:
        """Add to a hook's result whether the new leader will be tested."""
        if not (failure := self.send(old_leader)):
            return replace(
                result, reason=f"{result.reason} Once green leads, GET / must not return a 5xx."
            )
        return replace(
            result,
            reason=f"{result.reason} Green won't be tested with GET / once it leads, because the "
            f"old leader fails that too ({failure}). Set service.trial_path to test your handler.",
            evidence={**result.evidence, _OLD_FAILURE_KEY: failure},
        )

    def is_excused(self, deployment: str) -> bool:
        """Whether the old leader failed the request too."""
        results = self.evidence().read(deployment)
        return any(_OLD_FAILURE_KEY in result.evidence for result in results)
