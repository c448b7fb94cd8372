"""An operator's shell, in the folder that contains ``quorumshift.toml``."""

import json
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
from tests.service_lifecycle.shared_cdk import SharedCdk

CDK_DEPLOY = "npx aws-cdk deploy --app cdk.out --all --require-approval never"
_REFUSAL_EXIT_CODES = {"cdk": 1, "install": 4}
_NPX = """
[ "$1" = aws-cdk ] || { echo "Only aws-cdk is available through npx in tests."; exit 127; }
command -v cdk >/dev/null || { echo "Run scripts/servers.sh aws-cdk first."; exit 127; }
shift
export CDK_DISABLE_CLI_TELEMETRY=true CDK_DISABLE_VERSION_CHECK=true
export AWS_SDK_JS_NODE_VERSION_SUPPORT_WARNING_DISABLED=true
exec cdk --no-notices --no-color "$@"
"""
"""Runs the installed CDK CLI, because the real npx would contact the npm registry."""


class Terminal:
    """Runs ``quorumshift``, ``aws`` and ``npx aws-cdk``, and prints a transcript.

    ``provisioner`` selects the command that updates the stacks: ``"cdk"`` or ``"install"``.
    """

    def __init__(self, folder: Path) -> None:
        self.provisioner = "cdk"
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
            "CDK_HOME": str(folder / "cdk-home"),
            "PATH": os.pathsep.join(path),
        }
        self.add_program("npx", _NPX)

    def install_quorumshift(self, checkout: Path = ROOT) -> None:
        """Make ``quorumshift`` run the source in this checkout."""
        python = shlex.join(["env", f"PYTHONPATH={checkout}", sys.executable])
        script = f'exec {python} -m quorumshift.cli.main "$@"'
        if checkout == ROOT:
            self._cdk = SharedCdk(ROOT)
            shared = f'exec {python} {shlex.join(self._cdk.python_arguments)} "$@"'
            script = f'case "$1" in install | synth) {shared} ;; esac\n{script}'
        self.add_program("quorumshift", script)

    def edit_configuration(self, changes: dict[str, object]) -> None:
        """Set dotted keys in ``quorumshift.toml``."""
        tables = tomllib.loads(self.file.read_text())
        override(tables, changes)
        self.file.write_text(tomli_w.dumps(tables))

    def update_stacks(self, changes: dict[str, object] | None = None, exit_code: int = 0) -> str:
        """Edit ``quorumshift.toml``, update the stacks, and return the output."""
        self.edit_configuration(changes or {})
        if self.provisioner == "install":
            return self.run("quorumshift install --yes", exit_code)
        self.run("quorumshift synth")
        return self.run(CDK_DEPLOY, exit_code)

    def expect_refusal(self, changes: dict[str, object]) -> str:
        """Check that the stacks refuse an edit, undo it, and return the output."""
        original = self.file.read_text()
        output = self.update_stacks(changes, _REFUSAL_EXIT_CODES[self.provisioner])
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

    def run_for_json(self, command: str, exit_code: int = 0) -> dict:
        """Run a command with ``--output json``, and return its result."""
        self.run(f"{command} --output json > result.json", exit_code)
        return json.loads((self.project / "result.json").read_text())

    def add_program(self, name: str, script: str) -> None:
        program = self._programs / name
        program.write_text(f"#!/bin/sh\n{script}\n")
        program.chmod(0o755)
