"""Tests each group of ``doctor`` checks, mostly against golden files in tests/testdata/doctor.

``fit(…)`` builds a healthy account, with optional overrides. ``bare()`` builds the same account
before its stacks are installed.

``build_case(results, table={…})`` is a healthy account and its configuration, with some query
results and keys overridden. ``QueryResult()`` means that a resource doesn't exist, and ``DENIED``
that it can't be read. Each case's title is a heading in the golden file. The state ``ng`` is FAIL,
and a check's ``seen`` is its message.

A ``Side`` is one end of a network connection: its security groups and address ranges.

``assert_matches_golden_file(group, cases)`` also runs the healthy, bare and unreadable accounts,
and the group's ``ACCOUNT_FAULTS``. Listener 0 is production (port 80) and listener 1 is test (port
9090). Target group 0 is blue and 1 is green. sg-fn and sg-task are the security groups of the
Lambda functions and the tasks.
"""

import re
from dataclasses import replace
from typing import Any

import pytest

from quorumshift.config import load
from quorumshift.doctor.checks import NOT_YET, CheckState, PendingStacks, QueryResult
from quorumshift.doctor.diagnose import diagnose, diagnose_group
from quorumshift.doctor.network import (
    Side,
    allows,
    closed,
    endpoints_of_functions,
    side,
)
from quorumshift.doctor.notifications import Canary, Topic
from quorumshift.doctor.quotas import Usage
from quorumshift.doctor.roles import Role, find_hook_roles
from quorumshift.doctor.traffic import listener_on
from quorumshift.doctor.vpc import SecurityGroupRule
from quorumshift.domain.cluster.observation import ClusterObservation, MemberListSource
from quorumshift.domain.cluster.state import ClusterState
from quorumshift.domain.ecs.services import NetworkPlacement
from quorumshift.engines.ecs.doctor import required_hooks
from tests.doctor.accounts import (
    BALANCER,
    BLUE,
    DEFINITION,
    DEPLOYMENT_GROUP,
    EXPECTED,
    GREEN,
    NETWORK,
    OBSERVE,
    PRIVATE_SUBNET_IDS,
    SECURITY_GROUPS,
    SUBNETS,
    Account,
    bare,
    build_capacity,
    build_cluster_in_zones,
    fit,
    forward,
)
from tests.doctor.broken_accounts import (
    make_subnet_ipv6_only,
    override_container,
    override_deployment_group,
    override_function,
    override_listener,
    override_private_subnets,
    override_security_group,
    override_service,
    override_target_group,
    override_task_set,
)
from tests.doctor.golden_files import (
    DENIED,
    Case,
    assert_matches_golden_file,
    build_case,
    run_check_group,
)
from tests.domain.cluster_builder import cluster
from tests.infra.template import read_stack_templates
from tests.synthesized import ETCD, ROLLING, synthesized

pytestmark = pytest.mark.extended


def test_the_configuration_checks_report_the_file_and_its_adopted_resources() -> None:
    cases = {"adopted": build_case({}, adopt={"vpc": "vpc-1", "cluster": True})}
    assert_matches_golden_file("configuration", cases)


def test_the_account_checks_require_cdk_bootstrap_version_6_or_later() -> None:
    cases = {
        f"bootstrap {one}": build_case({"bootstrap": QueryResult(one)}) for one in ("5", "6", "new")
    }
    assert_matches_golden_file("account", cases)


def test_the_limits_checks_require_enough_fargate_vcpus() -> None:
    """Three blue and three green tasks need 1.5 vCPUs."""
    cases = {"just enough": build_case({"vcpus": {"FARGATE": QueryResult(Usage(1.5))}})}
    assert_matches_golden_file("limits", cases)


def override_function_placement(placement: NetworkPlacement | None) -> dict[str, Any]:
    return override_function("app-observe", QueryResult(replace(OBSERVE, placement=placement)))


