"""Tests ``raft vendor``, and the warning that names it."""

import json
import shutil
from pathlib import Path

import pytest

from quorumshift import bundle
from quorumshift.adopt import vendoring
from quorumshift.adopt.vendoring import RECORD, compute_checksum
from quorumshift.cli.main import main
from quorumshift.doctor.package_copies import describe_outdated, find_copies
from quorumshift.domain.cluster.server_state import Package

COPY = Path("quorumshift")
GO_0_12 = {"run.go": "package quorumshift\n", "old.go": "// old\n"}
GO_0_13 = {
    "run.go": "package quorumshift\n// new\n",
    "version.go": 'const Version = "0.13.0"\n',
    "log.go": "// log\n",
}
GO_0_14 = {"run.go": "package quorumshift\n// newer\n", "version.go": 'const Version = "0.14.0"\n'}
GO_MOD = """module example.com/node

go 1.27.0

require (
\tx.io/raft v1.8.0
\tx.io/bolt v1.5.1
\tx.io/sync v0.25.0
\tx.io/color v1.19.0 // indirect
)
"""
RUST = {"Cargo.toml": 'name = "quorumshift"\nversion = "0.13.0"\n', "src/lib.rs": "// lib\n"}


def write(folder, files):
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(text.encode())


def read(folder):
    files = (file for file in folder.rglob("*") if file.is_file() and file.name != RECORD)
    return {file.relative_to(folder).as_posix(): file.read_bytes().decode() for file in files}


@pytest.fixture(autouse=True)
def ship(tmp_path, monkeypatch):
    """Enter an empty repository, and return a function that replaces the shipped Go package."""
    examples = tmp_path / "bundle" / "examples" / "http"
    monkeypatch.setattr(bundle, "root", lambda: tmp_path / "bundle")
    checksums = {name: compute_checksum(text.encode()) for name, text in GO_0_12.items()}
    write(tmp_path, {"released.json": json.dumps({"0.12.0": {"go": checksums, "rust": {}}})})
    monkeypatch.setattr(vendoring, "RELEASED", tmp_path / "released.json")
    (tmp_path / "repository" / ".git").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "repository")

    def ship(files):
        shutil.rmtree(examples / "hashicorp", ignore_errors=True)
        write(examples / "hashicorp" / COPY, files | {"run_test.go": ""})
        write(examples / "hashicorp", {"go.mod": GO_MOD})

    ship(GO_0_13)
    write(examples / "openraft" / COPY, RUST | {"tests/unit.rs": "", "target/built.rs": ""})
    return ship


@pytest.fixture
def vendor(capsys):
    def run(*arguments):
        code = main(["raft", "vendor", *arguments])
        return code, " ".join("".join(capsys.readouterr()).split())

    return run


@pytest.mark.parametrize(
    ("project_file", "files", "step"),
    [("go.mod", GO_0_13, "`go mod tidy`"), ("Cargo.toml", RUST, "`cargo add --path quorumshift`")],
)
def test_first_copy_is_in_the_projects_language_and_has_no_tests(vendor, project_file, files, step):
    Path(project_file).touch()
    code, output = vendor()
    assert (code, read(COPY)) == (0, files)
    assert step in output
    assert "`git add quorumshift`" in output
    assert "already has version 0.13.0" in vendor()[1]


def test_an_existing_go_module_is_told_to_raise_only_its_older_requirements(vendor):
    own = "go 1.21\nrequire x.io/raft v1.7.0\nrequire (\n\tx.io/bolt v1.10.0 // indirect\n)\n"
    write(Path(), {"go.mod": own})
    assert "`go get go@1.27.0 x.io/raft@v1.8.0 x.io/sync@v0.25.0`" in vendor()[1]
    write(Path("current"), {"go.mod": GO_MOD})
    assert "go get" not in vendor("current")[1]


