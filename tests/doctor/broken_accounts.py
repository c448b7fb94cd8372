"""Faults to apply to the healthy account, and the ``doctor`` checks that each one must fail.

Each ``override_…`` function returns keyword arguments for ``accounts.fit`` that change the
fields of one resource.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from quorumshift.doctor.checks import QueryResult
from quorumshift.doctor.deployment import Function
from quorumshift.doctor.images import Project, Repository
from quorumshift.doctor.notifications import Topic
from quorumshift.doctor.quotas import Usage
from quorumshift.doctor.vpc import SecurityGroupRule, Subnet
from quorumshift.domain.cluster.state import ClusterState
from tests.doctor.accounts import (
    BALANCER,
    BLUE,
    CONTAINER,
    DEFINITION,
    DEPLOYMENT_GROUP,
    DIGEST,
    GREEN,
    LISTENERS,
    OWN_REPOSITORY,
    SECURITY_GROUPS,
    SERVICE,
    SUBNETS,
    TARGETS,
    TASK_SET,
    build_capacity,
    build_cluster_in_zones,
    fit,
    forward,
)
from tests.domain.cluster_builder import cluster


def override_service(**changed: Any) -> dict[str, Any]:
    return {"service": QueryResult(replace(SERVICE, **changed))}


def override_task_set(**changed: Any) -> dict[str, Any]:
    return override_service(sets=(replace(TASK_SET, **changed),))


def override_container(**changed: Any) -> dict[str, Any]:
    return {
        "definition": QueryResult(replace(DEFINITION, containers=(replace(CONTAINER, **changed),)))
    }


def override_target_group(index: int, **changed: Any) -> dict[str, Any]:
    """Change the blue (0) or green (1) target group."""
    groups = list(TARGETS)
    groups[index] = replace(groups[index], **changed)
    return {"targets": QueryResult(tuple(groups))}


def override_listener(index: int, **changed: Any) -> dict[str, Any]:
    """Change the production (0) or test (1) listener."""
    listeners = list(LISTENERS)
    listeners[index] = replace(listeners[index], **changed)
    return {"listeners": QueryResult(tuple(listeners))}


def make_subnet_ipv6_only(id: str) -> dict[str, Subnet]:
    """Return all subnets, with the IPv4 range removed from one."""
    subnets = dict(SUBNETS)
    subnets[id] = replace(subnets[id], cidr="")
    return subnets


def override_deployment_group(**changed: Any) -> dict[str, Any]:
    return {"setup": QueryResult(replace(DEPLOYMENT_GROUP, **changed))}


def override_security_group(id: str, **changed: Any) -> dict[str, Any]:
    groups = {**SECURITY_GROUPS}
    groups[id] = replace(groups[id], **changed)
    return {"security_groups": QueryResult(groups)}


def override_private_subnets(**changed: Any) -> dict[str, Any]:
    subnets = {
        id: replace(subnet, **changed) if id.startswith("s-") else subnet
        for id, subnet in SUBNETS.items()
    }
    return {"subnets": QueryResult(subnets)}


def override_function(name: str, fact: QueryResult[Function]) -> dict[str, Any]:
    return {"functions": {**fit().functions, name: fact}}


def override_role(kind: str, **changed: Any) -> dict[str, Any]:
    roles = {**fit().roles}
    roles[kind] = QueryResult(replace(roles[kind].required, **changed))
    return {"roles": roles}


RULES_WITHOUT_PEERS = [
    rule for rule in SECURITY_GROUPS["sg-task"].inbound if rule.groups != {"sg-task"}
]
RULES_WITHOUT_HEALTH_PORT = [
    rule for rule in SECURITY_GROUPS["sg-task"].inbound if rule.first != 3001
]
ACCOUNT_FAULTS: Mapping[str, tuple[dict[str, Any], set[str], str]] = {
    # fault: (query results to override, the checks that fail, text in their message or fix)
    "an old bootstrap": ({"bootstrap": QueryResult("3")}, {"account/CDK bootstrap"}, "version 3"),
    "another audience": (
        {"audiences": QueryResult(("https://github.com/owner",))},
        {"account/GitHub's identity provider"},
        "add-client-id-to-open-id-connect-provider --open-id-connect-provider-arn arn:github",
    ),
    "no GitHub": ({"github": QueryResult()}, {"account/GitHub's identity provider"}, "open-id"),
    "two zones": (override_private_subnets(zone="zone-1"), {"network/zones"}, "majority"),
    "no way out": (
        override_private_subnets(gateway=""),
        {"network/way out of tasks", "network/way out of functions"},
        "NAT",
    ),
    "an internet gateway alone": (
        override_private_subnets(gateway="igw-1"),
        {"network/way out of tasks", "network/way out of functions"},
        "public IP address",
    ),
    "peers are shut out": (
        override_security_group("sg-task", inbound=tuple(RULES_WITHOUT_PEERS)),
        {"network/tasks ↔ tasks"},
        "2379 blocked inbound on sg-task; 2380 blocked inbound on sg-task",
    ),
    "the health check is shut out": (
        override_security_group("sg-task", inbound=tuple(RULES_WITHOUT_HEALTH_PORT)),
        {"network/load balancer → tasks", "network/functions → tasks"},
        "3001",
    ),
    "nothing leaves the load balancer": (
        override_security_group("sg-lb", outbound=()),
        {"network/load balancer → tasks"},
        "blocked outbound on sg-lb",
    ),
    "the test listener is shut": (
        override_security_group(
            "sg-lb", inbound=(SecurityGroupRule("tcp", 80, 80, cidrs=("0.0.0.0/0",)),)
        ),
        {"network/functions → test listener"},
        "198.51.100.7",
    ),
    "no service": (
        {"service": QueryResult(), "definition": QueryResult(unknown="because nothing serves")},
        {"service/service"},
        "service app is missing or inactive",
    ),
    "no cluster": ({"cluster": QueryResult()}, {"service/cluster"}, "[names]"),
    "the rolling controller": (
        override_service(controller="ECS"),
        {"service/controller"},
        "docs/blue-green/adopting.md",
    ),
    "the rolling controller, which has no task sets": (
        {
            **override_service(controller="ECS", sets=()),
            "definition": QueryResult(unknown="because nothing serves"),
        },
        {"service/controller"},
        "CODE_DEPLOY",
    ),
    "an even count": (override_service(desired=2), {"service/desired count"}, "3, 5, 7 or 9"),
    "four tasks": (override_service(desired=4), {"service/desired count"}, "4 tasks"),
    "not steady": (override_task_set(steady=False), {"service/steady"}, "STABILIZING"),
    "one is missing": (override_task_set(running=2), {"service/steady"}, "2 of 3"),
    "no primary": (
        {**override_service(sets=()), "definition": QueryResult(unknown="because nothing serves")},
        {"service/steady"},
        "no primary task set",
    ),
    "other providers": (
        override_task_set(capacity=build_capacity({"FARGATE_SPOT": 1})),
        {"service/capacity providers", "voters/Spot"},
        "FARGATE 1",
    ),
    "a provider the cluster lacks": (
        override_task_set(capacity=build_capacity({"mine": 1})),
        {"service/capacity providers"},
        "mine is not associated",
    ),
    "an old platform": (override_task_set(platform="1.3.0"), {"service/platform version"}, "1.4.0"),
    "another family": (
        {"definition": QueryResult(replace(DEFINITION, arn="arn:task-definition/other:1"))},
        {"service/task definition"},
        "names.family",
    ),
    "another container": (override_container(name="web"), {"service/container"}, "contains web"),
    "a port is missing": (
        override_container(ports=(2379, 3001, 8080)),
        {"service/ports"},
        "missing 2380",
    ),
    "a short stop timeout": (
        override_container(stop_timeout=5),
        {"service/stop timeout"},
        "5 s (a leader needs 30 s",
    ),
    "two voters in one zone": (
        {
            "observation": QueryResult(
                ClusterState(build_cluster_in_zones("zone-0", "zone-0", "zone-1"), stopped=False)
            )
        },
        {"voters/zones"},
        "an outage in zone-0 would break the quorum",
    ),
    "votes that ECS cannot move to another zone": (
        override_service(rebalancing="DISABLED"),
        {"voters/rebalancing"},
        "--availability-zone-rebalancing ENABLED",
    ),
    "fewer tasks than voters": (
        {"scaling": QueryResult(2)},
        {"voters/fewest tasks"},
        "raft.minimum_voters is 3",
    ),
    "a secret in plain text": (
        override_container(environment={"PROMOTION": "orchestrated", "DB_PASS": "hunter2"}),
        {"service/secrets"},
        "DB_PASS in plain text",
    ),
    "a password in a URL": (
        override_container(environment={"PROMOTION": "orchestrated", "DB": "pg://ada:hunter2@db"}),
        {"service/secrets"},
        "DB in plain text",
    ),
    "nodes that vote by themselves": (
        override_container(environment={}),
        {"service/variables"},
        "PROMOTION=orchestrated",
    ),
    "no load balancer": (
        {"balancer": QueryResult(), "listeners": QueryResult(unknown="because …")},
        {"traffic/load balancer"},
        "app not found",
    ),
    "a network load balancer": (
        {"balancer": QueryResult(replace(BALANCER, kind="network"))},
        {"traffic/load balancer"},
        "Application Load Balancer",
    ),
    "half of the traffic": (
        override_listener(0, route=forward({BLUE: 50, GREEN: 50})),
        {"traffic/production listener"},
        "weight 100",
    ),
    "another group": (
        override_listener(1, route=forward({"arn:targetgroup/other/9": 100})),
        {"traffic/test listener"},
        "other/9",
    ),
    "a listener that speaks HTTP": (
        override_listener(0, protocol="HTTP"),
        {"traffic/production listener"},
        "load_balancer.plain_http = true",
    ),
    "a rule beside the default action": (
        override_listener(
            0, rules=(forward({GREEN: 1, "arn:targetgroup/other/9": 1}, is_default=False),)
        ),
        {"traffic/production listener"},
        "a listener rule forwards to app-green",
    ),
    "a subnet of IPv6 alone": (
        {"subnets": QueryResult(make_subnet_ipv6_only("s-2"))},
        {"network/addresses"},
        "s-2 only has IPv6 addresses",
    ),
    "a production listener on the empty group": (
        override_listener(0, route=forward({BLUE: 0, GREEN: 100})),
        {"traffic/production listener"},
        "app-green has no healthy targets, so requests fail with HTTP 503",
    ),
    "a test listener on the empty group": (
        override_listener(1, route=forward({BLUE: 0, GREEN: 100})),
        {"traffic/test listener"},
        "the serving tasks are in app-blue",
    ),
    "a sticky listener": (
        override_listener(
            0,
            route=forward(
                {BLUE: 100, GREEN: 0},
                TargetGroupStickinessConfig={"Enabled": True, "DurationSeconds": 3600},
            ),
        ),
        {"traffic/production listener"},
        "stickiness",
    ),
    "no test listener": (
        {"listeners": QueryResult(LISTENERS[:1])},
        {"traffic/test listener", "deployment/listeners of the group"},
        "9090",
    ),
    "targets by instance": (
        override_target_group(0, kind="instance"),
        {"traffic/target groups"},
        "instance",
    ),
    "another health check": (
        override_target_group(1, health_path="/"),
        {"traffic/health check of app-green"},
        "/health on port 3001",
    ),
    "another health port": (
        override_target_group(0, health_port=0),
        {"traffic/health check of app-blue"},
        "/health on port 8080",
    ),
    "a long delay": (
        override_target_group(0, delay=300),
        {"traffic/deregistration delay of app-blue"},
        "300 s",
    ),
    "an ill target": (
        override_target_group(
            0, targets={**TARGETS[0].targets, "10.0.0.4": "unhealthy: Target.Timeout"}
        ),
        {"traffic/healthy targets"},
        "Target.Timeout",
    ),
    "an application for Lambda": (
        {"application": QueryResult("Lambda")},
        {"deployment/application"},
        "Lambda",
    ),
    "a group of another service": (
        override_deployment_group(services=("app-cluster/other",)),
        {"deployment/service of the group"},
        "app-cluster/app",
    ),
    "a group without a test listener": (
        override_deployment_group(test=frozenset()),
        {"deployment/listeners of the group"},
        "AfterAllowTestTraffic",
    ),
    "a group with one target group": (
        override_deployment_group(targets=frozenset({"app-blue"})),
        {"deployment/target groups of the group"},
        "app-green",
    ),
    "no rollback on alarm": (
        override_deployment_group(
            rollback=DEPLOYMENT_GROUP.rollback - {"DEPLOYMENT_STOP_ON_ALARM"}
        ),
        {"deployment/auto rollback"},
        "DEPLOYMENT_STOP_ON_ALARM",
    ),
    "no alarms": (
        override_deployment_group(alarms=()),
        {"deployment/alarms"},
        "no alarms are configured",
    ),
    "alarms that are switched off": (
        override_deployment_group(alarms_off=True),
        {"deployment/alarms"},
        "disabled for deployments and can't trigger a rollback",
    ),
    "an alarm that is gone": (
        {"alarms": QueryResult({"ill": "OK"})},
        {"deployment/alarms"},
        "not found: slow",
    ),
    "an alarm that rings": (
        {"alarms": QueryResult({"slow": "ALARM", "ill": "OK"})},
        {"deployment/alarms"},
        "slow in ALARM",
    ),
    "a hook is gone": (
        override_function("app-after-install", QueryResult()),
        {"deployment/functions of the hooks"},
        "not found: app-after-install",
    ),
    "a function that failed": (
        override_function(
            "app-register-task-definition", QueryResult(Function("Failed", "arn:f", None))
        ),
        {"deployment/functions of the states"},
        "(Failed)",
    ),
    "no state machine": (
        {"machines": {**fit().machines, "app-handover": QueryResult()}},
        {"deployment/state machine app-handover"},
        "not found",
    ),
    "a role nobody takes": (
        override_role("execution", trusts=frozenset()),
        {"roles/execution role"},
        "ecs-tasks",
    ),
    "CodeDeploy cannot take its role": (
        override_role("deployment", trusts=frozenset({"ecs-tasks.amazonaws.com"})),
        {"roles/deployment role"},
        "codedeploy",
    ),
    "the task role is gone": (
        {"roles": {**fit().roles, "task": QueryResult()}},
        {"roles/task role"},
        "not found",
    ),
    "a role may not be passed": (
        {
            "denied": {
                **fit().denied,
                "register": QueryResult(("iam:PassRole on role/t is denied",)),
            }
        },
        {"roles/roles may be passed"},
        "PassRole",
    ),
    "no repository": ({"repository": QueryResult()}, {"images/repository"}, "create-repository"),
    "mutable tags": (
        {"repository": QueryResult(Repository(False, OWN_REPOSITORY))},
        {"images/tags"},
        "IMMUTABLE",
    ),
    "the live image is gone": ({"live_image": QueryResult()}, {"images/image that serves"}, "push"),
    "a live image of another repository": (
        override_container(image=f"ghcr.io/owner/app@{DIGEST}"),
        {"images/image is allowed"},
        '[images] allow = ["ghcr.io/owner/app"]',
    ),
    "a live image of another account": (
        override_container(image=f"210987654321.dkr.ecr.us-east-1.amazonaws.com/app@{DIGEST}"),
        {"images/image is allowed"},
        '[images] allow = ["210987654321.dkr.ecr.us-east-1.amazonaws.com/app"]',
    ),
    "a live image of Docker Hub": (
        override_container(image=f"app@{DIGEST}"),
        {"images/image is allowed"},
        '[images] allow = ["docker.io/library/app"]',
    ),
    "a live image by a tag of another repository": (
        override_container(image="ghcr.io/owner/app:v1"),
        {"images/image is allowed"},
        "pins the image by digest",
    ),
    "a live image without a tag": (
        override_container(image="nginx"),
        {"images/image is allowed"},
        "register and deploy a revision",
    ),
    "another source": (
        {"project": QueryResult(Project("https://github.com/someone/else"))},
        {"build/project"},
        "owner/app",
    ),
    "no secret": (
        {"secrets": {"app/token": QueryResult(True), "app/database": QueryResult()}},
        {"secrets/app/database"},
        "create the secret",
    ),
    "a dying secret": (
        {"secrets": {"app/token": QueryResult(False), "app/database": QueryResult(True)}},
        {"secrets/app/token"},
        "restore-secret",
    ),
    "no topic": ({"topic": QueryResult()}, {"notifications/topic"}, "app-deployments"),
    "no alarm can publish": (
        {"topic": QueryResult(Topic(1, 0, key="alias/aws/sns"))},
        {"notifications/topic"},
        "cloudwatch.amazonaws.com",
    ),
    "nobody confirmed": (
        {"topic": QueryResult(Topic(0, 1))},
        {"notifications/subscriptions"},
        "team@example.com",
    ),
    "no schedule": ({"schedule": QueryResult()}, {"schedule/canary"}, "app-canary"),
    "few vCPUs": (
        {"vcpus": {"FARGATE": QueryResult(Usage(1))}},
        {"limits/vCPUs of FARGATE"},
        "needs 1.5",
    ),
    "a silent node": (
        {"observation": QueryResult(ClusterState(cluster(down=["b3"]), stopped=False))},
        {"Raft/every node answers", "Raft/health"},
        "b3",
    ),
    "Observe failed": (
        {
            "observation": QueryResult(),
            "failure": QueryResult("the function app-observe failed: Timeout"),
        },
        {"Raft/look"},
        "Timeout",
    ),
}
