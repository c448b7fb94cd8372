"""ECS's API, answered from the scheduler: tasks, service deployments, services and task sets.

The seam: ``moto.ecs.urls.url_paths`` names the class that answers; it is read when the server gets
its first request for ECS.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from datetime import UTC, datetime, timedelta
from typing import Any, ClassVar

from moto.core.responses import ActionResult
from moto.ecs.exceptions import ECSException
from moto.ecs.responses import EC2ContainerServiceResponse

from awsstage.core.times import to_aware_datetime
from awsstage.core.unsupported import NotStaged
from awsstage.ecs import capacity
from awsstage.ecs.deployment_configuration import (
    ROLLING,
    get_strategy,
    merge_configuration,
    parse_configuration,
)
from awsstage.ecs.deployments import routes
from awsstage.ecs.deployments.models import ServiceDeployment, describe_configuration
from awsstage.ecs.deployments.revisions import Revision, get_revision_settings
from awsstage.ecs.scheduler import Scheduler
from awsstage.ecs.services import MAX_DEPLOYMENTS, Service
from awsstage.ecs.task_sets import PRIMARY
from awsstage.ecs.tasks import protection
from awsstage.ecs.tasks.record import RUNNING, USER, TaskRecord

# ECS's operations on tasks and their protection, answered from the scheduler.


MOST_TAGS = 50
"""Of one resource (API reference, TagResource)."""


def refuse(code: str, message: str) -> ECSException:
    """An error of ECS's."""
    return ECSException(code, message)


