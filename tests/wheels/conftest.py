"""The wheels, and environments that have nothing but what the README installs."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from tests.docs.blocks import in_block

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).with_name("uv")
_OURS = ("AWS_", "COVERAGE_", "PYTEST_", "PYTHON", "QUORUMSHIFT_", "VIRTUAL_ENV")


@dataclass(frozen=True, slots=True)
class Installed:
    """An environment outside of this checkout. ``folder``: where its commands are called."""

    bin: Path
    folder: Path

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Call ``quorumshift``."""
        kept = {name: text for name, text in os.environ.items() if not name.startswith(_OURS)}
        return subprocess.run(
            [self.bin / "quorumshift", *arguments],
            cwd=self.folder,
            env={**kept, **NO_ACCOUNT, "AWS_DEFAULT_REGION": "us-east-1"},
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture(scope="session")
def wheels() -> list[Path]:
    """Of the three distributions, as ``make dist`` writes them."""
    _run(["make", "dist"])
    return sorted((ROOT / "dist").glob("*.whl"))


@pytest.fixture(scope="session")
def alone(wheels: list[Path], tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """The product without extras, installed as the README says, word for word but for the folder.

    Its packages have the versions of the lock, so that nobody else's release changes anything.
    """
    folder = tmp_path_factory.mktemp("alone")
    make, *prepare, product, _ = in_block("README.md", "From a checkout")
    assert make == ["make", "dist"]
    assert wheels
    script = "\n".join(map(shlex.join, (*prepare, _expanded(product))))
    script = script.replace("~", str(folder))
    _run(["bash", "-ec", script], {"PIP_CONSTRAINT": str(_locked(folder)), "PIP_NO_COMPILE": "1"})
    return _installed(folder)


@pytest.fixture(scope="session")
def whole(wheels: list[Path], tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """With the extras, as the README installs them; uv does it, as pip takes minutes.

    uv keeps the wheels that it has installed, and would take that of an earlier run for this one's
    if the version is the same. Hence ``--refresh-package``.
    """
    folder = tmp_path_factory.mktemp("whole")
    assert wheels
    _uv("venv", "--python", sys.executable, str(folder / "quorumshift"))
    ours = [option for wheel in wheels for option in ("--refresh-package", _distribution(wheel))]
    variables = {"VIRTUAL_ENV": str(folder / "quorumshift"), "UV_CONSTRAINT": str(_locked(folder))}
    words = in_block("README.md", "From a checkout")[-1]
    assert words[:2] == ["pip", "install"]
    _uv(*_expanded(words), *ours, **variables)
    return _installed(folder)


@pytest.fixture(scope="session")
def for_a_guard(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    return _from_git(tmp_path_factory.mktemp("guard"), "[cdk]")


@pytest.fixture(scope="session")
def from_git(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    return _from_git(tmp_path_factory.mktemp("git"), "[rehearsal]")


def _from_git(folder: Path, extra: str) -> Installed:
    """By the README's line, from a repository with this checkout's files; uv does it."""
    git = ["git", "--git-dir", folder / "repository", "--work-tree", ROOT]
    _run(["git", "init", "--bare", folder / "repository"])
    _run([*git, "add", "--all"])
    _run([*git, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "All"])
    ((*_, wanted),) = in_block("README.md", "Install")
    wanted = wanted.replace("[rehearsal]", extra).replace("$PWD", str(folder / "repository"))
    _uv("venv", "--python", sys.executable, str(folder / "quorumshift"))
    variables = {"VIRTUAL_ENV": str(folder / "quorumshift"), "UV_CONSTRAINT": str(_locked(folder))}
    _uv("pip", "install", wanted, **variables)
    return _installed(folder)


def _expanded(words: list[str]) -> list[str]:
    """With the files that the shell finds for a pattern."""
    return [str(one) for word in words for one in (ROOT.glob(word) if "*" in word else [word])]


def _locked(folder: Path) -> Path:
    """The versions of the lock, as constraints."""
    file = folder / "locked.txt"
    every = ("--all-extras", "--no-default-groups", "--no-emit-workspace", "--no-hashes")
    _uv("export", "--frozen", *every, "--output-file", str(file))
    return file


def _distribution(wheel: Path) -> str:
    return wheel.name.partition("-")[0]


def _installed(folder: Path) -> Installed:
    (folder / "empty").mkdir()
    return Installed(folder / "quorumshift" / "bin", folder / "empty")


def _uv(*arguments: str, **variables: str) -> None:
    _run([UV, "--quiet", *arguments], variables)


def _run(command: list[str | Path], variables: Mapping[str, str] | None = None) -> None:
    done = subprocess.run(
        command,
        cwd=ROOT,
        env={**os.environ, **(variables or {})},
        capture_output=True,
        text=True,
        check=False,
    )
    assert done.returncode == 0, done.stderr
