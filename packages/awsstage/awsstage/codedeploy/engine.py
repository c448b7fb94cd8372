"""The CodeDeploy engine: deployments happen, hooks are asked, traffic moves, rollbacks follow."""

from __future__ import annotations

import json
import threading
from collections.abc import Mapping
from typing import Any, ClassVar

from moto.codedeploy import urls
from moto.codedeploy.responses import CodeDeployResponse, _deployment_group_info
from moto.core.responses import ActionResult, EmptyResult

from awsstage.codedeploy.alarms import check_alarm_count, normalize_alarm_configuration
from awsstage.codedeploy.appspec import read_revision
from awsstage.codedeploy.configs import DEFAULT, PREFIX, Configs
from awsstage.codedeploy.errors import Interrupted, refuse
from awsstage.codedeploy.hooks import Hooks
from awsstage.codedeploy.lifecycle import Lifecycle, Rollback, Run
from awsstage.codedeploy.models import Deployment, now
from awsstage.codedeploy.task_sets import TaskSets
from awsstage.codedeploy.uncertain import Uncertain
from awsstage.core.times import to_aware_datetime
from awsstage.core.world import ACCOUNT, REGION, World
from awsstage.eventbridge.events import emit

LONGEST_DESCRIPTION = 256
_STATES = {"Succeeded": "SUCCESS", "Failed": "FAILURE", "Stopped": "STOP"}


