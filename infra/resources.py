"""Describes the resources that a service's stacks share, and the stacks' common properties.

A resource is *adopted* if it already exists and is listed in ``[adopt]``, so no stack creates it.

Resources are passed as IDs, ARNs and names. Passing a construct would let one stack modify another,
for example by defining a security group rule where nobody looks for it. The CDK turns each value
that another stack uses into a CloudFormation export. Nothing is looked up in AWS, so synthesis
needs no account.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import TypedDict

from aws_cdk import Annotations, Aws, Fn, Stage
from aws_cdk import aws_ec2 as ec2
from constructs import Construct

from quorumshift.config import Configuration
from quorumshift.config.tags import build_stack_tags


@dataclass(frozen=True, slots=True)
class NetworkResources:
    """The IDs of the network's resources.

    ``vpc``: the VPC.
    ``private_subnets``: for tasks, functions and an internal load balancer.
    ``public_subnets``: for a public load balancer that is created.
    ``balancer``: the load balancer's security group.
    ``tasks``: the tasks' security group.
    ``functions``: the functions' security group.
    """

    vpc: str
    private_subnets: tuple[str, ...]
    public_subnets: tuple[str, ...]
    balancer: str
    tasks: str
    functions: str

    @classmethod
    def adopted(cls, configuration: Configuration) -> NetworkResources:
        """Read the ids from the configuration, if the whole network is adopted."""
        adopt = configuration.adopt
        return cls(
            vpc=adopt.vpc,
            private_subnets=adopt.private_subnets,
            public_subnets=adopt.public_subnets,
            balancer=adopt.load_balancer_security_group,
            tasks=adopt.tasks_security_group,
            functions=adopt.functions_security_group,
        )


@dataclass(frozen=True, slots=True)
class TargetGroupNames:
    """A target group's names. ``full_name`` is its metric dimension,
    ``targetgroup/<name>/<id>``."""

    name: str
    full_name: str

    @classmethod
    def from_arn(cls, arn: str) -> TargetGroupNames:
        # arn:aws:elasticloadbalancing:<region>:<account>:targetgroup/<name>/<id>
        full_name = arn.rpartition(":")[2]
        return cls(name=full_name.split("/")[1], full_name=full_name)


@dataclass(frozen=True, slots=True)
class TrafficResources:
    """The load balancer and what belongs to it.

    ``balancer``: ``app/<name>/<id>``, as its metrics use it.
    ``dns_name``: its name in DNS.
    ``blue``: the target group that serves first.
    ``green``: the other target group.
    ``production_listener``: the ARN of the listener for users.
    ``test_listener``: the ARN of the listener for checks.
    ``production_rule``, ``test_rule``: the ARNs of the rules that ECS itself changes; empty if
    CodeDeploy moves the traffic.
    """

    balancer: str
    dns_name: str
    blue: TargetGroupNames
    green: TargetGroupNames
    production_listener: str
    test_listener: str
    production_rule: str = ""
    test_rule: str = ""

    @classmethod
    def adopted(cls, configuration: Configuration) -> TrafficResources:
        """Read the resources from the configuration, if all of them are adopted."""
        adopt = configuration.adopt
        return cls(
            balancer=parse_balancer_name(adopt.load_balancer),
            dns_name=adopt.load_balancer_dns_name,
            blue=TargetGroupNames.from_arn(adopt.blue_target_group),
            green=TargetGroupNames.from_arn(adopt.green_target_group),
            production_listener=adopt.production_listener,
            test_listener=adopt.test_listener,
        )

    @classmethod
    def absent(cls) -> TrafficResources:
        """Return a placeholder with empty names, for an engine that shifts no traffic."""
        return cls("", "", TargetGroupNames("", ""), TargetGroupNames("", ""), "", "")

    def test_url(self, configuration: Configuration) -> str:
        """Return the test listener's URL, at which the hooks test green before users reach it."""
        balancer = configuration.load_balancer
        return f"{balancer.scheme}://{self.dns_name}:{balancer.test_listener_port}"


