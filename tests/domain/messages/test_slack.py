"""Tests how notifications are formatted for Slack: size limits, escaping, links and code blocks."""

import json
import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorumshift.domain.messages.notice import Event
from quorumshift.domain.messages.slack import MAX_BLOCKS, MAX_SECTION_LENGTH, build_slack_payload
from tests.domain.messages.sample_notices import EXECUTION, MESSAGES


def render_blocks(subject: str, message: str) -> list[str]:
    """Build the Slack payload, check its structure, and return the text of each block."""
    blocks = build_slack_payload(subject, message)["blocks"]
    assert 1 <= len(blocks) <= MAX_BLOCKS
    assert {block["type"] for block in blocks} == {"section"}
    assert {block["text"]["type"] for block in blocks} == {"mrkdwn"}
    assert {block["text"]["verbatim"] for block in blocks} == {True}
    return [block["text"]["text"] for block in blocks]


@pytest.mark.parametrize("which", MESSAGES)
def test_every_message_has_a_bold_title_a_code_block_and_a_console_link(which: str) -> None:
    """``MESSAGES`` builds sample notifications about d-1, which replaces sample:11 in eu-west-1."""
    said = MESSAGES[which]()
    title, *rest = render_blocks(said.subject, said.message)
    assert title == f"*{said.subject}*"
    assert build_slack_payload(said.subject, said.message)["text"] == said.subject
    assert said.subject not in rest
    if said.event in (Event.ROLLING_BACK, Event.ROLLED_BACK):
        assert re.match(r"Roll(ing|ed) back to revision sample:11: ", rest.pop(0))
    assert rest[0].startswith("```\n")
    assert rest[0].endswith("\n```")
    assert "deployment:  d-1" in rest[0]
    assert not any(said.startswith("```") for said in (rest[1], rest[-1]))
    link = f"https://eu-west-1.console.aws.amazon.com/states/home?region=eu-west-1#/v2/executions/details/{EXECUTION}"
    assert rest[-1] == f"Console: <{link}>"


def test_texts_cannot_notify_a_channel_or_forge_a_link() -> None:
    said = render_blocks("<!channel>", "a & b <https://x|y>\n\ndescription:  ```<!here>")
    assert said == [
        "*&lt;!channel&gt;*",
        "a &amp; b &lt;<https://x>|y&gt;",
        '```\ndescription:  """&lt;!here&gt;\n```',
    ]


def test_a_full_stop_does_not_belong_to_a_link() -> None:
    assert render_blocks("s", "Its log: https://x/a?b=1&c=2. Next")[1] == (
        "Its log: <https://x/a?b=1&amp;c=2>. Next"
    )


def test_cloudwatch_alarm_json_is_rendered_as_text_with_a_link() -> None:
    alarm = {
        "AlarmName": "sample-deploy-failed",
        "AlarmDescription": "An execution has failed.",
        "AlarmArn": "arn:aws:cloudwatch:us-east-1:123456789012:alarm:sample-deploy-failed",
        "NewStateValue": "ALARM",
        "NewStateReason": "Threshold Crossed: 1 > 0",
    }
    title, *rest = render_blocks('ALARM: "sample-deploy-failed" in US East', json.dumps(alarm))
    assert title == "*ALARM: sample-deploy-failed*"
    assert rest[:2] == ["An execution has failed.", "Threshold Crossed: 1 &gt; 0"]
    assert rest[2].startswith("Console: <https://us-east-1.console.aws.amazon.com/cloudwatch/")


@pytest.mark.parametrize("message", ["[1]", '{"a": 1}', "7", "plain", ""])
def test_a_message_that_is_not_an_alarm_is_passed_through(message: str) -> None:
    assert render_blocks("subject", message)[1:] == ([message] if message else [])


def test_without_a_subject_the_first_line_is_the_title() -> None:
    assert render_blocks("", "one\ntwo")[0] == "*one*"


def test_an_alarm_without_an_arn_has_no_link() -> None:
    assert render_blocks("s", json.dumps({"AlarmName": "slow"})) == ["*ALARM: slow*"]


def test_a_long_title_is_cut_and_fills_its_block() -> None:
    assert render_blocks("x" * 5000, "m") == [f"*{'x' * (MAX_SECTION_LENGTH - 2)}*", "m"]


def test_too_many_blocks_are_cut_off_with_a_note() -> None:
    paragraphs = [f"p{at}" for at in range(MAX_BLOCKS)]
    assert render_blocks("s", "\n\n".join(paragraphs[1:])) == ["*s*", *paragraphs[1:]]
    cut = render_blocks("s", "\n\n".join(paragraphs))
    assert cut[:-1] == ["*s*", *paragraphs[:-2]]
    assert "too long for Slack" in cut[-1]


@pytest.mark.parametrize("before", ["", "https://x ", "a  "])
def test_a_long_line_is_cut_where_a_block_is_full_and_nothing_is_lost(before: str) -> None:
    """``before`` makes the line plain text, text with a link, or a code block (two spaces)."""
    line = before + "".join(chr(ord("a") + at % 26) for at in range(7000))
    first, *rest = render_blocks("s", line)[1:]
    assert len(first) == MAX_SECTION_LENGTH
    whole = "".join(one.removeprefix("```\n").removesuffix("\n```") for one in (first, *rest))
    assert whole.replace("<https://x>", "https://x") == line


def test_lines_share_a_block_as_long_as_it_has_room() -> None:
    one, other = "a" * (MAX_SECTION_LENGTH - 1001), "b" * 1000
    assert render_blocks("s", f"{one}\n{other}")[1:] == [f"{one}\n{other}"]
    assert render_blocks("s", f"{one}a\n{other}")[1:] == [f"{one}a", other]


@given(
    st.text(st.sampled_from("ab <>&`|\n:/"), max_size=9000),
    st.sampled_from(["", "  name:   ", "https://x ", "<" * 5000, "a\n\n" * 80]),
)
def test_every_text_stays_within_slacks_limits(text: str, before: str) -> None:
    for said in render_blocks("s", before + text):
        assert 0 < len(said) <= MAX_SECTION_LENGTH
        assert not re.search(r"&(?!amp;|lt;|gt;)", said), "cut within a character"
    assert len(render_blocks(text, "m")[0]) <= MAX_SECTION_LENGTH


def test_an_empty_message_gets_a_placeholder_title() -> None:
    assert render_blocks("", " ") == ["*(empty message)*"]
