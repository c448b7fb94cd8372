"""Tests the files that ``quorumshift init --server etcd`` writes."""

import io
import subprocess
import sys
import zipfile
from dataclasses import replace
from pathlib import Path

import pytest

from quorumshift import starter
from quorumshift.cli.main import main
from quorumshift.config import LoadBalancer, load
from quorumshift.servers.etcd.launcher.json_clients import CLIENT_CHECK_PATH, HEALTH_PATH
from tests.etcd_releases import read_pinned_version

GIT_FILES = [".gitattributes", ".gitignore"]
FILES = ["Dockerfile", "launcher.pyz", "quorumshift.toml"]


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return tmp_path


def list_file_names(folder):
    return sorted(file.name for file in folder.iterdir())


def test_init_writes_a_dockerfile_the_launcher_and_a_matching_configuration(folder):
    assert main(["init", "--server", "etcd", "--name", "orders"]) == 0
    assert list_file_names(folder) == GIT_FILES + FILES
    written = load(folder / "quorumshift.toml")
    assert (written.raft.launcher, written.load_balancer.internal) == (True, True)
    assert written.service.health_path == HEALTH_PATH


@pytest.mark.guard
def test_the_rolling_cluster_has_no_load_balancer_and_sends_clients_to_the_launcher(folder):
    """``usual`` is the blue/green starter. The rolling one locks tasks for ECS's maximum of 48
    hours."""
    assert main(["init", "--server", "etcd", "--engine", "rolling", "--name", "orders"]) == 0
    assert list_file_names(folder) == GIT_FILES + FILES
    (folder / "usual.toml").write_bytes(
        starter.build_files("etcd", "orders")[starter.CONFIGURATION]
    )
    written, usual = load(folder / "quorumshift.toml"), load(folder / "usual.toml")
    assert (written.deployment.engine, written.load_balancer) == (
        "rolling",
        LoadBalancer(internal=False),
    )
    assert written.service == replace(usual.service, trial_path="", id=written.service.id)
    assert [check.path for check in written.checks] == [CLIENT_CHECK_PATH]
    assert written.raft == replace(usual.raft, lock_minutes=48 * 60)
    assert written.discovery == usual.discovery


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ("--engine rolling", "no template for --engine rolling (available: codedeploy and ecs)"),
        pytest.param(
            "--server nats --engine ecs",
            "no template for --engine ecs (available: rolling)",
            marks=pytest.mark.guard,
        ),
        ("--server etcd --host etcd.example.com", "--host would publish etcd's own API"),
        pytest.param(
            "--server rabbitmq --vpc vpc-0123abcd",
            "apply only to a new service",
            marks=pytest.mark.guard,
        ),
        ("--host https://example.com/a", "is not a hostname"),
        ("--vpc default", "is not a VPC's ID"),
        ("--environment stagign", "is neither production nor staging"),
    ],
)
def test_init_rejects_an_option_that_does_not_fit_the_server(folder, options, said, capsys):
    assert main(["init", *options.split()]) == 2
    assert said in capsys.readouterr().err
    assert list_file_names(folder) == []


@pytest.mark.parametrize("name", ["a1", "internal-store", "x" * 25, "My Store_2"])
def test_any_name_gives_a_configuration_that_loads(folder, name):
    assert main(["init", "--server", "etcd", "--name", name]) == 0
    assert load(folder / "quorumshift.toml").peers_name.endswith(".internal")


def test_the_dockerfile_pins_the_etcd_release_that_ci_runs():
    dockerfile = starter.build_files("etcd", "orders")["Dockerfile"].decode()
    assert f"/etcd:v{read_pinned_version()} AS etcd" in dockerfile


def test_the_dockerfile_passes_hadolint(folder):
    main(["init", "--server", "etcd"])
    linter = Path(sys.executable).with_name("hadolint")
    ran = subprocess.run([linter, "--no-color", "Dockerfile"], capture_output=True, text=True)
    assert (ran.returncode, ran.stdout) == (0, "")


@pytest.mark.parametrize("there", FILES)
def test_init_writes_nothing_if_any_of_its_files_already_exists(folder, there, capsys):
    (folder / there).write_text("mine")
    assert main(["init", "--server", "etcd"]) == 2
    assert f"{there} already exists and was not overwritten" in capsys.readouterr().err
    assert list_file_names(folder) == [there]
    assert (folder / there).read_text() == "mine"


def test_server_option_cannot_be_combined_with_from_service(folder, capsys):
    assert main(["init", "--server", "etcd", "--from-service", "a/b"]) == 2
    assert "cannot be combined with --from-service" in capsys.readouterr().err


def test_the_launcher_carries_the_licence_of_its_library():
    assert b"MIT" in zipfile.ZipFile(io.BytesIO(starter.build_launcher("etcd"))).read(
        "h11/LICENSE.txt"
    )


def test_launcher_archive_does_not_depend_on_the_build_time(monkeypatch):
    first = starter.build_launcher("etcd")
    monkeypatch.setattr("time.time", lambda: 2e9)
    assert starter.build_launcher("etcd") == first
