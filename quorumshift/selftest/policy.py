"""Writes the IAM policy for ``selftest``: that for installing its guard, and its own calls."""

from __future__ import annotations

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


def selftest_policy(prefix: str) -> Json:
    """Return the policy for any run. ``prefix``: any ARN of the account and region."""
    configuration = _example_guard()
    installing = Policies(configuration, prefix).of(INSTALL)
    statements = [
        statement | {"Resource": _for_any_run(statement["Resource"])}
        for statement in installing["Statement"]
        # Those with a condition spare other services of the cluster, and ours has none.
        if "Condition" not in statement
    ]
    return installing | {"Statement": [*statements, *_own(GuardArns(configuration, prefix))]}


def _for_any_run(resources: list[str]) -> list[str]:
    """Widen ARNs to all names with our prefix. That covers our roles, schedules and queue too."""
    return list(dict.fromkeys(re.sub(f"{PREFIX}.*", _ANY_RUN, arn) for arn in resources))


def _own(arns: GuardArns) -> Iterator[Json]:
    kinds = ("cluster", "service", "service-deployment", "task", "task-definition")
    yield allow(
        "ecs:CreateCluster DeleteCluster CreateService UpdateService DeleteService "
        "StopServiceDeployment StopTask UpdateTaskProtection RegisterTaskDefinition "
        "DeleteTaskDefinitions TagResource UntagResource",
        arns.of("ecs", f"{{}}/{_ANY_RUN}", *kinds),
    )
    yield allow("ecs:DeregisterTaskDefinition", ["*"])  # it takes no resource
    linked = ["ecs.amazonaws.com", "elasticloadbalancing.amazonaws.com"]
    yield allow(
        "iam:CreateServiceLinkedRole", ["*"], {"StringEquals": {"iam:AWSServiceName": linked}}
    )
    groups = arns.of("ec2", "security-group/{}", "*")
    yield allow("ec2:CreateSecurityGroup", groups + arns.of("ec2", "vpc/{}", "*"))
    when_created = {"StringEquals": {"ec2:CreateAction": "CreateSecurityGroup"}}
    yield allow("ec2:CreateTags", groups, when_created)
    ours = {"StringEquals": {f"aws:ResourceTag/{TAG}": [QUICK, FULL, *registry.ENGINES]}}
    yield allow("ec2:DeleteSecurityGroup AuthorizeSecurityGroupIngress", groups, ours)
    rules = arns.of("ec2", "security-group-rule/{}", "*")
    yield allow("ec2:AuthorizeSecurityGroupIngress", rules)  # its group must be allowed too
    yield from _for_blue_green(arns)


def _for_blue_green(arns: GuardArns) -> Iterator[Json]:
    kinds = ("loadbalancer/app", "listener/app", "targetgroup")
    yield allow(
        "elasticloadbalancing:Create* Delete* ModifyTargetGroupAttributes",
        arns.of("elasticloadbalancing", f"{{}}/{_ANY_RUN}", *kinds),
    )
    # Elastic Load Balancing makes these calls as the caller when it creates a load balancer.
    yield allow("ec2:DescribeAccountAttributes DescribeInternetGateways", ["*"])
    ours = arns.of("codedeploy", f"{{}}:{_ANY_RUN}", "application", "deploymentgroup")
    yield allow("codedeploy:*", ours)
    # IAM's reference lists no resource type for this action, although CodeDeploy's guide does.
    yield allow("codedeploy:StopDeployment", ["*"])
    yield allow("codedeploy:GetDeploymentConfig", arns.of("codedeploy", "deploymentconfig:{}", "*"))


def _example_guard() -> Configuration:
    """Return a configuration with the same resources as the one that ``init`` drafts for a run."""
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
    return from_stored(json.dumps(tables), names.guard.stack)
