"""The files that ``init`` writes survive a commit and a clone, whatever Git's settings are."""

import os
import subprocess

import pytest

from quorumshift import starter
from quorumshift.cli.main import main

IGNORED, ATTRIBUTES = "*.py[codz]\n*.conf", "* text eol=lf"
"""A repository's own rules. Neither file ends with a newline."""


def git(folder, *arguments):
    identity = ("-c", "user.name=test", "-c", "user.email=test@example.com")
    variables = {**os.environ, "GIT_CONFIG_GLOBAL": os.devnull}
    subprocess.run(["git", *identity, *arguments], cwd=folder, env=variables, check=True)


def init(folder, server):
    file = str(folder / "quorumshift.toml")
    return main(["init", "--server", server, "--name", "orders", "--config", file])


@pytest.mark.extended
@pytest.mark.parametrize(
    ("server", "subfolder", "attributes"),
    [("etcd", ".", ATTRIBUTES), ("etcd", "orders", ATTRIBUTES), ("nats", "orders", "* text=auto")],
)
def test_a_clone_has_the_images_files_unchanged(tmp_path, server, subfolder, attributes):
    repository = tmp_path / "team"
    (repository / subfolder).mkdir(parents=True)
    (repository / ".gitignore").write_text(IGNORED)
    (repository / ".gitattributes").write_text(attributes)
    git(repository, "init")
    assert init(repository / subfolder, server) == 0
    git(repository, "add", "--all")
    git(repository, "commit", "--message", "Add the cluster")
    git(tmp_path, "-c", "core.autocrlf=true", "clone", "team", "clone")
    written = starter.build_files(server, "orders")
    del written[starter.CONFIGURATION]
    clone = tmp_path / "clone"
    assert {name: (clone / subfolder / name).read_bytes() for name in written} == written
    assert (repository / ".gitignore").read_text().splitlines()[:2] == IGNORED.splitlines()


def test_init_prints_the_rules_that_it_cannot_write(tmp_path, capsys):
    (tmp_path / ".gitignore").mkdir()
    assert init(tmp_path, "etcd") == 0
    assert "!/launcher.pyz" in capsys.readouterr().out


@pytest.mark.guard
def test_a_configuration_alone_needs_no_rules(tmp_path):
    assert init(tmp_path, "rabbitmq") == 0
    assert [file.name for file in tmp_path.iterdir()] == ["quorumshift.toml"]
