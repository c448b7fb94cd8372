"""Keeps Git from dropping or changing the files of a starter's image.

GitHub's ``.gitignore`` for Python matches ``launcher.pyz``, ``* text eol=lf`` corrupts it, and
``core.autocrlf`` breaks shell scripts. The last matching rule in a file's own folder overrides all
of those (gitignore(5) and gitattributes(5)).
"""

from collections.abc import Sequence
from pathlib import Path

_COMMENT = "# The image needs these files exactly as quorumshift wrote them."


def protect_files(files: Sequence[Path]) -> str:
    """Append rules for these files to their folder's ``.gitignore`` and ``.gitattributes``, and
    return a sentence that says so, or that says what to add by hand."""
    rules = {
        ".gitignore": [f"!/{file.name}" for file in files],
        ".gitattributes": [
            f"/{file.name} {'binary' if file.suffix == '.pyz' else 'text eol=lf'}" for file in files
        ],
    }
    failures = []
    for name, lines in rules.items():
        path = files[0].with_name(name)
        try:
            with path.open("ab") as stream:
                # The blank line also ends a last rule that has no newline.
                separator = "\n" if stream.tell() else ""
                stream.write("\n".join((separator + _COMMENT, *lines, "")).encode())
        except OSError as error:
            failures.append(
                f"Cannot write {path}: {error.strerror}. Before you commit, add these rules to "
                f"it: {', '.join(lines)}"
            )
    return "\n".join(failures) or "Added rules for these files to .gitignore and .gitattributes"
