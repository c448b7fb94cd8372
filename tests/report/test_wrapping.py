"""Tests that text and tables are wrapped to fit a terminal, without splitting commands or names."""

import io
from types import SimpleNamespace

import pytest
from hypothesis import given
from hypothesis import strategies as st
from rich.cells import cell_len

from quorumshift.cli.output import tell
from quorumshift.report.tables import lay_out_rows
from quorumshift.report.wrapping import (
    get_page_width,
    truncate_words,
    wrap_for_terminal,
    wrap_with_prefix,
)

TERMINAL = SimpleNamespace(isatty=lambda: True)


@pytest.mark.parametrize(
    ("before", "whole", "after"),
    [
        ("run ", "`quorumshift resume --skip baking`", ", and wait"),
        ("stop it ", "(quorumshift deploy --replace)", " or not"),
        ("to watch it: ", "quorumshift watch release-42", "; or not"),
        ("run: ", 'pipx install --force "quorumshift[cdk] @ git+https://example.com/q"', ""),
        ("fix: ", "aws ecr create-repository --repository-name shop", ""),
        ("mutable; ", "aws ecr put-image-tag-mutability --repository-name a", "; or not"),
        ("it`s up; run ", "`quorumshift resume`", ""),
        ("add ", "--skip-check 'health check'", " to it"),
        ("the node ", "orders-etcd-node-1", " is down"),
    ],
)
def test_commands_options_and_node_names_are_never_split_across_lines(before, whole, after):
    for columns in range(10, 40):
        lines = wrap_with_prefix("", before + whole + after, columns)
        assert " ".join(lines) == before + whole + after
        assert any(whole in line for line in lines)
        assert all(len(line) <= columns or line.rstrip(",;") == whole for line in lines)


@pytest.mark.parametrize(("word", "shown"), [("\x1b[5m", r"\x1b[5m"), ("田中太郎", "田中太郎")])
def test_wrapping_uses_the_display_width_of_escaped_and_wide_characters(word, shown):
    """Two words would fit in 16 columns if characters were counted instead."""
    assert wrap_with_prefix("by ", f"{word} {word}", 16) == [f"by {shown}", f"   {shown}"]


def test_truncation_does_not_cut_through_an_ip_address():
    assert truncate_words("voters 10.0.0.11, 10.0.0.123", 27) == "voters 10.0.0.11, …"


def test_sentences_are_wrapped_only_when_writing_to_a_terminal(monkeypatch):
    """The indented setting is left intact."""
    monkeypatch.setenv("COLUMNS", "9")
    text = "one two three\n  percent = 100"
    assert wrap_for_terminal(text, TERMINAL) == "one two\nthree\n  percent = 100"
    assert wrap_for_terminal(text, io.StringIO()) == text


def test_terminal_width_is_used_when_only_stdout_is_piped(monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")
    monkeypatch.setattr("sys.stdout", io.StringIO())
    monkeypatch.setattr("sys.stderr", TERMINAL)
    assert get_page_width() == 80


def test_progress_line_and_newline_are_written_together_so_threads_cannot_interleave(monkeypatch):
    writes, stream = [], io.StringIO()
    stream.write = writes.append
    monkeypatch.setattr("sys.stderr", stream)
    tell("a task stops")
    assert writes[0] == "a task stops\n"


@given(st.lists(st.tuples(*[st.text("a-田", min_size=1, max_size=14)] * 6), min_size=1))
def test_a_table_fits_and_keeps_every_cell(rows):
    for row, lines in zip(rows, lay_out_rows(rows, 30), strict=True):
        assert tuple(" ".join(lines).split()) == row
        assert max(map(cell_len, lines)) <= 30
