"""Describes the stacks of a blue/green service that exist in the account.

The *pipeline* is the deployment stack. ``parse_deployment_template`` reads it as it does a guard's
stack, and returns ``None`` for the other stacks.
"""

import re
from dataclasses import dataclass, replace

from botocore.exceptions import ClientError

from quorumshift.adapters.aws.client import EcsClient, aws_error_code
from quorumshift.adapters.aws.ecs.reader import find_service
from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.config import Configuration
from quorumshift.config.effects import read_checked_keys
from quorumshift.domain.ecs.services import ServiceDescription
from quorumshift.install.assembly import Json
from quorumshift.install.changes import Action, ResourceChange
from quorumshift.install.stacks import Existing
from quorumshift.names import Names

ECS_SERVICE = "AWS::ECS::Service"
LOAD_BALANCER = "AWS::ElasticLoadBalancingV2::LoadBalancer"
DELETION_PROTECTION = "deletion_protection.enabled"


def list_properties(template: Json, resource_type: str) -> list[Json]:
    """Return the properties of each of a template's resources of this type."""
    resources = template["Resources"].values()
    return [item.get("Properties", {}) for item in resources if item["Type"] == resource_type]


@dataclass(frozen=True, slots=True)
class InstalledStack:
    """An existing stack and its current template."""

    summary: Existing
    template: Json

    @property
    def is_half_deleted(self) -> bool:
        """Whether a deletion has failed, after which the stack can only be deleted."""
        return self.summary.status == "DELETE_FAILED"

    @property
    def has_service(self) -> bool:
        """Whether the stack's template has the ECS service."""
        return bool(list_properties(self.template, ECS_SERVICE))

    @property
    def checked_keys(self) -> str:
        """The JSON of the keys stored in the custom resource that refuses unsafe edits during an
        update, or an empty string if the stack predates that resource."""
        for properties in list_properties(self.template, "AWS::CloudFormation::CustomResource"):
            if properties.get("Check") == "edit":
                return str(properties["Configuration"])
        return ""

    def is_in_own_app(self, service_name: str) -> bool:
        """Return whether the stack is nested in a construct of the team's CDK app. The CDK writes
        that construct's path into the logical IDs of security group rules and permissions."""
        if self.summary.bucket:  # `install` deployed it, not the CDK
            return False
        if pipeline := parse_deployment_template(self.template, service_name):
            return pipeline.in_own_app
        nested = re.compile(rf"from\w+{service_name.replace('-', '')}network")
        return any(map(nested.search, self.template["Resources"]))

    def is_retained(self, logical_id: str) -> bool:
        """Return whether a resource remains when the stack is deleted."""
        resource = self.template["Resources"].get(logical_id, {})
        return str(resource.get("DeletionPolicy")).startswith("Retain")

    def list_removals(self) -> list[ResourceChange]:
        """List the resources that are deleted with the stack."""
        return [
            ResourceChange(self.summary.name, Action.REMOVE, logical_id, resource["Type"])
            for logical_id, resource in self.template["Resources"].items()
            if not self.is_retained(logical_id)
        ]


@dataclass(frozen=True, slots=True)
class ServiceStacks:
    """A service's existing stacks, in order of creation."""

    written: Configuration
    """The configuration in the local file, which may differ from the deployed one."""
    stacks: tuple[InstalledStack, ...]

    def find(self, name: str) -> InstalledStack | None:
        """Return the stack with this name, whatever its status."""
        return next((stack for stack in self.stacks if stack.summary.name == name), None)

    def find_working(self, name: str) -> InstalledStack | None:
        """Return the stack with this name, if it's complete."""
        stack = self.find(name)
        return stack if stack and stack.summary.works and not stack.is_half_deleted else None

    @property
    def pipeline(self) -> InstalledStack | None:
        """The deployment stack, if it's complete."""
        return self.find_working(self.written.names.stack)

    @property
    def owns_service(self) -> bool:
        """Whether deleting the stacks would delete an ECS service."""
        return any(stack.has_service for stack in self.stacks)

    @property
    def unfinished(self) -> InstalledStack | None:
        """The stack that has the ECS service, if its creation is in progress or has failed."""
        with_service = (stack for stack in self.stacks if stack.has_service)
        return next((stack for stack in with_service if not stack.summary.works), None)

    @property
    def is_creating_service(self) -> bool:
        """Whether CloudFormation is still creating the stack that has the ECS service."""
        return self.unfinished is not None and self.unfinished.summary.is_being_created

    @property
    def names(self) -> Names:
        """The resource names, with the ECS cluster and service that the stacks were made for."""
        names = self.written.names
        for stack in reversed(self.stacks):
            if pipeline := parse_deployment_template(stack.template, names.root):
                return replace(names, cluster=pipeline.cluster, service=pipeline.services[0])
            if stack.checked_keys:
                return read_checked_keys(stack.checked_keys).names
        return names

    def describe_ecs_service(self, ecs: EcsClient) -> ServiceDescription | None:
        """Describe the ECS service, or return ``None`` if there is no active one."""
        names = self.names
        try:
            # `whole` includes the fields that the installed AWS SDK doesn't know.
            return find_service(ecs, names.cluster, names.service, whole=True)
        except ClientError as error:
            if aws_error_code(error) == "ClusterNotFoundException":
                return None
            raise
