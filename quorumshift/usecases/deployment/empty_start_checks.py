"""The lifecycle hooks' checks for a deployment that starts empty.

Without a cluster, there's no health to check and no vote to lock, and every test request would
fail. The hooks check that the old tasks still have no data instead. ``AfterInstall`` needs no
cluster, so it runs its ordinary checks.
"""

from dataclasses import dataclass

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.usecases.deployment.data_search import DataSearch
from quorumshift.usecases.deployment.hook_checks import HookChecks, skip_test_requests


@dataclass(frozen=True, slots=True)
class EmptyStartChecks:
    """Replaces the methods of ``checks`` that need a cluster."""

    checks: HookChecks
    search: DataSearch

    def before_install(self, deployment: str) -> HookResult:
        """Check that no old task has data."""
        return self._check_old_tasks("BeforeInstall", deployment)

    def after_allow_test_traffic(self, deployment: str) -> HookResult:
        """Check that green, and only green, serves the test listener."""
        _, result = self.checks.check_test_listener(deployment)
        return skip_test_requests(result, "there is no Raft cluster") if result.passed else result

    def before_allow_traffic(self, deployment: str) -> HookResult:
        """Check that no old task has data, and that green runs the requested revision and image."""
        result = self._check_old_tasks("BeforeAllowTraffic", deployment)
        return self.checks.add_image_check(deployment, result) if result.passed else result

    def skip_handover(self) -> HookResult:
        """Pass the last hook without a handover."""
        return HookResult("AfterAllowTraffic", passed=True, reason="There are no votes to move.")

    def _check_old_tasks(self, hook_name: str, deployment: str) -> HookResult:
        obstacle = self.search.search_old_tasks(deployment).obstacle
        return HookResult(hook_name, not obstacle, obstacle or "No old task has any Raft data.")