def build_adopted_network_cases() -> dict[str, Case]:
    adopt = {"vpc": "vpc-1", "private_subnets": PRIVATE_SUBNET_IDS}
    before_install = replace(bare(), **NETWORK)
    vpc_alone = replace(bare(), vpc=QueryResult("vpc-1"), subnets=DENIED)
    return {
        "adopted, before the stacks": build_case(vpc_alone, adopt=adopt),
        "adopted, half of the stacks": build_case(
            replace(vpc_alone, application=QueryResult("ECS")), adopt=adopt
        ),
        "adopted with a group for tasks": build_case(
            before_install, adopt={**adopt, "tasks_security_group": "sg-task"}
        ),
        "adopted with a group for functions": build_case(
            before_install, adopt={**adopt, "functions_security_group": "sg-fn"}
        ),
        "another VPC is adopted": build_case({}, adopt={"vpc": "vpc-2"}),
        "other outgoing addresses": build_case(
            override_private_subnets(public_addresses=()),
            adopt={"outgoing_addresses": ("203.0.113.9",)},
        ),
    }


def test_the_network_checks_require_routes_to_aws_and_between_the_components() -> None:
    no_gateway = override_private_subnets(gateway="")
    public = override_task_set(
        placement=NetworkPlacement(PRIVATE_SUBNET_IDS, ("sg-task",), public_ip=True)
    )
    public |= override_function_placement(
        NetworkPlacement(PRIVATE_SUBNET_IDS, ("sg-fn",), public_ip=True)
    )
    cases = {
        "subnets may not be read": build_case({"subnets": DENIED}),
        "no security groups": build_case({"security_groups": QueryResult()}),
        "only the load balancer is known": build_case({"service": DENIED, "functions": {}}),
        "functions outside the VPC": build_case(override_function_placement(None)),
        "subnets in another VPC": build_case(override_private_subnets(vpc="vpc-2")),
        "a group in another VPC": build_case(override_security_group("sg-fn", vpc="vpc-2")),
        "a load balancer in another VPC": build_case(
            {"balancer": QueryResult(replace(BALANCER, vpc="vpc-2"))}
        ),
        "public addresses": build_case(override_private_subnets(gateway="igw-1") | public),
        "endpoints may not be read": build_case(no_gateway | {"endpoints": DENIED}),
        "no endpoints": build_case(no_gateway | {"endpoints": QueryResult()}),
        "a gateway without a known address": build_case(
            override_private_subnets(public_addresses=())
        ),
        "an internal load balancer": build_case(
            {"balancer": QueryResult(replace(BALANCER, scheme="internal"))}
        ),
    }
    assert_matches_golden_file("network", cases | build_adopted_network_cases())


@pytest.mark.parametrize("file", [ETCD, ROLLING], ids=["blue-green", "rolling"])
def test_required_vpc_endpoints_match_the_services_in_the_vpc_functions_iam_policies(file) -> None:
    resources = [stack["Resources"] for stack in read_stack_templates(synthesized(file)).values()]
    policies = [
        its[one["Properties"]["Role"]["Fn::GetAtt"][0]]["Properties"]["Policies"]
        for its in resources
        for one in its.values()
        if one["Type"] == "AWS::Lambda::Function" and "VpcConfig" in one["Properties"]
    ]
    statements = [s for its in policies for one in its for s in one["PolicyDocument"]["Statement"]]
    allowed = set(re.findall(r"'([a-z0-9-]+):", str([one["Action"] for one in statements])))
    by_lambda = {"ec2", "iam", "lambda", "sqs", "xray"}  # used by Lambda, also for destinations
    optional = {"ecr"} if file == ROLLING else set()  # without ECR, a rollback pins every tag
    names = {"cloudwatch": "monitoring", "ecr": "ecr.api"}
    assert endpoints_of_functions(load(file)) == {
        names.get(one, one) for one in allowed - by_lambda - optional
    }


