"""Which mutants stand in code that has changed since a commit."""

from __future__ import annotations

import functools
import re
import subprocess

from mutation.places import ROOT
from mutation.sites import Mutant


def is_new(mutant: Mutant, commit: str) -> bool:
    """Whether a line of its statement differs from that commit. Git must know the file."""
    first, last = mutant.lines
    return not _changed(mutant.path, commit).isdisjoint(range(first, last + 1))


def new_lines(diff: str) -> set[int]:
    """The numbers of the lines that a diff without context adds or changes."""
    hunks = re.findall(r"(?m)^@@ -\S+ \+(\d+)(?:,(\d+))? @@", diff)
    return {int(first) + more for first, count in hunks for more in range(int(count or 1))}


@functools.cache
def _changed(path: str, commit: str) -> set[int]:
    command = ["git", "diff", "--no-color", "--no-ext-diff", "-U0", commit, "--", path]
    return new_lines(subprocess.check_output(command, cwd=ROOT, text=True))
