"""Text for the operator: names in a sentence, and outside text made safe for each kind of output.

A refused request, an alarm's reason or a node's answer may hold characters that control a terminal
(ECMA-48: the C0 and C1 controls, of which ESC begins most sequences, and DEL), that reorder a line
for the eye (Unicode Annex 9: the explicit directional formatting characters and marks; Trojan
Source, CVE-2021-42574), that end a line, or half of a surrogate pair, which cannot be encoded. They
are shown as escapes, so that a reader sees that something was there, and what.

There is one function for each kind of output. It is called where text leaves, not where it comes
in, so what is stored stays as it was.
"""

from __future__ import annotations

import json
import re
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
_MEANT_BY_MARKDOWN = re.compile(r"[\\`*\[\]|]")


def escape_control_characters(text: str) -> str:
    """Escape text for a terminal or a message. Newlines and tabs stay."""
    return _UNSAFE.sub(_escape, text.replace("\r\n", "\n"))


def coloured(text: str, colours: Mapping[str, str]) -> str:
    """Escape text for a terminal, and then colour it, so that only our own codes arrive.
    ``colours``: a pattern → the parameters of ECMA-48's SGR for what it matches."""
    shown = escape_control_characters(text)
    for pattern, colour in colours.items():
        shown = re.sub(pattern, f"\x1b[{colour}m\\g<0>\x1b[0m", shown, flags=re.MULTILINE)
    return shown


def one_line(text: object) -> str:
    """Escape text as one line for a terminal, a table or a log. A line break becomes a space."""
    return escape_control_characters(_BREAKS.sub(" ", str(text))).replace("\t", " ")


def as_json(document: Any, indent: int | None = 2) -> str:
    """JSON that can be read back without loss. ``json`` escapes C0 controls by itself. The other
    characters can only be inside strings, so they may be escaped there."""
    return _UNSAFE.sub(_json_escape, json.dumps(document, indent=indent, ensure_ascii=False))


def job_line(text: object) -> str:
    """One line in a job's log that GitHub's runner does not take for a command. A command begins
    with ``::`` after any space (actions/runner, ``ActionCommand.TryParseV2``), or contains the
    older ``##[``."""
    return _COMMAND.sub(r"\1: :", one_line(text).replace("##[", "# #["))


def job_data(text: str, more: str = "") -> str:
    """Data of a workflow command (GitHub Actions documentation, "Workflow commands"). ``more``:
    further characters that have a meaning where the data stands."""
    shown = escape_control_characters(text)
    for special in ("%", "\r", "\n", *more):
        shown = shown.replace(special, f"%{ord(special):02X}")
    return shown


def markdown(text: object) -> str:
    """Escape text for GitHub: it stays in its table cell, and is no HTML, link or mention."""
    shown = _MEANT_BY_MARKDOWN.sub(r"\\\g<0>", one_line(text))
    return shown.replace("&", "&amp;").replace("<", "&lt;").replace("@", "&#64;")


def _escape(found: re.Match[str]) -> str:
    number = ord(found[0])
    return f"\\x{number:02x}" if number < 0x100 else f"\\u{number:04x}"


def _json_escape(found: re.Match[str]) -> str:
    return f"\\u{ord(found[0]):04x}"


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


def counted(count: int, noun: str) -> str:
    """Return ``1 task`` or ``2 tasks``."""
    return f"1 {noun}" if count == 1 else f"{count} {noun}s"


def nodes_are(count: int) -> str:
    """Return ``1 node is`` or ``2 nodes are``."""
    return "1 node is" if count == 1 else f"{count} nodes are"


def pass_or_fail(passed: object) -> str:
    """Return the word with which all outputs show the result of a check."""
    return "pass" if passed else "FAIL"