@pytest.mark.parametrize(
    ("scheme", "adopt", "state"),
    [
        ("internet-facing", {"outgoing_addresses": ("203.0.113.9",)}, "skip"),
        ("internet-facing", {}, "ng"),
        ("internal", {}, "skip"),
        ("internal", {"functions_security_group": "sg-fn"}, "ng"),
    ],
)
def test_a_closed_test_listener_is_skipped_only_if_the_stack_will_add_the_ingress_rule(
    scheme: str, adopt: dict[str, Any], state: str
) -> None:
    """EC2 rejects duplicate rules, so the stack would fail if the user added the rule first."""
    closed = NETWORK | override_security_group(BALANCER.placement.groups[0], inbound=())
    facts = replace(bare(), balancer=QueryResult(replace(BALANCER, scheme=scheme)), **closed)
    given = build_case(
        facts, adopt={"vpc": "vpc-1", "private_subnets": PRIVATE_SUBNET_IDS, **adopt}
    )
    last = diagnose_group("network", *given, PendingStacks("", NOT_YET)).checks[-1]
    assert (last.name, last.state) == ("functions → test listener", state)


def test_the_test_listener_must_admit_the_nat_gateways_actual_address() -> None:
    opened = SUBNETS[PRIVATE_SUBNET_IDS[0]].public_addresses
    given = build_case(
        override_private_subnets(public_addresses=("203.0.113.99",)),
        adopt={"outgoing_addresses": opened},
    )
    assert (
        diagnose_group("network", *given, PendingStacks("", "")).checks[-1].seen
        == "port 9090 is closed to 203.0.113.99"
    )


PEER_RANGES = ("10.0.0.0/24", "10.0.1.0/24")


@pytest.mark.parametrize(
    ("protocol", "ranges", "peer", "allowed"),
    [
        ("tcp", ("10.0.0.0/16",), PEER_RANGES, True),
        ("6", PEER_RANGES, PEER_RANGES, True),  # TCP's protocol number
        ("-1", PEER_RANGES, PEER_RANGES, True),  # all protocols
        ("udp", PEER_RANGES, PEER_RANGES, False),
        ("tcp", ("10.0.0.7/16",), PEER_RANGES, True),  # host bits are ignored
        ("tcp", PEER_RANGES[:1], PEER_RANGES, False),
        ("tcp", ("::/0",), PEER_RANGES, False),
        ("tcp", ("10.0.0.0/8",), (), False),  # a peer with unknown addresses needs 0.0.0.0/0
        ("tcp", ("0.0.0.0/0",), (), True),
    ],
)
def test_a_security_group_rule_must_allow_tcp_for_all_of_the_peers_address_ranges(
    protocol: str, ranges: tuple[str, ...], peer: tuple[str, ...], allowed: bool
) -> None:
    rule = SecurityGroupRule(protocol, 80, 80, cidrs=ranges)
    assert allows([rule], Side(frozenset(), peer), 80) is allowed


def test_a_rule_with_a_prefix_list_is_assumed_to_allow_the_peer() -> None:
    assert allows(
        [SecurityGroupRule("tcp", 80, 80, lists=("pl-1",))], Side(frozenset(), PEER_RANGES), 80
    )


def test_a_placements_address_ranges_omit_ipv6_only_and_unknown_subnets() -> None:
    """s-1 has the range 10.0.0.0/24, and s-9 doesn't exist."""
    found = side(NetworkPlacement(("s-1", "s-2", "s-9"), ("sg",)), make_subnet_ipv6_only("s-2"))
    assert found == Side(frozenset({"sg"}), ("10.0.0.0/24",))


def test_blocked_ports_are_listed_in_ascending_order() -> None:
    tasks, functions = (Side(frozenset({one}), ()) for one in ("sg-task", "sg-fn"))
    found = closed(tasks, functions, (8080, 443), SECURITY_GROUPS)
    assert found == ["443 blocked inbound on sg-fn", "8080 blocked inbound on sg-fn"]


def build_capacity_provider_cases() -> dict[str, Case]:
    mixed = {"FARGATE_SPOT": 3, "FARGATE": 1}
    both = {"capacity_providers": mixed}
    return {
        "one provider of another weight": build_case(
            override_task_set(capacity=build_capacity({"FARGATE": 5}))
        ),
        "two providers": build_case(
            override_task_set(capacity=build_capacity(mixed)), service=both
        ),
        "two providers of other weights": build_case(
            override_task_set(capacity=build_capacity(mixed | {"FARGATE": 2})), service=both
        ),
        "another base": build_case(override_task_set(capacity=build_capacity({"FARGATE": 1}, 2))),
        "adopted, without providers": build_case(
            override_task_set(capacity=()), adopt={"service": True}
        ),
    }


