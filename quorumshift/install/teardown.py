"""Deletes a service's stacks without paging anyone or leaving a lock behind."""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

from quorumshift.adapters.aws.ecs.protection import EcsTaskProtection
from quorumshift.adapters.aws.newer_fields import RAW
from quorumshift.domain.errors import ChangeRefused, Transient
from quorumshift.install.assembly import Json
from quorumshift.install.creation import ignore_missing
from quorumshift.install.service_stacks import InstalledStack, ServiceStacks, list_properties
from quorumshift.install.stacks import Stacks
from quorumshift.names import EVENT_HANDLERS, HOOKS, Names
from quorumshift.states import SAVE_SNAPSHOT
from quorumshift.wiring import Wiring

_BACKGROUND_FUNCTIONS = (*EVENT_HANDLERS, SAVE_SNAPSHOT)
"""The functions that lock tasks or send alerts when no deployment is running."""


class Teardown:
    """Removes a service's stacks. Every step is idempotent, so an interrupted removal can be
    rerun."""

    def __init__(self, wiring: Wiring, stacks: Stacks, installed: ServiceStacks) -> None:
        self._wiring = wiring
        self._client = wiring.client
        self._stacks = stacks
        self._installed = installed
        self._names = installed.names

    def run(self) -> list[str]:
        """Delete the stacks, and return the resources that they kept. Raises ``StackFailed``."""
        return [kept for stack in reversed(self._installed.stacks) for kept in self.delete(stack)]

    @contextlib.contextmanager
    def quietly(self, pipeline: InstalledStack) -> Iterator[None]:
        """Let the block take the cluster down without an alert, before :meth:`run`."""
        with self._silence_alerts(pipeline):
            self._stop_executions()
            yield

    def delete(self, stack: InstalledStack) -> list[str]:
        """Delete one stack, and return the resources that it kept. Raises ``StackFailed``."""
        if stack.summary.name == self._names.stack:  # the deployment stack
            return self._delete_pipeline(stack)
        if self._installed.owns_service:
            self._release_locks()
        return self._stacks.delete(stack.summary)

    def _delete_pipeline(self, stack: InstalledStack) -> list[str]:
        """Delete the deployment stack, and return the resources that it retained.

        Locks are released before, during and after the deletion, because a Lambda invocation that
        is still running can lock a task again.
        """
        with self._silence_alerts(stack):
            if not self._installed.owns_service:
                self._detach_adopted_service()
            elif self._installed.pipeline:  # the deployment stack is complete
                self._stop_executions()
            self._release_locks()
            deletion = self._stacks.start_deletion(stack.summary)
        retained = self._stacks.finish_deletion(deletion, self._release_late_locks)
        self._release_locks()
        return retained

    @contextlib.contextmanager
    def _silence_alerts(self, stack: InstalledStack) -> Iterator[None]:
        """Turn off the alarms' actions and throttle the background functions, which would otherwise
        report the removal as an outage. Undo that if the block fails, because the stack remains."""
        cloudwatch, lambdas = self._client("cloudwatch"), self._client("lambda")
        alarms = list_properties(stack.template, "AWS::CloudWatch::Alarm")
        alarm_names = [alarm["AlarmName"] for alarm in alarms]
        background = {self._names.function(name) for name in _BACKGROUND_FUNCTIONS}
        with contextlib.ExitStack() as undo:
            if alarm_names:
                undo.callback(cloudwatch.enable_alarm_actions, AlarmNames=alarm_names)
                cloudwatch.disable_alarm_actions(AlarmNames=alarm_names)
            for function in list_properties(stack.template, "AWS::Lambda::Function"):
                if (name := function.get("FunctionName")) in background:
                    reserved = function.get("ReservedConcurrentExecutions")
                    undo.callback(_set_concurrency, lambdas, name, reserved)
                    _set_concurrency(lambdas, name, 0)
            yield
            undo.pop_all()

    def _stop_executions(self) -> None:
        """Stop any running handover or guard's watch, which would lock the tasks again and then
        report their loss."""
        reason, executions = "The service is being deleted.", self._wiring.executions
        if (execution := executions.latest()) and execution.running:
            executions.stop(execution.id, reason)
        prefix = self._wiring.locate("handover").replace(":stateMachine:", ":execution:")
        for name in self._wiring.handovers.running():
            executions.stop(f"{prefix}:{name}", reason)

    def _detach_adopted_service(self) -> None:
        """Remove what deployments have added to the service. Updating only its deployment
        configuration starts no deployment (Amazon ECS API Reference, UpdateService)."""
        ecs = self._client("ecs")
        if (service := self._installed.describe_ecs_service(ecs)) is None:
            return
        current = service.configuration
        if (detached := remove_hooks_and_alarms(current, self._names)) != current:
            target = {"cluster": self._names.cluster, "service": self._names.service}
            # RAW sends the JSON as it is, including fields that the AWS SDK doesn't know.
            ecs.update_service(**target, **{RAW: {**target, "deploymentConfiguration": detached}})
        if deployment := self._wiring.scaling.suspended_for():
            self._wiring.scaling.resume(deployment)

    def _release_locks(self) -> None:
        protection = EcsTaskProtection(self._client("ecs"), self._names.cluster, self._wiring.clock)
        protection.release_all([self._names.service])

    def _release_late_locks(self) -> None:
        """Release a lock from an invocation that was already running when it was throttled. ECS
        may wait for that lock before it deletes the service. The next poll retries a failure."""
        with contextlib.suppress(ChangeRefused, Transient):
            self._release_locks()


def _set_concurrency(lambdas: Any, function: str, reserved: int | None) -> None:
    """Set a Lambda function's reserved concurrency: 0 throttles it, and ``None`` removes the
    limit."""
    with ignore_missing():
        if reserved is None:
            lambdas.delete_function_concurrency(FunctionName=function)
        else:
            lambdas.put_function_concurrency(
                FunctionName=function, ReservedConcurrentExecutions=reserved
            )


def remove_hooks_and_alarms(configuration: Mapping[str, Any], names: Names) -> Json:
    """Return an ECS ``deploymentConfiguration`` with only the team's own hooks and alarms."""
    result = dict(configuration)
    our_hooks = tuple(f":function:{names.function(hook)}" for hook in HOOKS)
    if hooks := configuration.get("lifecycleHooks"):
        result["lifecycleHooks"] = [
            hook for hook in hooks if not hook.get("hookTargetArn", "").endswith(our_hooks)
        ]
    alarms = configuration.get("alarms", {}).get("alarmNames", [])
    team_alarms = [name for name in alarms if name not in names.alarms]
    if team_alarms != alarms:
        enabled = bool(team_alarms)  # our last deployment may have turned them off
        result["alarms"] = {"alarmNames": team_alarms, "enable": enabled, "rollback": enabled}
    return result
