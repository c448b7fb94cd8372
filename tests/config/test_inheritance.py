"""Tests ``extends``, which merges a configuration file with a base file."""

import shutil
import tomllib
from pathlib import Path

import pytest
import tomli_w
import trustme
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.cli.commands.build import warn_about_todo_comments
from quorumshift.config import load
from quorumshift.config.reading import as_stored, load_for_comparison, load_raft
from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.domain.releases import FORMAT
from quorumshift.files import MAX_FILE_BYTES
from tests.config.files import MINIMAL_TOML, PLAIN_HTTP_TOML, ROOT, load_expecting_error

BASE = MINIMAL_TOML + PLAIN_HTTP_TOML
"""Five lines, of which the last is in ``[load_balancer]``."""
EXTENDS = 'extends = "base.toml"\n'
CHECK = '[[checks]]\nname = "{}"\npath = "/ready"\n'


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_files(own, base=BASE, name="staging.toml"):
    Path("base.toml").write_text(base, encoding="utf-8")
    Path(name).parent.mkdir(exist_ok=True)
    Path(name).write_text(own, encoding="utf-8")
    return Path(name)


@pytest.mark.parametrize("read", [load, load_for_comparison])
def test_tables_are_merged_and_other_values_are_replaced(read):
    base = f'{MINIMAL_TOML}command = ["a", "b"]\nenvironment = {{A = "1", B = "1"}}\n'
    base += PLAIN_HTTP_TOML + CHECK.format("first") + CHECK.format("second")
    own = f'{EXTENDS}[service]\ncommand = ["c"]\nenvironment = {{C = "2", A = "2"}}\n'
    merged = read(write_files(own + CHECK.format("third"), base))
    assert (merged.service.name, merged.service.command) == ("orders", ("c",))
    assert list(merged.service.environment.items()) == [("A", "2"), ("B", "1"), ("C", "2")]
    assert [check.name for check in merged.checks] == ["third"]
    assert read(write_files(f"{EXTENDS}checks = []", base)).checks == ()


def test_raft_check_reads_the_merged_table():
    raft = load_raft(write_files(f"{EXTENDS}raft.port = 7000", '[raft]\ndialect = "etcd"'))
    assert (raft.dialect, raft.port) == ("etcd", 7000)


def test_defaults_follow_the_merged_engine():
    merged = load(write_files(f'{EXTENDS}deployment.engine = "ecs"'))
    Path("whole.toml").write_text(f'{BASE}[deployment]\nengine = "ecs"')
    assert merged == load("whole.toml")


@pytest.mark.extended
@pytest.mark.parametrize("example", ["quorumshift.toml", "examples/etcd/quorumshift.toml"])
@given(data=st.data())
def test_splitting_a_file_does_not_change_what_the_stacks_store(tmp_path_factory, example, data):
    folder = tmp_path_factory.mktemp("split")
    base, own = tomllib.loads((ROOT / example).read_text()), {"extends": "base.toml"}
    keys = [(table, key) for table in base if table != "format" for key in base[table]]
    for table, key in data.draw(st.lists(st.sampled_from(keys), unique=True)):
        own.setdefault(table, {})[key] = base[table].pop(key)
    (folder / "base.toml").write_text(tomli_w.dumps(base))
    (folder / "own.toml").write_text(tomli_w.dumps(own))
    assert as_stored(load(folder / "own.toml")) == as_stored(load(ROOT / example))


@pytest.mark.parametrize(
    ("own", "base", "expected"),
    [
        ("[raft]\nport = 0", "[raft]\nport = 1", "staging.toml:3: raft.port must"),
        ("[raft]\npeer_port = 1", "[raft]\nport = 0", "base.toml:7: raft.port must"),
        ("", "[raft]\nprot = 1", "base.toml:7: raft.prot is not a known key"),
        ("", "[rfat]", "base.toml:6: rfat is not a known table"),
        ("raft = {port = 0}", "[raft]\nport = 1", "staging.toml:2: raft.port must"),
        ("raft = 1", "[raft]\nport = 1", "staging.toml:2: raft must be a table"),
        ("", "[raft]\nport = one", "base.toml:7: not valid TOML"),
        ("", CHECK.format("a") + CHECK.format("!"), "base.toml:10: checks[2].name must"),
        ('[[checks]]\npath = "/"', CHECK.format("a"), "staging.toml:2: checks[1].name is missing"),
        (
            'environment.tags."a.b" = 1',
            '[environment.tags]\na = "x"',
            "staging.toml:2: environment.tags.a.b must",
        ),
        (
            '[service.environment]\nA = "1"',
            "[service.environment]\nB = 2",
            "base.toml:7: service.environment.B must",
        ),
        pytest.param(
            'deployment.engine = "rolling"',
            "",
            "base.toml:5: load_balancer.plain_http has no",
            marks=pytest.mark.guard,
        ),
    ],
)
def test_an_error_names_the_file_and_line_of_the_value(own, base, expected):
    assert load_expecting_error(write_files(EXTENDS + own, BASE + base)).startswith(expected)


