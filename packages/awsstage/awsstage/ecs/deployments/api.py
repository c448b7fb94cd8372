"""ECS's operations on service deployments and service revisions."""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import TYPE_CHECKING, Any

from moto.core.responses import ActionResult

from awsstage.core.times import aware
from awsstage.ecs import capacity
from awsstage.ecs.deployments import routes
from awsstage.ecs.deployments.configuration import ROLLING, read, strategy
from awsstage.ecs.deployments.models import ServiceDeployment, shown
from awsstage.ecs.deployments.revisions import revised
from awsstage.ecs.task_api import TaskResponses, refuse

if TYPE_CHECKING:
    from awsstage.ecs.deployments.revisions import Revision
    from awsstage.ecs.services import Service

REVISING = (
    "capacityProviderStrategy",
    "deploymentController",
    "forceNewDeployment",
    "loadBalancers",
    "networkConfiguration",
    "platformVersion",
    "taskDefinition",
)
"""What of UpdateService is for deployments that shift traffic."""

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
        after, before = aware(between.get("after")), aware(between.get("before"))
        if any(each and each < datetime.now(UTC) - KEPT for each in (after, before)):
            raise refuse(
                "InvalidParameterException",
                "Before and After time filter must be within the last 3 months.",
            )
        service = self.engine.service(self._cluster(), self._get_param("service"))
        if service.has_task_sets and not self.engine.deployments.uncertain.revises_task_sets:
            raise refuse("UnsupportedFeatureException", "The service is not deployed by ECS.")
        found = [
            deployment.brief()
            for deployment in self.engine.deployments.of(service)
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
        found = {arn: self.engine.deployments.get(arn) for arn in arns}
        return self._found("serviceDeployments", found)

    def stop_service_deployment(self) -> ActionResult:
        """StopServiceDeployment."""
        arn = self._get_param("serviceDeploymentArn")
        self.engine.deployments.stop(self._deployment(), self._get_param("stopType") or "ROLLBACK")
        return ActionResult({"serviceDeploymentArn": arn})

    def continue_service_deployment(self) -> ActionResult:
        """ContinueServiceDeployment."""
        hook, action = self._get_param("hookId"), self._get_param("action") or "CONTINUE"
        self.engine.deployments.proceed(self._deployment(), hook, action)
        return ActionResult({"serviceDeploymentArn": self._get_param("serviceDeploymentArn")})

    def describe_service_revisions(self) -> ActionResult:
        """DescribeServiceRevisions."""
        arns = self._named("serviceRevisionArns")
        found = {arn: self.engine.deployments.revision(arn) for arn in arns}
        return self._found("serviceRevisions", found)

    def _check_shifting(self, configuration: Any, balancers: Any = ()) -> bool:
        """Whether deployments with this configuration shift traffic. Raises what CreateService and
        UpdateService refuse then. ``balancers``: the service's, where none are given."""
        if strategy(configuration) == ROLLING:
            return False
        read(configuration)
        routes.check(self._get_param("loadBalancers") or balancers)
        return True

    def _revise(self, service: Service, current: Revision | None) -> None:
        """Begin a deployment if UpdateService makes another revision of the service, or if it is
        told to."""
        record = service.record
        if name := self._get_param("taskDefinition"):
            record.task_definition = self.ecs_backend.describe_task_definition(name).arn
        record.load_balancers = self._get_param("loadBalancers") or record.load_balancers
        network = self._get_param("networkConfiguration")
        record.network_configuration = network or record.network_configuration
        record.platform_version = self._get_param("platformVersion") or record.platform_version
        if self._get_param("capacityProviderStrategy"):
            record.launch = self._launch()
        changed = current is None or revised(record) != current.made_of
        if changed or self._get_bool_param("forceNewDeployment"):
            self.engine.deployments.begin(service, current)

    def _launch(self) -> dict[str, Any]:
        return capacity.launch(
            self.ecs_backend._get_cluster(self._cluster()),
            self._get_param("capacityProviderStrategy"),
            self._get_param("launchType"),
        )

    def _told(self, service: Service) -> dict[str, Any]:
        """The service, as its operations answer it."""
        told = service.describe()
        if configuration := told.get("deploymentConfiguration"):
            told["deploymentConfiguration"] = shown(
                configuration, self.engine.deployments.uncertain
            )
        if not self.engine.deployments.uncertain.revises_task_sets:
            old = [one for one in service.task_sets if one.of_codedeploy]
            told["taskSets"] += [one.describe(service.desired) for one in old]
            ids = {one.id for one in old}
            told["deployments"] = [one for one in told["deployments"] if one["id"] not in ids]
        return told

    def _changed(self, service: Service) -> dict[str, Any]:
        """The same, as the operations that change it answer it."""
        told = self._told(service)
        if not self.engine.deployments.uncertain.names_deployment:
            told.pop("currentServiceDeployment", None)
        return told

    def _deployment(self) -> ServiceDeployment:
        arn = self._get_param("serviceDeploymentArn")
        if (found := self.engine.deployments.get(arn)) is None:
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
