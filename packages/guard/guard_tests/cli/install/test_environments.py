"""Tests how ``install`` and the other commands tell a guard's environments apart."""

import io
import json
import shlex

import pytest

from guard_tests.cli.guarded_account import NODES, GuardedAccount
from guard_tests.infra.synthesis import synthesize_guard_stack
from quorumshift.adapters.aws.installed_services import parse_deployment_template
from quorumshift.cli.main import main
from quorumshift.cli.service import Service
from quorumshift.config import load
from tests.adapters.aws.api import make_client_error
from tests.cli.running import run_in_account, simulate_terminal_input
from tests.install.miniature import REFUSED
from tests.synthesized import STATED_PRODUCTION

INSTALL = "install --yes"
URGENT_COMMANDS = [
    "stop",
    "rollback --yes",
    "unlock --all --reason 'a stuck node' --yes",
    "replace db-1 --yes",
    "recover --confirm db",
    "pause --reason maintenance",
    "reject",
]
OTHER_CHANGING_COMMANDS = [
    "deploy --image v2 --yes",
    "approve",
    "resume --yes",
    "user app --rotate",
]


def test_a_drafted_guard_has_an_id_of_its_own(tmp_path):
    files = [tmp_path / "first.toml", tmp_path / "second.toml"]
    for file in files:
        GuardedAccount().init(file, f"main/{','.join(NODES)}")
    assert len({"", *(load(file).service.id for file in files)}) == 3


@pytest.mark.extended
@pytest.mark.parametrize(("keys", "is_stated"), [({}, False), (STATED_PRODUCTION, True)])
def test_the_real_template_records_whether_the_name_was_stated(keys, is_stated):
    guard = parse_deployment_template(synthesize_guard_stack(keys).template, "keeper")
    assert guard.states_environment is is_stated


class Guard:
    """A guard that was installed as ``installed``, and a file for the same guard in ``written``."""

    def __init__(self, folder, installed, written):
        self.account, self.file = GuardedAccount(), folder / "quorumshift.toml"
        self.account.draft(self.file)
        text = self.file.read_text()
        assert text.count('name = "prod"') == 1
        self.file.write_text(text.replace('name = "prod"', f'name = "{installed}"'))
        self.account.guard(self.file)
        self.file.write_text(text.replace('name = "prod"', f'name = "{written}"'))

    def run(self, line):
        code, _, stderr = run_in_account(self.account, self.file, *shlex.split(line))
        return code, stderr


@pytest.fixture
def started(monkeypatch):
    """The services with which commands got past the check. The commands themselves don't run."""
    services = []
    build = Service.__init__

    def build_and_stop(service, options):
        build(service, options)
        services.append(service)
        raise KeyboardInterrupt

    monkeypatch.setattr(Service, "__init__", build_and_stop)
    return services


@pytest.mark.extended
@pytest.mark.parametrize("line", [INSTALL, "uninstall --yes", *OTHER_CHANGING_COMMANDS])
def test_staging_file_cannot_change_a_production_guard(tmp_path, started, line):
    code, stderr = Guard(tmp_path, "prod", "staging").run(line)
    assert (code, started) == (REFUSED, [])
    assert (
        "is for the staging environment, but db in account 111122223333, us-east-1, is prod"
        in stderr
    )


@pytest.mark.extended
@pytest.mark.parametrize("line", URGENT_COMMANDS)
def test_an_urgent_commands_refusal_prints_a_command_that_needs_no_file(
    tmp_path, started, monkeypatch, line
):
    guard = Guard(tmp_path, "prod", "staging")
    code, stderr = guard.run(line)
    assert (code, started) == (REFUSED, [])

    guard.file.unlink()
    monkeypatch.setattr(
        "quorumshift.adapters.aws.account.Account.client",
        lambda _, service, *more: guard.account.api(service),
    )
    words = shlex.split(stderr.partition("run: quorumshift ")[2])
    simulate_terminal_input(monkeypatch, "")
    main(words)
    (service,) = started
    assert (service.names.root, service.configuration.environment.name) == ("db", "prod")
    assert set(shlex.split(line)) - set(words) <= {"--yes", "--confirm"}
    assert {"--yes", "--confirm"}.isdisjoint(words)


@pytest.mark.extended
@pytest.mark.parametrize(
    ("installed", "line"),
    [
        *(("staging", line) for line in URGENT_COMMANDS + OTHER_CHANGING_COMMANDS),
        *(("prod", line) for line in ("status", "plan", "history", "doctor")),
    ],
)
def test_other_commands_only_warn(tmp_path, started, installed, line):
    _, stderr = Guard(tmp_path, installed, "live").run(line)
    assert started
    assert "WARNING: " in stderr
    assert f"is {installed}." in stderr


@pytest.mark.extended
@pytest.mark.parametrize("line", URGENT_COMMANDS)
@pytest.mark.parametrize("error", ["AccessDenied", "InternalFailure"])
def test_urgent_commands_continue_if_the_environment_cannot_be_read(
    tmp_path, started, monkeypatch, line, error
):
    guard = Guard(tmp_path, "prod", "staging")
    answers = guard.account._answers() | {"get_template": make_client_error(error)}
    monkeypatch.setattr(guard.account, "_answers", lambda: answers)
    guard.run(line)
    assert started


@pytest.mark.extended
def test_deploy_asks_the_observe_function_if_the_template_cannot_be_read(
    tmp_path, started, monkeypatch
):
    guard = Guard(tmp_path, "prod", "staging")
    function = guard.account.templates["db-deployment"]["Resources"]["Observe"]["Properties"]
    response = json.dumps({"variables": function["Environment"]["Variables"]}).encode()
    answers = guard.account._answers() | {
        "get_template": make_client_error("AccessDenied"),
        "invoke": lambda **_: {"Payload": io.BytesIO(response)},
    }
    monkeypatch.setattr(guard.account, "_answers", lambda: answers)
    code, stderr = guard.run("deploy --image v2 --yes")
    assert (code, started) == (REFUSED, [])
    assert "is prod" in stderr
