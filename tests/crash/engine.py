"""Simulates CodeDeploy's deployments, lifecycle hooks and rollbacks."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from tests.crash.service import Service, TaskSet
from tests.crash.virtual_time import FOREVER, Hub, Process

HOOK_FAILED = "HOOK_EXECUTION_FAILURE"
HOOK_SECONDS = 3600.0
"""How long CodeDeploy waits for a hook to report its status."""
INSTALL_SECONDS = 3600.0
SHIFT = (10, 50, 100)
"""Green's percentage of the production traffic after each step."""
SHIFT_SECONDS = 10.0
TERMINATION_SECONDS = 30.0
TEST_SECONDS = 1.0
STAGES = (
    "BeforeInstall",
    "Install",
    "AfterInstall",
    "AllowTestTraffic",
    "AfterAllowTestTraffic",
    "BeforeAllowTraffic",
    "AllowTraffic",
    "AfterAllowTraffic",
)
OVER = ("Succeeded", "Failed", "Stopped")


class Over(Exception):
    """Ends a deployment early. The arguments are the final status and the error code."""


@dataclass
class Deployment:
    """A deployment or a rollback.

    ``stages``: the status of each lifecycle event.
    ``asked``, ``answers``: when each hook was invoked and what it reported, by hook execution ID.
    ``late``: the hook executions that timed out.
    ``undoes``, ``undone_by``: the IDs that link a rollback and its deployment.
    ``final``: blue is being terminated, so the deployment can no longer be stopped.
    ``replaced``: a newer deployment has interrupted this one, which only ECS allows.
    """

    id: str
    description: str
    revision: str
    created: float
    status: str = "Created"
    code: str = ""
    message: str = ""
    stages: dict[str, str] = field(default_factory=dict)
    asked: dict[str, float] = field(default_factory=dict)
    answers: dict[str, str] = field(default_factory=dict)
    late: list[str] = field(default_factory=list)
    ignores_alarms: bool = False
    undoes: str = ""
    undone_by: str = ""
    stopped: bool = False
    final: bool = False
    replaced: bool = False
    green: TaskSet | None = None
    process: Process | None = None

    @property
    def over(self) -> bool:
        """Whether the deployment has ended."""
        return self.status in OVER


