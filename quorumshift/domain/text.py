"""Formats text for the operator, and escapes untrusted text for each kind of output.

A rejected request, an alarm's reason or a node's response may contain:

- terminal controls (ECMA-48: C0, including ESC, C1 and DEL);
- characters that visually reorder a line (Unicode Annex 9; Trojan Source, CVE-2021-42574);
- line separators, or half of a surrogate pair, which can't be encoded.

These are shown as escape sequences, so that the reader can see what was there. Text is escaped on
output, so stored text stays unchanged.
"""

import json
import re
import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

_UNSAFE = re.compile(
    "[\x00-\x08\x0b-\x1f\x7f-\x9f"  # controls but tab and newline
    "\u061c\u200e\u200f\u202a-\u202e\u2066-\u2069"  # bidirectional
    "\u2028\u2029"  # ends of a line and of a paragraph
    "\ud800-\udfff]"  # half a pair
)
_BREAKS = re.compile(r"(?<!\s)\s*[\n\r\x0b\x0c\x85\u2028\u2029]\s*")
_COMMAND = re.compile(r"^(\s*)::")
_MARKDOWN_SPECIAL = re.compile(r"[\\`*\[\]|]")


def escape_control_characters(text: str) -> str:
    """Escape text for a terminal or a message. Newlines and tabs stay."""
    return _UNSAFE.sub(_escape_character, text.replace("\r\n", "\n"))


def escape_and_colour(text: str, colours: Mapping[str, str]) -> str:
    """Escape text and then colour it, so that only our own control codes reach the terminal.
    ``colours`` maps regular expressions to ECMA-48 SGR parameters, such as ``31`` for red."""
    escaped = escape_control_characters(text)
    for pattern, colour in colours.items():
        escaped = re.sub(pattern, f"\x1b[{colour}m\\g<0>\x1b[0m", escaped, flags=re.MULTILINE)
    return escaped


def one_line(text: object) -> str:
    """Escape text as one line for a terminal, a table or a log. A line break becomes a space."""
    return escape_control_characters(_BREAKS.sub(" ", str(text))).replace("\t", " ")


def as_json(document: Any, indent: int | None = 2) -> str:
    """Serialize to JSON that's safe to print and parses back to the same value.

    ``json`` already escapes C0 controls. The other unsafe characters can occur only inside strings,
    where escaping them loses nothing.
    """
    return _UNSAFE.sub(
        _escape_json_character, json.dumps(document, indent=indent, ensure_ascii=False)
    )


def escape_job_log_line(text: object) -> str:
    """Escape text as one log line that the GitHub Actions runner won't treat as a command.

    A command begins with ``::`` after optional whitespace (actions/runner,
    ``ActionCommand.TryParseV2``), or contains the older ``##[``.
    """
    return _COMMAND.sub(r"\1: :", one_line(text).replace("##[", "# #["))


def escape_workflow_data(text: str, extra_characters: str = "") -> str:
    """Percent-encode text for a workflow command (GitHub Actions documentation, "Workflow
    commands"). ``extra_characters`` are any other delimiters to encode."""
    escaped = escape_control_characters(text)
    for special in ("%", "\r", "\n", *extra_characters):
        escaped = escaped.replace(special, f"%{ord(special):02X}")
    return escaped


def escape_markdown(text: object) -> str:
    """Escape text so that GitHub keeps it in its table cell, and renders no HTML, link or
    mention."""
    escaped = _MARKDOWN_SPECIAL.sub(r"\\\g<0>", one_line(text))
    return escaped.replace("&", "&amp;").replace("<", "&lt;").replace("@", "&#64;")


def _escape_character(match: re.Match[str]) -> str:
    code_point = ord(match[0])
    return f"\\x{code_point:02x}" if code_point < 0x100 else f"\\u{code_point:04x}"


def _escape_json_character(match: re.Match[str]) -> str:
    return f"\\u{ord(match[0]):04x}"


def as_sentence(text: str) -> str:
    """End a clause with a full stop, and capitalize a leading "no" or "the". Any other first word
    may be a name, which must keep its case."""
    if text.startswith(("no ", "the ")):
        text = text[0].upper() + text[1:]
    return f"{text.rstrip('. ')}."


def comma_list(names: Iterable[str]) -> str:
    """Join names as ``a, b, c``; ``none`` if there are none."""
    return ", ".join(names) or "none"


def and_list(names: Sequence[str]) -> str:
    """Join names as ``a, b and c``. There must be at least one."""
    *others, last = names
    return f"{', '.join(others)} and {last}" if others else last


def format_count(count: int, noun: str) -> str:
    """Return ``1 task`` or ``2 tasks``."""
    return f"1 {noun}" if count == 1 else f"{count} {noun}s"


def nodes_are(count: int) -> str:
    """Return ``1 node is`` or ``2 nodes are``."""
    return "1 node is" if count == 1 else f"{count} nodes are"


def pass_or_fail(passed: object) -> str:
    """Return the word with which all outputs show the result of a check."""
    return "pass" if passed else "FAIL"


def quote_argument(name: str) -> str:
    """Format a name as the last argument of a command that the operator can paste. An execution's
    name may contain quotes and parentheses, or begin with a hyphen as an option does."""
    return f"-- {shlex.quote(name)}" if name.startswith("-") else shlex.quote(name)
