"""Adds ECS's one-off tasks for pre-deploy steps, and their task definitions, to a simulation."""

import copy
import math
from dataclasses import dataclass

from tests.adapters.aws.api import make_client_error
from tests.sample import ACCOUNT

FAMILY = "pre-deploy-sample"
SHUTDOWN_SECONDS = 100
_ARN = f"arn:aws:ecs:us-east-1:{ACCOUNT}"


@dataclass
class OneOffTask:
    """Times are in epoch seconds. ``ending``: DescribeTasks' fields once the task is stopping."""

    arn: str
    request: dict
    started: float
    stopping: float
    stopped: float
    ending: dict


def exit_with(code, stop_code="EssentialContainerExited", reason="Essential container exited"):
    """Build DescribeTasks' fields for a task that stopped with this exit code, or without one."""
    container = {"name": "app"} if code is None else {"name": "app", "exitCode": code}
    return {"stopCode": stop_code, "stoppedReason": reason, "containers": [container]}


class StepTasks:
    """The first task runs for ``seconds`` and has this ``ending``. Later ones pass in a minute.
    ECS doesn't show a task in its first ``hidden_seconds``."""

    def __init__(self, world, seconds=60, ending=None, hidden_seconds=0):
        self.all, self.definitions = [], {}
        self._hub = world.hub
        self._first = seconds, ending or exit_with(0)
        self._hidden_seconds = hidden_seconds
        ecs = world.aws.operations["ecs"]
        self._ecs = dict(ecs)
        ecs.update(
            run_task=self._run,
            stop_task=self.stop,
            list_tasks=self._list,
            describe_tasks=self._describe,
            register_task_definition=self._register,
            list_task_definitions=self._list_definitions,
            describe_task_definition=self._describe_definition,
        )

    def stop(self, task, reason="Task stopped by user", **_):
        """Implement StopTask for a command that handles SIGTERM slowly, and then exits with 0."""
        (target,) = (candidate for candidate in self.all if candidate.arn == task)
        if self._hub.now < target.stopping:
            target.stopping, target.stopped = self._hub.now, self._hub.now + SHUTDOWN_SECONDS
            target.ending = exit_with(0, "UserInitiated", reason)
        return {"task": self._render(target)}

    def _run(self, **request):
        token = request.get("clientToken", math.nan)
        task = next(
            (candidate for candidate in self.all if candidate.request.get("clientToken") == token),
            None,
        )
        if task is None:
            seconds, ending = (60, exit_with(0)) if self.all else self._first
            end = self._hub.now + seconds
            arn = f"{_ARN}:task/sample-cluster/step{len(self.all) + 1}"
            task = OneOffTask(arn, request, self._hub.now, end, end, ending)
            self.all.append(task)
        if task.request != request:
            conflict = make_client_error("ConflictException")
            conflict.response["resourceIds"] = [task.arn]
            raise conflict
        return {"tasks": [self._render(task)], "failures": []}

    def _render(self, task):
        is_stopping = self._hub.now >= task.stopping
        return {
            "taskArn": task.arn,
            "taskDefinitionArn": task.request["taskDefinition"],
            "desiredStatus": "STOPPED" if is_stopping else "RUNNING",
            "lastStatus": "STOPPED" if self._hub.now >= task.stopped else "RUNNING",
            **(task.ending if is_stopping else {}),
        }

    def _render_visible(self):
        latest = self._hub.now - self._hidden_seconds
        return [self._render(task) for task in self.all if task.started <= latest]

    def _list(self, **request):
        if request.get("family") != FAMILY:
            return self._ecs["list_tasks"](**request)
        tasks, status = self._render_visible(), request["desiredStatus"]
        return {"taskArns": [task["taskArn"] for task in tasks if task["desiredStatus"] == status]}

    def _describe(self, **request):
        ours = [task for task in self._render_visible() if task["taskArn"] in request["tasks"]]
        return {"tasks": ours + self._ecs["describe_tasks"](**request)["tasks"]}

    def _register(self, **request):
        if request["family"] != FAMILY:
            return self._ecs["register_task_definition"](**request)
        arn = f"{_ARN}:task-definition/{FAMILY}:{len(self.definitions) + 1}"
        self.definitions[arn] = {**request, "taskDefinitionArn": arn}
        return self._describe_definition(taskDefinition=arn)

    def _list_definitions(self, **request):
        if request["familyPrefix"] != FAMILY:
            return self._ecs["list_task_definitions"](**request)
        return {"taskDefinitionArns": list(self.definitions)}

    def _describe_definition(self, **request):
        if definition := self.definitions.get(request["taskDefinition"]):
            return {"taskDefinition": copy.deepcopy(definition)}
        return self._ecs["describe_task_definition"](**request)
