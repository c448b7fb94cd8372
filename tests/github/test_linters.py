"""Runs zizmor and actionlint on the GitHub workflows, the action and the manual's examples."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
WORKFLOWS = sorted((ROOT / ".github" / "workflows").glob("*.yml"))
LINTED = [*WORKFLOWS, ROOT / "action.yml"]
PINNED = re.compile(r"uses: [\w.-]+(/[\w.-]+)+@[0-9a-f]{40} # v\d+\.\d+\.\d+$")


def run_linter(tool: str, *arguments: object) -> subprocess.CompletedProcess[str]:
    """Run a linter from the ``dev`` dependency group, which is installed next to this Python."""
    executable = shutil.which(tool, path=str(Path(sys.executable).parent))
    assert executable, f"{tool} is missing; run scripts/setup.sh dev"
    return subprocess.run(
        [executable, *map(str, arguments)], cwd=ROOT, capture_output=True, text=True, check=False
    )


def test_actionlint_finds_nothing() -> None:
    linted = run_linter("actionlint", "-shellcheck=", "-pyflakes=", *WORKFLOWS)
    assert (linted.returncode, linted.stdout) == (0, ""), linted.stdout + linted.stderr


def test_zizmor_finds_nothing() -> None:
    """``pedantic`` is the strictest persona that still aims for few false positives."""
    files = [*LINTED, ROOT / ".github" / "dependabot.yml"]
    linted = run_linter("zizmor", "--offline", "--persona=pedantic", "--strict-collection", *files)
    assert linted.returncode == 0, linted.stdout + linted.stderr
    assert "No findings" in linted.stdout + linted.stderr


@pytest.mark.parametrize(
    ("tool", "arguments"),
    [("actionlint", ()), ("zizmor", ("--offline",))],
)
def test_linters_reject_a_workflow_with_script_injection(
    tmp_path: Path, tool: str, arguments: tuple[str, ...]
) -> None:
    broken = tmp_path / ".github" / "workflows" / "broken.yml"
    broken.parent.mkdir(parents=True)
    broken.write_text(
        "on: issues\njobs:\n  one:\n    runs-on: ubuntu-24.04\n    steps:\n"
        "      - run: echo ${{ github.event.issue.title }}\n"
    )
    assert run_linter(tool, *arguments, broken).returncode != 0


@pytest.mark.parametrize("file", LINTED, ids=lambda file: file.name)
def test_third_party_actions_are_pinned_by_commit(file: Path) -> None:
    uses = re.findall(r"uses: .*", file.read_text(encoding="utf-8"))
    assert all(PINNED.fullmatch(line) or line.startswith("uses: ./") for line in uses), uses


@pytest.mark.parametrize("page", ["guides/builds", "guides/github-actions"])
def test_the_workflows_in_the_manual_pass_both_linters(tmp_path: Path, page: str) -> None:
    blocks = re.findall(r"```yaml\n(.*?)```", (ROOT / f"docs/{page}.md").read_text(), re.S)
    (text,) = (block for block in blocks if "jobs:" in block)
    if text.startswith("jobs:"):
        text = f"on: push\n{text}"
    workflow = tmp_path / "workflow.yml"
    # Like deploy.yml, the manual avoids a syntax that self-hosted runners may lack.
    workflow.write_text(re.sub(r"uses: \./.*", r"\g<0> # zizmor: ignore[self-repository]", text))
    for linted in (
        run_linter("actionlint", "-shellcheck=", "-pyflakes=", workflow),
        run_linter("zizmor", "--offline", "--strict-collection", workflow),
    ):
        assert linted.returncode == 0, linted.stdout + linted.stderr
