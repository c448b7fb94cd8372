"""Turns a message of the SNS topic into blocks for Slack.

Each paragraph becomes a block. Columns stay columns, and links can be followed. The messages of
CloudWatch alarms are JSON, so they are turned into sentences first.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any

from quorumshift.domain.messages.console import alarm_page
from quorumshift.domain.text import escape_control_characters, one_line

LONGEST_TEXT = 3000
MOST_BLOCKS = 50
"""The most characters of a section, and the most blocks of a message (Slack API, "Section block"
and "Blocks")."""
_FENCE = "```"
_COLUMNS = re.compile(r"^ |  ", re.MULTILINE)
_LINK = re.compile(r"https://[^\s|]*[^\s|.,;:)]")
_CUT = "The message is too long for Slack. See the execution history for the rest."


def as_slack(subject: str, message: str) -> dict[str, Any]:
    """The JSON for an incoming webhook. ``subject`` may be empty.

    ``text`` in the result is what a phone shows in its notification.
    """
    subject, message = _read_alarm(message) or (subject, message)
    subject, message = one_line(subject), escape_control_characters(message)
    paragraphs = message.strip().split("\n\n")
    head = (subject or paragraphs[0].partition("\n")[0]).strip() or "(empty message)"
    if paragraphs[0].strip() == head:
        paragraphs = paragraphs[1:]
    title = next(_pieces(head, LONGEST_TEXT - 2))
    texts = [f"*{title}*", *(text for each in paragraphs for text in _texts(each.strip("\n")))]
    if len(texts) > MOST_BLOCKS:
        texts = [*texts[: MOST_BLOCKS - 1], _CUT]
    # Without verbatim, Slack turns an "@channel" in a description into a mention.
    blocks = [
        {"type": "section", "text": {"type": "mrkdwn", "text": text, "verbatim": True}}
        for text in texts
    ]
    return {"text": title, "blocks": blocks}


def _texts(paragraph: str) -> Iterator[str]:
    if _COLUMNS.search(paragraph):
        plain = paragraph.replace(_FENCE, '"""')
        for piece in _pieces(plain, LONGEST_TEXT - 2 * len(_FENCE) - 2):
            yield f"{_FENCE}\n{piece}\n{_FENCE}"
        return
    for piece in _pieces(paragraph, LONGEST_TEXT - 2 * len(_LINK.findall(paragraph))):
        yield _LINK.sub(lambda link: f"<{link[0]}>", piece)


def _pieces(text: str, longest: int) -> Iterator[str]:
    """``text``, escaped, in pieces of at most ``longest`` characters. It is cut between lines, or
    inside a line that is too long by itself, but never inside an escaped character."""
    piece = ""
    for line in text.split("\n"):
        for part in _parts(line, longest):
            if piece and len(piece) + 1 + len(part) > longest:
                yield piece
                piece = part
            else:
                piece = f"{piece}\n{part}" if piece else part
    if piece:
        yield piece


def _parts(line: str, longest: int) -> Iterator[str]:
    part = ""
    for character in map(_escaped, line):
        if len(part) + len(character) > longest:
            yield part
            part = ""
        part += character
    yield part


def _escaped(text: str) -> str:
    """Escape the three characters that Slack interprets (API, "Formatting text for app surfaces",
    "Escaping text"), so that no description can notify a whole channel."""
    return text.replace("&", "&amp;").replace("<", "&lt;").replace(">", "&gt;")


def _read_alarm(message: str) -> tuple[str, str] | None:
    """Subject and text of a message that CloudWatch sends when an alarm changes its state, or
    ``None`` if it is another message."""
    try:
        alarm = json.loads(message)
    except ValueError:
        return None
    if not isinstance(alarm, dict) or "AlarmName" not in alarm:
        return None
    link = alarm_page(str(alarm.get("AlarmArn")))
    said = (alarm.get("AlarmDescription"), alarm.get("NewStateReason"))
    parts = [str(each) for each in said if each]
    parts += [f"Console: {link}"] if link else []
    return f"{alarm.get('NewStateValue') or 'ALARM'}: {alarm['AlarmName']}", "\n\n".join(parts)
