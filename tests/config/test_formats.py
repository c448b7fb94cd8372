"""The key ``format``, and files without it."""

from __future__ import annotations

import subprocess
import sys
import tomllib

import pytest

from quorumshift import starter
from quorumshift.adopt.drafting import RunningService, draft_new_service, draft_running_service
from quorumshift.config import load
from quorumshift.config.reading import checked, load_raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.releases import FORMAT
from tests.config.files import ROOT, SMALLEST, refusal

OF_FORMAT_1 = [
    ("[load_balancer]\n", "load_balancer.plain_http", True, "PLAIN HTTP"),
    ("[alarms]\nperiod_seconds = 10\n", "alarms.period_seconds", 60, "10 is treated as 60"),
    ("[alarms]\nperiod_seconds = 30\n", "alarms.period_seconds", 60, "30 is treated as 60"),
    ("[raft]\nlock_minutes = 5\n", "raft.lock_minutes", 60, "5 is treated as 60"),
]


@pytest.mark.parametrize(("text", "key", "value", "warning"), OF_FORMAT_1)
def test_what_format_1_allowed_loads_only_without_a_format(
    write, caplog, text, key, value, warning
):
    table, name = key.split(".")
    assert getattr(getattr(load(write(SMALLEST + text)), table), name) == value
    assert [warning in said for said in caplog.messages] == [True]
    assert table in refusal(write(f"format = {FORMAT}\n{SMALLEST}{text}"))


def test_the_warning_reaches_standard_error_once(write):
    file = write(f"{SMALLEST}[load_balancer]\n")
    program = f"from quorumshift.config import load; load({str(file)!r}); load({str(file)!r})"
    ran = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True)
    assert (ran.stdout, ran.stderr.count("\n")) == ("", 1)
    assert ran.stderr.startswith(f"WARNING: {file}:3: the listeners use PLAIN HTTP")


@pytest.mark.parametrize("read", [load, load_raft])
@pytest.mark.parametrize(
    ("value", "says"),
    [
        (FORMAT + 1, "Upgrade quorumshift"),
        *((bad, "positive integer") for bad in (0, "true", "'3'")),
    ],
)
def test_a_newer_format_is_refused_before_its_unknown_keys(write, read, value, says):
    with pytest.raises(InvalidConfiguration, match=f":1: format .*{says}"):
        read(write(f"format = {value}\n{SMALLEST}[raft]\nnew_key = 1\n"))


def test_every_new_file_names_its_format():
    shipped = [ROOT / "quorumshift.toml", *ROOT.glob("examples/**/quorumshift.toml")]
    texts = [
        *(file.read_text() for file in shipped),
        *(
            starter.build_files(one, "a1")[starter.CONFIGURATION].decode()
            for one in starter.list_servers()
        ),
        draft_new_service("orders"),
        draft_running_service(RunningService("shop", "orders", "ECS", 3)),
    ]
    assert {tomllib.loads(text).get("format") for text in texts} == {FORMAT}


def test_only_a_file_without_a_format_may_call_its_own_configuration_blue_green(tmp_path, caplog):
    file = tmp_path / "quorumshift.toml"
    text = '[service]\nname = "orders"\n[load_balancer]\nplain_http = true\n'
    text += '[deployment]\nconfig = "blue-green"\n'
    file.write_text(text)
    assert checked(load(file)).deployment.config == "blue-green"
    assert "is treated as a custom CodeDeploy configuration" in caplog.text
    file.write_text(f"format = 3\n{text}")
    with pytest.raises(InvalidConfiguration, match="is an ECS deployment strategy"):
        load(file)
