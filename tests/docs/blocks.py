"""What the pages tell people to type, taken from the pages."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parents[2]
PAGES = (
    ROOT / "README.md",
    ROOT / "CONTRIBUTING.md",
    ROOT / "CHANGELOG.md",
    ROOT / "SECURITY.md",
    *sorted((ROOT / ".github" / "ISSUE_TEMPLATE").glob("*.md")),
    *sorted((ROOT / "docs").rglob("*.md")),
    ROOT / "benchmarks" / "README.md",
    *sorted((ROOT / "examples").glob("http/*/README.md")),
    *sorted((ROOT / "packages").glob("*/README.md")),
)
_ENDS = {"|", "&&", ";", "||"}
_PROGRAMS = ("quorumshift ", ".venv/bin/quorumshift ", "make ", "aws ", "npx ")


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced block.

    ``page``: relative to the repository.
    ``heading``: the last one above it.
    ``language``: as the fence says.
    ``text``: without the fences.
    """

    page: str
    heading: str
    language: str
    text: str


def blocks() -> Iterator[Block]:
    """Of all pages."""
    for path in PAGES:
        heading, language, lines = "", None, []
        for line in path.read_text(encoding="utf-8").splitlines():
            fence = re.fullmatch(r"\s*```(\w*)", line)
            if fence and language is None:
                language, lines = fence[1], []
            elif fence:
                yield Block(str(path.relative_to(ROOT)), heading, str(language), "\n".join(lines))
                language = None
            elif language is not None:
                lines.append(line)
            elif line.startswith("#"):
                heading = line.strip("# ")


def commands(text: str) -> Iterator[list[str]]:
    """The words of each command in a block for the shell, also of those inside ``$(…)``."""
    for inner in re.findall(r"\$\(([^()]*)\)", text):
        yield from commands(inner)
    for line in re.sub(r"\\\n\s*", " ", text).splitlines():
        lexer = shlex.shlex(line, posix=True, punctuation_chars="|&;")
        lexer.whitespace_split = True
        words: list[str] = []
        for word in lexer:
            if word in _ENDS:
                yield words
                words = []
            else:
                words.append(word)
        if words:
            yield words


def in_block(page: str, heading: str) -> list[list[str]]:
    """The commands below one heading of a page, as they stand there."""
    found = [
        one for one in blocks() if (one.page, one.heading, one.language) == (page, heading, "sh")
    ]
    assert found, f"{page} has no commands below {heading!r}"
    return [words for one in found for words in commands(one.text)]


def in_sentences() -> Iterator[tuple[str, list[str]]]:
    """Commands that stand in the text or in a table, each with its page."""
    for path in PAGES:
        text = re.sub(r"^\s*```.*?^\s*```", "", path.read_text(encoding="utf-8"), flags=re.S | re.M)
        for code in re.findall(r"`([^`]+)`", text):
            if code.startswith(_PROGRAMS):
                for words in commands(code.replace("\\|", "|")):
                    yield str(path.relative_to(ROOT)), words


def shown(block: Block) -> list[tuple[str, str]]:
    """Each command of a ``console`` block, without the program's name, and its output."""
    parts = re.split(r"^\$ quorumshift (.*)\n?", block.text, flags=re.M)[1:]
    return [(line, text.rstrip("\n")) for line, text in zip(parts[::2], parts[1::2], strict=True)]


def is_excerpt(excerpt: str, printed: str) -> bool:
    """Whether these are the printed lines, with ``…`` for those that are left out."""
    lines = (r"(?:.*\n)*?" if one == "…" else re.escape(f"{one}\n") for one in excerpt.split("\n"))
    return bool(re.fullmatch("".join(lines), printed))