def test_the_service_checks_require_the_configured_settings_unless_it_is_adopted() -> None:
    ecs, slow = {"engine": "ecs"}, {"stop_timeout_seconds": 60}
    half = replace(bare(), cluster=fit().cluster, balancer=fit().balancer)
    cases = {
        "adopted, and not there": build_case(bare(), adopt={"service": True}),
        "adopted, with the wrong engine": build_case(
            override_service(controller="ECS"), adopt={"service": True}
        ),
        "of ECS, with the wrong engine": build_case(override_service(controller="ECS")),
        "adopted, of neither engine": build_case(
            override_service(controller="EXTERNAL"), adopt={"service": True}
        ),
        "by ECS": build_case(override_service(controller="ECS"), deployment=ecs),
        "by ECS, before the second stack": build_case(half, deployment=ecs),
        "by CodeDeploy, before the second stack": build_case(half),
        "about to move to ECS": build_case({}, deployment={**ecs, "moved_from_codedeploy": True}),
        "a short ARN": build_case(override_service(arn="arn:service/app"), adopt={"service": True}),
        "one task": build_case(override_service(desired=1)),
        **{
            f"platform {one!r}": build_case(override_task_set(platform=one))
            for one in ("", "LATEST", "1.4", "1.x")
        },
        "bridge mode": build_case(
            {"definition": QueryResult(replace(DEFINITION, network_mode="bridge"))}
        ),
        "a longer stop timeout is configured": build_case({}, service=slow),
        "the same, adopted": build_case({}, service=slow, adopt={"service": True}),
    }
    assert_matches_golden_file("service", cases | build_capacity_provider_cases())


def override_voter_zones(*names: str, busy: str = "") -> dict[str, Any]:
    return {
        "observation": QueryResult(
            ClusterState(build_cluster_in_zones(*names), stopped=False, busy=busy)
        )
    }


def test_the_voter_checks_find_quorum_risks_from_zones_spot_rebalancing_and_scaling() -> None:
    cases = {
        "zones in another order": build_case(override_voter_zones("zone-2", "zone-1", "zone-0")),
        "one zone is not known": build_case(override_voter_zones("a", "a", "")),
        "no voters": build_case(
            {"observation": QueryResult(ClusterState(cluster(blue=()), stopped=False))}
        ),
        "a deployment runs": build_case(
            override_voter_zones("a", "a", "b") | {"active": QueryResult("d-1")}
        ),
        "a deployment has just begun": build_case(override_voter_zones("a", "a", "b", busy="d-2")),
        "Spot, and no task set": build_case(
            override_service(sets=(), capacity=build_capacity({"FARGATE_SPOT": 1}))
        ),
        "rebalancing is not told": build_case(override_service(rebalancing="")),
        "no locks, no rebalancing": build_case(
            override_service(rebalancing="DISABLED"), raft={"reconcile": False}
        ),
        "scaling is only configured": build_case(
            {"scaling": QueryResult()}, scaling={"enabled": True, "minimum": 5}
        ),
        "adopted, with too few tasks": build_case(
            {"scaling": QueryResult(2)}, adopt={"service": True}
        ),
    }
    local = "/health?serializable=true"
    for path in ("/health", local, f"{local}&exclude=NOSPACE", "/livez"):
        cases[f"etcd's {path}"] = build_case({}, service={"health_port": 2379, "health_path": path})
    assert_matches_golden_file("voters", cases)


