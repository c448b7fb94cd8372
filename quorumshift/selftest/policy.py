"""Builds the IAM policy for ``selftest``, which covers installing a guard and the test's own calls.

``allow`` takes space-separated actions that share the first one's service prefix. ``arns.build``
returns one ARN for each value, which it substitutes for ``{}`` in the pattern.
"""

import json
import re
from collections.abc import Iterator

from quorumshift import registry
from quorumshift.config import Configuration
from quorumshift.config.reading import from_stored
from quorumshift.domain.releases import FORMAT
from quorumshift.install.arns import GuardArns
from quorumshift.install.policies import INSTALL, Json, Policies, allow
from quorumshift.selftest.names import FULL, PREFIX, QUICK, TAG, RunNames

_ANY_RUN = f"{PREFIX}*"


def build_selftest_policy(prefix: str) -> Json:
    """Return a policy that allows any self-test run. ``prefix`` is any ARN in the target account
    and region."""
    configuration = _build_example_config()
    install_policy = Policies(configuration, prefix).build_document(INSTALL)
    statements = [
        statement | {"Resource": _widen_to_any_run(statement["Resource"])}
        for statement in install_policy["Statement"]
        # Conditional statements protect an ECS cluster's other services, and the test's has none.
        if "Condition" not in statement
    ]
    return install_policy | {
        "Statement": [*statements, *_build_sandbox_statements(GuardArns(configuration, prefix))]
    }


def _widen_to_any_run(resources: list[str]) -> list[str]:
    """Widen the example guard's ARNs to match every name with the self-test prefix. The wildcard
    also covers the test's own roles, schedules and queue."""
    return list(dict.fromkeys(re.sub(f"{PREFIX}.*", _ANY_RUN, arn) for arn in resources))


def _build_sandbox_statements(arns: GuardArns) -> Iterator[Json]:
    """Yield the statements for managing the test's own resources, such as its ECS services and
    security groups."""
    resource_types = ("cluster", "service", "service-deployment", "task", "task-definition")
    yield allow(
        "ecs:CreateCluster DeleteCluster CreateService UpdateService DeleteService "
        "StopServiceDeployment StopTask UpdateTaskProtection RegisterTaskDefinition "
        "DeleteTaskDefinitions TagResource UntagResource",
        arns.build("ecs", f"{{}}/{_ANY_RUN}", *resource_types),
    )
    yield allow("ecs:DeregisterTaskDefinition", ["*"])  # can't be limited to a resource
    linked_services = ["ecs.amazonaws.com", "elasticloadbalancing.amazonaws.com"]
    yield allow(
        "iam:CreateServiceLinkedRole",
        ["*"],
        {"StringEquals": {"iam:AWSServiceName": linked_services}},
    )
    groups = arns.build("ec2", "security-group/{}", "*")
    yield allow("ec2:CreateSecurityGroup", groups + arns.build("ec2", "vpc/{}", "*"))
    when_created = {"StringEquals": {"ec2:CreateAction": "CreateSecurityGroup"}}
    yield allow("ec2:CreateTags", groups, when_created)
    has_selftest_tag = {
        "StringEquals": {f"aws:ResourceTag/{TAG}": [QUICK, FULL, *registry.ENGINES]}
    }
    yield allow("ec2:DeleteSecurityGroup AuthorizeSecurityGroupIngress", groups, has_selftest_tag)
    rules = arns.build("ec2", "security-group-rule/{}", "*")
    yield allow("ec2:AuthorizeSecurityGroupIngress", rules)  # its group must be allowed too
    yield from _build_blue_green_statements(arns)


def _build_blue_green_statements(arns: GuardArns) -> Iterator[Json]:
    """Yield the statements for a blue/green test's load balancer and CodeDeploy application."""
    resource_types = ("loadbalancer/app", "listener/app", "targetgroup")
    yield allow(
        "elasticloadbalancing:Create* Delete* ModifyTargetGroupAttributes",
        arns.build("elasticloadbalancing", f"{{}}/{_ANY_RUN}", *resource_types),
    )
    # Elastic Load Balancing makes these calls as the caller when it creates a load balancer.
    yield allow("ec2:DescribeAccountAttributes DescribeInternetGateways", ["*"])
    codedeploy_arns = arns.build("codedeploy", f"{{}}:{_ANY_RUN}", "application", "deploymentgroup")
    yield allow("codedeploy:*", codedeploy_arns)
    # IAM's reference lists no resource type for this action, although CodeDeploy's guide does.
    yield allow("codedeploy:StopDeployment", ["*"])
    yield allow(
        "codedeploy:GetDeploymentConfig", arns.build("codedeploy", "deploymentconfig:{}", "*")
    )


def _build_example_config() -> Configuration:
    """Return a configuration with the same resources as the one that ``init`` drafts for a run.
    It's used only to derive the install policy, so its IDs are placeholders."""
    names = RunNames(f"{PREFIX}example", quick=False)
    tables = {
        "format": FORMAT,
        "service": {"name": names.root, "desired_count": len(names.services)},
        "cluster": {"services": names.services},
        "adopt": {
            "vpc": "vpc-00000000",
            "private_subnets": ["subnet-00000000"],
            "tasks_security_group": "sg-00000000",
            "cluster": True,
            "service": True,
        },
        "names": {"cluster": names.root, "family": names.services[0], "by_guard": True},
        "raft": {"dialect": registry.ANY_SERVER, registry.ANY_SERVER: {"ready_container": "node"}},
        "deployment": {"engine": "rolling"},
    }
    # Parse the tables as if the guard's stack had stored them.
    return from_stored(json.dumps(tables), names.guard.stack)
