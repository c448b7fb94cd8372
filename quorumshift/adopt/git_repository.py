"""Reads what ``init`` needs from a Git repository: its files, and its name on GitHub."""

import re
import subprocess
from collections.abc import Iterable
from pathlib import Path

_GITHUB_URL = re.compile(
    r"(?:[a-z+]+://)?(?:[^/]*@)?(?:www\.|ssh\.)?github\.com(?::\d+)?[:/]+"
    r"(?P<name>[\w.-]+/[\w.-]+?)(?:\.git)?/*",
    re.ASCII | re.IGNORECASE,
)
"""An HTTPS or SSH URL. It may contain a token, so nothing but ``name`` may be copied or printed."""


def find_github_name(folder: Path) -> str:
    """Return ``owner/name`` if the repository's only remote, or else ``origin``, is on GitHub.
    Otherwise, return an empty string."""
    remotes = run_git(folder, "remote").split()
    remote = remotes[0] if len(remotes) == 1 else "origin"
    return _parse_github_url(run_git(folder, "remote", "get-url", "--", remote))


def list_files(root: Path, pattern: str) -> list[Path]:
    """Return the repository's files that match the pattern, except those that Git ignores."""
    names = run_git(root, "ls-files", "-zco", "--exclude-standard", "--", pattern)
    return [root / name for name in names.split("\0") if name]


def list_ignored(root: Path, files: Iterable[Path]) -> list[str]:
    """Return those of the files that ``git add --all`` would leave out, as paths from the root."""
    ignored = ("ls-files", "-zoi", "--exclude-standard", "--", *map(str, files))
    return [name for name in run_git(root, "--literal-pathspecs", *ignored).split("\0") if name]


def _parse_github_url(url: str) -> str:
    found = _GITHUB_URL.fullmatch(url)
    return found["name"] if found else ""


def run_git(folder: Path, *arguments: str) -> str:
    """Return the command's output, or an empty string if Git is missing or fails."""
    try:
        result = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return ""
    return result.stdout.decode(errors="replace").strip()
