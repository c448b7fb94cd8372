"""Tests the errors for a missing extra, and for companion packages from another release."""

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


@pytest.mark.parametrize(("command", "extra"), [("synth", "cdk"), ("rehearse", "rehearsal")])
def test_a_missing_extra_is_named_with_a_command_that_avoids_pypi(
    command, extra, monkeypatch, capsys
):
    monkeypatch.setattr("quorumshift.cli.missing_extras.find_spec", lambda _: None)
    assert main([command]) == 2
    expected = f'the `{extra}` extra is not installed; run `pip install ".[{extra}]"` in a checkout'
    assert expected in capsys.readouterr().err
