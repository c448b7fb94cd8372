"""Tests that nothing is synthesized from JSON that is older than the workflows' Python source."""

import sys
from pathlib import Path

import pytest

from quorumshift.domain.errors import InvalidConfiguration
from quorumshift.install.rendered_workflows import refuse_stale_workflows
from tests.archives import run_in, unpack_source
from tests.cli.running import run_in_account
from tests.guard_harness import import_guard_harness
from tests.source_files import HAS_GUARD, ROOT
from tests.synthesized import ROLLING
from workflows.rendered import GOLDEN
from workflows.sources import find_sources

ETCD = ROOT / "examples" / "etcd" / "quorumshift.toml"
GUARD_WORKFLOWS = "packages/guard/quorumshift_guard/workflows/"
APP = ("quorumshift", GUARD_WORKFLOWS.removesuffix("workflows/"), "infra/", "tasks/", "workflows/")
OWN_APP = """
import sys
from quorumshift.cdk import Deployments
from aws_cdk import App
Deployments(App(), "Orders", sys.argv[1])
"""


@pytest.fixture
def checkout(tmp_path):
    return unpack_source(tmp_path, "workflows/", GUARD_WORKFLOWS, "quorumshift/states.py")


def check(checkout):
    for folder in ("workflows", *([GUARD_WORKFLOWS] * HAS_GUARD)):
        refuse_stale_workflows(checkout / folder / "golden", checkout)


def append(file, text="\nTIMEOUT_SECONDS = 1234567\n"):
    file.write_text(file.read_text() + text)


def test_the_committed_checksums_are_current():
    refuse_stale_workflows(GOLDEN, ROOT)


@pytest.mark.parametrize(
    "name",
    [
        "workflows/deploy.py",
        "workflows/handover.py",
        pytest.param(GUARD_WORKFLOWS + "rolling.py", marks=pytest.mark.guard),
        "workflows/sdk.py",
        pytest.param(GUARD_WORKFLOWS + "golden/guard.asl.json", marks=pytest.mark.guard),
        "quorumshift/states.py",
    ],
)
def test_an_edited_or_deleted_file_is_refused(checkout, name):
    check(checkout)
    append(checkout / name)
    with pytest.raises(InvalidConfiguration, match=f": {name} changed .* `make golden` in /"):
        check(checkout)
    (checkout / name).unlink()
    with pytest.raises(InvalidConfiguration, match=name):
        check(checkout)


@pytest.mark.parametrize("text", [None, "", "<<<<<<< HEAD\n"])
def test_missing_or_damaged_checksums_are_refused(checkout, text):
    checksums = checkout / "workflows" / "golden" / "checksums.txt"
    checksums.unlink()
    if text is not None:
        checksums.write_text(text)
    with pytest.raises(InvalidConfiguration, match=r"checksums\.txt"):
        check(checkout)


def test_windows_line_endings_are_not_an_edit(checkout):
    file = checkout / "workflows" / "deploy.py"
    file.write_text(file.read_text(), newline="\r\n")
    check(checkout)


def test_an_installed_package_needs_only_the_json(tmp_path):
    check(unpack_source(tmp_path, "workflows/golden/"))


def test_sources_include_indirect_and_relative_imports(tmp_path):
    files = {
        "flows/a.py": "import json\nfrom . import b",
        "flows/b.py": "from lib.limits import SECONDS",
        "lib/limits/__init__.py": "import lib.units",
        "lib/units.py": "import flows.a",
    }
    for name, text in (files | {"lib/unused.py": ""}).items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(text)
    assert find_sources(tmp_path, [tmp_path / "flows/a.py"]) == {tmp_path / name for name in files}


@pytest.mark.extended
def test_synth_refuses_an_edited_workflow(tmp_path):
    append(unpack_source(tmp_path, *APP) / "workflows" / "deploy.py")
    ran = run_in(tmp_path, Path(sys.executable).with_name("quorumshift"), "synth")
    assert ran.returncode == 2
    assert "workflows/deploy.py changed" in ran.stderr
    assert not (tmp_path / "cdk.out").exists()


@pytest.mark.extended
@pytest.mark.guard
def test_install_refuses_an_edited_workflow(tmp_path, monkeypatch, capfd):
    account = import_guard_harness("cli.guarded_account").GuardedAccount()
    config = tmp_path / "guard.toml"
    account.draft(config)
    append(unpack_source(tmp_path, *APP) / GUARD_WORKFLOWS / "rolling.py")
    monkeypatch.setattr("quorumshift.bundle.root", lambda: tmp_path)
    exit_code, _, _ = run_in_account(account, config, "install", "--yes")
    assert exit_code == 2
    assert "packages/guard/quorumshift_guard/workflows/rolling.py changed" in capfd.readouterr().err


@pytest.mark.slow
def test_synth_includes_the_edit_after_the_workflows_are_rendered(tmp_path):
    append(unpack_source(tmp_path, *APP) / "workflows" / "deploy.py")
    assert run_in(tmp_path, sys.executable, "-m", "workflows").returncode == 0
    ran = run_in(tmp_path, sys.executable, "-m", "infra", "--config", ETCD)
    assert ran.returncode == 0, ran.stderr
    (template,) = tmp_path.glob("cdk.out/*-deployment.template.json")
    assert "1234567" in template.read_text()


@pytest.mark.slow
@pytest.mark.parametrize("config", [ETCD, ROLLING], ids=["blue-green", "guard"])
def test_the_construct_refuses_an_edited_workflow(tmp_path, config):
    append(unpack_source(tmp_path, *APP) / "workflows" / "sdk.py")
    ran = run_in(tmp_path, sys.executable, "-c", OWN_APP, config)
    assert ran.returncode == 1
    assert "workflows/sdk.py changed" in ran.stderr


def test_a_rehearsal_does_not_use_a_cached_assembly_after_an_edit(checkout, monkeypatch):
    from quorumshift_rehearsal import synthesis

    monkeypatch.setenv("XDG_CACHE_HOME", str(checkout))
    monkeypatch.setattr(synthesis, "ROOT", checkout)
    monkeypatch.setattr(synthesis, "content_key", lambda *_: "key")
    cached = checkout / "quorumshift" / "assemblies" / "key"
    cached.mkdir(parents=True)
    assert synthesis.get_assembly(ROOT / "quorumshift.toml", {}, print) == cached
    append(checkout / "workflows" / "deploy.py")
    with pytest.raises(InvalidConfiguration, match="make golden"):
        synthesis.get_assembly(ROOT / "quorumshift.toml", {}, print)


@pytest.mark.slow
def test_no_wheel_is_built_from_an_edited_workflow(tmp_path):
    append(unpack_source(tmp_path) / "workflows" / "deploy.py")
    ran = run_in(tmp_path, sys.executable, "-m", "uv", "build", "--wheel", PYTHONPATH="")
    assert ran.returncode != 0
    assert "workflows/deploy.py changed" in ran.stderr
