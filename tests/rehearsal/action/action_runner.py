"""A minimal GitHub Actions runner, which runs the last step of ``action.yml`` unmodified."""

import os
import subprocess
import sys
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import yaml

from awsstage.core.world import REGION, World
from awsstage.testing.isolation import NO_ACCOUNT

ROOT = Path(__file__).parents[3]


def load_action_yaml(folder: Path = ROOT) -> dict[str, Any]:
    return dict(yaml.safe_load((folder / "action.yml").read_text(encoding="utf-8")))


@dataclass
class Runner:
    """Runs the action against the simulated AWS account ``world``.

    ``folder`` is the job's working directory, and ``every_seconds`` is the action's poll interval.
    """

    folder: Path
    world: World
    job: str = "deploy"
    run_id: str = "4711"
    every_seconds: float = 0.2
    variables: dict[str, str] = field(default_factory=dict)
    """Overrides for the runner's environment."""
    action: Path = ROOT
    """The action's folder, which GitHub passes as ``github.action_path``."""

    def start(self, machine: str, **inputs: str) -> subprocess.Popen[str]:
        """Start the step for the state machine ARN ``machine``. Its output goes to :attr:`log`."""
        step = load_action_yaml(self.action)["runs"]["steps"][-1]
        script = self.folder / "step.sh"
        script.write_text(step["run"], encoding="utf-8")
        with self.log.open("w") as log:
            return subprocess.Popen(
                ["bash", "--noprofile", "--norc", "-e", "-o", "pipefail", str(script)],
                cwd=self.folder,
                env=self._environment({"state-machine": machine, "region": REGION, **inputs}, step),
                stdout=log,
                stderr=subprocess.STDOUT,
                text=True,
            )

    def run(self, machine: str, **inputs: str) -> int:
        """Run the step to completion, and return its exit code."""
        return self.start(machine, **inputs).wait(60)

    @property
    def log(self) -> Path:
        return self.folder / "log"

    @property
    def told(self) -> str:
        """The step's output so far."""
        return self.log.read_text(encoding="utf-8")

    @property
    def summary(self) -> str:
        return (self.folder / "summary").read_text(encoding="utf-8")

    @property
    def outputs(self) -> dict[str, str]:
        lines = (self.folder / "output").read_text(encoding="utf-8").splitlines()
        return dict(line.split("=", 1) for line in lines)

    def _environment(self, inputs: dict[str, str], step: dict[str, Any]) -> dict[str, str]:
        all_inputs = {
            name: spec.get("default", "")
            for name, spec in load_action_yaml(self.action)["inputs"].items()
        }
        assert inputs.keys() <= all_inputs.keys()
        all_inputs |= inputs
        values = {f"${{{{ inputs.{name} }}}}": text for name, text in all_inputs.items()}
        values["${{ github.action_path }}"] = str(self.action)
        values["${{ steps.found.outputs.python-path }}"] = sys.executable
        values["${{ steps.setup.outputs.python-path }}"] = ""
        return {
            **{name: values[text] for name, text in step["env"].items()},
            **NO_ACCOUNT,
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "HOME": str(self.folder),
            "AWS_ENDPOINT_URL": self.world.endpoint,
            "AWS_ACCESS_KEY_ID": "rehearsal",
            "AWS_SECRET_ACCESS_KEY": "rehearsal",
            "GITHUB_RUN_ID": self.run_id,
            "GITHUB_JOB": self.job,
            "GITHUB_ACTOR": "octocat",
            "GITHUB_SERVER_URL": "https://github.com",
            "GITHUB_REPOSITORY": "owner/name",
            "GITHUB_OUTPUT": str(self.folder / "output"),
            "GITHUB_STEP_SUMMARY": str(self.folder / "summary"),
            "RUNNER_TEMP": str(self.folder),
            "QUORUMSHIFT_EVERY_SECONDS": str(self.every_seconds),
            **self.variables,
        }
