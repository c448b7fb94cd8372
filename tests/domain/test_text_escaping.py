"""Tests how untrusted text is escaped for terminals, JSON, Markdown and GitHub Actions logs."""

import json

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from quorumshift.domain.text import (
    as_json,
    comma_list,
    escape_control_characters,
    escape_job_log_line,
    escape_markdown,
    escape_workflow_data,
    one_line,
)
from tests.domain.unsafe_text import find_unsafe_characters

UNSAFE_TEXT = "a\x1b[31mb\x9b2J\x7f\u202ec\ud800\u2066"
ESCAPED_TEXT = r"a\x1b[31mb\x9b2J\x7f\u202ec\ud800\u2066"


@given(st.text(st.characters(codec=None)))
def test_escaped_text_has_no_unsafe_characters(text: str) -> None:
    assert find_unsafe_characters(one_line(text)) == []
    assert find_unsafe_characters(escape_job_log_line(text)) == []
    assert find_unsafe_characters(escape_markdown(text)) == []
    assert set(find_unsafe_characters(escape_control_characters(text))) <= {"\n", "\t"}
    assert set(find_unsafe_characters(escape_workflow_data(text))) <= {"\t"}
    for shown in (one_line(text), escape_control_characters(text), as_json(text)):
        shown.encode()  # raises if a lone surrogate is left


@given(st.text(st.characters(codec=None)))
def test_json_output_has_no_unsafe_characters_and_round_trips(text: str) -> None:
    shown = as_json({"said": text})
    assert set(find_unsafe_characters(shown)) <= {"\n"}
    assert json.loads(shown) == {"said": text}


def test_json_output_is_indented_by_default() -> None:
    assert as_json({"a": [1]}) == '{\n  "a": [\n    1\n  ]\n}'
    assert as_json({"a": [1]}, indent=None) == '{"a": [1]}'


@given(st.text(st.characters(codec=None)))
@example("::")
def test_escaping_is_idempotent(text: str) -> None:
    for show in (one_line, escape_control_characters, escape_job_log_line):
        assert show(show(text)) == show(text)


def test_unsafe_characters_become_visible_escape_sequences() -> None:
    assert (
        escape_control_characters(UNSAFE_TEXT)
        == one_line(UNSAFE_TEXT)
        == escape_job_log_line(UNSAFE_TEXT)
        == ESCAPED_TEXT
    )


def test_non_ascii_letters_and_emoji_are_not_escaped() -> None:
    text = "naïve Größe Ω שלום مرحبا 日本 ✅ 👩‍💻 1 → 2, 50 %"
    assert (
        escape_control_characters(text),
        one_line(text),
        escape_job_log_line(text),
        escape_markdown(text),
    ) == (text,) * 4
    assert text in as_json(text)


@pytest.mark.parametrize(
    ("text", "line"),
    [("a\r\nb", "a b"), ("a\n\n  b", "a b"), ("a\u2028b\x0bc\x85d", "a b c d"), ("a\tb", "a b")],
)
def test_one_line_replaces_line_breaks_and_tabs_with_spaces(text: str, line: str) -> None:
    assert one_line(text) == line


@pytest.mark.parametrize("text", ["::error::x", "\n::error::x", "  ::x", "\u2028::x", "##[group]x"])
def test_escaped_log_line_cannot_be_a_github_workflow_command(text: str) -> None:
    shown = escape_job_log_line(text)
    assert not shown.lstrip().startswith("::"), "the runner takes leading spaces away first"
    assert "##[" not in shown
    assert len(shown.splitlines()) == 1


def test_workflow_command_data_percent_encodes_newlines_and_the_requested_delimiters() -> None:
    assert escape_workflow_data("50 %\n::x, y", ":,") == "50 %25%0A%3A%3Ax%2C y"
    assert escape_workflow_data("5XX: a, b") == "5XX: a, b"


def test_markdown_syntax_html_and_mentions_are_escaped() -> None:
    assert escape_markdown("a|b `c` [d](e) <f> @g & \x1b") == (
        "a\\|b \\`c\\` \\[d\\](e) &lt;f> &#64;g &amp; \\\\x1b"
    )


# Names in a sentence.


def test_comma_list_joins_names_and_prints_none_when_empty() -> None:
    assert (comma_list(["b1", "b2"]), comma_list([])) == ("b1, b2", "none")