class Engine:
    """Runs one CodeDeploy deployment at a time. ``ask`` invokes a hook's Lambda function, and
    ``rings`` returns whether an alarm that a deployment watches is firing."""

    def __init__(
        self, hub: Hub, service: Service, ask: Callable[[str, dict[str, str]], None]
    ) -> None:
        self.all: dict[str, Deployment] = {}
        self.rings: Callable[[Deployment], bool] = lambda _: False
        self.tell: Callable[[], None] = lambda: None
        """Called when a hook has answered, and when a deployment has ended."""
        self.asks_again = True
        """Whether a hook is called again after a Lambda outage."""
        self._hub = hub
        self._service = service
        self._ask = ask

    def running(self) -> Deployment | None:
        """Return the active deployment or rollback, if any."""
        return next((deployment for deployment in self.all.values() if not deployment.over), None)

    def create(self, description: str, revision: str, *, ignores_alarms: bool) -> Deployment | None:
        """Start a deployment, or return ``None`` if another one is active."""
        if self.running() is not None:
            return None
        number = sum(not other.undoes for other in self.all.values()) + 1
        deployment = Deployment(f"d-{number:09}", description, revision, self._hub.now)
        deployment.ignores_alarms = ignores_alarms
        deployment.stages = dict.fromkeys(STAGES, "Pending")
        self.all[deployment.id] = deployment
        deployment.process = self._hub.spawn(lambda: self._act(deployment, self._roll_out))
        return deployment

    def ends_with(self, function: str) -> bool:
        """Return whether a deployment fails if this Lambda function dies."""
        return False

    def gave_up(self) -> bool:
        """Return whether the engine has permanently abandoned a rollback."""
        return False

    def stop(self, deployment: Deployment) -> bool:
        """Request a stop with a rollback. Return false if the deployment has already ended."""
        if deployment.over:
            return False
        if not deployment.undoes:
            deployment.stopped = True
            self._service.touch()
        return True

    def answer(self, deployment: Deployment, hook_id: str, status: str) -> str:
        """Record a hook's status. Return the error code if it's rejected, or an empty string."""
        if hook_id not in deployment.asked:
            return "InvalidLifecycleEventHookExecutionIdException"
        if hook_id in deployment.answers or hook_id in deployment.late or deployment.over:
            return "LifecycleEventAlreadyCompletedException"
        deployment.answers[hook_id] = status
        self._service.touch()
        return ""

    def _act(self, deployment: Deployment, run_stages: Callable[[Deployment], None]) -> None:
        """Run a deployment's stages, set its final status, and roll it back if it ends early."""
        self._hub.sleep(2)
        deployment.status = "InProgress"
        try:
            run_stages(deployment)
        except Over as ending:
            status, code = ending.args
            for name, stage in deployment.stages.items():
                if stage == "InProgress":
                    deployment.stages[name] = "Failed"
            deployment.code, deployment.message = code, "The deployment did not succeed"
            self._undo(deployment)
            deployment.status = status
        else:
            deployment.status = "Succeeded"
        self.tell()

    def _roll_out(self, deployment: Deployment) -> None:
        service = self._service
        self._hook(deployment, "BeforeInstall")
        deployment.stages["Install"] = "InProgress"
        green = deployment.green = service.make_set(deployment.id, deployment.revision)
        self._wait(deployment, lambda: service.steady(green), INSTALL_SECONDS, "TIMEOUT")
        deployment.stages["Install"] = "Succeeded"
        self._hook(deployment, "AfterInstall")
        deployment.stages["AllowTestTraffic"] = "InProgress"
        service.lead(service.production, {green.group: 100})
        self._pause(deployment, TEST_SECONDS)
        deployment.stages["AllowTestTraffic"] = "Succeeded"
        self._hook(deployment, "AfterAllowTestTraffic")
        self._hook(deployment, "BeforeAllowTraffic")
        deployment.stages["AllowTraffic"] = "InProgress"
        blue = service.primary
        for share in SHIFT:
            service.lead({green.group: share, blue.group: 100 - share})
            self._pause(deployment, SHIFT_SECONDS)
        deployment.stages["AllowTraffic"] = "Succeeded"
        self._hook(deployment, "AfterAllowTraffic")
        self._pause(deployment, TERMINATION_SECONDS)
        deployment.final = True
        service.primary = green
        service.drain(blue)
        self._wait(deployment, lambda: blue not in service.sets, FOREVER, "")

    def _hook(self, deployment: Deployment, stage: str) -> None:
        deployment.stages[stage] = "InProgress"
        hook_id = f"{deployment.id}/{stage}"
        deployment.asked[hook_id] = self._hub.now
        self._ask(stage, {"DeploymentId": deployment.id, "LifecycleEventHookExecutionId": hook_id})
        try:
            self._wait(
                deployment, lambda: hook_id in deployment.answers, HOOK_SECONDS, "HOOK_TIMEOUT"
            )
        except Over as ending:
            if ending.args[1] == "HOOK_TIMEOUT":
                deployment.late.append(hook_id)
                raise Over("Failed", HOOK_FAILED) from ending
            raise
        self.tell()
        if deployment.answers[hook_id] != "Succeeded":
            raise Over("Failed", HOOK_FAILED)
        deployment.stages[stage] = "Succeeded"

    def _heeds_alarms(self, deployment: Deployment) -> bool:
        return not (deployment.ignores_alarms or deployment.final)

    def _pause(self, deployment: Deployment, seconds: float) -> None:
        self._wait(deployment, lambda: False, seconds, "")

    def _wait(
        self,
        deployment: Deployment,
        condition: Callable[[], bool],
        seconds: float,
        timeout_code: str,
    ) -> None:
        """Wait up to ``seconds`` for the condition. Raise ``Over`` on a stop or an alarm, and on a
        timeout unless ``timeout_code`` is empty."""
        deadline = self._hub.now + seconds
        while True:
            if deployment.stopped and not deployment.final:
                raise Over("Stopped", "MANUAL_STOP")
            if self.rings(deployment) and self._heeds_alarms(deployment):
                raise Over("Stopped", "ALARM_ACTIVE")
            if condition():
                return
            if self._hub.now >= deadline:
                if timeout_code:
                    raise Over("Failed", timeout_code)
                return
            self._service.moved.wait(deadline - self._hub.now)

    def _undo(self, deployment: Deployment) -> None:
        """Start a rollback, if the deployment has created a green task set."""
        if deployment.undoes or deployment.green is None:
            return
        rollback = Deployment(f"{deployment.id}-UNDO", "", "", self._hub.now, undoes=deployment.id)
        deployment.undone_by = rollback.id
        self.all[rollback.id] = rollback
        green: TaskSet = deployment.green
        rollback.process = self._hub.spawn(
            lambda: self._act(rollback, lambda _: self._rollback(green))
        )

    def _rollback(self, green: TaskSet) -> None:
        service = self._service
        blue = next(
            (
                task_set
                for task_set in service.sets
                if task_set is not green and not task_set.draining
            ),
            None,
        )
        if blue is None:
            raise Over("Failed", "ECS_UPDATE_ERROR")
        to_blue = {blue.group: 100, green.group: 0}
        service.lead(to_blue, to_blue)
        service.primary = blue
        service.drain(green)
        while green in service.sets:
            service.moved.wait(FOREVER)


def info(deployment: Deployment) -> dict[str, Any]:
    """Render a deployment as GetDeployment returns it, without the timestamps."""
    rollback_info = {
        "rollbackDeploymentId": deployment.undone_by,
        "rollbackTriggeringDeploymentId": deployment.undoes,
    }
    response: dict[str, Any] = {
        "deploymentId": deployment.id,
        "status": deployment.status,
        "description": deployment.description,
        "rollbackInfo": {key: value for key, value in rollback_info.items() if value},
    }
    if deployment.code:
        response["errorInformation"] = {"code": deployment.code, "message": deployment.message}
    if deployment.ignores_alarms:
        response["overrideAlarmConfiguration"] = {"enabled": False}
    return response
