"""Tests the ``format`` key, which versions quorumshift.toml, and older files that lack it."""

import subprocess
import sys
import tomllib

import pytest

from quorumshift import starter
from quorumshift.adopt.drafting import RunningService, draft_running_service
from quorumshift.config import load
from quorumshift.config.reading import checked, load_raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.releases import FORMAT
from tests.config.files import MINIMAL_TOML, ROOT, load_expecting_error

LEGACY_SETTINGS = [
    ("[load_balancer]\n", "load_balancer.plain_http", True, "PLAIN HTTP"),
    ("[alarms]\nperiod_seconds = 10\n", "alarms.period_seconds", 60, "10 is treated as 60"),
    ("[alarms]\nperiod_seconds = 30\n", "alarms.period_seconds", 60, "30 is treated as 60"),
    ("[raft]\nlock_minutes = 5\n", "raft.lock_minutes", 60, "5 is treated as 60"),
]
"""TOML that only format 1 allowed, the affected key, the value that it gets, and the warning."""


@pytest.mark.parametrize(("text", "key", "value", "warning"), LEGACY_SETTINGS)
def test_legacy_settings_warn_without_a_format_key_and_fail_in_the_current_format(
    write, caplog, text, key, value, warning
):
    table, name = key.split(".")
    assert getattr(getattr(load(write(MINIMAL_TOML + text)), table), name) == value
    assert [warning in said for said in caplog.messages] == [True]
    assert table in load_expecting_error(write(f"format = {FORMAT}\n{MINIMAL_TOML}{text}"))


def test_a_legacy_warning_is_printed_to_stderr_once_even_if_the_file_is_loaded_twice(write):
    file = write(f"{MINIMAL_TOML}[load_balancer]\n")
    program = f"from quorumshift.config import load; load({str(file)!r}); load({str(file)!r})"
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (ran.stdout, ran.stderr.count("\n")) == ("", 1)
    # Line 3 is the [load_balancer] header.
    assert ran.stderr.startswith(f"WARNING: {file}:3: the listeners use PLAIN HTTP")


@pytest.mark.parametrize("read", [load, load_raft])
@pytest.mark.parametrize(
    ("value", "says"),
    [
        (FORMAT + 1, "Upgrade quorumshift"),
        *((bad, "positive integer") for bad in (0, "true", "'3'")),
    ],
)
def test_a_newer_or_invalid_format_is_reported_before_any_unknown_keys(write, read, value, says):
    with pytest.raises(InvalidConfiguration, match=f":1: format .*{says}"):
        read(write(f"format = {value}\n{MINIMAL_TOML}[raft]\nnew_key = 1\n"))


def test_every_example_and_generated_file_declares_the_current_format():
    shipped = [ROOT / "quorumshift.toml", *ROOT.glob("examples/**/quorumshift.toml")]
    texts = [
        *(file.read_text() for file in shipped),
        *(
            starter.build_files(one, "a1")[starter.CONFIGURATION].decode()
            for one in starter.list_servers()
        ),
        draft_running_service(RunningService("shop", "orders", "ECS", 3)),
    ]
    assert {tomllib.loads(text).get("format") for text in texts} == {FORMAT}


def test_a_codedeploy_config_named_blue_green_is_accepted_only_without_a_format_key(
    tmp_path, caplog
):
    file = tmp_path / "quorumshift.toml"
    text = '[service]\nname = "orders"\n[load_balancer]\nplain_http = true\n'
    text += '[deployment]\nconfig = "blue-green"\n'
    file.write_text(text)
    assert checked(load(file)).deployment.config == "blue-green"
    assert "is treated as a custom CodeDeploy configuration" in caplog.text
    file.write_text(f"format = 3\n{text}")
    with pytest.raises(InvalidConfiguration, match="is an ECS deployment strategy"):
        load(file)
