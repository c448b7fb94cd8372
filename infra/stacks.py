"""The stacks of one service, in their order: network, service, deployment.

A stack is left out if everything in it is adopted.
"""

from __future__ import annotations

from collections.abc import Iterable

from aws_cdk import CfnOutput, Stack
from aws_cdk import aws_iam as iam
from constructs import Construct

from infra.deployment.stack import DeploymentStack
from infra.network.stack import NetworkStack, is_needed
from infra.packaging.artifacts import Artifacts
from infra.service.stack import ServiceStack
from infra.shared_resources import NetworkResources, ServiceResources, TrafficResources
from quorumshift.config import Configuration
from quorumshift.domain.releases import VERSION


def add_stacks(scope: Construct, configuration: Configuration, artifacts: Artifacts) -> None:
    """Add the stacks of one service to ``scope``."""
    before: list[Stack] = []
    if is_needed(configuration):
        made = NetworkStack(scope, configuration)
        network = made.resources
        before.append(made)
    else:
        network = NetworkResources.adopted(configuration)
    if configuration.adopt.service:
        traffic, service = (
            TrafficResources.adopted(configuration),
            ServiceResources.adopted(configuration),
        )
    else:
        running = ServiceStack(scope, configuration, network)
        traffic, service = running.traffic, running.service
        _after(running, before)
        before.append(running)
    deployment = DeploymentStack(scope, configuration, network, traffic, service, artifacts)
    _after(deployment, before)
    for stack in (*before, deployment):
        # Not a tag: CloudFormation would update every resource with each release, listeners too.
        CfnOutput(stack, f"{stack.node.id.rpartition('-')[2].title()}Version", value=VERSION)
        # The CDK writes that a function depends on its role, which its reference says too. That is
        # harmless, and cfn-lint warns of it.
        stack.add_metadata("cfn-lint", {"config": {"ignore_checks": ["W3005"]}})
        if boundary := configuration.environment.permissions_boundary:
            policy = iam.ManagedPolicy.from_managed_policy_name(stack, "Boundary", boundary)
            iam.PermissionsBoundary.of(stack).apply(policy)


def _after(stack: Stack, others: Iterable[Stack]) -> None:
    """Deploy ``stack`` after the others, even if it refers to none of their resources: it needs
    rules of the security groups, and finds the service by its name."""
    for other in others:
        stack.add_stack_dependency(other)
