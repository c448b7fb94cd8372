"""Connects a starter to the team's GitHub repository. It fills in ``[build]`` and ``[github]``, and
adapts the example workflow, ``.github/workflows/deploy.yml``."""

from __future__ import annotations

import json
import os
import re
import tomllib
from dataclasses import dataclass
from pathlib import Path

from quorumshift import bundle
from quorumshift.adopt.git_repository import find_github_name, find_own_source, find_root

_EXAMPLE = Path(".github", "workflows", "deploy.yml")


@dataclass(frozen=True, slots=True)
class GitHubDraft:
    """The files to create, including the configuration, and what to tell the user about them."""

    files: dict[Path, bytes]
    to_dos: tuple[str, ...]
    summary: str


def connect_to_github(file: Path, draft: str) -> GitHubDraft:
    """Complete ``draft``, the configuration that will be saved as ``file``. Add a workflow unless
    the service has one."""
    folder = file.parent.resolve()
    root, repository = find_root(folder), find_github_name(folder)
    to_dos = []
    if repository:
        draft = re.sub(
            r'# TO DO: set repository to "(.*)OWNER/REPOSITORY"\.',
            rf'repository = "\g<1>{repository}"',
            draft,
        )
    else:
        to_dos.append(f"found no GitHub remote, so set both repository keys in {file}")

    folders = (path for path in (folder, *folder.parents) if path.is_relative_to(root))
    context = next((path for path in folders if (path / "Dockerfile").exists()), folder)
    if not (context / "Dockerfile").exists():
        to_dos.append(f"add a Dockerfile beside {file}, or set build.dockerfile and build.context")
    draft = draft.replace('"Dockerfile"', _quote(context / "Dockerfile", root))
    draft = draft.replace('context = "."', f"context = {_quote(context, root)}")

    files, tables = {file: draft.encode()}, tomllib.loads(draft)
    name = tables["service"]["name"]
    workflow = Path(os.path.relpath(root / _EXAMPLE.with_stem(f"deploy-{name}")))
    if os.path.lexists(workflow):
        return GitHubDraft(files, tuple(to_dos), f"Kept {workflow}, which already exists.")
    source, commit = find_own_source()
    action = f"{source or '<owner>/quorumshift'}@{commit or '<commit>'}"
    if not (source and commit):
        to_dos.append(
            f"complete `uses: {action}` in {workflow}, because quorumshift wasn't installed from a "
            "GitHub repository"
        )
    config = _quote(folder / file.name, root)
    files[workflow] = _adapt_example(name, tables["github"]["environment"], config, action).encode()
    summary = f"The workflow deploys the release branch of {repository or 'your repository'}."
    return GitHubDraft(files, tuple(to_dos), summary)


def _adapt_example(name: str, environment: str, config: str, action: str) -> str:
    text = (bundle.root() / _EXAMPLE).read_text(encoding="utf-8")
    text = re.sub(
        r"# In your own repository.*?- uses: \./[^\n]*", f"- uses: {action}", text, flags=re.S
    )
    # The workflow's name is also its concurrency group, which services must not share.
    text = text.replace("\nname: deploy\n", f"\nname: deploy-{name}\n")
    text = text.replace("environment: production", f"environment: {environment}")
    return text.replace('CONFIG: ""', f"CONFIG: {config}")


def _quote(path: Path, root: Path) -> str:
    """Return the path from the root, as a string for TOML or YAML."""
    relative = os.fsencode(path.relative_to(root).as_posix()).decode(errors="replace")
    return json.dumps(relative, ensure_ascii=False)
