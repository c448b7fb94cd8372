"""Tests that a stack update doesn't disconnect clients by accident. The file has format 3."""

from types import SimpleNamespace

import pytest

from quorumshift.config import load
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.updates import requests
from quorumshift.updates.rules import list_refusals
from tests.config.sample_keys import VPC
from tests.synthesized import SMALLEST
from tests.updates.services import ENGINES, FakeService, make_edit

INTERNAL = {"load_balancer.internal": True}
ADOPTED_VPC = {f"adopt.{name}": value for name, value in VPC.items()}
GROUP = {"service.clients": ["sg-0123456789abcdef0"]}


def find_refusal(before, changes):
    return " ".join(list_refusals(make_edit(before, changes), FakeService()))


@pytest.mark.parametrize(
    "before",
    [INTERNAL, pytest.param(ENGINES["rolling"], marks=pytest.mark.guard)],
    ids=["blue/green", "rolling"],
)
def test_raising_the_format_is_refused_until_the_file_chooses_its_clients(before):
    newer = {"format": 4}
    assert 'service.clients = ["10.0.0.0/16"]' in find_refusal(before, newer)
    assert not find_refusal(before, newer | {"service.clients": ["10.0.0.0/16"]})
    assert not find_refusal(before, newer | GROUP)
    assert not find_refusal(before, newer | {"environment.force_changes": ["service.clients"]})


def test_removing_an_adopted_vpcs_ranges_needs_other_clients():
    before = INTERNAL | ADOPTED_VPC | {"adopt.vpc_ranges": ["10.1.0.0/16"]}
    assert "would disconnect" in find_refusal(before, {"adopt.vpc_ranges": []})
    assert not find_refusal(before, {"adopt.vpc_ranges": []} | GROUP)


def test_a_named_client_can_be_removed():
    assert not find_refusal(INTERNAL | GROUP, {"service.clients": []})


def test_raising_the_format_does_not_replace_a_public_load_balancer():
    assert "load_balancer.internal cannot be changed" in find_refusal({}, {"format": 4})
    assert not find_refusal({}, {"format": 4, "load_balancer.internal": False})


@pytest.mark.parametrize(
    ("status", "refusals"), [("CREATE_IN_PROGRESS", ["too open"]), ("UPDATE_IN_PROGRESS", [])]
)
def test_old_defaults_stop_a_stacks_creation_but_not_its_upgrade(monkeypatch, status, refusals):
    """An upgrade that adds the update check sends it a ``Create`` request too."""
    monkeypatch.setattr(requests, "AwsRunningService", lambda *_: FakeService())
    monkeypatch.setattr(requests, "read_installed_service", lambda *_: None)
    stack = {"StackStatus": status}
    cloudformation = SimpleNamespace(describe_stacks=lambda **_: {"Stacks": [stack]})
    keys = select_checked_keys(as_stored(load(SMALLEST)))
    properties = {"Check": "edit", "Configuration": keys, "CreationRefusal": "too open"}
    event = {"RequestType": "Create", "StackId": "orders-network", "ResourceProperties": properties}
    assert requests.check_request(event, lambda _: cloudformation, None) == refusals
