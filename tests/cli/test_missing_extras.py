"""Tests how ``rehearse`` treats companion packages left behind when only quorumshift is
upgraded."""

from __future__ import annotations

import pytest

from quorumshift.cli.main import main
from quorumshift.cli.missing_extras import why_no_rehearsals
from quorumshift.domain.releases import VERSION


@pytest.fixture
def install(tmp_path, monkeypatch):
    """Return a function that makes a package appear to be installed at a given version."""

    def first_on_the_path(name, version):
        folder = tmp_path / f"{name.replace('-', '_')}-{version}.dist-info"
        folder.mkdir()
        (folder / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n")
        monkeypatch.syspath_prepend(tmp_path)

    return first_on_the_path


@pytest.mark.parametrize("name", ["quorumshift-rehearsal", "awsstage"])
def test_rehearse_refuses_a_package_from_another_release_and_suggests_uninstalling(
    install, name, capsys
):
    install(name, "0.1.0")
    assert main(["rehearse", "--nodes", "2"]) == 2
    said = " ".join(capsys.readouterr().err.split())
    assert f"from another release ({name} 0.1.0)" in said
    assert "pip uninstall quorumshift-rehearsal awsstage" in said


def test_a_package_from_the_same_release_does_not_block_rehearsals(install):
    install("awsstage", VERSION)
    assert why_no_rehearsals() == ""
