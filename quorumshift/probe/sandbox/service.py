"""The sandbox's service, and its deployments."""

from __future__ import annotations

import functools
from collections.abc import Callable, Sequence, Set
from typing import Any

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import aws_error_code
from quorumshift.adapters.aws.ecs import service as active_service
from quorumshift.adapters.aws.ecs.reader import describe_services, find_service, list_task_arns
from quorumshift.adapters.aws.load_balancer import describe_rules
from quorumshift.domain.errors import InvalidRequest, ObservationFailed
from quorumshift.ports.system import Clock
from quorumshift.probe.questions import SUCCESSFUL, SandboxState
from quorumshift.probe.sandbox import infrastructure as hook
from quorumshift.probe.sandbox.functions import wait_until_ready
from quorumshift.probe.sandbox.infrastructure import (
    CONTAINER,
    NAMESPACE,
    PORT,
    Builder,
    Removals,
    StillThere,
    Workload,
    delete_service,
)

START_SECONDS = 1200.0
"""How long a load balancer and a task behind it may take to come up."""
GRACE_SECONDS = 600
"""A new load balancer needs minutes until it sees a task as healthy."""
BEGIN_SECONDS = 60.0
PAUSE_SECONDS = 5.0
PROTECTED_MINUTES = 600
MOST_DESCRIBED = 100
_DETAILS = {"for": "a probe"}
_TOO_LATE = ("ConflictException", "InvalidParameterException")
HOOK_MINUTES = 600
"""The hook's timeout, which is longer than any probe."""


