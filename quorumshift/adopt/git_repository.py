"""Reads what ``init`` needs from a Git repository: its files, and its name on GitHub."""

import json
import re
import subprocess
from importlib import metadata
from pathlib import Path
from urllib.parse import urlsplit
from urllib.request import url2pathname

SOURCE_FILE = "source.txt"
_GITHUB_URL = re.compile(
    r"(?:[a-z+]+://)?(?:[^/]*@)?(?:www\.|ssh\.)?github\.com(?::\d+)?[:/]+"
    r"(?P<name>[\w.-]+/[\w.-]+?)(?:\.git)?/*",
    re.ASCII | re.IGNORECASE,
)
"""An HTTPS or SSH URL. It may contain a token, so nothing but ``name`` may be copied or printed."""


def find_github_name(folder: Path) -> str:
    """Return ``owner/name`` if the repository's only remote, or else ``origin``, is on GitHub.
    Otherwise, return an empty string."""
    remotes = _run_git(folder, "remote").split()
    remote = remotes[0] if len(remotes) == 1 else "origin"
    return _parse_github_url(_run_git(folder, "remote", "get-url", "--", remote))


def list_files(root: Path, pattern: str) -> list[Path]:
    """Return the repository's files that match the pattern, except those that Git ignores."""
    names = _run_git(root, "ls-files", "-zco", "--exclude-standard", "--", pattern)
    return [root / name for name in names.split("\0") if name]


def describe_clone(folder: Path) -> tuple[str, str]:
    """Return the GitHub repository and the commit of a clone. Either is empty if it's unknown."""
    if not (folder / ".git").exists():  # Git would describe any repository that contains it
        return "", ""
    return find_github_name(folder), _run_git(folder, "rev-parse", "--verify", "HEAD")


def find_own_source() -> tuple[str, str]:
    """Return the GitHub repository and the commit from which quorumshift was installed. Either is
    empty if it's unknown. ``hatch_build.py`` records them in a wheel, and installers record their
    own source (PEP 610)."""
    distribution = metadata.distribution("quorumshift")
    built_from = (distribution.read_text(f"extra_metadata/{SOURCE_FILE}") or "").split()
    if len(built_from) == 2:
        return built_from[0], built_from[1]
    source = json.loads(distribution.read_text("direct_url.json") or "{}")
    url, commit = source.get("url", ""), source.get("vcs_info", {}).get("commit_id", "")
    if not url.startswith("file:"):
        return _parse_github_url(url), commit
    name, head = describe_clone(Path(url2pathname(urlsplit(url).path)))
    return name, head if source.get("dir_info", {}).get("editable") else commit


def _parse_github_url(url: str) -> str:
    found = _GITHUB_URL.fullmatch(url)
    return found["name"] if found else ""


def _run_git(folder: Path, *arguments: str) -> str:
    """Return the command's output, or an empty string if Git is missing or fails."""
    try:
        result = subprocess.run(["git", *arguments], cwd=folder, capture_output=True, check=True)
    except OSError, subprocess.CalledProcessError:
        return ""
    return result.stdout.decode(errors="replace").strip()
