"""Tests how the handlers are wired for each kind of service, and which modules they import."""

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
    get_handler_module,
)
from quorumshift.servers.etcd.control import EtcdRaft
from quorumshift.servers.snaketron.control import SnaketronRaft
from quorumshift.states import DEPLOY, HANDOVER
from quorumshift.wiring import Wiring
from tests.adapters.aws.api import Api
from tests.handlers import HANDLERS
from tests.handlers import list_function_names as task_states
from tests.sample import SETTINGS, SNAKETRON
from tests.tasks.conftest import ECS_ENGINE
from tests.workflows.interpreter import get_state_type

ROOT = Path(__file__).parents[2]
# Lambda's runtime has none of these.
BUNDLED_LIBRARIES = ("google.protobuf", "grpclib", "h2", "multidict", "pg8000", "scramp")
LIST_MODULES_SCRIPT = """
import importlib, json, sys
for name in sys.argv[1:]:
    importlib.import_module(name)
from quorumshift.wiring.hooks import HookWiring
from tasks.wiring import wiring
wiring().raft, wiring().job(HookWiring).checks
print(json.dumps(sorted(sys.modules)))
"""


@pytest.fixture
def secrets_read(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """The IDs of the secrets that were read. Each points to a database that refuses connections."""
    secret_ids: list[str] = []
    secret = {"host": "127.0.0.1", "port": 1, "username": "u", "password": "p", "dbname": "d"}

    def get_secret_value(SecretId: str) -> dict[str, str]:
        secret_ids.append(SecretId)
        return {"SecretString": json.dumps(secret)}

    api = Api("secretsmanager", get_secret_value=get_secret_value)
    monkeypatch.setattr(tasks.wiring, "client", lambda name: Client(lambda: api))
    return secret_ids


def test_an_etcd_service_gets_etcds_client() -> None:
    wiring = Wiring(SETTINGS, tasks.wiring.client)
    assert isinstance(wiring.raft, EtcdRaft)


def test_a_snaketron_service_connects_to_the_database_host_in_its_secret(
    secrets_read: list[str],
) -> None:
    """The database at 127.0.0.1 refuses the connection, so its address appears in a warning."""
    wiring = Wiring(SNAKETRON, tasks.wiring.client)
    assert isinstance(wiring.raft, SnaketronRaft)
    assert any("127.0.0.1" in warning for warning in wiring.raft.observe([]).unknown)
    assert set(secrets_read) == {SNAKETRON.database_secret}


def test_a_missing_ca_file_is_reported_with_its_path_in_the_lambda_package(
    secrets_read: list[str],
) -> None:
    wiring = Wiring(replace(SNAKETRON, database_ca="not-packaged.pem"), tasks.wiring.client)
    with pytest.raises(InvalidConfiguration, match=f"cannot load {ROOT / 'not-packaged.pem'}"):
        wiring.raft.observe([])


@pytest.mark.extended
def test_bundled_libraries_are_imported_only_for_a_server_that_needs_them() -> None:
    """The default settings are for etcd, which needs none. SnakeTron uses gRPC."""
    assert not list_loaded_modules(SETTINGS) & set(BUNDLED_LIBRARIES)
    assert list_loaded_modules(SNAKETRON) >= {"google.protobuf", "h2"}


def test_a_function_loads_no_server_kind_but_its_own() -> None:
    assert list_loaded_modules(SETTINGS) & {*registry.SERVERS.values()} == {
        registry.SERVERS["etcd"]
    }


def list_loaded_modules(settings: Settings) -> set[str]:
    """Import every handler in a new process with these settings, and return the loaded modules."""
    process = subprocess.run(
        [sys.executable, "-c", LIST_MODULES_SCRIPT, *map(get_handler_module, FUNCTIONS)],
        cwd=ROOT,
        env={**settings.environment(), **NO_ACCOUNT, "AWS_DEFAULT_REGION": "us-east-1"},
        capture_output=True,
        text=True,
        check=False,
    )
    assert process.returncode == 0, process.stderr
    return set(json.loads(process.stdout))


@pytest.mark.parametrize("settings", [SETTINGS, SNAKETRON], ids=["etcd", "snaketron"])
def test_settings_are_read_back_as_they_were_written(settings: Settings) -> None:
    assert Settings.read(settings.environment()) == settings


@pytest.mark.parametrize(
    ("name", "value", "message"),
    [
        ("QUORUMSHIFT_DIALECT", "zab", r"unknown value 'zab' \(valid values: etcd, "),
        ("QUORUMSHIFT_DISCOVERY", "dns", r"unknown value 'dns' \(valid values: ecs, postgres"),
        ("QUORUMSHIFT_DATABASE_TLS", "on", r"unknown value 'on' \(valid values: verify-full, off"),
        ("QUORUMSHIFT_RAFT_PORT", "many", "invalid literal"),
    ],
)
def test_an_invalid_setting_is_reported_with_the_name_of_its_environment_variable(
    name: str, value: str, message: str
) -> None:
    with pytest.raises(InvalidConfiguration, match=f"environment variable {name}: .*{message}"):
        Settings.read({**SNAKETRON.environment(), name: value})


def test_a_missing_required_setting_is_reported() -> None:
    environment = SETTINGS.environment()
    del environment["QUORUMSHIFT_CLUSTER"]
    with pytest.raises(InvalidConfiguration, match="QUORUMSHIFT_CLUSTER is missing"):
        Settings.read(environment)


@pytest.mark.parametrize(
    ("seconds", "limits"),
    [
        pytest.param((), (FUNCTION_LIMITS.read, FUNCTION_LIMITS.tries), id="default"),
        pytest.param((77,), (77, 1), id="custom timeout"),
    ],
)
def test_an_aws_client_with_a_custom_read_timeout_does_not_retry(
    monkeypatch: pytest.MonkeyPatch, seconds: tuple[int, ...], limits: tuple[float, int]
) -> None:
    for name in ("DEFAULT_REGION", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY"):
        monkeypatch.setenv(f"AWS_{name}", "testing")
    config = tasks.wiring.client.__wrapped__("sns", *seconds).meta.config
    assert (config.read_timeout, config.retries["total_max_attempts"]) == limits


@ECS_ENGINE
def test_with_ecs_reporting_a_hook_status_makes_no_aws_call(world):
    """Unlike CodeDeploy, ECS takes the status from the hook's return value."""
    tasks.wiring.hook_answers().answer("d-1", "returned", False)
    assert world.aws_calls == []


def test_check_results_are_read_from_the_services_log_group_or_a_fallback_if_it_is_unset(
    world, monkeypatch
):
    tasks.wiring.evidence().read("d-1")
    monkeypatch.delenv("QUORUMSHIFT_SERVICE")
    tasks.wiring.evidence().read("d-1")
    groups = {call["logGroupName"] for _, call in world.aws_calls}
    assert groups == {evidence_group("sample"), evidence_group("unknown")}


# Each state has one handler, in a module that is named after the state.


STANDALONE_FUNCTIONS = (*EVENT_HANDLERS, RECOVER, RELEASE_LOCKS, SLACK, WAKE)
"""Functions that belong to no state and no hook."""


def list_handler_modules(folder: Path) -> set[str]:
    names = {path.stem for path in folder.glob("*.py")}
    return {
        ".".join((*folder.relative_to(ROOT).parts, name)) for name in names - {"__init__", "wiring"}
    }


def test_every_handler_module_belongs_to_a_state_a_hook_or_a_standalone_function() -> None:
    states = {
        get_handler_module(name)
        for name in (*task_states(DEPLOY), *task_states(HANDOVER), *STANDALONE_FUNCTIONS)
        if name != RELEASE_LOCKS  # only a guard has this function
    }
    assert list_handler_modules(ROOT / "tasks") == states | {
        "tasks.check_update",
        "tasks.fill_secrets",
    }
    assert list_handler_modules(ROOT / "tasks" / "hooks") == {
        get_handler_module(name) for name in HOOKS
    }


@pytest.mark.parametrize(("path", "name"), HANDLERS.items())
def test_every_handler_module_has_a_handler_and_names_its_state_in_its_docstring(
    path: str, name: str
) -> None:
    handler_module = importlib.import_module(path)
    assert callable(handler_module.handler)
    if name not in STANDALONE_FUNCTIONS:
        assert f"``{name}``" in (handler_module.__doc__ or "")


@pytest.mark.parametrize(
    ("machine", "names"), [("deploy", task_states(DEPLOY)), ("handover", task_states(HANDOVER))]
)
def test_each_task_state_invokes_the_function_of_the_same_name(
    machine: str, names: tuple[str, ...]
) -> None:
    """The exceptions are two polling states, which reuse another state's function."""
    text = (ROOT / "workflows" / "golden" / f"{machine}.asl.json").read_text()
    states = json.loads(text)["States"]
    resources = {
        name: state["Resource"] for name, state in states.items() if get_state_type(state) == "Task"
    }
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
    handlers = ", ".join(get_handler_module(name) for name in FUNCTIONS)
    # The program exits with 1 if the module was imported, which makes `run` raise.
    program = f"import sys, {handlers}; sys.exit('quorumshift.states' in sys.modules)"
    subprocess.run([sys.executable, "-c", program], check=True, cwd=ROOT)
