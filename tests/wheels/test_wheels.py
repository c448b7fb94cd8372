"""The installed command, without a checkout: it does what it can, and says what is missing."""

from __future__ import annotations

import filecmp
import shutil
import subprocess
import sys
import zipfile
from pathlib import Path

import pytest

from quorumshift import bundle
from quorumshift.cli.errors import ExitCode
from tests.docs.blocks import in_block
from tests.wheels.conftest import ROOT, Installed

pytestmark = pytest.mark.slow

ASKS_OF_AWS = ("status", "plan", "doctor", "watch", "verify", "stop", "history")
ETCD = bundle.root() / "examples" / "etcd" / "quorumshift.toml"


def test_no_general_name_lands_in_site_packages(wheels: list[Path]) -> None:
    tops = {
        wheel.name.partition("-")[0]: {
            name.partition("/")[0]
            for name in zipfile.ZipFile(wheel).namelist()
            if ".dist-info/" not in name
        }
        for wheel in wheels
    }
    assert tops == {
        "awsstage": {"awsstage"},
        "quorumshift": {"quorumshift", "quorumshift.pth"},
        "quorumshift_rehearsal": {"quorumshift_rehearsal"},
    }


def test_the_wheel_carries_the_manual_in_its_folders(wheels: list[Path]) -> None:
    (wheel,) = (zipfile.ZipFile(one) for one in wheels if one.name.startswith("quorumshift-"))
    pages = {f"quorumshift/_bundle/{page.relative_to(ROOT)}" for page in ROOT.glob("docs/**/*.md")}
    assert pages <= set(wheel.namelist())


def test_no_extra_asks_an_index_for_a_name_of_ours(wheels: list[Path]) -> None:
    (wheel,) = (zipfile.ZipFile(one) for one in wheels if one.name.startswith("quorumshift-"))
    (metadata,) = (wheel.read(name) for name in wheel.namelist() if name.endswith("/METADATA"))
    assert b"Requires-Dist: moto" in metadata
    assert b"Requires-Dist: quorumshift" not in metadata
    assert b"Requires-Dist: awsstage" not in metadata


@pytest.mark.parametrize("environment", ["alone", "whole"])
def test_what_is_installed_is_this_checkout(
    environment: str, request: pytest.FixtureRequest
) -> None:
    """Installers keep wheels, and a checkout's next one has the same name and version."""
    installed: Installed = request.getfixturevalue(environment)
    (product,) = installed.bin.parent.glob("lib/python*/site-packages/quorumshift")
    here = ROOT / "quorumshift"
    names = {str(file.relative_to(here)) for file in here.rglob("*.py")}
    assert names <= {str(file.relative_to(product)) for file in product.rglob("*.py")}
    _, different, unreadable = filecmp.cmpfiles(here, product, names, shallow=False)
    assert (different, unreadable) == ([], [])


@pytest.mark.parametrize("verb", ASKS_OF_AWS)
def test_without_a_description_it_says_so_in_one_line(alone: Installed, verb: str) -> None:
    ran = alone.run(verb)
    assert ran.returncode == ExitCode.USAGE
    assert ran.stderr.startswith(f"quorumshift {verb}: quorumshift.toml: no such file")
    assert ran.stderr.count("\n") == 1


@pytest.mark.parametrize("verb", ["deploy", "rollback"])
def test_without_a_terminal_it_asks_for_yes(alone: Installed, verb: str) -> None:
    ran = alone.run(verb)
    assert (ran.returncode, ran.stderr.count("\n")) == (ExitCode.USAGE, 1)


@pytest.mark.parametrize("verb", ["rehearse", "synth", "package"])
def test_a_verb_that_is_not_installed_names_the_readmes_line(alone: Installed, verb: str) -> None:
    ran = alone.run(verb)
    assert ran.returncode == ExitCode.USAGE
    assert " ".join(in_block("README.md", "From a checkout")[-1]) in ran.stderr
    assert ran.stderr.count("\n") == 1


def test_the_description_is_found_by_option_by_variable_and_in_the_folder(
    alone: Installed, tmp_path: Path
) -> None:
    """The next error is about missing credentials."""
    shutil.copy(ETCD, tmp_path / "quorumshift.toml")
    here = Installed(alone.bin, tmp_path)
    for ran in (here.run("history"), alone.run("history", "--config", str(ETCD))):
        assert "redentials" in ran.stderr, ran.stderr
        assert "Traceback" not in ran.stderr


@pytest.mark.seam("wheel")
def test_a_first_description_is_written_once(alone: Installed, tmp_path: Path) -> None:
    here = Installed(alone.bin, tmp_path)
    assert here.run("init", "--name", "orders").returncode == 0
    assert 'name = "orders"' in (tmp_path / "quorumshift.toml").read_text(encoding="utf-8")
    again = here.run("init")
    assert (again.returncode, again.stderr.count("\n")) == (ExitCode.USAGE, 1)


def test_the_constructs_are_found(whole: Installed) -> None:
    """What they make: tests/infra/test_own_app.py."""
    command = [
        str(whole.bin / "python"),
        "-c",
        "from quorumshift.cdk import Deployments as d; print(d)",
    ]
    ran = subprocess.run(command, cwd=whole.folder, capture_output=True, text=True, check=False)
    assert "quorumshift.cdk.Deployments" in ran.stdout, ran.stderr


# The interpreter that every target makes its environment for.


SCRIPT = Path(__file__).parents[2] / "scripts/which_python.py"


@pytest.mark.parametrize("asked", ["python3", sys.executable])
def test_whoever_is_asked_names_one_that_works(asked: str) -> None:
    named = subprocess.run([asked, SCRIPT], capture_output=True, text=True, check=True).stdout
    told = [named.strip(), "-c", "import sys, sqlite3, ssl; print(sys.version_info >= (3, 11))"]
    assert subprocess.run(told, capture_output=True, text=True, check=True).stdout == "True\n"