class TaskResponses(EC2ContainerServiceResponse):
    """moto's, with what it lacks. Errors carry ECS's own codes."""

    scheduler: ClassVar[Scheduler]

    def list_tasks(self) -> ActionResult:
        """ListTasks: by default those that should run."""
        cluster = self._cluster()
        self.ecs_backend._get_cluster(cluster)
        wanted = self._get_param("desiredStatus") or RUNNING
        started_by = self._get_param("startedBy")
        family = self._get_param("family")
        name = self._get_param("serviceName")
        services = [self.scheduler.service(cluster, name)] if name else self._services(cluster)
        tasks = [task for service in services for task in service.tasks()]
        if not name:
            tasks += self.scheduler.standalone.list_in(cluster)
        arns = [
            task.arn
            for task in tasks
            if task.desired_status == wanted
            and started_by in (None, task.task_set)
            and family in (None, task.task_definition["family"])
        ]
        return ActionResult({"taskArns": arns})

    def describe_tasks(self) -> ActionResult:
        """DescribeTasks."""
        cluster = self._cluster()
        self.ecs_backend._get_cluster(cluster)
        include = self._get_param("include") or []
        found, failures = [], []
        for name in self._get_param("tasks", []):
            task = self.scheduler.find_task(cluster, name)
            if task is None:
                failures.append({"arn": name, "reason": "MISSING"})
            else:
                tags = {"tags": task.listed_tags()} if "TAGS" in include else {}
                found.append({**task.describe(), **tags})
        return ActionResult({"tasks": found, "failures": failures})

    def stop_task(self) -> ActionResult:
        """StopTask: protection does not hold against it."""
        name = self._get_param("task")
        task = self.scheduler.find_task(self._cluster(), name)
        if task is None:
            raise refuse("InvalidParameterException", f"The referenced task was not found: {name}")
        task.end(self._get_param("reason") or "Task stopped by user", USER)
        return ActionResult({"task": task.describe()})

    def tag_resource(self) -> ActionResult:
        """TagResource: of a task ours; of anything else moto's."""
        task = self._tagged()
        if task is None:
            return super().tag_resource()
        given = {tag["key"]: tag.get("value", "") for tag in self._get_param("tags") or []}
        if len(task.tags | given) > MOST_TAGS:
            raise refuse("InvalidParameterException", f"A task has at most {MOST_TAGS} tags.")
        task.tags |= given
        return ActionResult({})

    def untag_resource(self) -> ActionResult:
        """UntagResource; a key that is not there is no error."""
        task = self._tagged()
        if task is None:
            return super().untag_resource()
        for key in self._get_param("tagKeys") or []:
            task.tags.pop(key, None)
        return ActionResult({})

    def _tagged(self) -> TaskRecord | None:
        """The task that is named; ``None``: it is no task."""
        kind, _, path = str(self._get_param("resourceArn")).split(":", 5)[-1].partition("/")
        if kind != "task":
            return None
        task = self.scheduler.find_task(path.partition("/")[0], self._get_param("resourceArn"))
        if task is None:
            raise refuse("InvalidParameterException", "The specified task is not active.")
        if not task.wanted:
            said = "The specified task is stopped. Specify a running task and try again."
            raise refuse("InvalidParameterException", said)
        return task

    def run_task(self) -> ActionResult:
        """RunTask, for one Fargate task."""
        cluster = self.ecs_backend._get_cluster(self._cluster())
        request = {name: value for name, value in self._get_params().items() if value is not None}
        task = self.scheduler.standalone.run(cluster.arn, request)
        return ActionResult({"tasks": [task.describe()], "failures": []})

    def start_task(self) -> ActionResult:
        """StartTask isn't simulated."""
        raise NotStaged("StartTask")

    def update_task_protection(self) -> ActionResult:
        """UpdateTaskProtection."""
        names = self._get_param("tasks") or []
        protection.check_task_count(names, protection.MAX_TASKS_PER_UPDATE)
        return ActionResult(
            protection.update(
                self.scheduler.world,
                names,
                bool(self._get_bool_param("protectionEnabled")),
                self._get_int_param("expiresInMinutes"),
                self._find(),
                self.scheduler.blocked,
            )
        )

    def get_task_protection(self) -> ActionResult:
        """GetTaskProtection; without ``tasks``, of all tasks of the cluster."""
        names: Sequence[str] = self._get_param("tasks") or [
            task.arn
            for service in self._services(self._cluster())
            for task in service.tasks()
            if task.wanted
        ]
        if self._get_param("tasks"):
            protection.check_task_count(names, protection.MAX_TASKS_PER_GET)
        return ActionResult(protection.get(self.scheduler.world, names, self._find()))

    def _find(self) -> protection.FindTask:
        cluster = self._cluster()
        self.ecs_backend._get_cluster(cluster)

        def find(name: str) -> TaskRecord | None:
            return self.scheduler.find_task(cluster, name)

        return find

    def put_account_setting_default(self) -> ActionResult:
        """There is one user, so the default is that user's setting."""
        return self.put_account_setting()

    def list_account_settings(self) -> ActionResult:
        """moto refuses the names that it does not know."""
        name, settings = self._get_param("name"), self.ecs_backend.account_settings
        return ActionResult({"settings": [v for k, v in settings.items() if name in (None, k)]})

    def _cluster(self) -> str:
        return str(self._get_param("cluster", "default"))

    def _services(self, cluster: str) -> list[Service]:
        return [s for s in self.scheduler.services() if s.cluster == cluster.rpartition("/")[2]]


# ECS's operations on service deployments and service revisions.


REVISING = (
    "capacityProviderStrategy",
    "deploymentController",
    "forceNewDeployment",
    "loadBalancers",
    "networkConfiguration",
    "platformVersion",
    "taskDefinition",
)
"""What of UpdateService is for the deployments that ECS itself makes."""

MOST_LISTED = 100
LISTED = 20
MOST_DESCRIBED = 20
KEPT = timedelta(days=90)
"""How long ago a filter of ListServiceDeployments may begin."""


