"""Tests that the advice for a missing extra fits the way in which quorumshift was installed."""

import json
import sys
from importlib.metadata import PathDistribution

import pytest

from quorumshift.cli import extras
from quorumshift.cli.missing_extras import explain_how_to_install

GIT = {"url": "https://example.com/q", "vcs_info": {"vcs": "git", "commit_id": "abc"}}
WHEEL = {"url": "file://HOME/q.whl", "archive_info": {}}
DELETED_WHEEL = {"url": "file://HOME/deleted.whl", "archive_info": {}}
FOLDER = {"url": "file://HOME/q", "dir_info": {}}
EDITABLE = {"url": "file://HOME/q", "dir_info": {"editable": True}}
INSTALLERS = {
    "pip": ("pip", "env/pyvenv.cfg"),
    "uv pip": ("uv", "env/pyvenv.cfg"),
    "pipx": ("pip", "env/pipx_metadata.json"),
    "uv tool": ("uv", "env/uv-receipt.toml"),
    "make": ("uv", "q/.venv/pyvenv.cfg"),
}
"""The name that each installer records, and a file that it leaves in the environment."""


@pytest.fixture
def advise(monkeypatch, tmp_path):
    """Return a function that fakes an installer's records, and returns the advice for an extra."""

    def advise(installer, source, extra="cdk", modules=()):
        name, marker = INSTALLERS[installer]
        for file in (tmp_path / marker, tmp_path / "q.whl", tmp_path / "q" / "pyproject.toml"):
            file.parent.mkdir(parents=True, exist_ok=True)
            file.touch()
        (tmp_path / "INSTALLER").write_text(f"{name}\n")
        if source:
            text = json.dumps(source).replace("HOME", str(tmp_path))
            (tmp_path / "direct_url.json").write_text(text)
        monkeypatch.setattr(sys, "prefix", str((tmp_path / marker).parent))
        monkeypatch.setattr(sys, "executable", "/env/python")
        monkeypatch.setattr(extras, "distribution", lambda _: PathDistribution(tmp_path))
        monkeypatch.setattr(extras, "find_spec", lambda module: module in modules)
        return explain_how_to_install(extra).replace(str(tmp_path), "HOME")

    return advise


@pytest.mark.parametrize(
    ("source", "url"),
    [(GIT, "git+https://example.com/q@abc"), (WHEEL, WHEEL["url"]), (FOLDER, FOLDER["url"])],
)
@pytest.mark.parametrize(
    ("installer", "command"),
    [
        ("pip", "/env/python -m pip install {}"),
        ("uv pip", "uv pip install {} --python /env/python"),
        ("pipx", "pipx install --force {}"),
        ("uv tool", "uv tool install --force {}"),
    ],
)
def test_advice_uses_the_original_installer_and_source(advise, installer, command, source, url):
    requirement = f'"quorumshift[cdk] @ {url}"'
    assert advise(installer, source) == f"run `{command.format(requirement)}`"


@pytest.mark.parametrize(
    ("installer", "command"),
    [
        ("pip", '/env/python -m pip install -e "HOME/q[cdk]"'),
        ("uv pip", 'uv pip install -e "HOME/q[cdk]" --python /env/python'),
        ("pipx", 'pipx runpip quorumshift install -e "HOME/q[cdk]"'),
        ("uv tool", 'uv tool install --force -e "HOME/q[cdk]"'),
        ("make", "sh HOME/q/scripts/setup.sh infra"),
    ],
)
def test_an_editable_installation_stays_editable(advise, installer, command):
    assert advise(installer, EDITABLE) == f"run `{command}`"


@pytest.mark.parametrize(("installer", "option"), [("pip", "-e"), ("uv tool", "--with-editable")])
def test_an_editable_installation_also_needs_the_rehearsal_packages(advise, installer, option):
    packages = f"{option} HOME/q/packages/awsstage {option} HOME/q/packages/rehearsal`"
    assert advise(installer, EDITABLE, "rehearsal").endswith(packages)


@pytest.mark.parametrize("source", [None, DELETED_WHEEL])
def test_without_a_source_the_advice_uses_a_checkout_and_not_the_package_index(advise, source):
    expected = 'in a checkout of this release, run `/env/python -m pip install ".[cdk]"`'
    assert advise("pip", source) == expected


def test_uv_tool_keeps_the_extras_that_are_installed(advise):
    assert "quorumshift[cdk,functions] @" in advise("uv tool", GIT, "functions", ["aws_cdk"])


def test_paths_with_spaces_are_quoted():
    installation = extras.Installation(extras.Installer.PIP, "/my env/python")
    assert extras.format_pip_command(installation, "list") == '"/my env/python" -m pip list'
