"""What the doctor says of VPC, subnets, ways out and security groups."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from quorumshift.doctor.diagnose import Fact
from quorumshift.doctor.network import ENDPOINTS, network
from quorumshift.doctor.network_facts import NetworkFacts, Placement
from quorumshift.doctor.stage import NOT_YET, Stage
from quorumshift.function_specs import READ_SECRET, SPECS, SPECS_BY_ECS
from tests.domain.doctor.fit_account import BALANCER, NETWORK, OBSERVE, ZONES, bare
from tests.domain.doctor.pages import DENIED, Case, case, compare
from tests.domain.doctor.spoilt import function, guarded, routed, task_set


def seen(**changed: Any) -> dict[str, Any]:
    return {"network": replace(NETWORK, **changed)}


def functions_at(placement: Placement | None) -> dict[str, Any]:
    return function("app-observe", Fact(replace(OBSERVE, placement=placement)))


def adopted() -> dict[str, Case]:
    adopt = {"vpc": "vpc-1", "private_subnets": ZONES}
    early = replace(bare(), network=NETWORK)
    vpc_alone = NetworkFacts(vpc=Fact("vpc-1"), subnets=DENIED)
    return {
        "adopted, before the stacks": case(replace(early, network=vpc_alone), adopt=adopt),
        "adopted, half of the stacks": case(
            replace(early, network=vpc_alone, application=Fact("ECS")), adopt=adopt
        ),
        "adopted with a group for tasks": case(
            early, adopt={**adopt, "tasks_security_group": "sg-task"}
        ),
        "adopted with a group for functions": case(
            early, adopt={**adopt, "functions_security_group": "sg-fn"}
        ),
        "another VPC is adopted": case({}, adopt={"vpc": "vpc-2"}),
        "other outgoing addresses": case(
            routed(outside=()), adopt={"outgoing_addresses": ("203.0.113.9",)}
        ),
    }


def test_each_side_must_reach_aws_and_the_others() -> None:
    shut_in = routed(way="")["network"].subnets
    public = task_set(placement=Placement(ZONES, ("sg-task",), public_ip=True))
    public |= functions_at(Placement(ZONES, ("sg-fn",), public_ip=True))
    cases = {
        "subnets may not be read": case(seen(subnets=DENIED)),
        "no security groups": case(seen(groups=Fact())),
        "only the load balancer is known": case({"service": DENIED, "functions": {}}),
        "functions outside the VPC": case(functions_at(None)),
        "subnets in another VPC": case(routed(vpc="vpc-2")),
        "a group in another VPC": case(guarded("sg-fn", vpc="vpc-2")),
        "a load balancer in another VPC": case({"balancer": Fact(replace(BALANCER, vpc="vpc-2"))}),
        "public addresses": case(routed(way="igw-1") | public),
        "endpoints may not be read": case(seen(subnets=shut_in, endpoints=DENIED)),
        "no endpoints": case(seen(subnets=shut_in, endpoints=Fact())),
        "a gateway without a known address": case(routed(outside=())),
        "an internal load balancer": case({"balancer": Fact(replace(BALANCER, scheme="internal"))}),
    }
    compare(network, cases | adopted())


def test_there_must_be_an_endpoint_for_all_that_is_called_from_inside_the_vpc() -> None:
    inside = [spec for spec in (*SPECS, *SPECS_BY_ECS) if spec.reaches_nodes]
    called = {one.partition(":")[0] for spec in inside for one in (*spec.actions, *READ_SECRET)}
    other_names = {"cloudwatch": "monitoring", "ecr": "ecr.api"}
    to_pull_images = {"ecr.dkr", "s3"}
    assert {other_names.get(one, one) for one in called} | to_pull_images == ENDPOINTS


@pytest.mark.parametrize(
    ("scheme", "adopt", "state"),
    [
        ("internet-facing", {"outgoing_addresses": ("203.0.113.9",)}, "skip"),
        ("internet-facing", {}, "ng"),
        ("internal", {}, "skip"),
        ("internal", {"functions_security_group": "sg-fn"}, "ng"),
    ],
)
def test_nobody_is_told_to_add_the_rule_that_a_stack_will_add(
    scheme: str, adopt: dict[str, Any], state: str
) -> None:
    """EC2 refuses a rule twice, so the stack would fail."""
    closed = guarded(BALANCER.placement.groups[0], inbound=())
    facts = replace(bare(), balancer=Fact(replace(BALANCER, scheme=scheme)), **closed)
    given = case(facts, adopt={"vpc": "vpc-1", "private_subnets": ZONES, **adopt})
    last = network(*given, Stage("", NOT_YET)).checks[-1]
    assert (last.name, last.state) == ("functions → test listener", state)


def test_the_test_listener_must_be_open_to_the_address_that_the_gateway_has() -> None:
    opened = (NETWORK.subnets.value or {})[ZONES[0]].outside
    given = case(routed(outside=("203.0.113.99",)), adopt={"outgoing_addresses": opened})
    assert network(*given, Stage("", "")).checks[-1].seen == "port 9090 is closed to 203.0.113.99"