class CodeDeployEngine:
    """Applications and deployment groups are moto's; deployments are here."""

    def __init__(self, world: World) -> None:
        self.world = world
        self.hooks = Hooks(world)
        self.configs = Configs()
        self.uncertain = Uncertain()
        self._deployments: dict[str, Deployment] = {}
        self._threads: list[threading.Thread] = []
        self._lock = threading.RLock()

    def install(self) -> None:
        """Answer CodeDeploy's operations from here; before the server starts."""
        Responses.engine = self
        urls.url_paths["{0}/$"] = Responses.dispatch

    def start(self) -> None:
        """Nothing runs before the first deployment."""

    def stop(self) -> None:
        """Let every deployment's thread end where it is."""
        self.world.stopping.set()
        for thread in self._threads:
            thread.join(5)

    def create(self, group: Any, request: Mapping[str, Any]) -> Deployment:
        """CreateDeployment. Raises CodeDeploy's own errors."""
        if not group.ecs_services:
            raise refuse("InvalidECSServiceException", "The deployment group names no ECS service.")
        description = request.get("description") or ""
        if len(description) > LONGEST_DESCRIPTION:
            raise refuse(
                "DescriptionTooLongException",
                f"The description has {len(description)} characters, at most"
                f" {LONGEST_DESCRIPTION} are allowed.",
            )
        config = request.get("deploymentConfigName") or default_config(group)
        steps = self.configs.steps(config)
        revision = request.get("revision")
        override = request.get("overrideAlarmConfiguration")
        check_alarm_count(override)
        alarms = group.alarm_configuration if override is None else override
        deployment = Deployment(
            group=group,
            config=config,
            revision=dict(revision or {}),
            appspec=read_revision(revision),
            description=description,
            creator="user",
            auto_rollback=request.get("autoRollbackConfiguration")
            or group.auto_rollback_configuration
            or {},
            alarms=normalize_alarm_configuration(alarms),
            override=override,
        )
        with self._lock:
            for other in self._deployments.values():
                if other.active and other.group is group:
                    raise refuse(
                        "DeploymentLimitExceededException",
                        f"The Deployment Group '{deployment.group_name}' already has an active"
                        f" Deployment '{other.id}'",
                    )
            last = self.last(group, "Succeeded")
            deployment.previous_revision = last.revision if last else None
            self._deployments[deployment.id] = deployment
        self._say(deployment, "created")
        self._begin(Lifecycle(self.world, deployment, self, self.uncertain, self.hooks, steps))
        return deployment

    def get(self, deployment_id: str | None) -> Deployment:
        """Raises ``DeploymentIdRequiredException``, ``DeploymentDoesNotExistException``."""
        if not deployment_id:
            raise refuse("DeploymentIdRequiredException", "Give a deployment id.")
        with self._lock:
            if deployment_id in self._deployments:
                return self._deployments[deployment_id]
        raise refuse(
            "DeploymentDoesNotExistException", f"The deployment {deployment_id} could not be found"
        )

    def all(self) -> list[Deployment]:
        """The newest first."""
        with self._lock:
            return list(reversed(self._deployments.values()))

    def last(self, group: Any, *statuses: str) -> Deployment | None:
        """The group's newest deployment, of any status or of these."""
        return next(
            (d for d in self.all() if d.group is group and (not statuses or d.status in statuses)),
            None,
        )

    def halt(self, deployment: Deployment, rollback: bool | None) -> None:
        """StopDeployment; ``rollback`` ``None``: as the deployment's configuration says."""
        with self._lock:
            if not deployment.active:
                raise refuse(
                    "DeploymentAlreadyCompletedException",
                    f"The deployment {deployment.id} has ended: {deployment.status}.",
                )
        rules = deployment.auto_rollback
        by_rule = bool(rules.get("enabled")) and "DEPLOYMENT_STOP_ON_REQUEST" in rules.get(
            "events", []
        )
        wanted = by_rule if rollback is None else rollback
        self._say(deployment, f"received a stop request{' with rollback' if wanted else ''}")
        deployment.interrupt(
            Interrupted("MANUAL_STOP", "The deployment was stopped by a user.", wanted)
        )

    def proceed(self, deployment: Deployment, wait: str) -> None:
        """ContinueDeployment."""
        if not deployment.active:
            raise refuse("DeploymentAlreadyCompletedException", f"{deployment.id} has ended.")
        expected = "TERMINATION_WAIT" if deployment.termination_wait else "READY_WAIT"
        if deployment.status != "Ready" or wait != expected:
            raise refuse(
                "DeploymentIsNotInReadyStateException",
                f"{deployment.id} is {deployment.status} and does not wait for {wait}.",
            )
        with deployment.changed:
            deployment.continued.add(wait)
            deployment.changed.notify_all()

    def started(self, deployment: Deployment) -> None:
        """See :class:`~awsstage.codedeploy.lifecycle.StatusListener`."""
        deployment.started = now()
        deployment.status = "InProgress"
        self._say(deployment, "started")
        notify(self.world, deployment, "START")

    def ready(self, deployment: Deployment) -> None:
        """As above."""
        self._say(deployment, "is ready and waiting to continue")
        notify(self.world, deployment, "READY")

    def ended(
        self, deployment: Deployment, status: str, code: str, message: str, rollback: bool
    ) -> None:
        """As above. The rollback exists at the moment at which the deployment has ended."""
        back: Deployment | None = None
        with self._lock:
            for event in deployment.events.values():
                if event.status == "Pending":
                    event.status = "Skipped"
            deployment.completed = now()
            if code:
                deployment.error = {"code": code, "message": message}
            if rollback:
                back = self._rollback(deployment)
            deployment.status = status
            self._note_in_origin(deployment)
        self._say(deployment, f"{status}{f': {message} ({code})' if code else ''}")
        notify(self.world, deployment, _STATES[status])
        if back is not None:
            notify(self.world, deployment, "ROLLBACK")
            self._begin(Rollback(self.world, back, self, self.uncertain))

    def _rollback(self, deployment: Deployment) -> Deployment | None:
        """Make the rollback, if one is possible: before Install there is nothing to undo."""
        undoes_another = "rollbackTriggeringDeploymentId" in deployment.rollback
        if undoes_another or deployment.final:
            return None
        if deployment.green is None or deployment.blue is None:
            deployment.rollback["rollbackMessage"] = "There is nothing to roll back."
            return None
        back = Deployment(
            group=deployment.group,
            config=deployment.config,
            revision=deployment.previous_revision or deployment.revision,
            appspec=deployment.appspec,
            description=f"Rollback of deployment {deployment.id}",
            creator="codeDeployRollback",
            auto_rollback={},
            alarms={},
            blue=deployment.blue,
            green=deployment.green,
            weight=deployment.weight,
        )
        back.rollback = {
            "rollbackTriggeringDeploymentId": deployment.id,
            "rollbackMessage": f"Rolling back deployment {deployment.id}.",
        }
        deployment.rollback = {
            "rollbackDeploymentId": back.id,
            "rollbackMessage": f"Deployment {back.id} rolls it back.",
        }
        self._deployments[back.id] = back
        return back

    def _note_in_origin(self, deployment: Deployment) -> None:
        origin = deployment.rollback.get("rollbackTriggeringDeploymentId")
        if origin is not None:
            told = f"The rollback {deployment.id} has ended: {deployment.status}."
            self._deployments[origin].rollback["rollbackMessage"] = told

    def _begin(self, run: Run) -> None:
        thread = threading.Thread(target=run.run, name=run.deployment.id, daemon=True)
        self._threads.append(thread)
        thread.start()

    def _say(self, deployment: Deployment, text: str) -> None:
        self.world.events.say(
            "deployment",
            f"{deployment.id} {text}",
            deployment=deployment.id,
            status=deployment.status,
            creator=deployment.creator,
        )