def build_target_group_cases() -> dict[str, Case]:
    transitional = {
        "a": "initial: Elb.Registering",
        "b": "draining",
        "c": "unused: Target.NotInUse",
    }
    return {
        "no target groups": build_case({"targets": QueryResult()}),
        "an empty list of target groups": build_case({"targets": QueryResult(())}),
        "no task runs": build_case(
            override_task_set(running=0) | override_target_group(0, targets={})
        ),
        "no target is healthy yet": build_case(override_target_group(0, targets=transitional)),
        "an ill target beside enough healthy ones": build_case(
            override_target_group(1, targets={"a": "unhealthy"})
        ),
        "a long delay, adopted": build_case(
            override_target_group(0, delay=300), adopt={"blue_target_group": BLUE}
        ),
        "the service may not be read": build_case({"service": DENIED}),
    }


def build_internal_and_grpc_cases() -> dict[str, Case]:
    internal = {"balancer": QueryResult(replace(BALANCER, scheme="internal"))}
    grpc = {"grpc": True}
    default_method = override_target_group(
        0, protocol="GRPC", health_path="/AWS.ALB/healthcheck", health_port=8080
    )
    custom_method = override_target_group(0, protocol="GRPC", health_path="/shop.Orders/Ping")
    return {
        "internal": build_case(internal, load_balancer={"internal": True}),
        "internal, not in the file": build_case(internal),
        "internal only in the file": build_case({}, load_balancer={"internal": True}),
        "internal, adopted": build_case(internal, adopt={"load_balancer": "arn:lb"}),
        "one gRPC group, not in the file": build_case(default_method),
        "one gRPC group of two": build_case(default_method, load_balancer=grpc),
        "another gRPC method": build_case(custom_method, load_balancer=grpc),
        "another gRPC method, adopted": build_case(
            custom_method, load_balancer=grpc, adopt={"blue_target_group": BLUE}
        ),
    }


def test_the_traffic_checks_validate_the_load_balancer_listeners_and_target_groups() -> None:
    adopt = {"load_balancer": "arn:lb", "blue_target_group": BLUE, "green_target_group": GREEN}
    cases = {
        "adopted, and not there": build_case(bare(), adopt=adopt),
        "not active yet": build_case(
            {"balancer": QueryResult(replace(BALANCER, state="provisioning"))}
        ),
        "the load balancer may not be read": build_case({"balancer": DENIED}),
        "no listeners": build_case({"listeners": QueryResult(())}),
        "a listener that forwards nothing": build_case(override_listener(1, route=forward({}))),
        "split, by ECS": build_case(
            override_listener(1, route=forward({GREEN: 10, BLUE: 90})), deployment={"engine": "ecs"}
        ),
    }
    assert_matches_golden_file(
        "traffic", cases | build_target_group_cases() | build_internal_and_grpc_cases()
    )


def test_a_listener_is_found_by_its_arn_or_else_by_its_port() -> None:
    both = production, test = fit().listeners.required
    assert (listener_on(both, 80), listener_on(both, 80, test.arn)) == (production, test)


def build_ecs_engine_cases() -> dict[str, Case]:
    ecs, hooks = {"engine": "ecs"}, required_hooks(EXPECTED)
    fewer = frozenset(hook for hook in hooks if hook[0] != "POST_PRODUCTION_TRAFFIC_SHIFT")
    return {
        "by ECS": build_case(override_deployment_group(hooks=hooks), deployment=ecs),
        "by ECS, before the stacks": build_case(bare(), deployment=ecs),
        "by ECS, a hook is gone": build_case(
            override_deployment_group(hooks=fewer) | {"service": DENIED}, deployment=ecs
        ),
        "by ECS, alarms off": build_case(
            override_deployment_group(hooks=hooks, alarms_off=True), deployment=ecs
        ),
        "by ECS, alarms off, and one rings": build_case(
            override_deployment_group(hooks=hooks, alarms_off=True)
            | {"alarms": QueryResult({"slow": "ALARM", "ill": "OK"})},
            deployment=ecs,
        ),
        "by ECS, stripped of rules and of our hooks": build_case(
            override_deployment_group(
                production=frozenset(), test=frozenset(), hook_roles=frozenset({("a", "arn")})
            ),
            deployment=ecs,
        ),
        "about to move to ECS": build_case({}, deployment={**ecs, "moved_from_codedeploy": True}),
    }


