"""Turns a message of the SNS topic into blocks for Slack.

Each paragraph becomes a block. Columns stay columns, and links can be followed. The messages of
CloudWatch alarms are JSON, so they are turned into sentences first.
"""

import json
import re
from collections.abc import Iterator
from typing import Any

from quorumshift.domain.messages.console import link_to_alarm
from quorumshift.domain.text import escape_control_characters, one_line

MAX_SECTION_LENGTH = 3000
MAX_BLOCKS = 50
"""The most characters of a section, and the most blocks of a message (Slack API, "Section block"
and "Blocks")."""
_FENCE = "```"
_COLUMNS = re.compile(r"^ |  ", re.MULTILINE)
_ENVIRONMENT_SUFFIX = re.compile(r" \[[^\[\]]+\]$")
_LINK = re.compile(r"https://[^\s|]*[^\s|.,;:)]")
_TRUNCATION_NOTE = "The message is too long for Slack. See the execution history for the rest."


def build_slack_payload(subject: str, message: str) -> dict[str, Any]:
    """Build the JSON for an incoming webhook: a bold title, followed by the paragraphs.

    Without a ``subject``, the title is the message's first line. The result's ``text`` is what a
    phone shows in its notification.
    """
    subject, message = _parse_alarm_message(message) or (subject, message)
    subject = one_line(subject)
    message = escape_control_characters(message)
    paragraphs = message.strip().split("\n\n")
    heading = (subject or paragraphs[0].partition("\n")[0]).strip() or "(empty message)"
    if paragraphs[0].strip() in (heading, _ENVIRONMENT_SUFFIX.sub("", heading)):
        paragraphs = paragraphs[1:]
    title = next(_escape_and_split(heading, MAX_SECTION_LENGTH - 2))  # room for the asterisks
    texts = [
        f"*{title}*",
        *(text for paragraph in paragraphs for text in _format_paragraph(paragraph.strip("\n"))),
    ]
    if len(texts) > MAX_BLOCKS:
        texts = [*texts[: MAX_BLOCKS - 1], _TRUNCATION_NOTE]
    # Without verbatim, Slack turns an "@channel" in a description into a mention.
    blocks = [
        {"type": "section", "text": {"type": "mrkdwn", "text": text, "verbatim": True}}
        for text in texts
    ]
    return {"text": title, "blocks": blocks}


def _format_paragraph(paragraph: str) -> Iterator[str]:
    """Yield a paragraph as Slack sections, leaving room in each for the markup. Indented or aligned
    text becomes a code block, and other text gets clickable links."""
    if _COLUMNS.search(paragraph):
        plain = paragraph.replace(_FENCE, '"""')
        for piece in _escape_and_split(plain, MAX_SECTION_LENGTH - 2 * len(_FENCE) - 2):
            yield f"{_FENCE}\n{piece}\n{_FENCE}"
        return
    for piece in _escape_and_split(
        paragraph, MAX_SECTION_LENGTH - 2 * len(_LINK.findall(paragraph))
    ):
        yield _LINK.sub(lambda link: f"<{link[0]}>", piece)


def _escape_and_split(text: str, max_length: int) -> Iterator[str]:
    """Escape ``text``, and yield it in pieces of at most ``max_length`` characters. The text is
    split between lines, unless a single line is too long."""
    piece = ""
    for line in text.split("\n"):
        for part in _escape_and_split_line(line, max_length):
            if piece and len(piece) + 1 + len(part) > max_length:
                yield piece
                piece = part
            else:
                piece = f"{piece}\n{part}" if piece else part
    if piece:
        yield piece


def _escape_and_split_line(line: str, max_length: int) -> Iterator[str]:
    """Escape a line and split it to fit ``max_length``, but never inside an escape sequence."""
    part = ""
    for character in map(_escape, line):
        if len(part) + len(character) > max_length:
            yield part
            part = ""
        part += character
    yield part


def _escape(text: str) -> str:
    """Escape the three characters that Slack interprets (API, "Formatting text for app surfaces",
    "Escaping text"), so that no description can notify a whole channel."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _parse_alarm_message(message: str) -> tuple[str, str] | None:
    """Return a readable subject and body for a CloudWatch alarm's JSON notification, or ``None``
    for any other message."""
    try:
        alarm = json.loads(message)
    except ValueError:
        return None
    if not isinstance(alarm, dict) or "AlarmName" not in alarm:
        return None
    link = link_to_alarm(str(alarm.get("AlarmArn")))
    details = (alarm.get("AlarmDescription"), alarm.get("NewStateReason"))
    parts = [str(detail) for detail in details if detail]
    parts += [f"Console: {link}"] if link else []
    return f"{alarm.get('NewStateValue') or 'ALARM'}: {alarm['AlarmName']}", "\n\n".join(parts)
