"""Provides the built wheels, and virtual environments with only what the README installs."""

import os
import shlex
import subprocess
import sys
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from tests.docs.blocks import list_section_commands

ROOT = Path(__file__).parents[2]
UV = Path(sys.executable).with_name("uv")
_HIDDEN_VARIABLE_PREFIXES = (
    "AWS_",
    "COVERAGE_",
    "PYTEST_",
    "PYTHON",
    "QUORUMSHIFT_",
    "VIRTUAL_ENV",
)


@dataclass(frozen=True, slots=True)
class Installed:
    """An installation outside this checkout. Its commands run in ``folder``."""

    bin: Path
    folder: Path

    def run(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        """Call ``quorumshift``."""
        inherited = {
            name: text
            for name, text in os.environ.items()
            if not name.startswith(_HIDDEN_VARIABLE_PREFIXES)
        }
        return subprocess.run(
            [self.bin / "quorumshift", *arguments],
            cwd=self.folder,
            env={**inherited, **NO_ACCOUNT, "AWS_DEFAULT_REGION": "us-east-1"},
            capture_output=True,
            text=True,
            check=False,
        )


@pytest.fixture(scope="session")
def wheels() -> list[Path]:
    """The three distributions' wheels, built by ``make dist``."""
    _run(["make", "dist"])
    return sorted((ROOT / "dist").glob("*.whl"))


@pytest.fixture(scope="session")
def alone(wheels: list[Path], tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """quorumshift without extras, installed with the README's commands in a temporary folder.

    Dependencies are pinned to ``uv.lock``, so that their new releases can't affect the tests.
    """
    folder = tmp_path_factory.mktemp("alone")
    make, *prepare, product, _ = list_section_commands("README.md", "From a checkout")
    assert make == ["make", "dist"]
    assert wheels
    script = "\n".join(map(shlex.join, (*prepare, _expand_globs(product))))
    script = script.replace("~", str(folder))
    _run(
        ["bash", "-ec", script],
        {"PIP_CONSTRAINT": str(_write_constraints(folder)), "PIP_NO_COMPILE": "1"},
    )
    return _prepare_installation(folder)


@pytest.fixture(scope="session")
def whole(wheels: list[Path], tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """All three wheels with the README's extras, installed with uv because pip takes minutes.

    Without ``--refresh-package``, uv would reuse an earlier run's cached wheel of the same version.
    """
    folder = tmp_path_factory.mktemp("whole")
    assert wheels
    _run_uv("venv", "--python", sys.executable, str(folder / "quorumshift"))
    refresh_options = [
        option
        for wheel in wheels
        for option in ("--refresh-package", _get_distribution_name(wheel))
    ]
    variables = {
        "VIRTUAL_ENV": str(folder / "quorumshift"),
        "UV_CONSTRAINT": str(_write_constraints(folder)),
    }
    words = list_section_commands("README.md", "From a checkout")[-1]
    assert words[:2] == ["pip", "install"]
    _run_uv(*_expand_globs(words), *refresh_options, **variables)
    return _prepare_installation(folder)


@pytest.fixture(scope="session")
def for_a_guard(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """quorumshift with only the ``cdk`` extra, installed from a Git URL."""
    return _install_from_git(tmp_path_factory.mktemp("guard"), "[cdk]")


@pytest.fixture(scope="session")
def from_git(tmp_path_factory: pytest.TempPathFactory) -> Installed:
    """quorumshift with the ``rehearsal`` extra, installed from a Git URL."""
    return _install_from_git(tmp_path_factory.mktemp("git"), "[rehearsal]")


def _install_from_git(folder: Path, extra: str) -> Installed:
    """Install the README's requirement with uv, from a repository that holds this checkout's
    files."""
    git = ["git", "--git-dir", folder / "repository", "--work-tree", ROOT]
    _run(["git", "init", "--bare", folder / "repository"])
    _run([*git, "add", "--all"])
    _run([*git, "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "All"])
    ((*_, requirement),) = list_section_commands("README.md", "Install")
    requirement = requirement.replace("[rehearsal]", extra).replace(
        "$PWD", str(folder / "repository")
    )
    _run_uv("venv", "--python", sys.executable, str(folder / "quorumshift"))
    variables = {
        "VIRTUAL_ENV": str(folder / "quorumshift"),
        "UV_CONSTRAINT": str(_write_constraints(folder)),
    }
    _run_uv("pip", "install", requirement, **variables)
    return _prepare_installation(folder)


def _expand_globs(words: list[str]) -> list[str]:
    return [
        str(argument) for word in words for argument in (ROOT.glob(word) if "*" in word else [word])
    ]


def _write_constraints(folder: Path) -> Path:
    """Export the versions in ``uv.lock`` to a constraints file, and return its path."""
    file = folder / "locked.txt"
    options = ("--all-extras", "--no-default-groups", "--no-emit-workspace", "--no-hashes")
    _run_uv("export", "--frozen", *options, "--output-file", str(file))
    return file


def _get_distribution_name(wheel: Path) -> str:
    return wheel.name.partition("-")[0]


def _prepare_installation(folder: Path) -> Installed:
    (folder / "empty").mkdir()
    return Installed(folder / "quorumshift" / "bin", folder / "empty")


def _run_uv(*arguments: str, **variables: str) -> None:
    _run([UV, "--quiet", *arguments], variables)


def _run(command: list[str | Path], variables: Mapping[str, str] | None = None) -> None:
    result = subprocess.run(
        command,
        cwd=ROOT,
        env={**os.environ, **(variables or {})},
        capture_output=True,
        text=True,
        check=False,
    )
    assert result.returncode == 0, result.stderr
