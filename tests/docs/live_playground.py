"""Runs ``rehearse --playground`` in a child process, and the CLI against its simulated account."""

import contextlib
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import boto3

from awsstage.testing.service import until

_CLI = (sys.executable, "-m", "quorumshift.cli.main")


@dataclass(frozen=True, slots=True)
class LivePlayground:
    """A working directory, and the environment variables that select the simulated account."""

    folder: Path
    variables: dict[str, str]

    def run(self, *arguments: str, code: int = 0) -> str:
        """Run a quorumshift command, check its exit code, and return all of its output."""
        process = subprocess.run(
            [*_CLI, *arguments],
            cwd=self.folder,
            env=os.environ | self.variables,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert process.returncode == code, process.stdout
        return process.stdout

    def client(self, service: str) -> Any:
        """Return a boto3 client for the simulated account."""
        return boto3.client(
            service,
            endpoint_url=self.variables["AWS_ENDPOINT_URL"],
            region_name=self.variables["AWS_DEFAULT_REGION"],
            aws_access_key_id=self.variables["AWS_ACCESS_KEY_ID"],
            aws_secret_access_key=self.variables["AWS_SECRET_ACCESS_KEY"],
        )


@contextlib.contextmanager
def live_playground(folder: Path) -> Iterator[LivePlayground]:
    """Start three real etcd nodes without a guard, and stop them afterwards."""
    log, command = folder / "playground.log", [*_CLI, "rehearse", "--playground"]
    with (
        log.open("w") as out,
        subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=out, stderr=out) as process,
    ):
        try:
            until(lambda: "Ctrl-C" in log.read_text() or process.poll() is not None, 300)
            assert process.poll() is None, log.read_text()
            yield LivePlayground(folder, dict(re.findall(r"(AWS_\w+)=(\S+)", log.read_text())))
        finally:
            process.terminate()
