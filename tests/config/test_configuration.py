"""Tests the values that are derived from a configuration's keys."""

from dataclasses import replace

import pytest

from quorumshift.config import (
    Configuration,
    Database,
    Discovery,
    Environment,
    Raft,
    Service,
)
from quorumshift.config.adopt import Adopt
from quorumshift.config.checks import OwnCheck, compute_metric_wait_minutes, parse_function_name
from quorumshift.domain.ecs.services import Capacity

ORDERS = Configuration(Service("orders"))


@pytest.mark.parametrize(
    ("discovery", "reader", "raft", "secrets"),
    [
        ("ecs", "reader", "", ()),
        ("postgres", "", "", ("owner",)),
        ("postgres", "reader", "nodes", ("reader", "nodes")),
    ],
)
def test_the_lambda_functions_get_only_the_secrets_that_they_need(
    discovery: str, reader: str, raft: str, secrets: tuple[str, ...]
) -> None:
    """They need a database secret only for PostgreSQL discovery, and prefer the reader's to the
    owner's."""
    database = Database(secret="owner", reader_secret=reader)
    found = replace(
        ORDERS, discovery=Discovery(discovery), database=database, raft=Raft(secret=raft)
    )
    assert found.secrets_of_functions == secrets


@pytest.mark.parametrize("before", ["", "arn:aws:lambda:eu-west-1:123456789012:function:"])
@pytest.mark.parametrize("alias", ["", ":live"])
def test_parse_function_name_strips_the_arn_prefix_and_the_alias(before: str, alias: str) -> None:
    assert parse_function_name(f"{before}smoke{alias}") == "smoke"


@pytest.mark.parametrize(
    ("weights", "base", "on_demand"),
    [
        ({}, 0, ()),
        ({}, 3, (Capacity("FARGATE", 0, 3),)),
        ({"FARGATE": 1}, 3, (Capacity("FARGATE", 1, 3),)),
    ],
)
def test_on_demand_base_sets_the_fargate_base_without_changing_provider_weights(
    weights: dict[str, int], base: int, on_demand: tuple[Capacity, ...]
) -> None:
    """``Capacity`` takes a provider, a weight and a base."""
    service = Service(
        "orders", capacity_providers={"FARGATE_SPOT": 2, **weights}, on_demand_base=base
    )
    assert service.capacity == (*on_demand, Capacity("FARGATE_SPOT", 2, 0))


@pytest.mark.parametrize(
    ("name", "given", "made"), [("prod", 0, 3), ("staging", 0, 1), ("prod", 2, 2)]
)
def test_nat_gateways_default_to_one_per_zone_in_production_and_one_in_staging(
    name: str, given: int, made: int
) -> None:
    """``given`` is the configured count (0 if unset), and ``made`` is the resulting count."""
    assert Environment(name, given).gateways(zones=3) == made


@pytest.mark.parametrize(
    ("name", "kept"),
    [("prod", True), ("Production", True), ("eu-1", True), ("prod-test", True), ("latest", True),
     ("staging", False), ("Dev2", False), ("qa-eu", False)],
)  # fmt: skip
def test_an_environment_is_protected_unless_it_has_a_non_production_name(name, kept):
    assert Environment(name).is_kept is kept


def test_adopted_resources_to_look_up_exclude_the_dns_name_and_secrets() -> None:
    adopt = Adopt(vpc="vpc-1", cluster=True, load_balancer_dns_name="a.example", secrets={"A": "a"})
    assert adopt.looked_for == ("vpc", "cluster")


def test_the_handover_waits_for_the_longest_metric_check_plus_the_metric_delay() -> None:
    """The 13 minutes are the longest check's five, plus eight for metrics that arrive late."""
    quick, slow = (OwnCheck("a", holds="green.t < 1", minutes=many) for many in (1, 5))
    assert compute_metric_wait_minutes((quick, slow)) == 13
    assert compute_metric_wait_minutes((OwnCheck("b", path="/"),)) == 0
