"""Follows docs/guides/environments.md in two simulated accounts: splits a file, promotes an image.

A process can hold only one account, so the test runs this module as a program for production, and
that program runs it again for staging. The simulated AWS accepts ECR's replication settings but
doesn't replicate, so the test copies the image's manifest.
"""

import os
import shlex
import subprocess
import sys
from contextlib import contextmanager
from pathlib import Path

import pytest

from quorumshift.config import load
from tests.docs.blocks import iter_code_blocks
from tests.service_lifecycle.terminal import Terminal

BAD_REQUEST = 2


@pytest.mark.slow
@pytest.mark.timeout(3600)
def test_two_environments_share_a_base_file_and_an_image(tmp_path):
    command = [sys.executable, "-m", __name__, "production", tmp_path]
    subprocess.run(command, cwd=Path(__file__).parents[2], check=True)


def list_blocks(language):
    blocks = (block for block in iter_code_blocks() if block.page == "docs/guides/environments.md")
    return [block.text for block in blocks if block.language == language]


@contextmanager
def open_account(terminal):
    """Start an account whose repository has the image v1."""
    from tests.service_lifecycle.empty_account import EmptyAccount  # slow to import

    with EmptyAccount(terminal) as account:
        ecr = account.world.client("ecr")
        ecr.create_repository(repositoryName="orders", imageTagMutability="IMMUTABLE")
        account.push_image("v1")
        yield account


def serve_staging(file):
    """Print the account's endpoint, and keep the account running until standard input closes."""
    folder = file.parents[1] / "staging"
    folder.mkdir()
    terminal = Terminal(folder)
    terminal.file = file
    with open_account(terminal) as account:
        account.push_image("v2")
        print(account.world.endpoint, flush=True)
        sys.stdin.read()


def use_profiles(terminal, **endpoints):
    """Make each command reach an account only through ``--profile``."""
    settings = "region = us-east-1\naws_access_key_id = test\naws_secret_access_key = test"
    sections = {f"profile {name}": url for name, url in endpoints.items()}
    sections["default"] = "http://127.0.0.1:9"
    file = terminal.project.with_name("aws-config")
    file.write_text(
        "".join(f"[{name}]\nendpoint_url = {url}\n{settings}\n" for name, url in sections.items())
    )
    terminal.variables["AWS_CONFIG_FILE"] = str(file)
    for variables in (terminal.variables, os.environ):
        variables.pop("AWS_ENDPOINT_URL", None)


def replicate(terminal, tag):
    found = terminal.run_for_json(
        "aws ecr batch-get-image --profile staging --repository-name orders "
        f"--image-ids imageTag={tag}"
    )
    (image,) = found["images"]
    terminal.run(
        f"aws ecr put-image --profile production --repository-name orders --image-tag {tag} "
        f"--image-digest {image['imageId']['imageDigest']} "
        f"--image-manifest {shlex.quote(image['imageManifest'])}"
    )


def install(terminal):
    """Install production from a single file, and check that the split changes nothing."""
    staging, production = list_blocks("sh")[1].splitlines()
    terminal.run("quorumshift install --config base.toml --profile production --yes")
    assert terminal.run_for_json(f"{production} --dry-run")["changes"] == []
    terminal.run(f"{staging} --yes")


def promote(terminal):
    *_, replication_setup, release = list_blocks("sh")
    to_staging, read_digest, to_production = release.splitlines()
    terminal.run(replication_setup)
    promotion = f"{read_digest}\n{to_production} --yes"
    terminal.run(f"{to_staging} --yes")
    assert "was not found in repository" in terminal.run(promotion, BAD_REQUEST)
    replicate(terminal, "v2")
    terminal.run(promotion)
    staging, production = (
        terminal.run_for_json(f"quorumshift status --config {name}.toml --profile {name}")
        for name in ("staging", "production")
    )
    assert production["serving"]["image"] == staging["serving"]["image"]
    assert production["serving"]["imageTags"] == ["v2"]


def reorder_variables(terminal, account):
    """Move the first variable to production's file, which puts it after the base file's."""
    base, tasks = terminal.project / "base.toml", account.list_tasks()
    line = 'ETCD_AUTO_COMPACTION_RETENTION = "1h"\n'
    assert line in base.read_text()
    base.write_text(base.read_text().replace(line, ""))
    terminal.file.write_text(f"{terminal.file.read_text()}\n[service.environment]\n{line}")
    options = "--config production.toml --profile production"
    terminal.run(f"quorumshift install {options} --yes")
    assert "pendingSettings" not in terminal.run_for_json(f"quorumshift status {options}")
    assert account.list_tasks() == tasks


def main(folder):
    from tests.service_lifecycle.service import SETTINGS  # slow to import

    terminal = Terminal(folder)
    terminal.install_quorumshift()
    terminal.run("quorumshift init --server etcd")
    terminal.edit_configuration(SETTINGS | {"service.environment.ETCD_LOG_LEVEL": "info"})
    terminal.edit_configuration({"environment.name": "prod"})
    service_id = load(terminal.file).service.id
    terminal.file.rename(terminal.project / "base.toml")
    for text in list_blocks("toml"):  # each block's first line is a comment with its file's name
        (terminal.project / text.split()[1]).write_text(text)
    terminal.file = terminal.project / "production.toml"
    terminal.edit_configuration({"service.id": service_id})  # the manual says to move it
    command = [sys.executable, "-m", __spec__.name, "staging", terminal.project / "staging.toml"]
    with (
        subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as peer,
        open_account(terminal) as account,
    ):
        staging = next(line.strip() for line in peer.stdout if line.startswith("http"))
        use_profiles(terminal, staging=staging, production=account.world.endpoint)
        install(terminal)
        reorder_variables(terminal, account)
        promote(terminal)


if __name__ == "__main__":
    {"production": main, "staging": serve_staging}[sys.argv[1]](Path(sys.argv[2]))
