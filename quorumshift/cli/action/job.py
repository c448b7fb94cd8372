"""Writes a step's outputs and summary to the files that the GitHub runner provides."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from quorumshift.domain.text import escape_control_characters, one_line


def set_output(environment: Mapping[str, str], name: str, value: str) -> None:
    """Set a step output. If it's set more than once, GitHub uses the last value."""
    _append_to_file(environment.get("GITHUB_OUTPUT"), f"{name}={one_line(value)}\n")


def add_to_summary(environment: Mapping[str, str], markdown: str) -> None:
    _append_to_file(environment.get("GITHUB_STEP_SUMMARY"), f"{markdown}\n")


def _append_to_file(path: str | None, text: str) -> None:
    if path:
        with Path(path).open("a", encoding="utf-8") as stream:
            stream.write(escape_control_characters(text))
