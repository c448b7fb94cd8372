"""Writes the installed role, state machine and region into the workflow that ``init`` created.

Only the placeholders change. A value that is already there stays, because the same configuration
file may also be installed in another account or region.
"""

import os
import shlex
from collections.abc import Mapping
from pathlib import Path

from quorumshift.adopt.github_workflow import PLACEHOLDERS, find_workflows
from quorumshift.cli.commands.install.installer import Installer
from quorumshift.cli.service import Service


def connect_workflow(service: Service) -> str:
    """Complete the workflow after an installation, and return what to tell the user."""
    configuration = service.configuration
    if not configuration.github.repository or service.options.dry_run:
        return ""
    stack = Installer("install", service).stacks.find(service.names.stack)
    if not (stack and "GitHubRole" in stack.outputs):
        return ""
    inputs = {
        "state-machine": stack.outputs["Deploy"],
        "role-to-assume": stack.outputs["GitHubRole"],
        "region": service.account.region,
    }
    branch = configuration.build.branch
    notes = [fill_in(file, inputs, branch) for file in find_workflows(service.options.config)]
    rule = f"Only the {branch} branch of {configuration.github.repository} can deploy from GitHub."
    return " ".join(filter(None, (rule, *notes)))


def fill_in(file: Path, inputs: Mapping[str, str], branch: str) -> str:
    """Replace the workflow's placeholders with the action's inputs. Return what to do next, or an
    empty string if the workflow needs nothing."""
    old = new = file.read_bytes()
    lines = {PLACEHOLDERS[name]: f"{name}: {value}" for name, value in inputs.items()}
    for placeholder, line in lines.items():
        new = new.replace(placeholder.encode(), line.encode())
    by_hand = f"To deploy these stacks, it needs {', '.join(f'`{x}`' for x in lines.values())}."
    if new == old:
        is_complete = b"${{ vars." in old or inputs["state-machine"].encode() in old
        return "" if is_complete else f"{file} names other stacks, and wasn't changed. {by_hand}"
    original = file.resolve()
    draft = original.with_name(f".{original.name}.new")
    try:
        draft.write_bytes(new)
        os.replace(draft, original)
    except OSError as error:
        return f"Cannot write {file}: {error.strerror}. {by_hand}"
    push = shlex.join(["git", "push", "origin", "HEAD", f"HEAD:{branch}"])
    return (
        f"Wrote the role, the state machine and the region into {file}. To deploy, commit it with "
        f"the service's other files, and run `{push}`."
    )