class DeploymentResponses(TaskResponses):
    """Those on tasks, and these."""

    def list_service_deployments(self) -> ActionResult:
        """ListServiceDeployments: the newest first."""
        statuses = self._get_param("status") or []
        between = self._get_param("createdAt") or {}
        after, before = (
            to_aware_datetime(between.get("after")),
            to_aware_datetime(between.get("before")),
        )
        if any(each and each < datetime.now(UTC) - KEPT for each in (after, before)):
            raise refuse(
                "InvalidParameterException",
                "Before and After time filter must be within the last 3 months.",
            )
        service = self.scheduler.service(self._cluster(), self._get_param("service"))
        if service.has_task_sets and not self.scheduler.deployments.uncertain.revises_task_sets:
            raise refuse("UnsupportedFeatureException", "The service is not deployed by ECS.")
        found = [
            deployment.brief()
            for deployment in self.scheduler.deployments.of(service)
            if (not statuses or deployment.status in statuses)
            and (after is None or deployment.created > after)
            and (before is None or deployment.created < before)
        ]
        size = self._get_int_param("maxResults", LISTED)
        if not 1 <= size <= MOST_LISTED:
            raise refuse("InvalidParameterException", f"maxResults is 1 to {MOST_LISTED}.")
        # A token counts from the oldest, so that a new deployment does not move the pages.
        left = found[-int(self._get_param("nextToken") or 0) :]
        more = {"nextToken": str(len(left) - size)} if len(left) > size else {}
        return ActionResult({"serviceDeployments": left[:size], **more})

    def describe_service_deployments(self) -> ActionResult:
        """DescribeServiceDeployments."""
        arns = self._named("serviceDeploymentArns")
        found = {arn: self.scheduler.deployments.get(arn) for arn in arns}
        return self._found("serviceDeployments", found)

    def stop_service_deployment(self) -> ActionResult:
        """StopServiceDeployment."""
        arn = self._get_param("serviceDeploymentArn")
        self.scheduler.deployments.stop(
            self._deployment(), self._get_param("stopType") or "ROLLBACK"
        )
        return ActionResult({"serviceDeploymentArn": arn})

    def continue_service_deployment(self) -> ActionResult:
        """ContinueServiceDeployment."""
        hook, action = self._get_param("hookId"), self._get_param("action") or "CONTINUE"
        self.scheduler.deployments.proceed(self._deployment(), hook, action)
        return ActionResult({"serviceDeploymentArn": self._get_param("serviceDeploymentArn")})

    def describe_service_revisions(self) -> ActionResult:
        """DescribeServiceRevisions."""
        arns = self._named("serviceRevisionArns")
        found = {arn: self.scheduler.deployments.revision(arn) for arn in arns}
        return self._found("serviceRevisions", found)

    def _configuration(self, before: Any = None, balancers: Any = ()) -> Mapping[str, Any]:
        """The deployment configuration under the ECS controller after this call. Raises what
        CreateService and UpdateService refuse. ``before``, ``balancers``: the service's."""
        configuration = merge_configuration(before, self._get_param("deploymentConfiguration"))
        if not parse_configuration(configuration).rolls:
            routes.validate_balancers(self._get_param("loadBalancers") or balancers)
        return configuration

    def _revise(self, service: Service, current: Revision | None) -> None:
        """Begin a deployment if UpdateService makes another revision of the service, or if it is
        told to."""
        record = service.record
        if name := self._get_param("taskDefinition"):
            record.task_definition = self.ecs_backend.describe_task_definition(name).arn
        balancers = self._get_param("loadBalancers")
        if balancers or (balancers is not None and service.rolls):  # an empty list removes them
            record.load_balancers = balancers
        network = self._get_param("networkConfiguration")
        record.network_configuration = network or record.network_configuration
        record.platform_version = self._get_param("platformVersion") or record.platform_version
        if self._get_param("capacityProviderStrategy"):
            record.launch = self._launch()
        changed = current is None or get_revision_settings(record) != current.service_settings
        if changed or self._get_bool_param("forceNewDeployment"):
            if service.is_full:
                said = "active deployments exist, unable to create new deployment."
                raise refuse("InvalidParameterException", f"{MAX_DEPLOYMENTS} {said}")
            self.scheduler.deployments.begin(service, current)

    def _launch(self) -> dict[str, Any]:
        return capacity.resolve_launch_settings(
            self.ecs_backend._get_cluster(self._cluster()),
            self._get_param("capacityProviderStrategy"),
            self._get_param("launchType"),
        )

    def _told(self, service: Service) -> dict[str, Any]:
        """The service, as its operations answer it."""
        told = service.describe()
        if configuration := told.get("deploymentConfiguration"):
            told["deploymentConfiguration"] = describe_configuration(
                configuration, self.scheduler.deployments.uncertain
            )
        if not self.scheduler.deployments.uncertain.revises_task_sets:
            old = [one for one in service.task_sets if one.of_codedeploy]
            told["taskSets"] += [one.describe(service.desired) for one in old]
            ids = {one.id for one in old}
            told["deployments"] = [one for one in told["deployments"] if one["id"] not in ids]
        return told

    def _changed(self, service: Service) -> dict[str, Any]:
        """The same, as the operations that change it answer it."""
        told = self._told(service)
        if not self.scheduler.deployments.uncertain.names_deployment:
            told.pop("currentServiceDeployment", None)
        return told

    def _deployment(self) -> ServiceDeployment:
        arn = self._get_param("serviceDeploymentArn")
        if (found := self.scheduler.deployments.get(arn)) is None:
            raise refuse("ServiceDeploymentNotFoundException", f"There is no {arn}.")
        return found

    def _named(self, parameter: str) -> list[str]:
        arns = self._get_param(parameter) or []
        if not 1 <= len(arns) <= MOST_DESCRIBED:
            raise refuse("InvalidParameterException", f"Give 1 to {MOST_DESCRIBED} {parameter}.")
        return list(arns)

    def _found(self, name: str, found: dict[str, Any]) -> ActionResult:
        described = [each.describe() for each in found.values() if each is not None]
        missing = [{"arn": arn, "reason": "MISSING"} for arn, one in found.items() if one is None]
        return ActionResult({name: described, "failures": missing})


