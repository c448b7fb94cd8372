"""Tests which program a rehearsal runs as the service: a Dockerfile's files, a ``--command``, or a
sample (a *stand-in*)."""

import json
import os
import shlex
import subprocess
import sys
from pathlib import PurePosixPath

import pytest

from awsstage.core.preflight import CannotStart
from quorumshift import starter
from quorumshift.config import load
from quorumshift_rehearsal.faults.table import parse_fault
from quorumshift_rehearsal.options import Options
from quorumshift_rehearsal.programs.dockerfile import read_dockerfile
from quorumshift_rehearsal.programs.etcd import BUNDLED, find_etcd
from quorumshift_rehearsal.samples import ETCD, HTTP
from quorumshift_rehearsal.security import find_openssl
from tests.etcd_releases import build_path, read_pinned_version
from tests.rehearsal.command_runner import COMMAND
from tests.rehearsal.quick_config import write_quick_config
from tests.synthesized import ETCD as OWN_SUPERVISOR

pytestmark = pytest.mark.extended


def make_options(file, fault=None, command=()):
    return Options(3, 20, 50, 60.0, fault and parse_fault(fault), file, command=command)


def write_script(file, text, mode=0o755):
    file.write_text(f"#!/bin/sh\n{text}\n")
    file.chmod(mode)
    return file


WITHOUT_SECURITY = {"raft.secure": False, "raft.tls": "off"}


@pytest.fixture
def started(tmp_path):
    """The configuration in a folder that ``init --server etcd`` has filled."""
    for name, content in starter.build_files("etcd", "orders").items():
        (tmp_path / name).write_bytes(content)
    return tmp_path / starter.CONFIGURATION


def test_project_from_init_is_rehearsed_without_a_stand_in_or_overrides(started):
    rehearsal_options = make_options(started, "stop@promote-2")
    assert not rehearsal_options.program.stand_in
    assert rehearsal_options.overrides == ({} if find_openssl() else WITHOUT_SECURITY)


def test_rehearsal_says_if_its_etcd_has_another_minor_version_than_the_dockerfile(started):
    dockerfile = started.with_name(starter.DOCKERFILE)
    original = dockerfile.read_text().replace("FROM ", "FROM --platform=linux/amd64 ")

    def describe_with(version):
        dockerfile.write_text(original.replace(read_pinned_version(), version))
        return str(make_options(started).program)

    assert "The Dockerfile has etcd 3.99.1, so this rehearsal can't" in describe_with("3.99.1")
    assert "releases/tag/v3.99.1" in describe_with("3.99.1")
    another_patch = f"{find_etcd().version.rpartition('.')[0]}.99"
    assert "The Dockerfile has" not in describe_with(another_patch)


@pytest.mark.parametrize(
    ("file", "fault", "says"),
    [
        (None, "slow-green", "--fault slow-green works only with a sample service"),
        (ETCD.configuration, None, "the etcd sample, not your own code"),
        (OWN_SUPERVISOR, None, "To run your own program, use --command"),
    ],
)
def test_stand_in_is_announced_and_gets_peer_discovery_and_a_bootstrap_port(
    started, file, fault, says
):
    rehearsal_options = make_options(file or started, fault)
    assert rehearsal_options.program.stand_in
    assert says in str(rehearsal_options.program)
    rehearsed = load(rehearsal_options.configuration, rehearsal_options.overrides)
    assert rehearsed.peers_name
    assert rehearsed.raft.bootstrap_port


def test_dockerfile_parser_handles_stages_comments_continuations_and_crlf(tmp_path):
    (tmp_path / "my file").touch()
    text = (
        "\ufeff# a comment\r\nFROM a AS etcd\r\nENV GONE=1\r\nfrom b\r\n"
        "copy --from=etcd \\\r\n  # inside\r\n  /bin/etcd /usr/bin/\r\n"
        'WORKDIR /opt\r\nCOPY --chmod=750 ["my file", "run"]\r\n'
        'ENV A="1 2" B=3\r\nENV C four five\r\nRUN false\r\nENTRYPOINT ["/opt/run"]\r\nCMD ["x"]'
    )
    (tmp_path / "Dockerfile").write_text(text, newline="")
    layout = read_dockerfile(tmp_path / "Dockerfile", {"etcd": BUNDLED / "etcd"})
    assert layout.files == {
        PurePosixPath("/usr/bin/etcd"): (BUNDLED / "etcd", None),
        PurePosixPath("/opt/run"): (tmp_path / "my file", 0o750),
    }
    assert layout.environment == {"A": "1 2", "B": "3", "C": "four five"}
    assert (layout.entrypoint, layout.command) == (["/opt/run"], ["x"])