def build_adopted_ecs_case(facts: Account | dict[str, Any], **adopt_keys: Any) -> Case:
    adopt = {"service": True, "test_listener": "arn:listener/9090", **adopt_keys}
    return build_case(facts, deployment={"engine": "ecs"}, adopt=adopt)


def build_adopted_ecs_cases() -> dict[str, Case]:
    roles = frozenset({("smoke", "arn:its"), (EXPECTED.hooks[0], "arn:ours")})
    with_hooks = override_deployment_group(hooks=required_hooks(EXPECTED), hook_roles=roles)
    return {
        "adopted, and it rolls": build_adopted_ecs_case(
            override_deployment_group(production=frozenset())
        ),
        "adopted, before the first deployment": build_adopted_ecs_case(
            override_deployment_group(test=frozenset(), alarms=())
        ),
        "adopted, tests on another listener": build_adopted_ecs_case(
            override_deployment_group(test=frozenset({"arn:other"}))
        ),
        "adopted, with a hook of its own": build_adopted_ecs_case(
            with_hooks, hook_roles=("arn:its",)
        ),
        "adopted, the role of its hook is not named": build_adopted_ecs_case(with_hooks),
        "adopted, one of two roles is named": build_adopted_ecs_case(
            override_deployment_group(
                hooks=required_hooks(EXPECTED), hook_roles=roles | {("more", "arn:more")}
            ),
            hook_roles=("arn:its",),
        ),
        "adopted, the test rule is gone": build_adopted_ecs_case(
            override_deployment_group(hooks=required_hooks(EXPECTED), test=frozenset())
        ),
    }


@pytest.mark.parametrize(
    ("deploys", "service", "by_rule"),
    [
        ({}, True, False),
        ({"engine": "ecs"}, False, True),
        ({"engine": "ecs"}, True, True),
        ({"engine": "ecs", "moved_from_codedeploy": True}, True, False),
    ],
)
def test_the_ecs_engine_shifts_traffic_by_listener_rule_unless_moved_from_codedeploy(
    deploys: dict[str, Any], service: bool, by_rule: bool
) -> None:
    expected, _ = build_case({}, deployment=deploys, adopt={"service": service})
    assert expected.engine.shifts_by_rule(expected) is by_rule


def test_an_adopted_ecs_engine_service_fails_no_deployment_check_before_install() -> None:
    groups = diagnose(
        *build_adopted_ecs_case(replace(bare(), **override_deployment_group(alarms=())))
    )
    (checks,) = (one.checks for one in groups if one.name == "deployment")
    assert [one.name for one in checks if one.state == "ng"] == []
    assert (checks[0].name, checks[0].seen) == ("lifecycle hooks", NOT_YET)


def test_the_deployment_checks_validate_the_group_hooks_alarms_and_state_machines() -> None:
    unread = dict.fromkeys(("listeners", "targets", "alarms", "active"), DENIED)
    own = {"smoke": QueryResult(OBSERVE), "new": QueryResult(replace(OBSERVE, problem="Pending"))}
    cases = {
        "an empty group": build_case(override_deployment_group(services=(), targets=frozenset())),
        "production on the test listener": build_case(
            override_deployment_group(production=frozenset({"arn:listener/9090"}))
        ),
        "only the group may be read": build_case(unread),
        "alarms were not looked for": build_case({"alarms": QueryResult()}),
        "one function may not be read": build_case(override_function("app-observe", DENIED)),
        "before the stacks, functions may not be read": build_case(
            replace(bare(), functions=dict.fromkeys(EXPECTED.functions, DENIED))
        ),
        "functions of the team": build_case({"own_functions": own}),
        "a state machine is deleted": build_case(
            {"machines": {**fit().machines, "app-deploy": QueryResult("DELETING")}}
        ),
    }
    assert_matches_golden_file(
        "deployment", cases | build_ecs_engine_cases() | build_adopted_ecs_cases()
    )


VALID_HOOK_ROLE = ("ecs.amazonaws.com", ())


