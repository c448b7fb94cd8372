"""Tests the README's commands for a new user, in an empty folder.

The fixtures in ``conftest.py`` run its installation commands: ``from_git`` has the ``rehearsal``
extra, ``for_a_guard`` has only the ``cdk`` extra, and ``whole`` has all three wheels.
``tests/rehearsal/commands/test_every_verb.py`` runs the commands that need an account against
simulated AWS.
"""

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.blocks import ROOT, list_section_commands
from tests.rehearsal.command_runner import assert_expected_outcome_without_losses
from tests.rehearsal.quick_config import relax_alarms
from tests.synthesized import ROLLING
from tests.wheels.conftest import Installed

pytestmark = pytest.mark.slow

EXTRA_REHEARSE_OPTIONS = ("--rate", "20", "--output", "json", "--fault", "lost-task")
"""Added to the README's command. No test rehearses this fault from the checkout."""


def test_readme_commands_init_rehearse_and_synthesize_a_project_in_an_empty_folder(
    from_git: Installed,
) -> None:
    """Run the README's ``init`` command, then the commands that need no AWS account."""
    (_, *init), *_ = list_section_commands("README.md", "The blue/green pipeline")
    folder = from_git.folder / "orders"
    folder.mkdir()
    here = Installed(from_git.bin, folder)

    ran = here.run(*init)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert "`quorumshift install`" in ran.stdout
    described = folder / "quorumshift.toml"
    text = described.read_text(encoding="utf-8")
    assert f'name = "{folder.name}"' in text
    (usual,) = re.findall(r'^config = "CodeDeployDefault.+"$', text, re.M)
    text = text.replace(usual, 'config = "CodeDeployDefault.ECSAllAtOnce"')
    described.write_text(relax_alarms(text), encoding="utf-8")

    ran = here.run("rehearse", *EXTRA_REHEARSE_OPTIONS)
    assert ran.stdout, ran.stderr[-4000:]
    assert f"creating the CloudFormation stacks for {folder.name}" in ran.stderr
    result = json.loads(ran.stdout)
    assert_expected_outcome_without_losses("lost-task", result)
    assert result["standIn"] is False  # the real server ran
    grpc = result["grpc"]
    assert grpc["acknowledged"] > 0
    assert (grpc["lost"], grpc["eventsLost"], grpc["leaseKept"]) == (0, 0, True)
    assert ran.returncode == 0

    ran = here.run("doctor")
    assert "Traceback" not in ran.stderr

    (folder / "infra").mkdir()  # the user's package mustn't shadow quorumshift's
    (folder / "infra" / "__init__.py").touch()
    ran = here.run("synth")
    assert (ran.returncode, ran.stderr) == (0, "")
    templates = list((folder / "cdk.out").glob("*.template.json"))
    assert len(templates) == 3  # network, service and deployment
    linter = Path(sys.executable).with_name("cfn-lint")
    linted = subprocess.run([linter, *templates], capture_output=True, text=True)
    assert (linted.returncode, linted.stdout) == (0, "")

    ran = here.run("package")
    assert ran.returncode == 0, ran.stderr
    assert (folder / "build" / "functions" / "observe.zip").exists()


def test_cdk_extra_can_synthesize_a_guard_and_rehearse_asks_for_its_own_extra(
    for_a_guard: Installed,
) -> None:
    ran = for_a_guard.run("synth", "--config", str(ROLLING))
    assert (ran.returncode, ran.stderr) == (0, "")
    assert len(list((for_a_guard.folder / "cdk.out").glob("*.template.json"))) == 1
    assert 'pip install ".[rehearsal]"' in for_a_guard.run("rehearse").stderr


def test_synth_fails_if_the_second_config_file_is_missing(whole: Installed) -> None:
    ran = whole.run("synth", "--config", str(ROOT / "quorumshift.toml"), "--config", "none.toml")
    assert ran.returncode == 2
    assert ran.stderr.startswith("none.toml: no such file")


def test_rehearse_is_available_when_all_three_wheels_are_installed(whole: Installed) -> None:
    ran = whole.run("rehearse", "--help")
    assert ran.returncode == 0, ran.stderr
    assert "--fault" in ran.stdout, ran.stderr
