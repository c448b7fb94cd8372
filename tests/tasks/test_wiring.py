"""The wiring of the handlers for each kind of service, and what they do not load."""

from __future__ import annotations

import importlib
import json
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import pytest

import tasks.wiring
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift import registry
from quorumshift.adapters.aws.call_limits import FUNCTION_LIMITS
from quorumshift.adapters.aws.client import Client
from quorumshift.config.settings import Settings, evidence_group
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.function_specs import FUNCTIONS, PINGED
from quorumshift.names import (
    EVENT_HANDLERS,
    HOOKS,
    PING,
    RECOVER,
    RELEASE_LOCKS,
    SLACK,
    WAKE,
    module,
)
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.snaketron.control import SnaketronRaft
from quorumshift.states import DEPLOY, HANDOVER
from quorumshift.states import tasks as task_states
from quorumshift.wiring import Wiring
from tests.adapters.aws.api import Api
from tests.handlers import HANDLERS
from tests.sample import SETTINGS, SNAKETRON
from tests.tasks.conftest import BY_ECS
from tests.workflows.interpreter import type_of

ROOT = Path(__file__).parents[2]
# Lambda's runtime has none of these.
LIBRARIES = ("google.protobuf", "grpclib", "h2", "multidict", "pg8000", "scramp")
LOADED = """
import importlib, json, sys
for name in sys.argv[1:]:
    importlib.import_module(name)
from tasks.wiring import wiring
wiring().raft, wiring().checks
print(json.dumps(sorted(sys.modules)))
"""


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The secrets that were read. The database behind them refuses everybody."""
    seen: list[str] = []
    secret = {"host": "127.0.0.1", "port": 1, "username": "u", "password": "p", "dbname": "d"}

    def get_secret_value(SecretId: str) -> dict[str, str]:
        seen.append(SecretId)
        return {"SecretString": json.dumps(secret)}

    api = Api("secretsmanager", get_secret_value=get_secret_value)
    monkeypatch.setattr(tasks.wiring, "client", lambda name: Client(lambda: api))
    return seen


def test_an_etcd_service_gets_etcds_client() -> None:
    wiring = Wiring(SETTINGS, tasks.wiring.client)
    assert isinstance(wiring.raft, EtcdRaft)


def test_snaketrons_registry_is_found_through_its_secret(asked: list[str]) -> None:
    wiring = Wiring(SNAKETRON, tasks.wiring.client)
    assert isinstance(wiring.raft, SnaketronRaft)
    assert any("127.0.0.1" in doubt for doubt in wiring.raft.observe([]).unknown)
    assert set(asked) == {SNAKETRON.database_secret}


def test_the_certificates_are_in_the_package(asked: list[str]) -> None:
    wiring = Wiring(replace(SNAKETRON, database_ca="not-packaged.pem"), tasks.wiring.client)
    with pytest.raises(InvalidConfiguration, match=f"cannot load {ROOT / 'not-packaged.pem'}"):
        wiring.raft.observe([])


@pytest.mark.extended
def test_libraries_outside_of_lambda_are_only_loaded_if_needed() -> None:
    assert not loaded(SETTINGS) & set(LIBRARIES)
    assert loaded(SNAKETRON) >= {"google.protobuf", "h2"}


def test_a_function_loads_no_server_kind_but_its_own() -> None:
    assert loaded(SETTINGS) & {*registry.SERVERS.values()} == {registry.SERVERS["etcd"]}


def loaded(settings: Settings) -> set[str]:
    """The modules that all handlers together load for such a service."""
    done = subprocess.run(
        [sys.executable, "-c", LOADED, *map(module, FUNCTIONS)],
        cwd=ROOT,
        env={**settings.environment(), **NO_ACCOUNT, "AWS_DEFAULT_REGION": "us-east-1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
    return set(json.loads(done.stdout))


@pytest.mark.parametrize("settings", [SETTINGS, SNAKETRON], ids=["etcd", "snaketron"])
def test_settings_are_read_back_as_they_were_written(settings: Settings) -> None:
    assert Settings.read(settings.environment()) == settings


@pytest.mark.parametrize(
    ("name", "value", "says"),
    [
        ("QUORUMSHIFT_DIALECT", "zab", r"unknown value 'zab' \(valid values: etcd, "),
        ("QUORUMSHIFT_DISCOVERY", "dns", r"unknown value 'dns' \(valid values: ecs, postgres"),
        ("QUORUMSHIFT_DATABASE_TLS", "on", r"unknown value 'on' \(valid values: verify-full, off"),
        ("QUORUMSHIFT_RAFT_PORT", "many", "invalid literal"),
    ],
)
def test_an_unknown_value_of_a_setting_is_named(name: str, value: str, says: str) -> None:
    with pytest.raises(InvalidConfiguration, match=f"environment variable {name}: .*{says}"):
        Settings.read({**SNAKETRON.environment(), name: value})


def test_a_setting_without_a_default_must_be_there() -> None:
    environment = SETTINGS.environment()
    del environment["QUORUMSHIFT_CLUSTER"]
    with pytest.raises(InvalidConfiguration, match="QUORUMSHIFT_CLUSTER is missing"):
        Settings.read(environment)


@pytest.mark.parametrize(
    ("seconds", "limits"), [((), (FUNCTION_LIMITS.read, FUNCTION_LIMITS.tries)), ((77,), (77, 1))]
)
def test_a_client_that_waits_long_asks_once(
    monkeypatch: pytest.MonkeyPatch, seconds: tuple[int, ...], limits: tuple[float, int]
) -> None:
    for name in ("DEFAULT_REGION", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"):
        monkeypatch.setenv(f"AWS_{name}", "testing")
    config = tasks.wiring.client.__wrapped__("sns", *seconds).meta.config
    assert (config.read_timeout, config.retries["total_max_attempts"]) == limits


@BY_ECS
def test_with_ecs_codedeploy_is_not_answered(world):
    tasks.wiring.hook_answers().answer("d-1", "returned", False)
    assert world.made == []


def test_the_evidence_is_in_the_log_of_the_service(world, monkeypatch):
    tasks.wiring.evidence().read("d-1")
    monkeypatch.delenv("QUORUMSHIFT_SERVICE")
    tasks.wiring.evidence().read("d-1")
    groups = {call["logGroupName"] for _, call in world.made}
    assert groups == {evidence_group("sample"), evidence_group("unknown")}


# One state, one file, one handler, one name.


OWN = (*EVENT_HANDLERS, RECOVER, RELEASE_LOCKS, SLACK, WAKE)
"""Functions that belong to no state and no hook."""


def files(folder: Path) -> set[str]:
    names = {path.stem for path in folder.glob("*.py")}
    return {
        ".".join((*folder.relative_to(ROOT).parts, name)) for name in names - {"__init__", "wiring"}
    }


def test_every_file_is_a_state_a_hook_of_events_or_slack() -> None:
    states = {module(name) for name in (*task_states(DEPLOY), *task_states(HANDOVER), *OWN)}
    assert files(ROOT / "tasks") == states
    assert files(ROOT / "tasks" / "hooks") == {module(name) for name in HOOKS}


@pytest.mark.parametrize(("path", "name"), HANDLERS.items())
def test_every_file_has_a_handler_and_says_which_state_it_is(path: str, name: str) -> None:
    found = importlib.import_module(path)
    assert callable(found.handler)
    if name not in OWN:
        assert f"``{name}``" in (found.__doc__ or "")


@pytest.mark.parametrize(
    ("machine", "names"), [("deploy", task_states(DEPLOY)), ("handover", task_states(HANDOVER))]
)
def test_the_task_states_are_the_files(machine: str, names: tuple[str, ...]) -> None:
    text = (ROOT / "workflows" / "golden" / f"{machine}.asl.json").read_text()
    states = json.loads(text)["States"]
    resources = {k: one["Resource"] for k, one in states.items() if type_of(one) == "Task"}
    if machine == "deploy":
        assert resources.pop("PollOtherSteps") == "${ClaimService}"
        assert resources.pop("PollCommandStep") == "${RunCommandStep}"
    assert resources == {name: f"${{{name}}}" for name in names}


@pytest.mark.parametrize("path", [path for path, name in HANDLERS.items() if name in PINGED])
def test_a_ping_does_nothing(path: str) -> None:
    """There are no settings here, so any work would raise an error."""
    assert importlib.import_module(path).handler(dict(PING), None) == {}


def test_no_handler_imports_the_table_of_states() -> None:
    """Lambda compiles every imported module at each cold start, and no handler needs this one."""
    handlers = ", ".join(module(name) for name in FUNCTIONS)
    program = f"import sys, {handlers}; sys.exit('quorumshift.states' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True, cwd=ROOT)
