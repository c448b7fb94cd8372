"""What follows from the tables of a configuration."""

from __future__ import annotations

from dataclasses import replace

import pytest

from quorumshift.config import (
    Configuration,
    Database,
    Discovery,
    Environment,
    GitHub,
    Raft,
    Service,
)
from quorumshift.config.adopt import Adopt
from quorumshift.config.checks import OwnCheck, compute_metric_wait_minutes, parse_function_name
from quorumshift.domain.deployment.appspec import Capacity

ORDERS = Configuration(Service("orders"))


@pytest.mark.parametrize(
    ("discovery", "reader", "raft", "secrets"),
    [
        ("ecs", "reader", "", ()),
        ("postgres", "", "", ("owner",)),
        ("postgres", "reader", "nodes", ("reader", "nodes")),
    ],
)
def test_the_functions_get_no_secret_that_they_can_do_without(
    discovery: str, reader: str, raft: str, secrets: tuple[str, ...]
) -> None:
    database = Database(secret="owner", reader_secret=reader)
    found = replace(
        ORDERS, discovery=Discovery(discovery), database=database, raft=Raft(secret=raft)
    )
    assert found.secrets_of_functions == secrets


@pytest.mark.parametrize("before", ["", "arn:aws:lambda:eu-west-1:123456789012:function:"])
@pytest.mark.parametrize("alias", ["", ":live"])
def test_a_function_has_one_name_however_it_is_given(before: str, alias: str) -> None:
    assert parse_function_name(f"{before}smoke{alias}") == "smoke"


@pytest.mark.parametrize(
    ("weights", "base", "on_demand"),
    [
        ({}, 0, ()),
        ({}, 3, (Capacity("FARGATE", 0, 3),)),
        ({"FARGATE": 1}, 3, (Capacity("FARGATE", 1, 3),)),
    ],
)
def test_the_base_runs_on_demand_and_leaves_the_weights_as_they_are(
    weights: dict[str, int], base: int, on_demand: tuple[Capacity, ...]
) -> None:
    service = Service(
        "orders", capacity_providers={"FARGATE_SPOT": 2, **weights}, on_demand_base=base
    )
    assert service.capacity == (*on_demand, Capacity("FARGATE_SPOT", 2, 0))


@pytest.mark.parametrize(
    ("name", "given", "made"), [("prod", 0, 3), ("staging", 0, 1), ("prod", 2, 2)]
)
def test_production_has_a_gateway_in_each_zone_unless_told(
    name: str, given: int, made: int
) -> None:
    assert Environment(name, given).gateways(zones=3) == made


def test_the_subject_of_a_job_is_written_as_github_writes_it() -> None:
    subject = GitHub("shop/orders", "eu:west/1").subject
    assert subject == "repo:shop/orders:environment:eu%3Awest/1"


@pytest.mark.parametrize(
    ("name", "kept"),
    [("prod", True), ("Production", True), ("eu-1", True), ("prod-test", True), ("latest", True),
     ("staging", False), ("Dev2", False), ("qa-eu", False)],
)  # fmt: skip
def test_an_environment_is_protected_unless_its_name_says_otherwise(name, kept):
    assert Environment(name).is_kept is kept


def test_all_that_is_given_is_looked_for_but_the_dns_name_and_secrets() -> None:
    adopt = Adopt(vpc="vpc-1", cluster=True, load_balancer_dns_name="a.example", secrets={"A": "a"})
    assert adopt.looked_for == ("vpc", "cluster")


def test_the_votes_wait_for_the_slowest_check_of_metrics() -> None:
    quick, slow = (OwnCheck("a", holds="green.t < 1", minutes=many) for many in (1, 5))
    assert compute_metric_wait_minutes((quick, slow)) == 13
    assert compute_metric_wait_minutes((OwnCheck("b", path="/"),)) == 0