@pytest.mark.parametrize("project_files", [(), ("go.mod", "Cargo.toml")])
def test_unclear_language_must_be_given(vendor, project_files):
    write(Path(), dict.fromkeys(project_files, ""))
    code, output = vendor("server")
    assert (code, Path("server").exists()) == (2, False)
    assert "--language" in output
    assert vendor("server", "--language", "rust")[0] == 0
    assert read("server" / COPY) == RUST


@pytest.mark.parametrize("newline", ["\n", "\r\n"])
def test_copy_of_0_12_is_found_and_updated_and_the_teams_files_stay(vendor, newline):
    folder, own = Path("services/orders/internal/raft"), {"ours.go": "// ours\n"}
    write(folder, {name: text.replace("\n", newline) for name, text in GO_0_12.items()} | own)
    assert vendor()[0] == 0
    assert read(folder) == GO_0_13 | own


def test_record_allows_updating_a_version_that_was_never_released(vendor, ship):
    vendor("--language", "go")
    ship(GO_0_14)
    assert vendor()[0] == 0
    assert read(COPY) == GO_0_14


@pytest.mark.parametrize(
    "name", ["run.go", "old.go", "log.go"], ids=["replaced", "obsolete", "new in the package"]
)
def test_teams_content_is_never_lost(vendor, name):
    files = GO_0_12 | {name: "package quorumshift\n// the team's\n"}
    write(COPY, files)
    code, output = vendor()
    assert (code, read(COPY)) == (2, files)
    assert name in output

    (COPY / name).rename("moved.go")  # as the message advises
    assert vendor("--language", "go")[0] == 0
    assert read(COPY) == GO_0_13


def test_nothing_is_written_through_a_symbolic_link(vendor):
    Path("elsewhere").mkdir()
    COPY.mkdir()
    (COPY / "src").symlink_to("../elsewhere")
    assert vendor("--language", "rust")[0] == 2
    assert read(Path("elsewhere")) == {}


def test_record_cannot_delete_a_file_outside_the_copy(vendor):
    record = {"files": {"../main.go": compute_checksum(b"main")}}
    write(Path(), {"main.go": "main"})
    write(COPY, GO_0_12 | {RECORD: json.dumps(record)})
    assert vendor()[0] == 0
    assert Path("main.go").exists()


@pytest.mark.parametrize("record", ["<<<<<<< HEAD", "[]"])
def test_damaged_record_is_refused(vendor, record):
    write(COPY, GO_0_12 | {RECORD: record})
    code, output = vendor()
    assert (code, read(COPY)) == (2, GO_0_12)
    assert RECORD in output


def test_newer_copy_is_not_downgraded(vendor):
    write(COPY, GO_0_14)
    code, output = vendor()
    assert (code, read(COPY)) == (2, GO_0_14)
    assert "Upgrade quorumshift" in output


def test_one_of_several_copies_must_be_chosen(vendor):
    write("a" / COPY, GO_0_12)
    write("b" / COPY, GO_0_12)
    assert vendor()[0] == 2
    assert vendor("b")[0] == 0
    assert (read("a" / COPY), read("b" / COPY)) == (GO_0_12, GO_0_13)


def test_warning_names_the_command_until_the_copy_and_the_nodes_are_updated(vendor, ship):
    write("server" / COPY, GO_0_12)
    warning = describe_outdated(find_copies(Path.cwd()), {})
    assert "`quorumshift raft vendor server/quorumshift`" in warning.fix
    vendor("server/quorumshift")
    nodes = {"10.0.0.1": Package("go", "0.13.0"), "10.0.0.3": None}
    assert describe_outdated(find_copies(Path.cwd()), nodes) is None

    ship(GO_0_14)
    vendor()
    nodes["10.0.0.2"] = Package("go", "0.15.0")
    warning = describe_outdated(find_copies(Path.cwd()), nodes)
    assert warning.cause == "The Raft package on 10.0.0.1 is older than 0.14.0"
    assert "`quorumshift raft vendor`" in warning.fix