class EcsSandbox:
    """Implements ``ports.Sandbox``."""

    def __init__(
        self,
        ask: Callable[[str], Any],
        cluster: str,
        name: str,
        removals: Removals,
        clock: Clock,
        port: int = PORT,
        workload: Workload | None = None,
    ) -> None:
        """``ask``: AWS service → its client. ``name``: given to every resource. ``port``: the load
        balancer's; in a rehearsal all load balancers share an address."""
        self._ask = ask
        self._ecs = ask("ecs")
        self._which = {"cluster": cluster, "service": name}
        self._name = name
        self._removals = removals
        self._clock = clock
        self._port = port
        self._workload = workload or Workload()
        self._old: set[str] = set()
        self._fragile = ""
        """The ARN of the revision that ``deploy_fragile`` registered last."""
        self._broken = ""
        """The same ARN, once that revision can no longer start a task."""
        self._deployment = ""
        self._idle = ""
        """The target group that gets no traffic when a deployment begins."""

    def subnets_of(self, cluster: str, service: str) -> list[str]:
        """Return the subnets of another service. Raises ``InvalidRequest`` if it is missing."""
        found = find_service(self._ecs, cluster, service)
        for one in (found, *found.task_sets) if found else ():
            if one.placement.subnets:
                return list(one.placement.subnets)
        raise InvalidRequest(
            f"can't choose subnets, because the service {service} was not found in the cluster "
            f"{cluster}; pass two with --subnets"
        )

    def build(self, subnets: Sequence[str]) -> None:
        """Create all resources, and wait until the service is steady. Raises ``ObservationFailed``
        if it does not come up."""
        builder = self._builder()
        around = self._around = builder.build(subnets)
        routes = {
            "alternateTargetGroupArn": around.groups[1],
            "productionListenerRule": around.rule,
            "testListenerRule": around.test_rule,
            "roleArn": around.role,
        }
        self._create(
            builder,
            {"advancedConfiguration": routes},
            deploymentController={"type": "ECS"},
            deploymentConfiguration=self._configuration(0, alarmed=False),
        )
        self._await_start(self._newest_but(""))

    def _builder(self) -> Builder:
        return Builder(
            self._ask, self._name, self._removals, self._clock, self._port, self._workload
        )

    def _create(self, builder: Builder, routes: dict[str, Any], **of_engine: Any) -> None:
        """Create the service. ``routes``: more about its load balancer."""
        around = self._around
        balancer = {
            "targetGroupArn": around.groups[0],
            "containerName": CONTAINER,
            "containerPort": PORT,
            **routes,
        }
        create = functools.partial(
            self._ecs.create_service,
            cluster=self._which["cluster"],
            serviceName=self._name,
            taskDefinition=around.definition,
            desiredCount=1,
            launchType="FARGATE",
            healthCheckGracePeriodSeconds=GRACE_SECONDS,
            networkConfiguration={"awsvpcConfiguration": around.network},
            loadBalancers=[balancer],
        )
        self._make_service(
            lambda: builder.call_when_role_ready(functools.partial(create, **of_engine))
        )

    def deploy(self, *held: str, bake_minutes: int = 0, alarmed: bool = False) -> str:
        """See ``ports.Sandbox``."""
        self._hold(*held)
        return self._deploy_revision(self._around.definition, bake_minutes, alarmed=alarmed)

    def deploy_fragile(self) -> str:
        """See ``ports.Sandbox``."""
        running = [
            task for task in self._describe_tasks(self._tasks()) if task["lastStatus"] == "RUNNING"
        ]
        if not running:
            raise ObservationFailed(f"the service {self._name} has no running task")
        address = active_service.own_address(running[0])
        self._fragile = self._builder().register_fragile_revision(address)
        return self._deploy_revision(self._fragile)

    def stop_tasks(self) -> None:
        """See ``ports.Sandbox``."""
        # The previous revision's task may still be draining, and would let a replacement start.
        self._await_stop(self._tasks("STOPPED"))
        wanted = self._tasks()
        for arn in wanted:
            self._ecs.stop_task(cluster=self._which["cluster"], task=arn)
        self._await_stop(wanted)
        self._broken = self._fragile

    def _await_stop(self, tasks: Set[str]) -> None:
        deadline = self._clock.now() + START_SECONDS
        while any(task["lastStatus"] != "STOPPED" for task in self._describe_tasks(tasks)):
            if self._clock.now() > deadline:
                raise ObservationFailed(f"a task of {self._name} didn't stop")
            self._clock.sleep(PAUSE_SECONDS)

    def _describe_tasks(self, tasks: Set[str]) -> list[dict[str, Any]]:
        if not tasks:
            return []
        arns = sorted(tasks)[:MOST_DESCRIBED]
        return list(self._ecs.describe_tasks(cluster=self._which["cluster"], tasks=arns)["tasks"])

    def _deploy_revision(
        self, revision: str, bake_minutes: int = 0, *, alarmed: bool = False
    ) -> str:
        self._old, self._idle = self._tasks(), self._without_traffic()
        before = self._deployment
        self._ecs.update_service(
            **self._which,
            taskDefinition=revision,
            forceNewDeployment=True,
            deploymentConfiguration=self._configuration(bake_minutes, alarmed=alarmed),
        )
        return self._newest_but(before)

    def release_hook(self) -> None:
        """See ``ports.Sandbox``."""
        self._hold()

    def observe(self, deployment: str) -> SandboxState:
        """See ``ports.Sandbox``."""
        found = self._described(deployment)
        tasks, weights = self._tasks(), self._weights()
        if self._broken:  # ECS keeps starting tasks of that revision, which aren't the new ones
            described = self._describe_tasks(tasks)
            tasks -= {
                one["taskArn"] for one in described if one["taskDefinitionArn"] == self._broken
            }
        return SandboxState(
            str(found["status"]),
            str(found.get("lifecycleStage") or ""),
            len(tasks & self._old),
            len(tasks - self._old),
            round(100 * weights.get(self._idle, 0) / (sum(weights.values()) or 1)),
            str(found.get("statusReason") or ""),
        )

    def was_hook_called(self, moment: str) -> bool:
        """See ``ports.Sandbox``."""
        group = f"/aws/lambda/{self._name}"
        return (self._deployment, moment) in hook.read_hook_invocations(self._ask("logs"), group)

    def shows_details(self) -> bool:
        """See ``ports.Sandbox``."""
        both = (
            active_service.describe(self._ecs, *self._which.values()),
            self._described(self._deployment),
        )
        hooks = ((one.get("deploymentConfiguration") or {}).get("lifecycleHooks") for one in both)
        return all(some and some[0].get("hookDetails") == _DETAILS for some in hooks)

    def tasks(self) -> Set[str]:
        """See ``ports.Sandbox``."""
        return self._tasks()

    def stop(self, deployment: str) -> bool:
        """See ``ports.Sandbox``."""
        try:
            self._ecs.stop_service_deployment(serviceDeploymentArn=deployment, stopType="ROLLBACK")
        except ClientError as error:
            if aws_error_code(error) not in _TOO_LATE:
                raise
            return False
        return True

    def protect(self, *, on: bool, new: bool = False) -> None:
        """See ``ports.Sandbox``."""
        tasks = self._tasks()
        if new:
            tasks -= self._old
        elif not on:
            tasks &= self._old
        minutes = {"expiresInMinutes": PROTECTED_MINUTES} if on else {}
        if tasks:
            said = self._ecs.update_task_protection(
                cluster=self._which["cluster"],
                tasks=sorted(tasks),
                protectionEnabled=on,
                **minutes,
            )
            if on and said.get("failures"):
                raise ObservationFailed(f"ECS refused to protect the task: {said['failures']}")

    def publish_metric(self, *, bad: bool) -> bool:
        """See ``ports.Sandbox``."""
        watch = self._ask("cloudwatch")
        measured = {"MetricName": self._name, "Value": float(bad)}
        watch.put_metric_data(Namespace=NAMESPACE, MetricData=[measured])
        (alarm,) = watch.describe_alarms(AlarmNames=[self._name])["MetricAlarms"]
        return bool(alarm["StateValue"] == ("ALARM" if bad else "OK"))

    def _make_service(self, create: Callable[[], Any]) -> None:
        cluster, name = self._which.values()
        find = f"aws ecs list-tasks --cluster {cluster} --family {name} --query 'taskArns[0]'"
        self._removals.create_and_track(
            f"the tasks of {name}",
            f'aws ecs stop-task --cluster {cluster} --task "$({find} --output text)"',
            self._end_tasks,
            lambda: self._removals.create_and_track(
                f"the service {name}",
                f"aws ecs delete-service --cluster {cluster} --service {name} --force",
                lambda: delete_service(self._ecs, cluster, name),
                create,
            ),
        )

    def _end_tasks(self) -> None:
        """Stop all tasks, even protected ones. Raises :class:`StillThere` while any runs."""
        cluster = self._which["cluster"]
        wanted, ending = sorted(self._tasks()), sorted(self._tasks("STOPPED"))
        for task in wanted:
            self._ecs.stop_task(cluster=cluster, task=task)
        if not (known := [*wanted, *ending][:MOST_DESCRIBED]):
            return
        found = self._ecs.describe_tasks(cluster=cluster, tasks=known)["tasks"]
        if left := [one for one in found if one["lastStatus"] != "STOPPED"]:
            raise StillThere(f"{len(left)} task(s) have not stopped yet")

    def _configuration(self, bake_minutes: int, *, alarmed: bool) -> dict[str, Any]:
        asks = {
            "hookTargetArn": self._around.function,
            "roleArn": self._around.role,
            "lifecycleStages": list(hook.STAGES),
            "hookDetails": _DETAILS,
            "timeoutConfiguration": {"timeoutInMinutes": HOOK_MINUTES, "action": "ROLLBACK"},
        }
        return {
            "strategy": "BLUE_GREEN",
            "bakeTimeInMinutes": bake_minutes,
            "minimumHealthyPercent": 100,
            "maximumPercent": 200,
            "lifecycleHooks": [asks],
            "alarms": {"alarmNames": [self._name], "enable": alarmed, "rollback": True},
            "deploymentCircuitBreaker": {"enable": True, "rollback": True},
        }

    def _newest_but(self, before: str) -> str:
        """Wait for a deployment that is newer than ``before``, and return its ARN."""
        deadline = self._clock.now() + BEGIN_SECONDS
        while self._clock.now() < deadline:
            found = self._ecs.list_service_deployments(**self._which)["serviceDeployments"]
            newest = str(found[0]["serviceDeploymentArn"]) if found else before
            if newest != before:
                self._deployment = newest
                return newest
            self._clock.sleep(PAUSE_SECONDS)
        raise ObservationFailed(f"ECS didn't start a deployment of {self._name}")

    def _await_start(self, deployment: str) -> None:
        deadline = self._clock.now() + START_SECONDS
        while (found := self._described(deployment))["status"] != SUCCESSFUL:
            failed = found.get("finishedAt") or self._clock.now() > deadline
            if failed:
                raise self._not_up(f"{found['status']}: {found.get('statusReason', '')}")
            self._clock.sleep(PAUSE_SECONDS)

    def _not_up(self, why: str) -> ObservationFailed:
        cluster, name = self._which.values()
        (told,) = describe_services(self._ecs, cluster, [name])
        last = next(iter(told.described.get("events") or []), {}).get("message", "")
        return ObservationFailed(
            f"the service {name} didn't start: {why} {last} Its tasks need a network route to "
            f"{self._workload.image}."
        )

    def _described(self, deployment: str) -> dict[str, Any]:
        found = self._ecs.describe_service_deployments(serviceDeploymentArns=[deployment])
        return dict(found["serviceDeployments"][0])

    def _tasks(self, desired: str = "RUNNING") -> set[str]:
        """List the ARNs of the service's tasks with the given desired status."""
        cluster = self._which["cluster"]
        return set(list_task_arns(self._ecs, cluster, family=self._name, desiredStatus=desired))

    def _weights(self) -> dict[str, int]:
        (rule,) = describe_rules(self._ask("elbv2"), RuleArns=[self._around.rule])
        return rule.weights

    def _without_traffic(self) -> str:
        return next(group for group, weight in self._weights().items() if not weight)

    def _hold(self, *moments: str) -> None:
        variables = {"HELD": " ".join(moments)}
        lambdas = self._ask("lambda")
        updated = lambdas.update_function_configuration(
            FunctionName=self._name, Environment={"Variables": variables}
        )
        wait_until_ready(lambdas, updated, self._clock)
