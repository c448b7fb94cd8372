"""Tests each command's error message when quorumshift.toml is missing or no guard is installed.

``account.draft(file)`` runs ``init`` to write the configuration of a guard called ``db``.

``run_in_account`` returns the exit code, stdout and stderr. Exit code 1 is an error, 2 is bad
usage, and 4 is a refusal.
"""

import re
import shlex

import pytest

from guard_tests.cli.guarded_account import GuardedAccount
from guard_tests.cli.unguarded_account import UnguardedAccount
from quorumshift.cli.main import COMMANDS, _list_options, build_parser, main
from quorumshift.config import load
from tests.adapters.aws.api import make_client_error
from tests.cli.accounts import REGION
from tests.cli.running import run_in_account

pytestmark = pytest.mark.extended

ARGUMENTS = {
    **dict.fromkeys(("deploy", "rollback", "resume", "install", "uninstall"), "--yes"),
    "plan": "--output json",
    "policy": "on-call",
    "probe": "protected --yes",
    "replace": "db-1 --yes",
    "unlock": "--all",
    "user": "billing",
    "wait": "true",
}
COMMANDS_WITH_GUARD_OPTION = [
    name for name in COMMANDS if "--guard" in _list_options(build_parser(name), name)
]
COMMANDS_THAT_NEED_A_GUARD = [
    name
    for name in COMMANDS_WITH_GUARD_OPTION
    if name not in ("doctor", "policy", "probe", "uninstall")
]
EXIT_CODES_WITHOUT_GUARD = {
    **dict.fromkeys(("approve", "reject", "pause", "resume"), 4),
    **dict.fromkeys(("rollback", "recover", "snapshot", "unlock", "user"), 2),
}


def build_command_line(command):
    return [command, *ARGUMENTS.get(command, "").split()]


@pytest.mark.parametrize("command", [*COMMANDS_WITH_GUARD_OPTION, "install"])
def test_the_missing_file_error_suggests_init_and_the_guard_option_where_supported(
    command, tmp_path, monkeypatch, capsys
):
    monkeypatch.chdir(tmp_path)
    assert main([*build_command_line(command), "--region", "eu-west-1"]) == 2
    stderr = capsys.readouterr().err
    assert "quorumshift.toml: no such file. Run `quorumshift init` to create one" in stderr
    guard_option_hint = "with `quorumshift list --region eu-west-1` and pass --name NAME"
    assert (guard_option_hint in stderr) is (command != "install")


@pytest.mark.parametrize("command", COMMANDS_THAT_NEED_A_GUARD)
def test_commands_report_a_missing_guard_and_suggest_the_install_command(command, tmp_path):
    account, file = UnguardedAccount(), tmp_path / "my file.toml"
    account.draft(file)
    code, _, stderr = run_in_account(account, file, *build_command_line(command))
    assert code == EXIT_CODES_WITHOUT_GUARD.get(command, 1), stderr
    assert stderr.startswith(f"quorumshift {command}: guard db not found in {REGION}")
    # These are the generic messages for a missing resource and for a crash.
    assert not re.search("is not deployed|unexpected error", stderr)
    advised = shlex.split(re.findall("`(.*?)`", stderr)[0])
    assert advised == ["quorumshift", "install", "--config", str(file), "--region", REGION]


@pytest.mark.parametrize("command", ["doctor", "status"])
def test_nothing_warns_about_the_table_of_a_guard_that_is_not_installed(command, tmp_path):
    account, file = UnguardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    assert "DynamoDB" not in run_in_account(account, file, command)[2]


@pytest.mark.parametrize(
    "executions",
    [{"executions": []}, make_client_error("AccessDeniedException")],
    ids=["its stack has another name", "AWS does not say"],
)
def test_a_guard_is_not_reported_missing_if_its_state_machine_exists_or_is_unreadable(
    executions, tmp_path
):
    account, file = UnguardedAccount(), tmp_path / "quorumshift.toml"
    account.draft(file)
    account.executions = executions
    assert "guard db not found" not in run_in_account(account, file, "history")[2]


def test_init_takes_the_environment_name_from_the_services_environment_tag(tmp_path):
    class Tagged(GuardedAccount):
        def _answers(self):
            answers = super()._answers()

            def services(include=(), **given):
                tags = [{"key": "Environment", "value": "staging"}] if "TAGS" in include else []
                found = answers["describe_services"](**given)["services"]
                return {"services": [service | {"tags": tags} for service in found]}

            return answers | {"describe_services": services}

    Tagged().draft(file := tmp_path / "quorumshift.toml")
    assert load(file).environment.name == "staging"


def test_history_reports_a_missing_permission_to_read_the_stacks_template(tmp_path):
    class Denied(UnguardedAccount):
        def _answers(self):
            return super()._answers() | {"get_template": make_client_error("AccessDenied")}

    UnguardedAccount().draft(file := tmp_path / "quorumshift.toml")
    assert (
        "without the cloudformation:GetTemplate permission"
        in run_in_account(Denied(), file, "history")[2]
    )
