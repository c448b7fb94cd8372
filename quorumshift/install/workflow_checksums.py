"""The format of the checksum file that ``make golden`` writes and synthesis reads."""

import hashlib
from collections.abc import Mapping
from pathlib import Path

CHECKSUMS = "checksums.txt"
"""The file beside the rendered JSON. Each line has a checksum and a path within the checkout."""


def format_checksums(contents: Mapping[str, bytes]) -> str:
    """Return the text of :data:`CHECKSUMS`, given the files' contents by path."""
    return "".join(f"{_checksum(contents[name])}  {name}\n" for name in sorted(contents))


def list_changed_files(root: Path, checksums: Path) -> list[str]:
    """List the files that differ from their checksums, or the checksum file itself if it's missing
    or damaged, for example by a merge conflict."""
    text = checksums.read_text("utf-8", errors="replace") if checksums.is_file() else ""
    rows = [line.split("  ") for line in text.splitlines()]
    if not rows or any(len(row) != 2 for row in rows):
        return [checksums.relative_to(root).as_posix()]
    return [
        name
        for checksum, name in rows
        if not (root / name).is_file() or _checksum((root / name).read_bytes()) != checksum
    ]


def _checksum(content: bytes) -> str:
    # Git converts line endings when a file that was written on Windows is committed.
    return hashlib.sha256(content.replace(b"\r\n", b"\n")).hexdigest()
