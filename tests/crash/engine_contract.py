"""Contract tests that both CodeDeploy simulators must pass: the crash matrix's and the
rehearsal's."""

from collections.abc import Callable
from typing import Any, Protocol

import pytest
from botocore.exceptions import ClientError

Ids = dict[str, str]


class Bench(Protocol):
    """A client for one simulated service and its deployments. The hooks in ``held`` wait for
    :meth:`answer`, and all others succeed automatically."""

    held: set[str]

    def deploy(self) -> str:
        """Create a deployment. Raises ``ClientError``."""

    def stop(self, deployment: str) -> None:
        """Stop a deployment and roll it back. Raises ``ClientError``."""

    def info(self, deployment: str) -> dict[str, Any]:
        """Return GetDeployment's ``deploymentInfo``."""

    def question(self, stage: str) -> Ids:
        """Wait until a hook in ``held`` is invoked, and return the IDs in its event."""

    def answer(self, ids: Ids, status: str) -> None:
        """Report a hook's status. Raises ``ClientError``."""

    def tasks(self, status: str) -> list[str]:
        """Return the ARNs of the tasks in the task sets that have this status."""

    def protect(self, tasks: list[str], on: bool) -> list[dict[str, Any]]:
        """Call UpdateTaskProtection, and return its failures."""

    def until(self, holds: Callable[[], Any]) -> None:
        """Wait until the condition is true."""


def ended(bench: Bench, deployment: str) -> dict[str, Any]:
    """Wait for a deployment to end, and return its ``deploymentInfo``."""
    bench.until(lambda: bench.info(deployment)["status"] in ("Succeeded", "Failed", "Stopped"))
    return bench.info(deployment)


def one_deployment_at_a_time_and_a_stop_before_install_rolls_nothing_back(bench: Bench) -> None:
    """Also check that a hook status and a second stop are rejected once the deployment has
    ended."""
    bench.held = {"BeforeInstall"}
    first = bench.deploy()
    hook_ids = bench.question("BeforeInstall")
    assert hook_ids["DeploymentId"] == first
    with pytest.raises(ClientError, match="DeploymentLimitExceeded"):
        bench.deploy()
    bench.stop(first)
    info = ended(bench, first)
    assert (info["status"], info["errorInformation"]["code"]) == ("Stopped", "MANUAL_STOP")
    assert "rollbackDeploymentId" not in info.get("rollbackInfo", {})
    with pytest.raises(ClientError, match="LifecycleEventAlreadyCompleted"):
        bench.answer(hook_ids, "Succeeded")
    with pytest.raises(ClientError, match="DeploymentAlreadyCompleted"):
        bench.stop(first)


def protected_tasks_outlive_both_ends_until_they_are_released(bench: Bench) -> None:
    """Protected blue tasks delay the end of a successful deployment, and protected green tasks
    delay the end of a rollback after a failed hook."""
    blue = bench.tasks("PRIMARY")
    assert bench.protect(blue, True) == []
    bench.held = set()
    first = bench.deploy()
    bench.until(lambda: bench.tasks("DRAINING"))
    assert bench.info(first)["status"] == "InProgress"
    bench.protect(blue, False)
    assert ended(bench, first)["status"] == "Succeeded"
    assert not set(bench.tasks("PRIMARY")) & set(blue)

    bench.held = {"AfterAllowTraffic"}
    second = bench.deploy()
    hook_ids = bench.question("AfterAllowTraffic")
    green = bench.tasks("ACTIVE")
    others = bench.tasks("PRIMARY")
    assert bench.protect(green, True) == []
    refused = bench.protect([others[0]], True)
    assert [failure["reason"] for failure in refused] == ["DEPLOYMENT_BLOCKED"]
    bench.answer(hook_ids, "Failed")
    info = ended(bench, second)
    assert (info["status"], info["errorInformation"]["code"]) == (
        "Failed",
        "HOOK_EXECUTION_FAILURE",
    )
    rollback = info["rollbackInfo"]["rollbackDeploymentId"]
    bench.until(lambda: bench.tasks("DRAINING"))
    assert bench.info(rollback)["rollbackInfo"]["rollbackTriggeringDeploymentId"] == second
    assert bench.info(rollback)["status"] == "InProgress"
    assert sorted(bench.tasks("PRIMARY")) == sorted(others)
    with pytest.raises(ClientError, match="DeploymentLimitExceeded"):
        bench.deploy()
    bench.protect(green, False)
    assert ended(bench, rollback)["status"] == "Succeeded"
    bench.until(lambda: not bench.tasks("DRAINING"))


PROMISES = (
    one_deployment_at_a_time_and_a_stop_before_install_rolls_nothing_back,
    protected_tasks_outlive_both_ends_until_they_are_released,
)