def build_hook_role_case(
    callers: dict[str, str], hook: tuple[str, tuple[str, ...]] | None = None
) -> Case:
    """Build a case for the ECS engine.

    ``callers``: hook function → the role with which ECS invokes it.
    ``hook``: the principal that the first role trusts, and the permissions that the role is denied.
    """
    roles = {
        **fit().roles,
        "deployment": QueryResult(Role("d", "arn:d", frozenset({VALID_HOOK_ROLE[0]}))),
    }
    denied = dict(fit().denied)
    if hook:
        roles |= {
            "hook": QueryResult(Role("h", "arn:h", frozenset({hook[0]}))),
            "hook 2": QueryResult(),
        }
        denied |= {"hook": QueryResult(hook[1]), "hook 2": QueryResult()}
    group = QueryResult(replace(DEPLOYMENT_GROUP, hook_roles=frozenset(callers.items())))
    return build_case(
        {"setup": group, "roles": roles, "denied": denied}, deployment={"engine": "ecs"}
    )


def test_the_role_checks_require_the_right_trust_policy_and_permissions() -> None:
    cases = {
        "no role is named": build_case({"roles": {}, "denied": {}}),
        "only the stack of the service": build_case(replace(bare(), service=fit().service)),
        "adopted, and not looked for": build_case(
            bare(), adopt={"task_role": "arn:t", "execution_role": "arn:e"}
        ),
        "no role to simulate": build_case({"denied": {**fit().denied, "register": QueryResult()}}),
        "ECS deploys, with the role of CodeDeploy": build_case({}, deployment={"engine": "ecs"}),
        "ECS calls the hooks": build_hook_role_case(
            dict.fromkeys(EXPECTED.hooks, "arn:h"), hook=VALID_HOOK_ROLE
        ),
        "ECS cannot call the hooks": build_hook_role_case(
            dict.fromkeys(EXPECTED.hooks, "arn:h"),
            hook=("lambda.amazonaws.com", ("lambda:InvokeFunction on a-hook is denied",)),
        ),
        "one hook has a role that is gone": build_hook_role_case(
            {**dict.fromkeys(EXPECTED.hooks, "arn:h"), EXPECTED.hooks[-1]: "arn:other"},
            hook=VALID_HOOK_ROLE,
        ),
        "only a hook of the service's own": build_hook_role_case({"smoke": "arn:its"}),
    }
    assert_matches_golden_file("roles", cases)


def test_hook_roles_are_numbered_in_arn_order_with_their_hooks_sorted() -> None:
    first, *others = sorted(EXPECTED.hooks)
    given = frozenset({(first, "arn:z"), *((one, "arn:a") for one in others)})
    found = find_hook_roles(EXPECTED, replace(DEPLOYMENT_GROUP, hook_roles=given))
    assert found == {"hook": ("arn:a", others), "hook 2": ("arn:z", [first])}


def test_the_image_checks_require_the_live_image_to_exist_and_be_allowed() -> None:
    cases = {
        "the first image is gone": build_case({"first_image": QueryResult()}),
        "allowed, but by a tag": build_case(
            override_container(image="ghcr.io/owner/app:v1"),
            images={"allow": ("ghcr.io/owner/app",)},
        ),
    }
    assert_matches_golden_file("images", cases)


def test_the_build_checks_require_codebuild_to_use_the_configured_repository() -> None:
    cases = {
        "nothing is built": build_case({"project": QueryResult()}, build={"repository": ""}),
        "configured with .git": build_case(
            {}, build={"repository": "https://github.com/owner/app.git"}
        ),
    }
    assert_matches_golden_file("build", cases)


def test_the_secret_checks_require_each_secret_to_exist_and_not_be_pending_deletion() -> None:
    """``QueryResult(False)`` is a secret that is scheduled for deletion."""
    arn = "arn:aws:secretsmanager:us-east-1:123456789012:secret:login-AbCdEf"
    assert_matches_golden_file(
        "secrets",
        {
            "none": build_case({"secrets": {}}),
            "by its ARN": build_case({"secrets": {arn: QueryResult(False)}}),
        },
    )


