"""Connects a starter to the team's GitHub repository. It adds ``[build]`` and ``[github]``, and
adapts the example workflow, ``.github/workflows/deploy.yml``, to run a copy of the action."""

import itertools
import json
import os
import tomllib
from dataclasses import dataclass, field
from pathlib import Path

from quorumshift import bundle
from quorumshift.adopt import local_action
from quorumshift.adopt.git_repository import find_github_name
from quorumshift.adopt.workflow_file import Workflow, escape_pattern, quote
from quorumshift.adopt.workflow_review import Target, find_steps
from quorumshift.config import Configuration
from quorumshift.config.choices import ENGINES, GUARD
from quorumshift.config.folders import find_root, find_task_definition
from quorumshift.config.inheritance import read_config_file
from quorumshift.domain.environments import is_protected
from quorumshift.files import BadFile

_EXAMPLE = Path(".github", "workflows", "deploy.yml")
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

    numbers = (f"-{number}" for number in itertools.count(2))
    for suffix in itertools.chain(("", f"-{branch}"), numbers):
        workflow = root / _EXAMPLE.with_stem(f"deploy-{name}{suffix}")
        action = local_action.name_folder(name + suffix)
        if not (os.path.lexists(workflow) or os.path.lexists(root / action)):
            break
    config = folder / file.name
    if (task_definition := find_task_definition(config)).exists():
        to_dos.append(f"a push deploys {task_definition.name}, so set github.register in {file}")
    # Any file can affect an image that is built from the root.
    patterns = [f"{escape_pattern(_from_root(context, root))}/**"]
    others = (path for path in (config, workflow) if not path.is_relative_to(context))
    patterns += (escape_pattern(_from_root(path, root)) for path in others)
    paths = "" if context == root else f"\n    paths: {json.dumps(patterns, ensure_ascii=False)}"
    edits = {
        # The workflow's name is also its concurrency group, which services must not share.
        "name: deploy\n\n": f"name: {workflow.stem}\n\n",
        "branches: [release]": f"branches: [{branch}]{paths}",
        "uses: ./ ": f"uses: ./{action} ",
        "config: quorumshift.toml": f"config: {quote(_from_root(config, root))}",
    }
    text = (bundle.root() / _EXAMPLE).read_text(encoding="utf-8")
    for old, new in edits.items():
        text = text.replace(old, new)
    draft.files[Path(os.path.relpath(workflow))] = text.encode()
    engine = tables.get("deployment", {}).get("engine", "")
    with_guard = ENGINES.get(engine, "").startswith(GUARD)
    action_folder = Path(os.path.relpath(root / action))
    draft.files |= local_action.build_files(action_folder, with_guard=with_guard)
    draft.summary = f"The workflow deploys the {branch} branch of {repository or 'the repository'}."


def read_workflows(root: Path) -> tuple[list[Workflow], list[str]]:
    """Return the repository's workflows, and an error for each one that can't be read."""
    workflows, errors = [], []
    for path in sorted((root / _EXAMPLE.parent).glob("*.y*ml")):
        try:
            workflows.append(Workflow(Path(os.path.relpath(path))))
        except BadFile as error:
            errors.append(str(error))
    return workflows, errors


def find_workflows(file: Path) -> list[Path]:
    """Return the workflows that deploy this configuration file."""
    folder = file.parent.resolve()
    root = find_root(folder)
    target = Target(_from_root(folder / file.name, root))
    return [one.file for one in read_workflows(root)[0] if find_steps(one, target)]


def describe_target(file: Path, configuration: Configuration, machine: str) -> Target:
    """Return what the workflow for this configuration file has to match."""
    folder, build = file.parent.resolve(), configuration.build
    root = find_root(folder)
    files = [path.resolve() for path in read_config_file(file).texts]
    if (task_definition := find_task_definition(folder / file.name)).exists():
        files.append(task_definition)
    if build.repository:
        files.append(root / build.dockerfile)
    return Target(
        config=_from_root(folder / file.name, root),
        action_folder=local_action.name_folder(configuration.service.name),
        machine=machine,
        branch=build.branch,
        environment=configuration.github.environment,
        context=build.context if build.repository else "",
        files=[_from_root(path, root) for path in files if path.is_relative_to(root)],
    )


def _from_root(path: Path, root: Path) -> str:
    return os.fsencode(path.relative_to(root).as_posix()).decode(errors="replace")


def _quote(path: Path, root: Path) -> str:
    """Return the path from the root, as a string for TOML."""
    return json.dumps(_from_root(path, root), ensure_ascii=False)
