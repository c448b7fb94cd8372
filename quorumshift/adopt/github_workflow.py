"""Connects a starter to the team's GitHub repository. It adds ``[build]`` and ``[github]``, and
adapts the example workflow, ``.github/workflows/deploy.yml``."""

import itertools
import json
import os
import re
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from quorumshift import bundle
from quorumshift.adopt.git_repository import find_github_name, find_own_source
from quorumshift.config.folders import find_root
from quorumshift.domain.environments import is_protected

_EXAMPLE = Path(".github", "workflows", "deploy.yml")
_MARK = " # `quorumshift install` fills this in"
PLACEHOLDERS = {
    "state-machine": "state-machine: ${{ vars.STATE_MACHINE_ARN }}" + _MARK,
    "role-to-assume": "role-to-assume: ${{ vars.AWS_ROLE_ARN }}" + _MARK,
    "region": "region: ${{ vars.AWS_REGION }}" + _MARK,
}
"""The lines of a new workflow that ``install`` replaces, by the name of the action's input."""
_TABLES = """
# CodeBuild builds each commit that the workflow deploys. A private repository needs the connection.
[build]
{url}
# connection = "arn:aws:codeconnections:REGION:ACCOUNT:connection/ID"
branch = "{branch}" # only this branch can deploy
dockerfile = {dockerfile}
context = {context}

[github]
{repository}
environment = "" # the jobs need no GitHub environment
"""


@dataclass(slots=True)
class Draft:
    """The files that ``init`` creates, and what it tells the user about them."""

    configuration: Path
    files: dict[Path, bytes]
    to_dos: list[str] = field(default_factory=list)
    image_files: list[Path] = field(default_factory=list)
    summary: str = ""


def connect_to_github(draft: Draft, context: Path) -> None:
    """Add both tables to the draft's configuration, and a workflow unless the service has one.
    ``context`` is the folder with the Dockerfile."""
    file, to_dos = draft.configuration, draft.to_dos
    folder, tables = file.parent.resolve(), tomllib.loads(draft.files[file].decode())
    root, repository = find_root(folder), find_github_name(folder)
    name = tables["service"]["name"]
    branch = "release" if is_protected(tables["environment"]["name"]) else "staging"
    if not repository:
        to_dos.append(f"found no GitHub remote, so set both repository keys in {file}")
    line = 'repository = "{}"' if repository else '# TO DO: set repository to "{}".'
    draft.files[file] += _TABLES.format(
        url=line.format(f"https://github.com/{repository or 'OWNER/REPOSITORY'}"),
        repository=line.format(repository or "OWNER/REPOSITORY"),
        branch=branch,
        dockerfile=_quote(context / "Dockerfile", root),
        context=_quote(context, root),
    ).encode()
    if existing := find_workflows(file):
        draft.summary = f"Kept {existing[0]}, which already deploys {file}."
        return

    suffixes = itertools.chain(("", f"-{branch}"), (f"-{number}" for number in itertools.count(2)))
    candidates = (root / _EXAMPLE.with_stem(f"deploy-{name}{suffix}") for suffix in suffixes)
    workflow = next(path for path in candidates if not os.path.lexists(path))
    shown = Path(os.path.relpath(workflow))
    source, commit = find_own_source()
    action = f"{source or '<owner>/quorumshift'}@{commit or '<commit>'}"
    if not (source and commit):
        to_dos.append(
            f"complete `uses: {action}` in {shown}, because quorumshift wasn't installed from a "
            "GitHub repository"
        )
    prefix = "" if file.stem == "quorumshift" else f"{file.stem}."
    config, task_definition = folder / file.name, folder / f"{prefix}task-definition.json"
    if task_definition.exists():
        to_dos.append(f"a push deploys {task_definition.name}, so set github.register in {file}")
    # A path filter is a pattern. Any file can affect an image that is built from the root.
    paths = [context / "**"] + [p for p in (config, workflow) if not p.is_relative_to(context)]
    patterns = ", ".join(re.sub(r"([][?+!])", r"\\\\\1", _quote(path, root)) for path in paths)
    path_filter = "" if context == root else f"\n    paths: [{patterns}]"
    edits = {
        # The workflow's name is also its concurrency group, which services must not share.
        "name: deploy\n\n": f"name: {workflow.stem}\n\n",
        "branches: [release]": f"branches: [{branch}]{path_filter}",
        'CONFIG: ""': f"CONFIG: {_quote(config, root)}",
        '"task-definition.json"': _quote(task_definition, root),
        **{line.removesuffix(_MARK): line for line in PLACEHOLDERS.values()},
    }
    text = (bundle.root() / _EXAMPLE).read_text(encoding="utf-8")
    text = re.sub(r"# Set the repository variables .*\n.*?\. (?=See )", "# ", text)
    text = re.sub(r"# In your own.*?- uses: \./[^\n]*", f"- uses: {action}", text, flags=re.S)
    for old, new in edits.items():
        text = text.replace(old, new)
    draft.files[shown] = text.encode()
    draft.summary = f"The workflow deploys the {branch} branch of {repository or 'the repository'}."


def find_workflows(file: Path) -> list[Path]:
    """Return the workflows whose ``CONFIG`` is this configuration file."""
    folder = file.parent.resolve()
    root = find_root(folder)
    line = f" CONFIG: {_quote(folder / file.name, root)}".encode()
    return [
        Path(os.path.relpath(path))
        for path in sorted((root / _EXAMPLE.parent).glob("*.y*ml"))
        if path.is_file() and os.access(path, os.R_OK) and line in path.read_bytes()
    ]


def _quote(path: Path, root: Path) -> str:
    """Return the path from the root, as a string for TOML or YAML."""
    relative = os.fsencode(path.relative_to(root).as_posix()).decode(errors="replace")
    return json.dumps(relative, ensure_ascii=False)
