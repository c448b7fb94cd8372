"""ECS itself deploys: one deployment that goes back by itself, and hooks that answer by what they
return. What AWS does not document can be either way, as on a stage
(``awsstage/ecs/uncertain.py``).
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import datetime
from typing import Any

from quorumshift.domain.deployment.strategy import list_hook_stages
from quorumshift.engines.ecs.hook_call import DESCRIPTION_KEY
from quorumshift.names import HOOKS, to_kebab_case
from tests.adapters.aws.api import refusal
from tests.crash.aws import ALARM, when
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
"""Until a hook that said IN_PROGRESS is asked again, unless it says when."""
LAST_STAGE, CLEAN_UP = "POST_PRODUCTION_TRAFFIC_SHIFT", "CLEAN_UP"
BY_ECS = ("ecs", "ecs:again", "ecs:early,deaf", "ecs:again,early")
"""Engines of a run. ``again``: while Lambda is out of order hooks are asked again, and do not fail.
``early``: a rollback ends green's tasks before it asks. ``deaf``: no alarm counts while the last
hook is asked."""
_REASONS = {
    HOOK_FAILED: "Service deployment rolled back because lifecycle hook(s) failed.",
    "MANUAL_STOP": "Service deployment rolled back by user.",
    "ALARM_ACTIVE": "Service deployment rolled back because of alarms in ALARM.",
}
_HOOKS = {to_kebab_case(each.hook): each for each in list_hook_stages()}

Start = Callable[[str, Any, Callable[[Process], None]], Process]
"""Runs a function with an event, and tells of its end."""


@dataclass
class ServiceDeployment(Deployment):
    """``revision_id``: what its tasks are started by. ``source``: the revision before.
    ``configuration``: as it was given. ``stage``: in ECS's word. ``production``: percent of the
    users."""

    revision_id: str = ""
    source: TaskSet | None = None
    configuration: dict[str, Any] = field(default_factory=dict)
    stage: str = ""
    production: float = 0.0


class OwnDeployments(Engine):
    """``configuration``: the service's, which the last deployment has left."""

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
                    "lifecycleStages": [*each.stages],
                    "timeoutConfiguration": {"timeoutInMinutes": each.minutes},
                }
                for name, each in _HOOKS.items()
            ],
        }

    def operations(self) -> dict[str, Callable[..., Any]]:
        """Those of ECS's API that differ from a service of CodeDeploy's."""
        return {
            "describe_services": lambda **_: {"services": [self._service_told()]},
            "update_service": self._update,
            "list_service_deployments": self._list,
            "describe_service_deployments": lambda serviceDeploymentArns: {
                "serviceDeployments": [self._told(self._at(arn)) for arn in serviceDeploymentArns]
            },
            "stop_service_deployment": self._stop,
        }

    def rules(self, RuleArns: list[str]) -> dict[str, Any]:
        """DescribeRules: for users, and for the hooks."""
        (arn,) = RuleArns
        weights = self._service.test if "/test/" in arn else self._service.production
        group = "arn:aws:elasticloadbalancing:us-east-1:1:targetgroup/{}/1"
        groups = [{"TargetGroupArn": group.format(k), "Weight": v} for k, v in weights.items()]
        forward = {"Type": "forward", "ForwardConfig": {"TargetGroups": groups}}
        return {"Rules": [{"RuleArn": arn, "Actions": [forward]}]}

    def ends_with(self, function: str) -> bool:
        """ECS takes a hook that ends without an answer for a no."""
        return function in HOOKS

    def gave_up(self) -> bool:
        """Whether the last rollback failed, as when Lambda is out of order. Then ECS does nothing
        more, and green's tasks are left until the next deployment."""
        *_, last = self._own.values()
        return self._status(last) == "ROLLBACK_FAILED"

    def stop(self, one: Deployment) -> bool:
        """Refused once blue ends."""
        return not one.final and super().stop(one)

    # The API

    def _update(
        self, taskDefinition: str, deploymentConfiguration: dict[str, Any], **_: Any
    ) -> dict[str, Any]:
        """A deployment that is under way ends half-way for it."""
        self.configuration = deploymentConfiguration
        number = len(self._own) + 1
        told = (one.get("hookDetails") or {} for one in deploymentConfiguration["lifecycleHooks"])
        purpose = next((str(each[DESCRIPTION_KEY]) for each in told if DESCRIPTION_KEY in each), "")
        made = ServiceDeployment(f"d-{number:09}", purpose, taskDefinition, self._hub.now)
        made.revision_id = f"ecs-svc/r{number}"
        made.source = self._service.primary
        made.configuration = deploymentConfiguration
        made.ignores_alarms = deploymentConfiguration["alarms"]["enable"] is False
        before = self.running()
        if before is not None:
            self._own[before.undoes or before.id].replaced = before.stopped = True
        self.all[made.id] = self._own[made.id] = made
        self._service.touch()
        made.process = self._hub.spawn(lambda: self._after(before, made))
        return {"service": self._service_told()}

    def _list(
        self, status: tuple[str, ...] = (), createdAt: dict[str, Any] | None = None, **_: Any
    ) -> dict[str, Any]:
        after = (createdAt or {}).get("after")
        found = [self._brief(one) for one in self._own.values()]
        return {
            "serviceDeployments": [
                one
                for one in reversed(found)
                if (not status or one["status"] in status)
                and (after is None or one["createdAt"] > _time(after))
            ]
        }

    def _stop(self, serviceDeploymentArn: str, **_: Any) -> dict[str, Any]:
        if not self.stop(self._at(serviceDeploymentArn)):
            raise refusal("ConflictException")
        return {"serviceDeploymentArn": serviceDeploymentArn}

    def _at(self, arn: str) -> ServiceDeployment:
        return self._own[arn.rpartition("/")[2]]

    def _service_told(self) -> dict[str, Any]:
        service = self._service
        rules = {f"{each}ListenerRule": RULE.format(each) for each in ("production", "test")}
        return {
            "serviceArn": SERVICE,
            "status": "ACTIVE",
            "desiredCount": service.desired,
            "deploymentController": {"type": "ECS"},
            "deploymentConfiguration": self.configuration,
            "loadBalancers": [{"advancedConfiguration": rules}],
            "deployments": [
                {
                    "id": one.id,
                    "status": "PRIMARY" if one is service.sets[-1] else "ACTIVE",
                    "taskDefinition": one.revision,
                    "desiredCount": 0 if one.draining else one.wanted,
                    "runningCount": sum(task.healthy for task in one.tasks),
                    "pendingCount": sum(not task.healthy for task in one.tasks),
                    "createdAt": when(one.made),
                }
                for one in service.sets
            ],
        }

    def _brief(self, one: ServiceDeployment) -> dict[str, Any]:
        return {
            "serviceDeploymentArn": f"{DEPLOYMENTS}/{one.id}",
            "createdAt": when(one.created),
            "targetServiceRevisionArn": _revision(one.revision_id),
            "status": self._status(one),
        }

    def _told(self, one: ServiceDeployment) -> dict[str, Any]:
        told = self._brief(one)
        target = {
            "arn": told.pop("targetServiceRevisionArn"),
            "requestedProductionTrafficWeight": one.production,
        }
        source = one.source and {
            "arn": _revision(one.source.id),
            "requestedProductionTrafficWeight": 100 - one.production,
            "runningTaskCount": len(one.source.tasks),
        }
        reason = {"reason": _REASONS.get(one.code, one.code)} if one.code else {}
        return {
            **told,
            "targetServiceRevision": target,
            "sourceServiceRevisions": [source] if source else [],
            "deploymentConfiguration": one.configuration,
            "lifecycleStage": one.stage,
            "alarms": {"triggeredAlarmNames": [ALARM] if one.code == "ALARM_ACTIVE" else []},
            **({"rollback": reason, "statusReason": reason["reason"]} if reason else {}),
        }

    def _status(self, one: ServiceDeployment) -> str:
        if one.status == "Succeeded":
            return "SUCCESSFUL"
        if one.replaced:
            return "STOPPED" if one.over else "STOP_REQUESTED"
        if not one.over:
            if one.stopped:
                return "ROLLBACK_REQUESTED"
            return "PENDING" if one.status == "Created" else "IN_PROGRESS"
        undo = self.all[one.undone_by]
        if not undo.over:
            return "ROLLBACK_IN_PROGRESS"
        return "ROLLBACK_SUCCESSFUL" if undo.status == "Succeeded" else "ROLLBACK_FAILED"

    # Its life

    def _after(self, before: Deployment | None, one: ServiceDeployment) -> None:
        while before is not None and not before.over:
            self._service.moved.wait(FOREVER)
        self._act(one, self._forward)

    def _forward(self, one: Deployment) -> None:
        assert isinstance(one, ServiceDeployment)
        service, blue = self._service, self._service.primary
        others = [each for each in service.sets if each is not blue]
        if others:
            self._enter(one, "RECONCILE_SERVICE")
            self._lead(one, blue, 0)
            for each in others:
                service.drain(each)
            self._wait(one, lambda: service.sets == [blue], FOREVER, "")
        self._enter(one, "PRE_SCALE_UP")
        one.stage = "SCALE_UP"
        green = one.green = service.make_set(one.id, one.revision)
        green.id = one.revision_id
        self._wait(one, lambda: service.steady(green), INSTALL_SECONDS, "TIMEOUT")
        self._enter(one, "POST_SCALE_UP")
        self._enter(one, "TEST_TRAFFIC_SHIFT", test=100)
        service.lead(service.production, {green.group: 100})
        self._enter(one, "POST_TEST_TRAFFIC_SHIFT")
        for share in SHIFT:
            self._enter(one, "PRE_PRODUCTION_TRAFFIC_SHIFT", production=one.production)
            self._enter(one, "PRODUCTION_TRAFFIC_SHIFT", production=share)
            self._lead(one, blue, share)
            self._pause(one, SHIFT_SECONDS)
        self._enter(one, LAST_STAGE)
        one.answers[f"{one.id}/AfterAllowTraffic"] = "Succeeded"  # from now on blue may end
        one.stage, one.final = CLEAN_UP, True
        service.primary = green
        service.drain(blue)
        self._wait(one, lambda: blue not in service.sets, FOREVER, "")

    def _heeds_alarms(self, one: Deployment) -> bool:
        assert isinstance(one, ServiceDeployment)
        return super()._heeds_alarms(one) and not (self._deaf and one.stage == LAST_STAGE)

    def _lead(self, one: ServiceDeployment, blue: TaskSet, share: int) -> None:
        one.production = share
        green = {one.green.group: share} if one.green else {}
        self._service.lead({**green, blue.group: 100 - share})

    def _undo(self, one: Deployment) -> None:
        """The same deployment goes back. Here that is another one, as for CodeDeploy."""
        assert isinstance(one, ServiceDeployment)
        if one.undoes or one.replaced:
            return
        undo = ServiceDeployment(f"{one.id}-rollback", "", "", self._hub.now, undoes=one.id)
        undo.ignores_alarms = True
        one.undone_by = undo.id
        self.all[undo.id] = undo
        undo.process = self._hub.spawn(lambda: self._act(undo, lambda _: self._back(one, undo)))

    def _back(self, one: ServiceDeployment, undo: ServiceDeployment) -> None:
        service, blue = self._service, one.source
        assert blue is not None
        if one.green is not None:
            self._lead(one, blue, 0)
            if self._ends_early:
                self._end(undo, one.green)
        self._ask_all(one, undo, "TEST_TRAFFIC_SHIFT", {"test": 0})
        service.lead(service.production, {blue.group: 100})
        one.stage = CLEAN_UP
        if one.green is not None:
            self._end(undo, one.green)

    def _end(self, undo: ServiceDeployment, green: TaskSet) -> None:
        self._service.drain(green)
        self._wait(undo, lambda: green not in self._service.sets, FOREVER, "")

    def _enter(self, one: ServiceDeployment, stage: str, **weights: float) -> None:
        """The next stage begins with its hooks."""
        one.stage = stage
        self._ask_all(one, one, stage, weights)

    def _ask_all(
        self,
        one: ServiceDeployment,
        asking: ServiceDeployment,
        stage: str,
        weights: dict[str, float],
    ) -> None:
        """``asking``: whose interruption counts, the deployment's or its rollback's."""
        one.stage = stage
        for hook in one.configuration["lifecycleHooks"]:
            if stage in hook["lifecycleStages"]:
                self._ask_one(one, asking, hook, weights)

    def _ask_one(
        self,
        one: ServiceDeployment,
        asking: ServiceDeployment,
        hook: dict[str, Any],
        weights: dict[str, float],
    ) -> None:
        known = _HOOKS[hook["hookTargetArn"].rpartition(":sample-")[2]]
        details = dict(hook.get("hookDetails") or {})
        deadline = self._hub.now + 60 * hook["timeoutConfiguration"]["timeoutInMinutes"]
        target = _revision(one.revision_id)
        told = {f"{kind}TrafficWeights": {target: share} for kind, share in weights.items()}
        while True:
            event = {
                "lifecycleStage": one.stage,
                "resourceArn": self._brief(one)["serviceDeploymentArn"],
                "executionDetails": {"targetServiceRevisionArn": target, **told},
                "hookDetails": {**details},
            }
            process = self._start(known.hook, event, lambda _: self._service.touch())
            left = deadline - self._hub.now
            self._wait(asking, lambda process=process: process.over, left, HOOK_FAILED)
            again = self.asks_again and getattr(process.error, "asl", "") == OUT_OF_ORDER
            unanswered = {"hookStatus": "IN_PROGRESS" if again else "FAILED"}
            answer: dict[str, Any] = process.value or unanswered
            status = answer["hookStatus"]
            if status == "SUCCEEDED":
                self.tell()
                return
            if status == "FAILED":
                raise Over("Failed", HOOK_FAILED)
            details |= answer.get("hookDetails") or {}
            self._pause(asking, float(answer.get("callBackDelay", AGAIN_SECONDS)))


def _revision(set_id: str) -> str:
    name = set_id.removeprefix("ecs-svc/")
    return f"{SERVICE.replace(':service/', ':service-revision/')}/{name}"


def _time(given: str | datetime) -> datetime:
    return datetime.fromisoformat(given) if isinstance(given, str) else given