def test_missing_copy_source_is_reported_with_its_dockerfile_line(started):
    started.with_name(starter.LAUNCHER).unlink()
    # Line 7 of the starter's Dockerfile copies the launcher.
    with pytest.raises(CannotStart, match=r"Dockerfile:7: COPY: .*launcher\.pyz is missing"):
        make_options(started).program  # noqa: B018 # it raises


@pytest.mark.parametrize(
    ("prints", "version", "origin"),
    [
        ("echo etcd Version: 3.5.30", "3.5.30", "from /"),
        ("echo etcd Version: 3.4.23", "3.5.1", "is version 3.4.23, which is too old"),
        ("exit 132", "3.5.1", "did not report its version"),
    ],
)
def test_etcd_on_the_path_is_used_only_if_it_is_new_enough(
    tmp_path, monkeypatch, prints, version, origin
):
    """Otherwise the rehearsal uses the bundled etcd, which is version 3.5.1."""
    write_script(tmp_path / "etcd", prints)
    monkeypatch.setenv("PATH", os.pathsep.join([os.path.dirname(sys.executable), str(tmp_path)]))
    found = find_etcd.__wrapped__()
    assert found.version == version
    assert origin in found.origin
    assert found.files["etcdutl"] == BUNDLED / "etcdutl"


@pytest.mark.parametrize(
    ("command", "fault", "says"),
    [
        ("./missing", None, "missing was not found"),
        ("node.sh", None, r"did you mean \./node\.sh"),
        ("./plain", None, "plain is not executable"),
        ("./node.sh", "slow-green", "works only with the sample services"),
    ],
)
def test_unusable_command_is_rejected_with_the_reason(tmp_path, monkeypatch, command, fault, says):
    write_script(tmp_path / "node.sh", "")
    write_script(tmp_path / "plain", "", 0o644)
    monkeypatch.chdir(tmp_path)
    with pytest.raises(CannotStart, match=says):
        make_options(HTTP.configuration, fault, (command,)).program  # noqa: B018 # it raises


def test_rehearsal_command_paths_are_relative_to_the_configuration_file(tmp_path):
    node, settings = write_script(tmp_path / "node", ""), write_script(tmp_path / "node.conf", "")
    file = write_quick_config(
        HTTP, tmp_path, {"[raft]": '[rehearsal]\ncommand = ["./node", "node.conf"]\n[raft]'}
    )
    assert make_options(file).program.command == (str(node), str(settings))


def rehearse(file, command):
    arguments = ["--rate", "20", "--config", str(file), "--command", shlex.join(command)]
    return subprocess.run([*COMMAND, *arguments], capture_output=True, text=True)


@pytest.mark.slow
def test_program_that_exits_at_startup_fails_the_rehearsal_with_its_output(tmp_path):
    dying = write_script(
        tmp_path / "node", "env | grep AWSSTAGE_[TIF]; echo no licence found; exit 7"
    )
    process = rehearse(HTTP.configuration, [str(dying)])
    assert process.returncode == 2
    assert "exited with code 7" in process.stderr
    assert "no licence found" in process.stderr
    assert "AWSSTAGE_" not in process.stderr, "AWS gives a task no such variable"


@pytest.mark.slow
def test_custom_command_is_deployed_without_measuring_writes(tmp_path):
    (tmp_path / "node.pyz").write_bytes(starter.build_launcher("etcd"))
    # etcd's /health is a linearizable read, which a leadership transfer may fail.
    own = write_quick_config(ETCD, tmp_path, {"launcher = true": "", '"/health"': '"/version"'})
    process = rehearse(own, [sys.executable, str(tmp_path / "node.pyz"), "etcd"])
    assert process.returncode == 0, process.stderr[-4000:]
    result = json.loads(process.stdout)
    assert (result["standIn"], result["versionServed"]) == (False, "2")
    assert result["requests"]["sent"] == ["GET /version"]
    assert (result["writes"]["measured"], result["quorum"]["measured"]) == (False, True)
    assert (result["requests"]["failed"], result["quorum"]["lostSeconds"]) == (0, 0), process.stderr


@pytest.mark.slow
@pytest.mark.seam("starter")
def test_a_new_starter_is_deployed_without_losses_on_the_etcd_that_it_pins(started, monkeypatch):
    monkeypatch.setenv("PATH", build_path())
    arguments = ["--rate", "20", "--config", str(started)]
    process = subprocess.run([*COMMAND, *arguments], capture_output=True, text=True)
    assert process.returncode == 0, process.stderr[-4000:]
    result = json.loads(process.stdout)
    assert f"with etcd {read_pinned_version()}, from " in result["program"]
    assert (result["standIn"], result["versionServed"]) == (False, "2")
    assert (result["writes"]["lost"], result["quorum"]["lostSeconds"]) == (0, 0), process.stderr
