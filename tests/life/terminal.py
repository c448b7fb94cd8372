"""An operator's shell, in the folder that contains ``quorumshift.toml``."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
import time
import tomllib
from pathlib import Path

import tomli_w

from awsstage.core.world import REGION
from awsstage.testing.isolation import NO_ACCOUNT
from quorumshift.config import override
from tests.releases.checkout import ROOT


class Terminal:
    """Runs ``quorumshift``, ``aws`` and ``npx aws-cdk``, and prints a transcript."""

    def __init__(self, folder: Path) -> None:
        self.project = folder / "orders"
        self.file = self.project / "quorumshift.toml"
        self._programs = folder / "bin"
        self.project.mkdir()
        self._programs.mkdir()
        path = [str(self._programs), str(Path(sys.executable).parent), *os.get_exec_path()]
        self.variables = {
            **NO_ACCOUNT,
            **dict.fromkeys(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), "rehearsal"),
            **dict.fromkeys(("AWS_REGION", "AWS_DEFAULT_REGION"), REGION),
            "AWS_ENDPOINT_URL": "http://127.0.0.1:9",  # until the simulated AWS has an address
            "CDK_VALIDATION": "false",  # saves a third of the time that synthesis takes
            "PATH": os.pathsep.join(path),
        }
        self._add_program("npx", ROOT, "tests.life.cdk")

    def install_quorumshift(self, checkout: Path = ROOT) -> None:
        """Make ``quorumshift`` run the source in this checkout."""
        self._add_program("quorumshift", checkout, "quorumshift.cli.main")

    def edit_configuration(self, changes: dict[str, object]) -> None:
        """Set dotted keys in ``quorumshift.toml``."""
        tables = tomllib.loads(self.file.read_text())
        override(tables, changes)
        self.file.write_text(tomli_w.dumps(tables))

    def update_stacks(self, changes: dict[str, object] | None = None, exit_code: int = 0) -> str:
        """Edit ``quorumshift.toml``, update the stacks, and return the CDK's output."""
        self.edit_configuration(changes or {})
        self.run("quorumshift synth")
        return self.run("npx aws-cdk deploy --app cdk.out --all", exit_code)

    def expect_refusal(self, changes: dict[str, object]) -> str:
        """Check that the stacks refuse an edit, undo it, and return the CDK's output."""
        original = self.file.read_text()
        output = self.update_stacks(changes, exit_code=1)
        self.file.write_text(original)
        return output

    def run(self, command: str, exit_code: int = 0) -> str:
        """Run a command and check its exit code. Return its output, joined into one line."""
        print(f"[{time.strftime('%X')}] $ {command}", flush=True)
        result = subprocess.run(
            ["sh", "-ec", command],
            cwd=self.project,
            env=os.environ | self.variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
        )
        print(result.stdout, flush=True)
        assert result.returncode == exit_code, f"`{command}` exited with {result.returncode}"
        return " ".join(result.stdout.split())

    def _add_program(self, name: str, checkout: Path, module: str) -> None:
        command = shlex.join(["env", f"PYTHONPATH={checkout}", sys.executable, "-m", module])
        program = self._programs / name
        program.write_text(f'#!/bin/sh\nexec {command} "$@"\n')
        program.chmod(0o755)
