"""The CDK app as a program of its own: it starts Node, and the command need not import it."""

from __future__ import annotations

import importlib.util
import os
import subprocess
import sys

from quorumshift import bundle
from quorumshift.cli.errors import say
from quorumshift.cli.exit_codes import ExitCode

CODES = "exit codes: 0 written; 1 it broke, or the libraries could not be fetched; 2 bad usage."


def run_module(verb: str, module: str, *arguments: str) -> int:
    """Run a module of ``infra`` for ``verb``; return its exit code."""
    if importlib.util.find_spec("aws_cdk") is None:
        from quorumshift.cli.installation import how_to_add

        return say(verb, f"the CDK is not installed here; {how_to_add('cdk')}", ExitCode.USAGE)
    known = [str(bundle.root()), str(bundle.sources()), *filter(None, sys.path)]
    variables = {**os.environ, "PYTHONPATH": os.pathsep.join(dict.fromkeys(known))}
    # -P: many projects have a folder infra/ of their own.
    command = [sys.executable, "-P", "-m", module, *arguments]
    return subprocess.run(command, env=variables, check=False).returncode
