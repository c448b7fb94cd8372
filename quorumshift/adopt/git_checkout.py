"""Turns on the ``[build]`` keys for a repository that has submodules or uses Git LFS."""

import re
from collections.abc import Iterator
from pathlib import Path

from quorumshift.adopt.git_repository import run_git
from quorumshift.config.folders import find_root
from quorumshift.domain.text import and_list


def fit_checkout(draft: str, context: Path) -> tuple[str, list[str]]:
    """Return the draft with the keys that the files in ``context`` need, and any to-dos."""
    root = find_root(context)
    folders = [context, *_list_submodules(context)]
    needed = {
        "submodules": len(folders) > 1,
        "lfs": any(run_git(folder, "ls-files", ":(attr:filter=lfs)") for folder in folders),
    }
    lines = "".join(f"{key} = true\n" for key, is_needed in needed.items() if is_needed)
    if lines and "\n[build]\n" not in draft:
        draft += "\n[build]\n"
    draft = draft.replace("\n[build]\n", f"\n[build]\n{lines}", 1)
    urls = run_git(root, "config", "--file=.gitmodules", "--get-regexp", r"^submodule\..*\.url$")
    over_ssh = re.findall(r"(?m)^submodule\.(.*)\.url (?:ssh://|[^/\s]+:(?!//))", urls)
    if needed["submodules"] and over_ssh:
        return draft, [
            f"CodeBuild can't clone a submodule over SSH, so give {and_list(over_ssh)} an HTTPS "
            "URL in .gitmodules"
        ]
    return draft, []


def _list_submodules(folder: Path) -> Iterator[Path]:
    for row in run_git(folder, "ls-files", "-z", "--stage").split("\0"):
        if row.startswith("160000 "):
            yield (submodule := folder / row.partition("\t")[2])
            if (submodule / ".git").exists():
                yield from _list_submodules(submodule)
