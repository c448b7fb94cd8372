"""Tests ``--help`` (its imports, content and width) and the CLI's argument parsing."""

import subprocess
import sys

import pytest

from quorumshift.cli.main import COMMANDS, REHEARSE, build_parser, main
from quorumshift.domain.deployment.strategy import parse_strategy

pytestmark = pytest.mark.extended

COMMANDS_WITHOUT_OUTPUT_OPTION = {
    "init",
    "synth",
    "package",
    "complete",
    "schema",
    "manual",
    "policy",
}
"""These commands write files or a script, so they have no ``--output`` format."""
SLOW_IMPORTS = ("boto3", "botocore", "rich", "quorumshift.config.raft", "quorumshift_rehearsal")
SLOW_IMPORTS_FOR_COMMAND_LIST = (
    *SLOW_IMPORTS,
    "dataclasses",
    "importlib.metadata",
    "quorumshift.cli.commands",
)
"""Importing these three extra modules would double the time that ``quorumshift --help`` takes."""


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "slow"),
    [
        ((), SLOW_IMPORTS_FOR_COMMAND_LIST),
        *(((command,), SLOW_IMPORTS) for command in COMMANDS if command != REHEARSE),
    ],
)
def test_help_imports_no_slow_modules(arguments: tuple[str, ...], slow: tuple[str, ...]) -> None:
    code = (
        # argparse itself imports dataclasses.
        "import argparse, sys\nargparse.ArgumentParser().format_help()\ntheirs = {*sys.modules}\n"
        "from quorumshift.cli.entry import main\n"
        f"sys.argv = ['quorumshift', *{arguments!r}, '--help']\n"
        "try: main()\n"
        f"finally: print([one for one in {slow!r} if one in sys.modules.keys() - theirs])"
    )
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert ran.stdout.splitlines()[-1] == "[]"


@pytest.mark.parametrize("command", COMMANDS)
def test_each_commands_help_fits_80_columns_and_lists_exit_codes_and_output_formats(
    command: str, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    with pytest.raises(SystemExit) as exit:
        main([command, "--help"])
    assert exit.value.code == 0
    page = capsys.readouterr().out
    assert max(map(len, page.splitlines())) < 80
    said = " ".join(page.split())
    assert "exit codes: 0 " in said
    assert ("--output {text,json}" in said) is (command not in COMMANDS_WITHOUT_OUTPUT_OPTION)


def test_the_list_of_commands_fits_80_columns(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("COLUMNS", "80")
    page = build_parser("").format_help()
    assert max(map(len, page.splitlines())) < 80
    assert all(f"\n    {command} " in page for command in COMMANDS)


@pytest.mark.parametrize(
    ("arguments", "says"),
    [
        (
            "",
            "a command is required, such as `quorumshift doctor`. "
            "Run `quorumshift --help` to list all commands",
        ),
        ("statsu", "unknown command 'statsu'. Did you mean status? Run `quorumshift --help`"),
        ("xyz", "unknown command 'xyz'. Run `quorumshift --help` to list all commands"),
        ("promote", "unknown command 'promote'. Did you mean approve?"),
        ("continue", "unknown command 'continue'. Did you mean approve?"),
        ("undo", "unknown command 'undo'. Did you mean rollback?"),
        ("--region eu", "put the command before --region, as in `quorumshift status --region`."),
        ("deploy --imgae v2", "unknown option --imgae. Did you mean --image? Run `quorumshift dep"),
        ("stop --yes", "unknown option --yes. Run `quorumshift stop --help` to list all options"),
        ("watch --otput=json", "unknown option --otput. Did you mean --output?"),
        ("rehearse --falt stop", "unknown option --falt. Did you mean --fault?"),
        ("deploy --auto-approve", "unknown option --auto-approve. Run `quorumshift deploy --help`"),
        ("recover --overwrit", "unknown option --overwrit. Run `quorumshift recover --help`"),
        ("install --downgrade", "unknown option --downgrade. Run `quorumshift install --help`"),
        ("rollback --bake", "unknown option --bake. Run `quorumshift rollback --help`"),
        ("selftest --claen", "unknown option --claen. Run `quorumshift selftest --help`"),
        ("resume --cluster", "unknown option --cluster. Run `quorumshift resume --help`"),
        ("rollback --alarms", "unknown option --alarms. Run `quorumshift rollback --help`"),
        ("rollback --snapshot", "unknown option --snapshot. Run `quorumshift rollback --help`"),
        (
            "history 5",
            "unexpected argument '5'. Run `quorumshift history --help` to list all options",
        ),
    ],
)
def test_an_unknown_command_or_option_gets_a_one_line_error_with_a_hint(
    arguments: str, says: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert main(arguments.split()) == 2
    said = capsys.readouterr()
    assert (said.out, len(said.err.splitlines())) == ("", 1)
    assert says in said.err


@pytest.mark.parametrize("words", ["approve", "reject", "plan --deployment"])
@pytest.mark.parametrize("start", ["-N", "-h", "--"])
def test_a_deployment_id_may_begin_with_a_hyphen(words, start):
    command, *more = words.split()
    which = f"{start}WGC2ZR-taawPAYr_aU5"
    options = build_parser(command).parse_args([command, *more, which, "--region", "eu-west-1"])
    assert (options.deployment, options.region) == (which, "eu-west-1")


def test_the_version_option_prints_the_version(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["--version"]) == 0
    assert capsys.readouterr().out.startswith("quorumshift 0.")


@pytest.mark.parametrize("name", ["blue-green", "linear", "canary"])
def test_rehearse_accepts_a_strategy_name_without_a_percentage_or_interval(name: str) -> None:
    options = build_parser().parse_args(["rehearse", "--engine", "ecs", "--strategy", name])
    assert parse_strategy(options.strategy).kind == name.upper().replace("-", "_")


@pytest.mark.parametrize(
    ("line", "option", "value"),
    [
        ("init --server ZooKeeper", "server", "zookeeper"),
        ("raft check --dialect NATS 127.0.0.1:4222", "dialect", "nats"),
        ("rehearse --service Vault", "service", "vault"),
        ("rehearse --engine ECS", "engine", "ecs"),
        ("status --output JSON", "output", "json"),
        ("watch --wait-until allowtraffic", "wait_until", "AllowTraffic"),
    ],
)
def test_option_choices_are_case_insensitive(line, option, value):
    words = line.split()
    assert getattr(build_parser(words[0]).parse_args(words), option) == value