MOST_TASK_SETS = 5
_CONTROLLERS = ("CODE_DEPLOY", "ECS")
_FIXED_UNDER_CODE_DEPLOY = (
    "taskDefinition",
    "loadBalancers",
    "networkConfiguration",
    "platformVersion",
)
_KEPT = (
    "availabilityZoneRebalancing",
    "deploymentConfiguration",
    "enableECSManagedTags",
    "enableExecuteCommand",
    "healthCheckGracePeriodSeconds",
    "placementConstraints",
)
"""What moto's record of a service lacks."""


def _rebalancing(kept: dict[str, Any]) -> str:
    """The default of a new service: on, unless there is no room for a task more (developer guide,
    service rebalancing; the other services that it names are not staged)."""
    most = (kept["deploymentConfiguration"] or {}).get("maximumPercent")
    return "DISABLED" if most == 100 else "ENABLED"


class Responses(DeploymentResponses):
    """Those on deployments and tasks, and these."""

    def create_service(self) -> ActionResult:
        """CreateService."""
        controller = (self._get_param("deploymentController") or {}).get("type", "ECS")
        if controller not in _CONTROLLERS:
            raise NotStaged(
                f"services under the {controller} controller "
                f"(supported: {' and '.join(_CONTROLLERS)})"
            )
        kept = {name: self._get_param(name) for name in _KEPT}
        if controller == "ECS":
            kept["deploymentConfiguration"] = self._configuration()
        for registry in self._get_param("serviceRegistries") or []:
            try:
                self.scheduler.cloud_map.check(registry.get("registryArn", ""))
            except LookupError as error:
                raise refuse("InvalidParameterException", str(error)) from error
        name, launch = self._get_param("serviceName"), self._launch()
        with self.scheduler.paused():
            record: Any = self.ecs_backend.create_service(
                self._cluster(),
                name,
                self._get_int_param("desiredCount", 0),
                self._get_param("taskDefinition"),
                self._get_param("loadBalancers"),
                self._get_param("schedulingStrategy"),
                self._get_param("tags"),
                self._get_param("deploymentController"),
                "FARGATE",
                service_registries=self._get_param("serviceRegistries"),
                platform_version=self._get_param("platformVersion"),
                propagate_tags=self._get_param("propagateTags") or "NONE",
                network_configuration=self._get_param("networkConfiguration"),
                role_arn=self._get_param("role"),
            )
            record.launch = launch
            record.kept = kept
            if record.kept["availabilityZoneRebalancing"] is None:
                record.kept["availabilityZoneRebalancing"] = _rebalancing(record.kept)
        service = self.scheduler.service(self._cluster(), name)
        if not service.has_task_sets:
            self.scheduler.deployments.begin(service, None)
        return ActionResult({"service": self._changed(service)})

    def describe_services(self) -> ActionResult:
        """DescribeServices."""
        found, failures = [], []
        for name in self._get_param("services", []):
            try:
                found.append(self._told(self.scheduler.service(self._cluster(), name)))
            except ECSException:
                failures.append({"arn": name, "reason": "MISSING"})
        return ActionResult({"services": found, "failures": failures})

    def update_service(self) -> ActionResult:
        """UpdateService. CodeDeploy owns what a deployment changes, until the service is given to
        the ECS controller; under that a deployment begins."""
        service = self._service()
        with service.lock:
            self._update(service)
            return ActionResult({"service": self._changed(service)})

    def _update(self, service: Service) -> None:
        record = service.record
        given = {name for name, value in self._get_params().items() if value is not None}
        moves = self._moves(service)
        for name in _FIXED_UNDER_CODE_DEPLOY if service.has_task_sets and not moves else ():
            if name in given:
                raise refuse(
                    "InvalidParameterException",
                    f"Unable to update {name} on services with a CODE_DEPLOY deployment"
                    " controller. Use AWS CodeDeploy to trigger a new deployment.",
                )
        by_ecs = moves or not service.has_task_sets
        kept = record.kept | {name: self._get_param(name) for name in _KEPT if name in given}
        if by_ecs:
            before = record.kept["deploymentConfiguration"]
            after = self._configuration(before, record.load_balancers)
            kept["deploymentConfiguration"] = after
            if len(service.task_sets) > 1 and service.rolls != (get_strategy(after) == ROLLING):
                raise NotStaged("a change to or from the strategy ROLLING during a deployment")
        known = {"cluster", "service", "desiredCount", *_KEPT, *(REVISING if by_ecs else ())}
        fixed = {
            "serviceRegistries": record.service_registries,
            "propagateTags": record.propagate_tags,
        }
        known |= {name for name, value in fixed.items() if self._get_param(name) == value}
        if others := given - known:
            raise NotStaged(f"UpdateService with {', '.join(sorted(others))}")
        current = self.scheduler.deployments.current(service) if by_ecs else None
        if moves:
            service.record.deployment_controller = {"type": "ECS"}
            for task_set in service.task_sets:
                task_set.of_codedeploy = True
        previous = {
            **get_revision_settings(record),
            "kept": record.kept,
            "desired_count": record.desired_count,
        }
        record.kept = kept
        if "desiredCount" in given:
            record.desired_count = self._get_int_param("desiredCount")
        try:
            if by_ecs:
                self._revise(service, current)
        except Exception:  # a call that is refused changes nothing
            vars(record).update(previous)
            raise

    def _moves(self, service: Service) -> bool:
        """Whether the service goes from CodeDeploy to ECS, which cannot be undone (developer guide,
        "Update Amazon ECS service parameters")."""
        before = service.record.deployment_controller["type"]
        after = (self._get_param("deploymentController") or {}).get("type", before)
        if after == before:
            return False
        if after != "ECS":
            raise refuse(
                "InvalidParameterException",
                f"Unable to update the deployment controller from {before} to {after}.",
            )
        if len(service.task_sets) > 1:
            raise refuse(
                "InvalidParameterException",
                "Unable to update the deployment controller while the service is being deployed.",
            )
        return True

    def delete_service(self) -> ActionResult:
        """DeleteService."""
        service = self._service()
        super().delete_service()
        self.scheduler.deployments.forget(service)
        return ActionResult({"service": self._told(service)})

    def delete_cluster(self) -> ActionResult:
        """DeleteCluster. moto would delete a cluster that still has services or tasks."""
        services = self._services(self._cluster())
        if any(service.record.status == "ACTIVE" for service in services):
            message = "The Cluster cannot be deleted while Services are active."
            raise refuse("ClusterContainsServicesException", message)
        if any(task.wanted for one in services for task in one.tasks()):
            message = "The Cluster cannot be deleted while Tasks are active."
            raise refuse("ClusterContainsTasksException", message)
        return super().delete_cluster()

    def create_task_set(self) -> ActionResult:
        """CreateTaskSet. Under the CODE_DEPLOY controller it is CodeDeploy who calls."""
        service = self._with_task_sets()
        if len(service.task_sets) >= MOST_TASK_SETS:
            raise refuse(
                "InvalidParameterException",
                f"{MOST_TASK_SETS} deployments exist on the service. Unable to create new TaskSet"
                " since this exceeds the maximum limit.",
            )
        if not self.scheduler.deployments.uncertain.codedeploy_from_zero and any(
            one.status == PRIMARY and not one.settled(service.desired) for one in service.task_sets
        ):
            raise refuse("InvalidParameterException", "The primary task set has no healthy task.")
        platform = {"platformVersion": self._get_param("platformVersion") or "1.4.0"}
        task_set = service.add_task_set(
            self._get_param("taskDefinition"),
            balancers=self._get_param("loadBalancers") or [],
            network=self._get_param("networkConfiguration") or {},
            launch=self._launch() | platform,
            scale=float((self._get_param("scale") or {}).get("value", 100.0)),
            external_id=self._get_param("externalId") or "",
            started_by="CODE_DEPLOY",
        )
        return ActionResult({"taskSet": task_set.describe(service.desired)})

    def describe_task_sets(self) -> ActionResult:
        """DescribeTaskSets. It refuses to list all: DescribeServices does that (aws-cli's issue
        5380)."""
        service = self._with_task_sets()
        names = self._get_param("taskSets", [])
        if not names:
            raise refuse("InvalidParameterException", "TaskSets cannot be empty.")
        failures = []
        found = []
        for name in names:
            try:
                found.append(service.task_set(name).describe(service.desired))
            except ECSException:
                failures.append({"arn": name, "reason": "MISSING"})
        return ActionResult({"taskSets": found, "failures": failures})

    def update_task_set(self) -> ActionResult:
        """UpdateTaskSet."""
        service = self._with_task_sets()
        task_set = service.task_set(self._get_param("taskSet"))
        task_set.scale = float(self._get_param("scale")["value"])
        return ActionResult({"taskSet": task_set.describe(service.desired)})

    def delete_task_set(self) -> ActionResult:
        """DeleteTaskSet. It stays DRAINING while it has tasks, protected ones too."""
        service = self._with_task_sets()
        task_set = service.task_set(self._get_param("taskSet"))
        in_use = task_set.status == PRIMARY or task_set.desired(service.desired) > 0
        if in_use and not self._get_bool_param("force"):
            raise refuse(
                "InvalidParameterException",
                f"{task_set.id} is {task_set.status} and scaled above 0. Scale it to 0, or"
                " delete it with force.",
            )
        spared = self.scheduler.deployments.uncertain.codedeploy_protects
        task_set.drain(even_protected=not spared and task_set is service.task_sets[-1])
        return ActionResult({"taskSet": task_set.describe(service.desired)})

    def update_service_primary_task_set(self) -> ActionResult:
        """UpdateServicePrimaryTaskSet."""
        service = self._with_task_sets()
        task_set = service.make_primary(self._get_param("primaryTaskSet"))
        return ActionResult({"taskSet": task_set.describe(service.desired)})

    def _service(self) -> Service:
        self.ecs_backend._get_cluster(self._cluster())
        return self.scheduler.service(self._cluster(), self._get_param("service"))

    def _with_task_sets(self) -> Service:
        """Raises ``InvalidParameterException`` for a service of the ECS controller: it answers 400
        (developer guide, "Update Amazon ECS service parameters")."""
        service = self._service()
        if not service.has_task_sets:
            raise refuse(
                "InvalidParameterException",
                f"{service.name} has the ECS deployment controller, and so no task sets.",
            )
        return service
