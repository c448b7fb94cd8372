"""What the README tells a new user to type, in an empty folder.

Its installation: see the fixtures in conftest.py. What needs an account is
typed against a stage in tests/rehearsal/test_every_verb.py.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from pathlib import Path

import pytest

from tests.docs.blocks import ROOT, in_block
from tests.rehearsal.command_runner import ended_as_documented
from tests.rehearsal.quick import calm
from tests.synthesized import ROLLING
from tests.wheels.conftest import Installed

pytestmark = pytest.mark.slow

IN_LESS_TIME = ("--rate", "20", "--output", "json", "--fault", "lost-task")
"""Beside what the README says; the fault is not rehearsed from the checkout as well."""


def test_from_an_empty_folder_to_the_templates(from_git: Installed) -> None:
    """Everything in the README that needs no AWS account."""
    make, enter, *typed = in_block("README.md", "Provision it with the CDK")
    assert (make[0], enter[0]) == ("mkdir", "cd")
    folder = from_git.folder / make[1]
    folder.mkdir()
    here = Installed(from_git.bin, folder)
    init, rehearse, doctor, synth, *_ = (words[1:] for words in typed)

    ran = here.run(*init)
    assert (ran.returncode, ran.stderr) == (0, "")
    assert ran.stdout.endswith("`quorumshift rehearse`\n")
    described = folder / "quorumshift.toml"
    text = described.read_text(encoding="utf-8")
    assert f'name = "{make[1]}"' in text
    (usual,) = re.findall(r'^config = "CodeDeployDefault.+"$', text, re.M)
    text = text.replace(usual, 'config = "CodeDeployDefault.ECSAllAtOnce"')
    described.write_text(calm(text), encoding="utf-8")

    ran = here.run(*rehearse, *IN_LESS_TIME)
    assert ran.stdout, ran.stderr[-4000:]
    assert f"creating the CloudFormation stacks for {make[1]}" in ran.stderr
    result = json.loads(ran.stdout)
    ended_as_documented("lost-task", result)
    assert result["standIn"] is False
    grpc = result["grpc"]
    assert grpc["acknowledged"] > 0
    assert (grpc["lost"], grpc["eventsLost"], grpc["leaseKept"]) == (0, 0, True)
    assert ran.returncode == 0

    ran = here.run(*doctor)
    assert "Traceback" not in ran.stderr

    (folder / "infra").mkdir()  # a project's own, which is not ours
    (folder / "infra" / "__init__.py").touch()
    ran = here.run(*synth)
    assert (ran.returncode, ran.stderr) == (0, "")
    templates = list((folder / "cdk.out").glob("*.template.json"))
    assert len(templates) == 3
    linter = Path(sys.executable).with_name("cfn-lint")
    linted = subprocess.run([linter, *templates], capture_output=True, text=True)
    assert (linted.returncode, linted.stdout) == (0, "")

    ran = here.run("package")
    assert ran.returncode == 0, ran.stderr
    assert (folder / "build" / "functions" / "observe.zip").exists()


def test_the_install_line_brings_the_guards_stack_and_no_rehearsal(for_a_guard: Installed) -> None:
    ran = for_a_guard.run("synth", "--config", str(ROLLING))
    assert (ran.returncode, ran.stderr) == (0, "")
    assert len(list((for_a_guard.folder / "cdk.out").glob("*.template.json"))) == 1
    assert '"quorumshift[rehearsal] @ git+' in for_a_guard.run("rehearse").stderr


def test_synth_reads_every_description_that_it_is_given(whole: Installed) -> None:
    ran = whole.run("synth", "--config", str(ROOT / "quorumshift.toml"), "--config", "none.toml")
    assert ran.returncode == 2
    assert ran.stderr.startswith("none.toml: no such file")


def test_the_three_wheels_bring_the_rehearsal(whole: Installed) -> None:
    ran = whole.run("rehearse", "--help")
    assert ran.returncode == 0, ran.stderr
    assert "--fault" in ran.stdout, ran.stderr