def default_config(group: Any) -> str:
    """The group's own configuration; moto gives a group without one a configuration of EC2's."""
    name = getattr(group.deployment_config_name, "value", group.deployment_config_name)
    if name and str(name).startswith(f"{PREFIX}ECS"):
        return str(name)
    return DEFAULT if not name or name == "OneAtATime" else str(name)


# What CodeDeploy publishes about a deployment: EventBridge events, and the group's triggers.


DETAIL_TYPE = "CodeDeploy Deployment State-change Notification"

_TRIGGERS = {
    "START": "DeploymentStart",
    "SUCCESS": "DeploymentSuccess",
    "FAILURE": "DeploymentFailure",
    "STOP": "DeploymentStop",
    "READY": "DeploymentReady",
    "ROLLBACK": "DeploymentRollback",
}
_SUBJECTS = {"START": "CREATED", "SUCCESS": "SUCCEEDED", "FAILURE": "FAILED", "STOP": "STOPPED"}


def notify(world: World, deployment: Deployment, state: str) -> None:
    """``state``: START, READY, SUCCESS, FAILURE, STOP, or ROLLBACK (which is a trigger's alone).

    A failure to notify never harms the deployment; it is logged.
    """
    try:
        if state != "ROLLBACK":
            _to_event_bridge(world, deployment, state)
        _to_triggers(world, deployment, state)
    except Exception as error:  # noqa: BLE001 # as the docstring says
        said = (
            f"{deployment.id}: failed to send the {state} notification: {type(error).__name__}: "
            f"{error}"
        )
        world.events.say("error", said, deployment=deployment.id)


def _to_event_bridge(world: World, deployment: Deployment, state: str) -> None:
    application, group = deployment.application, deployment.group_name
    prefix = f"arn:aws:codedeploy:{REGION}:{ACCOUNT}"
    emit(
        world,
        "aws.codedeploy",
        DETAIL_TYPE,
        {
            "region": REGION,
            "deploymentId": deployment.id,
            "instanceGroupId": deployment.group.deployment_group_id,
            "deploymentGroup": group,
            "state": state,
            "application": application,
        },
        (
            f"{prefix}:deploymentgroup:{application}/{group}",
            f"{prefix}:application:{application}",
        ),
    )


def _to_triggers(world: World, deployment: Deployment, state: str) -> None:
    event = _TRIGGERS[state]
    for trigger in deployment.group.trigger_configurations or []:
        if event in trigger.get("triggerEvents", []):
            status = _SUBJECTS.get(state, state)
            world.client("sns").publish(
                TopicArn=trigger["triggerTargetArn"],
                Subject=f"{status}: AWS CodeDeploy {deployment.id} in {REGION} to "
                f"{deployment.application}"[:99],
                Message=json.dumps(_message(deployment, trigger, status)),
            )


def _message(deployment: Deployment, trigger: dict[str, Any], status: str) -> dict[str, Any]:
    told = deployment.describe()
    return {
        "region": REGION,
        "accountId": ACCOUNT,
        "eventTriggerName": trigger["triggerName"],
        "applicationName": deployment.application,
        "deploymentId": deployment.id,
        "deploymentGroupName": deployment.group_name,
        "createTime": str(deployment.created),
        "completeTime": str(deployment.completed or ""),
        "deploymentOverview": json.dumps(told["deploymentOverview"]),
        "status": status,
        "errorInformation": json.dumps(deployment.error or {}),
        "rollbackInformation": json.dumps(deployment.rollback),
    }


