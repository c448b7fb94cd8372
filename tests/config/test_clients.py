"""Tests who may connect to a service in each format, and ``service.clients``."""

import json
import re

import pytest

from quorumshift import starter
from quorumshift.config import Configuration, LoadBalancer, Service, checked, load
from quorumshift.config.effects import read_checked_keys
from quorumshift.config.reading import as_stored, differences, from_stored
from tests.config.files import load_expecting_error
from tests.config.sample_keys import ALL

VPC = ("10.0.0.0/16",)
SERVICE = '[service]\nname = "orders"\n'
BLUE_GREEN = f"{SERVICE}[load_balancer]\nplain_http = true\n"
INTERNAL = f"{BLUE_GREEN}internal = true\n"
ROLLING = f'{SERVICE}[deployment]\nengine = "rolling"\n'
GROUP = "sg-0123456789abcdef0"


@pytest.fixture
def write(tmp_path):
    def write_file(text):
        (tmp_path / "quorumshift.toml").write_text(text)
        return tmp_path / "quorumshift.toml"

    return write_file


def get_access(configuration):
    return configuration.load_balancer.internal, configuration.service.clients


@pytest.mark.parametrize(
    ("text", "old", "new"),
    [
        pytest.param(BLUE_GREEN, (False, ()), (True, ()), id="blue/green"),
        pytest.param(INTERNAL, (True, VPC), (True, ()), id="internal load balancer"),
        pytest.param(ROLLING, (False, VPC), (False, ()), id="rolling", marks=pytest.mark.guard),
    ],
)
def test_format_4_is_private_and_older_files_keep_their_access(write, text, old, new):
    assert get_access(load(write(text))) == old
    assert get_access(load(write(f"format = 3\n{text}"))) == old
    assert get_access(load(write(f"format = 4\n{text}"))) == new


@pytest.mark.parametrize("clients", [[], [GROUP, "10.0.8.0/24"]])
def test_an_older_file_can_choose_its_clients(write, clients):
    configuration = load(write(INTERNAL), {"service.clients": clients})
    assert configuration.service.clients == tuple(clients)
    assert not configuration.service.creation_refusal


@pytest.mark.parametrize(
    ("internal", "service", "access", "is_refused"),
    [
        (None, Service("orders"), (False, ()), True),
        (False, Service("orders"), (False, ()), False),
        (True, Service("orders"), (True, VPC), True),
        (True, Service("orders", clients=()), (True, ()), False),
    ],
)
def test_python_keeps_an_existing_services_access_and_creates_no_open_one_by_omission(
    internal, service, access, is_refused
):
    balancer = LoadBalancer(plain_http=True, internal=internal)
    configuration = checked(Configuration(service, load_balancer=balancer))
    assert get_access(configuration) == access
    assert bool(configuration.service.creation_refusal) is is_refused


def test_a_private_file_stays_private_when_a_cdk_app_loads_it(write):
    assert get_access(checked(load(write(f"format = 4\n{BLUE_GREEN}")))) == (True, ())


@pytest.mark.parametrize(
    ("own", "base", "is_internal"),
    [("", "format = 4", True), ("format = 3", "format = 4", False), ("format = 4", "", True)],
)
def test_a_files_own_format_selects_the_defaults_before_its_bases(tmp_path, own, base, is_internal):
    (tmp_path / "base.toml").write_text(f"{base}\n{BLUE_GREEN}")
    (tmp_path / "prod.toml").write_text(f'{own}\nextends = "base.toml"\n')
    assert load(tmp_path / "prod.toml").load_balancer.internal is is_internal


@pytest.mark.parametrize("text", [INTERNAL, pytest.param(ROLLING, marks=pytest.mark.guard)])
def test_stacks_that_stored_no_clients_admit_the_vpc(write, text):
    old_file = load(write(f"format = 3\n{text}"))
    tables = json.loads(as_stored(old_file))
    del tables["service"]["clients"]
    assert differences(from_stored(json.dumps(tables), "orders"), old_file) == {}
    assert read_checked_keys(json.dumps(tables)).service.clients == VPC


@pytest.mark.guard
def test_stacks_that_stored_an_empty_list_admit_no_range(write):
    stored = as_stored(load(write(f"format = 4\n{ROLLING}")))
    assert from_stored(stored, "orders").service.clients == ()
    assert json.loads(stored)["format"] == 3, "the CLI of 0.10.0 reads no higher format"


@pytest.mark.parametrize(
    "text", [BLUE_GREEN, INTERNAL, pytest.param(ROLLING, marks=pytest.mark.guard)]
)
def test_a_file_without_a_format_creates_no_open_service_until_it_follows_the_advice(write, text):
    refusal = load(write(text)).service.creation_refusal
    key, value = re.search(r"set (\S+) = (.*)\.$", refusal).groups()
    assert not load(write(text), {key: json.loads(value)}).service.creation_refusal
    newest_format = re.search(r"format = \d+", refusal)[0]
    assert not load(write(f"{newest_format}\n{text}")).service.creation_refusal


def test_a_format_3_file_can_create_a_public_application_but_no_public_server_api(write):
    file = write(f"format = 3\n{BLUE_GREEN}")
    assert not load(file).service.creation_refusal
    refusal = load(file, {"raft.dialect": "http", "raft.port": 8080}).service.creation_refusal
    assert "Anyone on the internet" in refusal


def test_the_etcd_starter_never_becomes_public_by_losing_a_line(write):
    text = starter.build_files("etcd", "orders")[starter.CONFIGURATION].decode()
    text = re.sub(r"(?m)^(internal|secure) = .*\n", "", text)
    assert get_access(load(write(text))) == (True, ())
    for old_format in ("format = 3", ""):
        older = load(write(re.sub(r"(?m)^format = .*", old_format, text)))
        assert "Anyone on the internet" in older.service.creation_refusal


def test_an_older_file_that_lists_clients_is_told_how_to_become_private(write):
    file, clients = write(f"format = 3\n{BLUE_GREEN}"), {"service.clients": [GROUP]}
    assert "set load_balancer.internal = true" in load_expecting_error(file, clients)
    assert get_access(load(file, clients | {"load_balancer.internal": True})) == (True, (GROUP,))


def test_plain_init_drafts_a_private_service(write):
    text = starter.build_files("http", "orders")[starter.CONFIGURATION].decode()
    assert get_access(load(write(text))) == (True, ())


@pytest.mark.parametrize(
    ("keys", "problem"),
    [
        ({"service.clients": ["10.0.8.1/24"]}, "has host bits set"),
        ({"service.clients": ["10.0.300.0/24"]}, "invalid address range"),
        ({"service.clients": [GROUP], "load_balancer.internal": False}, "anyone on the internet"),
        (
            {"service.clients": [GROUP], **{f"adopt.{name}": ALL[name] for name in ALL}},
            "your own security groups",
        ),
        (
            {
                "load_balancer.idle_timeout_seconds": 600,
                **{f"adopt.{name}": ALL[name] for name in ALL},
            },
            "keeps its own settings",
        ),
    ],
)
def test_invalid_or_ineffective_access_keys_are_rejected(write, keys, problem):
    assert problem in load_expecting_error(write(f"format = 4\n{BLUE_GREEN}"), keys)
