"""Extracts code blocks and shell commands from the Markdown documentation."""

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
_SUBSTITUTION = r"\$\(((?:[^()']|'[^']*')*)\)"
"""Captures the command in ``$(…)``, which can have parentheses only inside single quotes."""
_COMMAND_SEPARATORS = {"|", "&&", ";", "||"}
_PROGRAMS = ("quorumshift ", ".venv/bin/quorumshift ", "make ", "aws ", "npx ")


@dataclass(frozen=True, slots=True)
class Block:
    """A fenced code block.

    ``page``: the file's path, relative to the repository.
    ``heading``: the nearest heading above the block.
    ``language``: the tag on the opening fence.
    ``text``: the content, without the fences.
    """

    page: str
    heading: str
    language: str
    text: str


def iter_code_blocks() -> Iterator[Block]:
    """Yield the fenced blocks of all ``PAGES``."""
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


def split_commands(text: str) -> Iterator[list[str]]:
    """Yield the words of each command in a shell script, including commands inside ``$(…)``."""
    for inner in re.findall(_SUBSTITUTION, text):
        yield from split_commands(inner)
    text = re.sub(
        rf"^\w+={_SUBSTITUTION}$", "", text, flags=re.M
    )  # only assigns a command's output
    for line in re.sub(r"\\\n\s*", " ", text).splitlines():
        command = re.sub(r" > [\w.]+$", "", line)  # a redirection isn't an argument
        lexer = shlex.shlex(command, posix=True, punctuation_chars="|&;")
        lexer.whitespace_split = True
        words: list[str] = []
        for word in lexer:
            if word in _COMMAND_SEPARATORS:
                yield words
                words = []
            else:
                words.append(word)
        if words:
            yield words


def list_section_commands(page: str, heading: str) -> list[list[str]]:
    """Return the commands in the ``sh`` blocks under one heading of a page."""
    shell_blocks = [
        block
        for block in iter_code_blocks()
        if (block.page, block.heading, block.language) == (page, heading, "sh")
    ]
    assert shell_blocks, f"{page} has no commands below {heading!r}"
    return [words for block in shell_blocks for words in split_commands(block.text)]


def iter_inline_commands() -> Iterator[tuple[str, list[str]]]:
    """Yield the page and the words of each command that's written as inline code."""
    for path in PAGES:
        text = re.sub(r"^\s*```.*?^\s*```", "", path.read_text(encoding="utf-8"), flags=re.S | re.M)
        for code in re.findall(r"`([^`]+)`", text):
            if code.startswith(_PROGRAMS):
                for words in split_commands(code.replace("\\|", "|")):
                    yield str(path.relative_to(ROOT)), words


def parse_console_block(block: Block) -> list[tuple[str, str]]:
    """Return the arguments and the output of each quorumshift command in a ``console`` block."""
    parts = re.split(r"^\$ quorumshift (.*)\n?", block.text, flags=re.M)[1:]
    return [(line, text.rstrip("\n")) for line, text in zip(parts[::2], parts[1::2], strict=True)]


def is_excerpt(excerpt: str, printed: str) -> bool:
    """Return whether ``excerpt`` matches the output. A line with only ``…`` matches any lines."""
    patterns = (
        r"(?:.*\n)*?" if line == "…" else re.escape(f"{line}\n") for line in excerpt.split("\n")
    )
    return bool(re.fullmatch("".join(patterns), printed))