# CodeDeploy's operations on deployments, answered from the engine.
#
# The seam: `moto.codedeploy.urls.url_paths` names the class that answers; it is read when the
# server gets its first request for CodeDeploy.


MOST_IN_A_BATCH = 25


class Responses(CodeDeployResponse):
    """moto's, with what it lacks."""

    engine: ClassVar[CodeDeployEngine]

    def create_deployment(self) -> ActionResult:
        """CreateDeployment."""
        group = self._group()
        names = (
            "deploymentConfigName",
            "description",
            "revision",
            "autoRollbackConfiguration",
            "overrideAlarmConfiguration",
        )
        request = {name: self._get_param(name) for name in names}
        return ActionResult({"deploymentId": self.engine.create(group, request).id})

    def get_deployment(self) -> ActionResult:
        """GetDeployment."""
        return ActionResult({"deploymentInfo": self._deployment().describe()})

    def batch_get_deployments(self) -> ActionResult:
        """BatchGetDeployments."""
        names = self._get_param("deploymentIds") or []
        if len(names) > MOST_IN_A_BATCH:
            raise refuse("BatchLimitExceededException", f"At most {MOST_IN_A_BATCH} at a time.")
        known = {deployment.id: deployment for deployment in self.engine.all()}
        found = [known[name].describe() for name in names if name in known]
        return ActionResult({"deploymentsInfo": found})

    def list_deployments(self) -> ActionResult:
        """ListDeployments: the newest first."""
        application = self._get_param("applicationName")
        name = self._get_param("deploymentGroupName")
        if application and not name:
            raise refuse("DeploymentGroupNameRequiredException", "Give the group's name too.")
        if name and not application:
            raise refuse("ApplicationNameRequiredException", "Give the application's name too.")
        group = self._group() if application else None
        statuses = self._get_param("includeOnlyStatuses") or []
        between = self._get_param("createTimeRange") or {}
        start, end = to_aware_datetime(between.get("start")), to_aware_datetime(between.get("end"))
        if start is not None and end is not None and start > end:
            raise refuse("InvalidTimeRangeException", "The start time is after the end time.")
        ids = [
            deployment.id
            for deployment in self.engine.all()
            if (group is None or deployment.group is group)
            and (not statuses or deployment.status in statuses)
            and (start is None or deployment.created >= start)
            and (end is None or deployment.created <= end)
        ]
        return ActionResult({"deployments": ids})

    def create_deployment_group(self) -> ActionResult:
        """CreateDeploymentGroup, which refuses more than moto does."""
        check_alarm_count(self._get_param("alarmConfiguration"))
        own = (self._get_param("applicationName"), self._get_param("deploymentGroupName"))
        services = self._get_param("ecsServices") or []
        for application, groups in self.codedeploy_backend.deployment_groups.items():
            for name, other in groups.items():
                shared = [one for one in other.ecs_services or () if one in services]
                if shared and (application, name) != own:
                    raise refuse(
                        "ECSServiceMappingLimitExceededException",
                        f"The service {shared[0]['serviceName']} has the deployment group {name} "
                        "already. A service can be associated with only one.",
                    )
        return super().create_deployment_group()

    def get_deployment_group(self) -> ActionResult:
        """GetDeploymentGroup, with what moto leaves out."""
        group: Any = self._group()
        info = _deployment_group_info(group)
        info["alarmConfiguration"] = normalize_alarm_configuration(group.alarm_configuration)
        for key, found in (
            ("lastSuccessfulDeployment", self.engine.last(group, "Succeeded")),
            ("lastAttemptedDeployment", self.engine.last(group)),
        ):
            if found is None:
                del info[key]
                continue
            info[key] = {
                "deploymentId": found.id,
                "status": found.status,
                "createTime": found.created,
                **({"endTime": found.completed} if found.completed else {}),
            }
        return ActionResult({"deploymentGroupInfo": info})

    def delete_deployment_group(self) -> ActionResult:
        """DeleteDeploymentGroup."""
        group: Any = self._group()
        application = self._get_param("applicationName")
        del self.codedeploy_backend.deployment_groups[application][group.deployment_group_name]
        return ActionResult({"hooksNotCleanedUp": []})

    def delete_application(self) -> ActionResult:
        """DeleteApplication, with its groups. One that is not there is no error."""
        name = self._get_param("applicationName")
        self.codedeploy_backend.applications.pop(name, None)
        self.codedeploy_backend.deployment_groups.pop(name, None)
        return EmptyResult()

    def list_deployment_targets(self) -> ActionResult:
        """ListDeploymentTargets: the service is the only one."""
        return ActionResult({"targetIds": [self._deployment().target_id]})

    def get_deployment_target(self) -> ActionResult:
        """GetDeploymentTarget."""
        deployment = self._deployment()
        target = self._target(deployment, self._get_param("targetId"))
        return ActionResult({"deploymentTarget": target})

    def batch_get_deployment_targets(self) -> ActionResult:
        """BatchGetDeploymentTargets."""
        deployment = self._deployment()
        names = self._get_param("targetIds") or [deployment.target_id]
        targets = [self._target(deployment, name) for name in names]
        return ActionResult({"deploymentTargets": targets})

    def stop_deployment(self) -> ActionResult:
        """StopDeployment."""
        self.engine.halt(self._deployment(), self._get_bool_param("autoRollbackEnabled"))
        return ActionResult({"status": "Pending", "statusMessage": "The deployment is stopping."})

    def continue_deployment(self) -> ActionResult:
        """ContinueDeployment."""
        wait = self._get_param("deploymentWaitType") or "READY_WAIT"
        if wait not in ("READY_WAIT", "TERMINATION_WAIT"):
            raise refuse("InvalidDeploymentWaitTypeException", f"There is no wait {wait}.")
        self.engine.proceed(self._deployment(), wait)
        return EmptyResult()

    def put_lifecycle_event_hook_execution_status(self) -> ActionResult:
        """PutLifecycleEventHookExecutionStatus."""
        execution = self._get_param("lifecycleEventHookExecutionId")
        self.engine.hooks.answer(self._deployment(), execution, self._get_param("status"))
        return ActionResult({"lifecycleEventHookExecutionId": execution})

    def create_deployment_config(self) -> ActionResult:
        """CreateDeploymentConfig."""
        identity = self.engine.configs.create(
            self._get_param("deploymentConfigName"),
            self._get_param("computePlatform"),
            self._get_param("trafficRoutingConfig"),
        )
        return ActionResult({"deploymentConfigId": identity})

    def get_deployment_config(self) -> ActionResult:
        """GetDeploymentConfig."""
        found = self.engine.configs.get(self._get_param("deploymentConfigName"))
        return ActionResult({"deploymentConfigInfo": found})

    def list_deployment_configs(self) -> ActionResult:
        """ListDeploymentConfigs."""
        return ActionResult({"deploymentConfigsList": self.engine.configs.names()})

    def _deployment(self) -> Deployment:
        return self.engine.get(self._get_param("deploymentId"))

    def _group(self) -> Any:
        application = self._get_param("applicationName")
        name = self._get_param("deploymentGroupName")
        if not application:
            raise refuse("ApplicationNameRequiredException", "Give the application's name.")
        if not name:
            raise refuse("DeploymentGroupNameRequiredException", "Give the group's name.")
        return self.codedeploy_backend.get_deployment_group(application, name)

    def _target(self, deployment: Deployment, name: str | None) -> dict[str, Any]:
        if not name:
            raise refuse("DeploymentTargetIdRequiredException", "Give a target id.")
        if name != deployment.target_id:
            raise refuse(
                "DeploymentTargetDoesNotExistException",
                f"{deployment.id} has no target {name}; it has {deployment.target_id}.",
            )
        if deployment.active:
            sets = TaskSets(self.engine.world, deployment)
            for colour in (deployment.blue, deployment.green):
                if colour is not None:
                    sets.refresh(colour)
        cluster, service = deployment.service
        arn = f"arn:aws:ecs:{REGION}:{ACCOUNT}:service/{cluster}/{service}"
        return deployment.describe_target(arn, deployment.describe_colours())
