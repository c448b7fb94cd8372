"""Tests the wheels' contents, and the installed command outside a checkout.

``alone`` is an installation without extras, and ``whole`` has all three wheels with their extras.
Both run commands in an empty folder, without AWS credentials or a terminal.
"""

import filecmp
import shutil
import subprocess
import zipfile
from pathlib import Path

import pytest

from quorumshift import bundle
from quorumshift.adopt.local_action import build_files
from quorumshift.cli.errors import ExitCode
from quorumshift.doctor.package_copies import LANGUAGES, find_copies, get_shipped, read_sources
from tests.infra.own_app import synthesize_beside_own_packages
from tests.source_files import list_product_modules
from tests.wheels.conftest import ROOT, Installed

pytestmark = pytest.mark.slow

COMMANDS_THAT_CALL_AWS = ("status", "plan", "doctor", "watch", "verify", "stop", "history")
ETCD = bundle.root() / "examples" / "etcd" / "quorumshift.toml"


def test_each_wheel_installs_only_its_own_top_level_package(wheels: list[Path]) -> None:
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


def test_wheel_contains_every_page_of_the_manual(wheels: list[Path]) -> None:
    (wheel,) = (zipfile.ZipFile(one) for one in wheels if one.name.startswith("quorumshift-"))
    pages = {f"quorumshift/_bundle/{page.relative_to(ROOT)}" for page in ROOT.glob("docs/**/*.md")}
    assert pages <= set(wheel.namelist())


def test_wheel_does_not_require_our_own_packages_from_a_package_index(wheels: list[Path]) -> None:
    (wheel,) = (zipfile.ZipFile(one) for one in wheels if one.name.startswith("quorumshift-"))
    (metadata,) = (wheel.read(name) for name in wheel.namelist() if name.endswith("/METADATA"))
    assert b"Requires-Dist: moto" in metadata  # third-party dependencies are still listed
    assert b"Requires-Dist: quorumshift" not in metadata
    assert b"Requires-Dist: awsstage" not in metadata


@pytest.mark.parametrize("environment", ["alone", "whole"])
def test_installed_source_files_match_the_checkout(
    environment: str, request: pytest.FixtureRequest
) -> None:
    """Installers cache wheels, and every build of a checkout has the same name and version."""
    installed: Installed = request.getfixturevalue(environment)
    (site_packages,) = installed.bin.parent.glob("lib/python*/site-packages")
    modules = list_product_modules("quorumshift", "quorumshift_guard")
    modules.pop("quorumshift_guard.workflows.rolling", None)  # users get the rendered JSON
    for name, file in modules.items():
        depth = name.count(".") + 1 + (file.name == "__init__.py")
        assert filecmp.cmp(file, site_packages.joinpath(*file.parts[-depth:]), shallow=False), name


@pytest.mark.parametrize("verb", COMMANDS_THAT_CALL_AWS)
def test_missing_config_file_is_reported_in_one_line(alone: Installed, verb: str) -> None:
    ran = alone.run(verb)
    assert ran.returncode == ExitCode.USAGE
    assert ran.stderr.startswith(f"quorumshift {verb}: quorumshift.toml: no such file")
    assert ran.stderr.count("\n") == 1


@pytest.mark.parametrize("verb", ["deploy", "rollback"])
def test_unconfirmed_deploy_or_rollback_exits_with_a_one_line_usage_error(
    alone: Installed, verb: str
) -> None:
    """Without a terminal, these commands require ``--yes``."""
    ran = alone.run(verb)
    assert (ran.returncode, ran.stderr.count("\n")) == (ExitCode.USAGE, 1)
    assert "add --yes" in ran.stderr


@pytest.mark.parametrize(
    ("verb", "extra"), [("rehearse", "rehearsal"), ("synth", "cdk"), ("package", "cdk")]
)
def test_command_that_needs_a_missing_extra_prints_how_to_add_it(
    alone: Installed, verb: str, extra: str
) -> None:
    ran = alone.run(verb)
    assert ran.returncode == ExitCode.USAGE
    assert f'run `pip install ".[{extra}]"` in a checkout' in ran.stderr
    assert ran.stderr.count("\n") == 1


def test_config_file_is_found_in_the_current_folder_or_through_the_config_option(
    alone: Installed, tmp_path: Path
) -> None:
    """The error about missing credentials shows that the command has loaded the file."""
    shutil.copy(ETCD, tmp_path / "quorumshift.toml")
    here = Installed(alone.bin, tmp_path)
    for ran in (here.run("history"), alone.run("history", "--config", str(ETCD))):
        assert "redentials" in ran.stderr, ran.stderr
        assert "Traceback" not in ran.stderr


@pytest.mark.seam("wheel")
@pytest.mark.parametrize("language", LANGUAGES)
def test_raft_vendor_writes_the_checkouts_package(
    alone: Installed, tmp_path: Path, language: str
) -> None:
    ran = Installed(alone.bin, tmp_path).run("raft", "vendor", "--language", language)
    assert ran.returncode == 0, ran.stderr
    (copy,) = find_copies(tmp_path)
    assert read_sources(copy) == read_sources(get_shipped(language))


@pytest.mark.seam("wheel")
def test_init_writes_a_config_file_and_refuses_to_overwrite_it(
    alone: Installed, tmp_path: Path
) -> None:
    here = Installed(alone.bin, tmp_path)
    assert here.run("init", "--name", "orders").returncode == 0
    assert 'name = "orders"' in (tmp_path / "quorumshift.toml").read_text(encoding="utf-8")
    # A clone must write the same files.
    copy = build_files(tmp_path / ".github/actions/quorumshift-orders", with_guard=False)
    assert [file for file, content in copy.items() if file.read_bytes() != content] == []
    again = here.run("init")
    assert (again.returncode, again.stderr.count("\n")) == (ExitCode.USAGE, 1)


def test_cdk_construct_can_be_imported_from_the_installed_package(whole: Installed) -> None:
    """``tests/infra/test_custom_cdk_app.py`` tests the resources that it creates."""
    command = [
        str(whole.bin / "python"),
        "-c",
        "from quorumshift.cdk import Deployments as d; print(d)",
    ]
    ran = subprocess.run(command, cwd=whole.folder, capture_output=True, text=True, check=False)
    assert "quorumshift.cdk.Deployments" in ran.stdout, ran.stderr


@pytest.mark.parametrize("own_imports_first", [True, False])
def test_installed_construct_works_beside_an_apps_own_infra_package(
    whole: Installed, tmp_path: Path, own_imports_first: bool
) -> None:
    assert synthesize_beside_own_packages(
        whole.bin / "python", tmp_path, ETCD, own_imports_first=own_imports_first
    )
