"""Tests which Python the action's shell steps choose on a runner."""

import shutil
import subprocess
import sys

import pytest

from awsstage.testing.isolation import NO_ACCOUNT
from tests.rehearsal.action.action_runner import ROOT, load_action_yaml

STEPS = {step.get("id"): step for step in load_action_yaml()["runs"]["steps"]}
DEBIAN_PYTHON = "/usr/bin/python3"


def run_step(step_id, folder, **variables):
    """Run a step as a runner does, with only ``folder`` on the PATH."""
    environment = {**NO_ACCOUNT, "PATH": str(folder), "GITHUB_OUTPUT": str(folder / "output")}
    (folder / "output").touch()
    return subprocess.run(
        [shutil.which("bash"), "-e", "-o", "pipefail", "-c", STEPS[step_id]["run"]],
        cwd=folder,
        env=environment | variables,
        capture_output=True,
        text=True,
    )


@pytest.mark.extended
@pytest.mark.parametrize(
    ("programs", "chosen"),
    [
        pytest.param({"python3": sys.executable}, "python3", id="a current python3"),
        pytest.param(
            {"python3": DEBIAN_PYTHON, "python3.14": sys.executable},
            "python3.14",
            id="a current Python beside an old python3",
        ),
        pytest.param({"python3": DEBIAN_PYTHON}, None, id="only an old Python"),
        pytest.param({"python3.14": "/bin/false"}, None, id="a version manager's inactive shim"),
        pytest.param({}, None, id="no Python"),
    ],
)
def test_only_a_current_python_on_the_path_is_chosen(tmp_path, programs, chosen):
    for name, target in programs.items():
        (tmp_path / name).symlink_to(target)
    assert run_step("found", tmp_path).returncode == 0
    expected = f"python-path={tmp_path / chosen}\n" if chosen else ""
    assert (tmp_path / "output").read_text() == expected


def test_setup_python_is_a_fallback_that_leaves_the_environment_alone():
    assert STEPS["setup"]["if"] == "steps.found.outputs.python-path == ''"
    assert STEPS["setup"]["with"]["update-environment"] is False
    assert list(STEPS).index("setup") < list(STEPS).index("role")


@pytest.mark.extended
@pytest.mark.parametrize("source", ["FOUND_PYTHON", "SETUP_PYTHON"])
def test_the_action_runs_on_the_chosen_python_instead_of_python3(tmp_path, source):
    (tmp_path / "python3").symlink_to(DEBIAN_PYTHON)
    ran = run_step("follow", tmp_path, QUORUMSHIFT_HOME=str(ROOT), **{source: sys.executable})
    assert ran.stdout.startswith("::error "), ran.stderr  # the action rejects its empty inputs
