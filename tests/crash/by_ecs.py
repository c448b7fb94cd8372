"""Simulates ECS's native blue/green deployments.

Unlike with CodeDeploy, a rollback is part of the same deployment, and a hook reports its status in
its return value. Behaviour that AWS doesn't document is configurable, as in
``awsstage/ecs/uncertain.py``.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from quorumshift.domain.deployment.strategy import list_hook_stages
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY
from quorumshift.names import HOOKS, to_kebab_case
from tests.adapters.aws.api import make_client_error
from tests.crash.aws import ALARM, TEST_LISTENER, when
from tests.crash.engine import (
    HOOK_FAILED,
    INSTALL_SECONDS,
    SHIFT,
    SHIFT_SECONDS,
    Deployment,
    Engine,
    Over,
)
from tests.crash.functions import OUT_OF_ORDER
from tests.crash.service import Service, TaskSet
from tests.crash.virtual_time import FOREVER, Hub, Process
from tests.sample import ACCOUNT

SERVICE = f"arn:aws:ecs:us-east-1:{ACCOUNT}:service/sample-cluster/sample"
DEPLOYMENTS = SERVICE.replace(":service/", ":service-deployment/")
RULE = f"arn:aws:elasticloadbalancing:us-east-1:{ACCOUNT}:listener-rule/app/sample/1/{{}}/1"
AGAIN_SECONDS = 30.0
"""The default delay before ECS invokes a hook again that returned IN_PROGRESS."""
LAST_STAGE, CLEAN_UP = "POST_PRODUCTION_TRAFFIC_SHIFT", "CLEAN_UP"
BY_ECS = ("ecs", "ecs:again", "ecs:early,deaf", "ecs:again,early")
"""The variants of the ECS engine. The options after the colon select undocumented behaviour:

- ``again``: during a Lambda outage, ECS retries hooks instead of failing them.
- ``early``: a rollback stops the green tasks before it invokes its hook.
- ``deaf``: ECS ignores alarms while it waits for the last hook.
"""
_REASONS = {
    HOOK_FAILED: "Service deployment rolled back because lifecycle hook(s) failed.",
    "MANUAL_STOP": "Service deployment rolled back by user.",
    "ALARM_ACTIVE": "Service deployment rolled back because of alarms in ALARM.",
}
_HOOKS = {to_kebab_case(spec.hook): spec for spec in list_hook_stages()}

Start = Callable[[str, Any, Callable[[Process], None]], Process]
"""Invokes a Lambda function with an event, and calls back when the invocation ends."""


@dataclass
class ServiceDeployment(Deployment):
    """An ECS service deployment.

    ``revision_id``: the ``startedBy`` value of its tasks.
    ``source``: the blue task set.
    ``configuration``: the ``deploymentConfiguration`` that was passed to UpdateService.
    ``stage``: ECS's ``lifecycleStage``.
    ``production``: green's percentage of the production traffic.
    """

    revision_id: str = ""
    source: TaskSet | None = None
    configuration: dict[str, Any] = field(default_factory=dict)
    stage: str = ""
    production: float = 0.0


class OwnDeployments(Engine):
    """ECS's own deployment controller. ``configuration`` is the service's deployment configuration,
    as the last UpdateService call set it."""

    def __init__(self, hub: Hub, service: Service, start: Start, engine: str) -> None:
        """``engine``: one of :data:`BY_ECS`."""
        super().__init__(hub, service, lambda stage, event: None)
        self._own: dict[str, ServiceDeployment] = {}
        self.asks_again, self._ends_early = "again" in engine, "early" in engine
        self._deaf = "deaf" in engine
        self._start = start
        self.configuration: dict[str, Any] = {
            "strategy": "LINEAR",
            "alarms": {"alarmNames": [ALARM], "enable": True, "rollback": True},
            "lifecycleHooks": [
                {
                    "hookTargetArn": f"arn:aws:lambda:us-east-1:{ACCOUNT}:function:sample-{name}",
                    "lifecycleStages": [*spec.stages],
                    "timeoutConfiguration": {"timeoutInMinutes": spec.minutes},
                }
                for name, spec in _HOOKS.items()
            ],
        }

    def operations(self) -> dict[str, Callable[..., Any]]:
        """Return the ECS operations that behave differently than for a CodeDeploy service."""
        return {
            "describe_services": lambda **_: {"services": [self._service_told()]},
            "update_service": self._update,
            "list_service_deployments": self._list,
            "describe_service_deployments": lambda serviceDeploymentArns: {
                "serviceDeployments": [self._told(self._at(arn)) for arn in serviceDeploymentArns]
            },
            "describe_service_revisions": self._describe_revisions,
            "stop_service_deployment": self._stop,
        }

    def _describe_revisions(self, serviceRevisionArns: list[str]) -> dict[str, Any]:
        """Return the target group of each requested revision that has had a task set."""
        task_sets = (one for own in self._own.values() for one in (own.source, own.green) if one)
        groups = {_build_revision_arn(one.id): one.group for one in task_sets}
        return {
            "serviceRevisions": [
                {
                    "serviceRevisionArn": arn,
                    "resolvedConfiguration": {
                        "loadBalancers": [{"targetGroupArn": f"targetgroup/{group}/1"}]
                    },
                }
                for arn, group in groups.items()
                if arn in serviceRevisionArns
            ]
        }

    def rules(self, RuleArns: Sequence[str] = (), ListenerArn: str = "") -> dict[str, Any]:
        """Implement DescribeRules for the production and test listener rules."""
        (arn,) = RuleArns or [RULE.format("test" if ListenerArn == TEST_LISTENER else "production")]
        weights = self._service.test if "/test/" in arn else self._service.production
        group = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"
        groups = [{"TargetGroupArn": group.format(k), "Weight": v} for k, v in weights.items()]
        forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        return {"Rules": [{"RuleArn": arn, "Priority": "1", "Actions": [forward]}]}

    def ends_with(self, function: str) -> bool:
        """ECS fails a deployment whose hook dies without returning a status."""
        return function in HOOKS

    def gave_up(self) -> bool:
        """Return whether the last rollback failed, for example in a Lambda outage. ECS then leaves
        the green tasks running until the next deployment."""
        *_, last = self._own.values()
        return self._status(last) == "ROLLBACK_FAILED"

    def stop(self, deployment: Deployment) -> bool:
        """Stop the deployment, unless ECS is already stopping the blue tasks."""
        return not deployment.final and super().stop(deployment)

    # The API

    def _update(
        self, taskDefinition: str, deploymentConfiguration: dict[str, Any], **_: Any
    ) -> dict[str, Any]:
        """Implement UpdateService. The new deployment interrupts any that is in progress."""
        self.configuration = deploymentConfiguration
        number = len(self._own) + 1
        hook_details = (
            hook.get("hookDetails") or {} for hook in deploymentConfiguration["lifecycleHooks"]
        )
        description = next(
            (
                str(details[DESCRIPTION_KEY])
                for details in hook_details
                if DESCRIPTION_KEY in details
            ),
            "",
        )
        deployment = ServiceDeployment(f"d-{number:09}", description, taskDefinition, self._hub.now)
        deployment.revision_id = f"ecs-svc/r{number}"
        deployment.source = self._service.primary
        deployment.configuration = deploymentConfiguration
        deployment.ignores_alarms = deploymentConfiguration["alarms"]["enable"] is False
        previous = self.running()
        if previous is not None:
            self._own[previous.undoes or previous.id].replaced = previous.stopped = True
        self.all[deployment.id] = self._own[deployment.id] = deployment
        self._service.touch()
        deployment.process = self._hub.spawn(lambda: self._after(previous, deployment))
        return {"service": self._service_told()}

    def _list(
        self, status: tuple[str, ...] = (), createdAt: dict[str, Any] | None = None, **_: Any
    ) -> dict[str, Any]:
        after = (createdAt or {}).get("after")
        summaries = [self._brief(deployment) for deployment in self._own.values()]
        return {
            "serviceDeployments": [
                summary
                for summary in reversed(summaries)
                if (not status or summary["status"] in status)
                and (after is None or summary["createdAt"] > _parse_time(after))
            ]
        }

    def _stop(self, serviceDeploymentArn: str, **_: Any) -> dict[str, Any]:
        if not self.stop(self._at(serviceDeploymentArn)):
            raise make_client_error("ConflictException")
        return {"serviceDeploymentArn": serviceDeploymentArn}

    def _at(self, arn: str) -> ServiceDeployment:
        return self._own[arn.rpartition("/")[2]]

    def _service_told(self) -> dict[str, Any]:
        service = self._service
        rules = {
            f"{listener}ListenerRule": RULE.format(listener) for listener in ("production", "test")
        }
        return {
            "serviceArn": SERVICE,
            "status": "ACTIVE",
            "desiredCount": service.desired,
            "deploymentController": {"type": "ECS"},
            "deploymentConfiguration": self.configuration,
            "loadBalancers": [{"advancedConfiguration": rules}],
            "deployments": [
                {
                    "id": task_set.id,
                    "status": "PRIMARY" if task_set is service.sets[-1] else "ACTIVE",
                    "taskDefinition": task_set.revision,
                    "desiredCount": 0 if task_set.draining else task_set.wanted,
                    "runningCount": sum(task.healthy for task in task_set.tasks),
                    "pendingCount": sum(not task.healthy for task in task_set.tasks),
                    "createdAt": when(task_set.made),
                }
                for task_set in service.sets
            ],
        }

    def _brief(self, deployment: ServiceDeployment) -> dict[str, Any]:
        return {
            "serviceDeploymentArn": f"{DEPLOYMENTS}/{deployment.id}",
            "createdAt": when(deployment.created),
            "targetServiceRevisionArn": _build_revision_arn(deployment.revision_id),
            "status": self._status(deployment),
        }

    def _told(self, deployment: ServiceDeployment) -> dict[str, Any]:
        """Render a deployment as DescribeServiceDeployments returns it."""
        summary = self._brief(deployment)
        target = {
            "arn": summary.pop("targetServiceRevisionArn"),
            "requestedProductionTrafficWeight": deployment.production,
        }
        source = deployment.source and {
            "arn": _build_revision_arn(deployment.source.id),
            "requestedProductionTrafficWeight": 100 - deployment.production,
            "runningTaskCount": len(deployment.source.tasks),
        }
        reason = (
            {"reason": _REASONS.get(deployment.code, deployment.code)} if deployment.code else {}
        )
        return {
            **summary,
            "targetServiceRevision": target,
            "sourceServiceRevisions": [source] if source else [],
            "deploymentConfiguration": deployment.configuration,
            "lifecycleStage": deployment.stage,
            "alarms": {"triggeredAlarmNames": [ALARM] if deployment.code == "ALARM_ACTIVE" else []},
            **({"rollback": reason, "statusReason": reason["reason"]} if reason else {}),
        }

    def _status(self, deployment: ServiceDeployment) -> str:
        if deployment.status == "Succeeded":
            return "SUCCESSFUL"
        if deployment.replaced:
            return "STOPPED" if deployment.over else "STOP_REQUESTED"
        if not deployment.over:
            if deployment.stopped:
                return "ROLLBACK_REQUESTED"
            return "PENDING" if deployment.status == "Created" else "IN_PROGRESS"
        undo = self.all[deployment.undone_by]
        if not undo.over:
            return "ROLLBACK_IN_PROGRESS"
        return "ROLLBACK_SUCCESSFUL" if undo.status == "Succeeded" else "ROLLBACK_FAILED"

    # The deployment lifecycle

    def _after(self, previous: Deployment | None, deployment: ServiceDeployment) -> None:
        """Run the deployment once the previous one has ended."""
        while previous is not None and not previous.over:
            self._service.moved.wait(FOREVER)
        self._act(deployment, self._forward)

    def _forward(self, deployment: Deployment) -> None:
        """Run the stages of a deployment, from scaling up green to stopping blue."""
        assert isinstance(deployment, ServiceDeployment)
        service, blue = self._service, self._service.primary
        others = [task_set for task_set in service.sets if task_set is not blue]
        if others:
            self._enter(deployment, "RECONCILE_SERVICE")
            self._lead(deployment, blue, 0)
            for task_set in others:
                service.drain(task_set)
            self._wait(deployment, lambda: service.sets == [blue], FOREVER, "")
        self._enter(deployment, "PRE_SCALE_UP")
        deployment.stage = "SCALE_UP"
        green = deployment.green = service.make_set(deployment.id, deployment.revision)
        green.id = deployment.revision_id
        self._wait(deployment, lambda: service.steady(green), INSTALL_SECONDS, "TIMEOUT")
        self._enter(deployment, "POST_SCALE_UP")
        self._enter(deployment, "TEST_TRAFFIC_SHIFT", test=100)
        service.lead(service.production, {green.group: 100})
        self._enter(deployment, "POST_TEST_TRAFFIC_SHIFT")
        for share in SHIFT:
            self._enter(
                deployment, "PRE_PRODUCTION_TRAFFIC_SHIFT", production=deployment.production
            )
            self._enter(deployment, "PRODUCTION_TRAFFIC_SHIFT", production=share)
            self._lead(deployment, blue, share)
            self._pause(deployment, SHIFT_SECONDS)
        self._enter(deployment, LAST_STAGE)
        deployment.answers[f"{deployment.id}/AfterAllowTraffic"] = "Succeeded"  # blue may now stop
        if minutes := deployment.configuration.get("bakeTimeInMinutes"):
            deployment.stage = "BAKE_TIME"
            self._pause(deployment, 60 * minutes)
        deployment.stage, deployment.final = CLEAN_UP, True
        service.primary = green
        service.drain(blue)
        self._wait(deployment, lambda: blue not in service.sets, FOREVER, "")

    def _heeds_alarms(self, deployment: Deployment) -> bool:
        assert isinstance(deployment, ServiceDeployment)
        return super()._heeds_alarms(deployment) and not (
            self._deaf and deployment.stage == LAST_STAGE
        )

    def _lead(self, deployment: ServiceDeployment, blue: TaskSet, share: int) -> None:
        """Route ``share`` percent of the production traffic to green, and the rest to blue."""
        deployment.production = share
        green = {deployment.green.group: share} if deployment.green else {}
        self._service.lead({**green, blue.group: 100 - share})

    def _undo(self, deployment: Deployment) -> None:
        """Start the rollback. The model keeps it as a separate deployment, as for CodeDeploy, but
        the API reports both as one."""
        assert isinstance(deployment, ServiceDeployment)
        if deployment.undoes or deployment.replaced:
            return
        rollback = ServiceDeployment(
            f"{deployment.id}-rollback", "", "", self._hub.now, undoes=deployment.id
        )
        rollback.ignores_alarms = True
        deployment.undone_by = rollback.id
        self.all[rollback.id] = rollback
        rollback.process = self._hub.spawn(
            lambda: self._act(rollback, lambda _: self._back(deployment, rollback))
        )

    def _back(self, deployment: ServiceDeployment, rollback: ServiceDeployment) -> None:
        """Run the rollback: route the traffic to blue, invoke the hook and stop green."""
        service, blue = self._service, deployment.source
        assert blue is not None
        if deployment.green is not None:
            self._lead(deployment, blue, 0)
            if self._ends_early:
                self._end(rollback, deployment.green)
        self._ask_all(deployment, rollback, "TEST_TRAFFIC_SHIFT", {"test": 0})
        service.lead(service.production, {blue.group: 100})
        deployment.stage = CLEAN_UP
        if deployment.green is not None:
            self._end(rollback, deployment.green)

    def _end(self, undo: ServiceDeployment, green: TaskSet) -> None:
        self._service.drain(green)
        self._wait(undo, lambda: green not in self._service.sets, FOREVER, "")

    def _enter(self, deployment: ServiceDeployment, stage: str, **weights: float) -> None:
        """Enter a lifecycle stage, and run its hooks."""
        deployment.stage = stage
        self._ask_all(deployment, deployment, stage, weights)

    def _ask_all(
        self,
        deployment: ServiceDeployment,
        caller: ServiceDeployment,
        stage: str,
        weights: dict[str, float],
    ) -> None:
        """Run a stage's hooks. ``caller`` is the deployment or its rollback, and stopping it
        interrupts the hooks."""
        deployment.stage = stage
        for hook in deployment.configuration["lifecycleHooks"]:
            if stage in hook["lifecycleStages"]:
                self._ask_one(deployment, caller, hook, weights)

    def _ask_one(
        self,
        deployment: ServiceDeployment,
        caller: ServiceDeployment,
        hook: dict[str, Any],
        weights: dict[str, float],
    ) -> None:
        """Invoke a hook until it succeeds. Raise ``Over`` if it fails or times out."""
        spec = _HOOKS[hook["hookTargetArn"].rpartition(":sample-")[2]]
        details = dict(hook.get("hookDetails") or {})
        deadline = self._hub.now + 60 * hook["timeoutConfiguration"]["timeoutInMinutes"]
        target = _build_revision_arn(deployment.revision_id)
        traffic_weights = {
            f"{kind}TrafficWeights": {target: share} for kind, share in weights.items()
        }
        while True:
            event = {
                "lifecycleStage": deployment.stage,
                "resourceArn": self._brief(deployment)["serviceDeploymentArn"],
                "executionDetails": {"targetServiceRevisionArn": target, **traffic_weights},
                "hookDetails": {**details},
            }
            process = self._start(spec.hook, event, lambda _: self._service.touch())
            seconds_left = deadline - self._hub.now
            self._wait(caller, lambda process=process: process.over, seconds_left, HOOK_FAILED)
            should_retry = self.asks_again and getattr(process.error, "asl", "") == OUT_OF_ORDER
            unanswered = {"hookStatus": "IN_PROGRESS" if should_retry else "FAILED"}
            answer: dict[str, Any] = process.value or unanswered
            status = answer["hookStatus"]
            if status == "SUCCEEDED":
                self.tell()
                return
            if status == "FAILED":
                raise Over("Failed", HOOK_FAILED)
            details |= answer.get("hookDetails") or {}
            self._pause(caller, float(answer.get("callBackDelay", AGAIN_SECONDS)))


def _build_revision_arn(set_id: str) -> str:
    name = set_id.removeprefix("ecs-svc/")
    return f"{SERVICE.replace(':service/', ':service-revision/')}/{name}"


def _parse_time(value: str | datetime) -> datetime:
    return datetime.fromisoformat(value) if isinstance(value, str) else value
