"""``init`` starts off a team with its own Raft service, from what its Git repository says."""

import os
from pathlib import Path

import pytest
import yaml

from quorumshift.cli.main import main
from quorumshift.config import load
from quorumshift.config.clients import list_clients
from tests.cli.test_init_git import git
from tests.github.test_linters import run_linter

WORKFLOW = Path(".github/workflows/deploy-orders.yml")
TOKEN = "ghp_secret"


@pytest.fixture
def repository(tmp_path, monkeypatch):
    """The current folder: a repository with a Dockerfile, and no remote."""
    root = tmp_path / "orders"
    root.mkdir()
    (root / "Dockerfile").write_text("FROM scratch\nEXPOSE 8080\n")
    git(root, "init", "--quiet")
    monkeypatch.setenv("GIT_CONFIG_GLOBAL", os.devnull)
    monkeypatch.chdir(root)
    return root


def init(capsys, *options):
    assert main(["init", "--name", "orders", *options]) == 0
    return " ".join("".join(capsys.readouterr()).split())


def read_job(root):
    job = yaml.safe_load((root / WORKFLOW).read_text(encoding="utf-8"))["jobs"]["deploy"]
    return job, {step.get("id"): step for step in job["steps"]}


@pytest.mark.parametrize("options", [(), ("--server", "http")])
def test_the_starter_is_private_alerts_someone_and_is_backed_up(repository, capsys, options):
    git(repository, "remote", "add", "origin", "https://github.com/acme/shop")
    printed = init(capsys, "--email", "on-call@example.com", *options)
    configuration = load(repository / "quorumshift.toml")
    assert configuration.raft.dialect == "http"
    assert configuration.raft.port != configuration.service.port
    assert configuration.load_balancer.internal
    assert not list_clients(configuration)
    assert configuration.notifications.email == "on-call@example.com"
    assert configuration.schedule.enabled
    assert not configuration.github.register
    assert (configuration.raft.snapshot_days, configuration.raft.recovery_port) == (30, 2381)
    assert "NO BACKUP" not in printed
    assert "to do" not in printed
    assert "TO DO" not in (repository / "quorumshift.toml").read_text()
    job, steps = read_job(repository)
    assert job.get("environment", "") == configuration.github.environment == ""
    assert "if" not in steps["deploy"]  # a job that skips its deployment would pass
    assert steps["deploy"]["uses"] == "./.github/actions/quorumshift-orders"
    assert (repository / steps["deploy"]["uses"] / "action.yml").exists()


@pytest.mark.parametrize(
    "url",
    [
        "https://github.com/acme/shop.js.git",
        "https://www.GitHub.com/acme/shop.js/",
        f"https://{TOKEN}@github.com/acme/shop.js",
        f"https://me@example.com:{TOKEN}@github.com:443/acme/shop.js.git",
        "git@github.com:acme/shop.js.git",
        "ssh://git@ssh.github.com:443/acme/shop.js.git",
    ],
)
def test_only_the_repositorys_name_is_copied_from_the_remote(repository, capsys, url):
    git(repository, "remote", "add", "origin", url)
    git(repository, "remote", "add", "fork", "https://github.com/someone/shop")
    printed = init(capsys)
    configuration = load(repository / "quorumshift.toml")
    assert configuration.build.repository == "https://github.com/acme/shop.js"
    assert configuration.github.repository == "acme/shop.js"
    assert TOKEN not in printed + Path("quorumshift.toml").read_text() + WORKFLOW.read_text()


def test_the_only_remote_need_not_be_called_origin(repository, capsys):
    git(repository, "remote", "add", "github", "git@github.com:42/shop")
    init(capsys)
    assert load(repository / "quorumshift.toml").github.repository == "42/shop"


@pytest.mark.parametrize(
    "remotes",
    [
        {},
        {"origin": f"https://me:{TOKEN}@gitlab.com/acme/shop.git"},
        {"origin": "https://github.com.example.com/acme/shop"},
        {"origin": "https://example.com/me@github.com/acme/shop"},
        {"one": "https://github.com/acme/shop", "two": "https://github.com/someone/shop"},
    ],
    ids=["none", "GitLab", "similar host", "GitHub in the path", "no origin"],
)
def test_no_repository_is_trusted_without_a_clear_github_remote(repository, capsys, remotes):
    for name, url in remotes.items():
        git(repository, "remote", "add", name, url)
    printed = init(capsys)
    configuration = load(repository / "quorumshift.toml")
    assert (configuration.build.repository, configuration.github.repository) == ("", "")
    assert "to do: found no GitHub remote" in printed
    assert TOKEN not in printed


def test_init_works_without_git_a_repository_or_a_dockerfile(tmp_path, monkeypatch, capsys):
    monkeypatch.setenv("PATH", str(tmp_path))
    printed = init(capsys, "--config", str(tmp_path / "quorumshift.toml"))
    assert "found no GitHub remote" in printed
    assert "add a Dockerfile" in printed
    assert (tmp_path / WORKFLOW).exists()


@pytest.mark.parametrize(
    ("dockerfile", "context"),
    [("services/orders/Dockerfile", "services/orders"), ("Dockerfile", ".")],
)
def test_paths_in_a_subfolder_start_at_the_repositorys_root(
    repository, monkeypatch, capsys, dockerfile, context
):
    folder = repository / "services" / "orders"
    folder.mkdir(parents=True)
    (repository / dockerfile).touch()
    monkeypatch.chdir(folder)
    init(capsys)
    build = load(folder / "quorumshift.toml").build
    assert (build.dockerfile, build.context) == (dockerfile, context)
    assert read_job(repository)[1]["deploy"]["with"]["config"] == "services/orders/quorumshift.toml"


def test_a_path_that_the_build_cannot_use_is_reported(repository, capsys):
    (repository / "my service").mkdir()
    (repository / "my service" / "Dockerfile").touch()
    assert "build.dockerfile" in init(capsys, "--config", "my service/quorumshift.toml")


def test_existing_files_are_kept(repository, capsys):
    WORKFLOW.parent.mkdir(parents=True)
    WORKFLOW.write_text(
        ours := "jobs: {a: {steps: [with: {state-machine: a, config: quorumshift.toml}]}}"
    )
    assert f"Kept {WORKFLOW}" in init(capsys)
    assert WORKFLOW.read_text() == ours

    WORKFLOW.unlink()
    Path("quorumshift.toml").write_text("ours")
    assert main(["init"]) == 2
    assert Path("quorumshift.toml").read_text() == "ours"
    assert not WORKFLOW.exists()


def test_nothing_is_left_if_the_workflow_cannot_be_written(repository, capsys):
    Path(".github").touch()
    assert main(["init"]) == 2
    assert f"cannot write {WORKFLOW}" in capsys.readouterr().err
    assert not Path("quorumshift.toml").exists()


@pytest.mark.extended
def test_the_workflow_passes_both_linters(repository, capsys):
    (repository / "orders").mkdir()
    (repository / "orders" / "Dockerfile").touch()  # so that it has a path filter
    init(capsys, "--config", "orders/quorumshift.toml")
    for linted in (
        run_linter("actionlint", "-shellcheck=", "-pyflakes=", repository / WORKFLOW),
        run_linter("zizmor", "--offline", "--persona=pedantic", repository / WORKFLOW),
    ):
        assert linted.returncode == 0, linted.stdout + linted.stderr
