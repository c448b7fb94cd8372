"""What an upgrade of quorumshift alone leaves behind."""

from __future__ import annotations

import pytest

from quorumshift.cli.installation import why_no_rehearsals
from quorumshift.cli.main import main
from quorumshift.domain.releases import VERSION


@pytest.fixture
def install(tmp_path, monkeypatch):
    def first_on_the_path(name, version):
        folder = tmp_path / f"{name.replace('-', '_')}-{version}.dist-info"
        folder.mkdir()
        (folder / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n")
        monkeypatch.syspath_prepend(tmp_path)

    return first_on_the_path


@pytest.mark.parametrize("name", ["quorumshift-rehearsal", "awsstage"])
def test_a_wheel_of_another_release_is_named_and_not_run(install, name, capsys):
    install(name, "0.1.0")
    assert main(["rehearse", "--nodes", "2"]) == 2
    said = " ".join(capsys.readouterr().err.split())
    assert f"from another release ({name} 0.1.0)" in said
    assert "pip uninstall quorumshift-rehearsal awsstage" in said


def test_a_wheel_of_this_release_may_stay(install):
    install("awsstage", VERSION)
    assert why_no_rehearsals() == ""