@pytest.mark.parametrize(
    ("own", "base", "expected"),
    [
        ('extends = "gone.toml"', "", "staging.toml:1: extends points to gone.toml, which doesn't"),
        ('extends = "."', "", "staging.toml:1: extends points to ., which cannot be read"),
        ('extends = "./staging.toml"', "", "staging.toml:1: extends points to this file itself"),
        (EXTENDS, '\nextends = "staging.toml"', "base.toml:2: extends creates a cycle"),
        (EXTENDS, '\nextends = "other.toml"', "base.toml:2: extends is not allowed here"),
        ('extends = ["base.toml"]', "", "staging.toml:1: extends must be the path of one file"),
        ('extends = " "', "", "staging.toml:1: extends must be the path of one file"),
        ('extends = "\\u0000"', "", "staging.toml:1: extends must be the path of one file"),
        (f"[raft]\n{EXTENDS}", BASE, "staging.toml:2: raft.extends is not a known key. Move"),
    ],
)
def test_a_bad_extends_key_is_explained(own, base, expected):
    assert load_expecting_error(write_files(own, base)).startswith(expected)


def test_the_error_for_a_misspelled_extends_key_has_the_right_spelling():
    error = load_expecting_error(write_files('format = 3\nextend = "base.toml"'))
    assert error.startswith("staging.toml:2: extend is not")
    assert error.endswith("format and extends")


def test_the_size_limit_covers_both_files():
    base = BASE + "#" * (MAX_FILE_BYTES - len(BASE) - len(EXTENDS))
    assert load(write_files(EXTENDS, base)).service.name == "orders"
    assert "too large together" in load_expecting_error(write_files(EXTENDS + "\n", base))


@pytest.mark.parametrize("read", [load, load_for_comparison, load_raft])
@pytest.mark.parametrize("newer", ["staging.toml", "base.toml"])
def test_a_newer_format_in_either_file_is_refused(read, newer):
    formats = {"staging.toml": FORMAT, "base.toml": FORMAT, newer: FORMAT + 1}
    own, base = (f"format = {number}\n" for number in formats.values())
    with pytest.raises(InvalidConfiguration, match=f"{newer}:1: format .*Upgrade quorumshift"):
        read(write_files(own + EXTENDS, base + BASE))


def test_files_without_a_format_key_do_not_default_to_plain_http(caplog):
    file = write_files(EXTENDS, MINIMAL_TOML)
    assert "load_balancer" in load_expecting_error(file)
    assert not load_for_comparison(file).load_balancer.plain_http
    assert not caplog.messages


@pytest.mark.parametrize("holder", [".", "environments"])
def test_a_relative_path_starts_from_the_file_that_contains_it(holder):
    setting = 'database.ca_file = "ca.pem"\n'
    own = 'extends = "../base.toml"\n' + (setting if holder == "environments" else "")
    file = write_files(own, setting + BASE, "environments/staging.toml")
    for folder in (".", "environments"):
        trustme.CA().cert_pem.write_to_path(f"{folder}/ca.pem")
    assert load(file).database.ca_file == str(Path(holder, "ca.pem").resolve())


def test_the_base_path_may_be_written_as_on_windows():
    file = write_files("extends = '..\\base.toml'", name="environments/staging.toml")
    assert load(file).service.name == "orders"


def test_a_symbolic_link_finds_the_base_file_from_its_target():
    target = write_files(EXTENDS, name="environments/staging.toml")
    shutil.move("base.toml", "environments")
    Path("quorumshift.toml").symlink_to(target)
    assert load("quorumshift.toml").service.name == "orders"


def test_todo_comments_are_reported_in_both_files(capsys):
    warn_about_todo_comments(write_files(f"{EXTENDS}# TO DO", f"{BASE}# TO DO"))
    output = " ".join(capsys.readouterr().err.split())
    assert "in staging.toml (line 2)" in output
    assert "in base.toml (line 6)" in output