def test_the_database_check_infers_connectivity_from_a_successful_observation() -> None:
    """The healthy account discovers its nodes through PostgreSQL, so observing them uses the
    database."""
    snaketron = {"dialect": "snaketron"}
    cases = {"no database": build_case({}, raft=snaketron, discovery={"kind": "ecs"})}
    assert_matches_golden_file("database", cases, build_case({}, raft=snaketron)[0])


def test_the_notification_checks_require_a_configured_email_to_be_confirmed() -> None:
    """``Topic`` takes the numbers of confirmed and pending subscriptions."""
    none = {"email": ""}
    cases = {
        "the subscription has expired": build_case({"topic": QueryResult(Topic(0, 0))}),
        "the recipient has unsubscribed": build_case({"topic": QueryResult(Topic(0, 0, 1))}),
        "no e-mail, no subscriber": build_case(
            {"topic": QueryResult(Topic(0, 0))}, notifications=none
        ),
        "no e-mail, one is pending": build_case(
            {"topic": QueryResult(Topic(0, 1))}, notifications=none
        ),
        "no e-mail, one has confirmed": build_case({}, notifications=none),
    }
    assert_matches_golden_file("notifications", cases)


def test_the_schedule_check_does_not_fail_if_scheduled_deployments_are_disabled() -> None:
    cases = {
        "not wanted": build_case({"schedule": QueryResult()}, schedule={"enabled": False}),
        "switched off": build_case(
            {"schedule": QueryResult(Canary(False, "rate(1 day)", "arn:deploy"))}
        ),
    }
    assert_matches_golden_file("schedule", cases)


def override_observation(observation: ClusterObservation, busy: str = "") -> dict[str, Any]:
    return {"observation": QueryResult(ClusterState(observation, stopped=False, busy=busy))}


def test_the_raft_checks_report_cluster_health_and_whether_a_handover_is_possible() -> None:
    """By default, the cluster has the blue voters b1 to b3. A string such as ``"xyz"`` lists one
    node per letter."""
    local = replace(cluster(membership=MemberListSource.LOCAL), unknown=("No quorum answers.",))
    unable = replace(EXPECTED, dialect=replace(EXPECTED.dialect, removal=False))
    late = cluster(green="xyz", voters=["b1", *"xyz"], leader="x")
    locked = (replace(one, locked_until=1e5) if one.address in "xyz" else one for one in late.nodes)
    cases = {
        "one step is left": build_case(override_observation(replace(late, nodes=tuple(locked)))),
        "green lacks tasks": build_case(override_observation(cluster(green=["g1"]))),
        "Observe is gone": build_case(
            override_function("app-observe", QueryResult()) | {"observation": QueryResult()}
        ),
        "no functions": build_case({"functions": {}, "observation": QueryResult()}),
        "no nodes": build_case(override_observation(cluster(blue=()))),
        "a deployment has just begun": build_case(
            override_observation(cluster(green=["g1"]), busy="d-1")
        ),
        "a list that is not confirmed": build_case(override_observation(local)),
        "two nodes are silent": build_case(override_observation(cluster(down=["b2", "b3"]))),
        "five nodes, one is silent": build_case(
            override_observation(cluster(blue="abcde", down="e"))
        ),
        "members cannot be removed": (unable, fit()),
        "one task is wanted": build_case(override_observation(replace(cluster(), desired=1))),
        "a deployment has no hooks": build_case(
            {
                "observation": QueryResult(ClusterState(cluster(), False, unguarded="d-1")),
                "active": QueryResult("d-1"),
            }
        ),
        "snapshots": build_case({"snapshots": QueryResult(True)}, raft={"snapshot_days": 1}),
    }
    assert_matches_golden_file("Raft", cases)


def test_locks_about_to_expire_affect_only_the_guard_check_not_the_handover_check() -> None:
    observation = cluster()
    # Every lock expires in 60 seconds.
    nodes = tuple(replace(one, locked_until=observation.at + 60) for one in observation.nodes)
    checks = run_check_group(
        "Raft", EXPECTED, fit(**override_observation(replace(observation, nodes=nodes)))
    ).checks
    assert [one.name for one in checks if one.state is not CheckState.OK] == ["guard"]
