"""Runs a buildspec's commands on this machine."""

import subprocess
import tempfile
from pathlib import Path
from typing import NamedTuple


class BuildResult(NamedTuple):
    """``error`` is CodeBuild's message for the command that failed, if any."""

    log: str
    error: str = ""
    tag: str = ""
    digest: str = ""


def run_buildspec(buildspec, variables, source, secrets=None):
    """Run each command in ``source``, passing on only exported variables, until one fails.

    ``secrets`` maps ``secret:key`` to a value. Unlike CodeBuild, this doesn't mask them in the log.
    """
    references = buildspec["env"].get("secrets-manager", {})
    variables = variables | {name: secrets[reference] for name, reference in references.items()}
    log = ""
    with tempfile.NamedTemporaryFile() as saved:
        for name, phase in buildspec["phases"].items():
            for command in phase["commands"]:
                result = subprocess.run(
                    ["sh", "-c", f"{{ {command}\n}} && env -0 >{saved.name}"],
                    env=variables,
                    cwd=source,
                    stdin=subprocess.DEVNULL,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    text=True,
                )
                log += f"[Container] Running command {command}\n{result.stdout}\n"
                if result.returncode:
                    log += f"[Container] Phase complete: {name.upper()} State: FAILED\n"
                    reason = f"Reason: exit status {result.returncode}"
                    return BuildResult(log, f"Error while executing command: {command}. {reason}")
                entries = Path(saved.name).read_text().split("\0")
                variables = dict(entry.split("=", 1) for entry in entries if entry)
    exported = {name: variables[name] for name in buildspec["env"]["exported-variables"]}
    return BuildResult(log, "", exported["IMAGE"].rpartition(":")[2], exported["IMAGE_DIGEST"])