def parse_balancer_name(arn: str) -> str:
    """Extract ``app/<name>/<id>``, the metrics' dimension, from a load balancer's ARN."""
    return arn.partition(":loadbalancer/")[2]


@dataclass(frozen=True, slots=True)
class ServiceResources:
    """The ECS service and its roles.

    ``task_roles``: the ARNs of the task and execution roles, which a deployment passes to ECS.
    ``name``: the service's name, or empty if the deployment stack creates the service.
    ``registry``: the ARN of the Cloud Map service, if there is one.
    """

    task_roles: tuple[str, ...]
    name: str = ""
    registry: str = ""

    @classmethod
    def adopted(cls, configuration: Configuration) -> ServiceResources:
        """Read an adopted service's resources from the configuration. The task role is optional."""
        adopt = configuration.adopt
        roles = (adopt.task_role, adopt.execution_role, *adopt.other_roles)
        return cls(
            task_roles=tuple(role for role in roles if role), name=configuration.names.service
        )


def list_zones(scope: Construct, count: int) -> list[str]:
    """Return the region's first Availability Zones, as values that CloudFormation resolves.

    The expression doesn't depend on the stack's ``env``, or setting that would look like a
    replacement of every subnet in ``cdk diff``. A stage's region has always been written out.
    """
    stage = Stage.of(scope)
    region = stage.region if stage and stage.region else Aws.REGION
    return [Fn.select(zone, Fn.get_azs(region)) for zone in range(count)]


def import_vpc(scope: Construct, vpc_id: str) -> ec2.IVpc:
    """Refer to a VPC by its ID. The zone is a placeholder, because callers always specify
    subnets."""
    zones = list_zones(scope, 1)
    return ec2.Vpc.from_vpc_attributes(scope, "Vpc", vpc_id=vpc_id, availability_zones=zones)


def import_subnets(scope: Construct, name: str, ids: Sequence[str]) -> ec2.SubnetSelection:
    """Refer to subnets by their IDs. ``name`` is the prefix of their construct IDs."""
    Annotations.of(scope).acknowledge_warning(
        "@aws-cdk/aws-ec2:noSubnetRouteTableId", "nothing reads these subnets' route tables"
    )
    return ec2.SubnetSelection(
        subnets=[
            ec2.Subnet.from_subnet_id(scope, f"{name}{number}", subnet_id)
            for number, subnet_id in enumerate(ids, 1)
        ]
    )


def import_security_group(scope: Construct, name: str, group_id: str) -> ec2.ISecurityGroup:
    """Refer to a security group by its ID. It's immutable: only the network stack defines rules."""
    return ec2.SecurityGroup.from_security_group_id(scope, name, group_id, mutable=False)


class StackProperties(TypedDict):
    """Arguments of ``aws_cdk.Stack``.

    ``stack_name``: in CloudFormation.
    ``description``: for the operator.
    ``tags``: on all resources of the stack.
    ``termination_protection``: whether CloudFormation refuses to delete the stack.
    ``suppress_template_indentation``: saves space, because a template is limited to 1 MB.
    """

    stack_name: str
    description: str
    tags: dict[str, str]
    termination_protection: bool
    suppress_template_indentation: bool


def build_stack_properties(
    configuration: Configuration, part: str, description: str
) -> StackProperties:
    """Build the properties of a stack. ``part`` is ``network``, ``service`` or ``deployment``.

    The name is explicit, so that it doesn't depend on the stack's position in a CDK app.
    CloudFormation copies the tags to all of the stack's resources.
    """
    service, environment = configuration.service, configuration.environment
    return {
        "stack_name": f"{service.name}-{part}",
        "description": f"Service {service.name}: {description}",
        "tags": build_stack_tags(configuration),
        "termination_protection": environment.is_kept,  # false for staging, dev and the like
        "suppress_template_indentation": True,
    }
