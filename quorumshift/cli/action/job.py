"""Writes a step's outputs and its summary, into the files that the runner names."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

from quorumshift.domain.text import escape_control_characters, one_line


def set_output(environment: Mapping[str, str], name: str, value: str) -> None:
    """Set an output. Of several values the last one counts."""
    _append(environment.get("GITHUB_OUTPUT"), f"{name}={one_line(value)}\n")


def add_to_summary(environment: Mapping[str, str], markdown: str) -> None:
    """Add to the job's summary."""
    _append(environment.get("GITHUB_STEP_SUMMARY"), f"{markdown}\n")


def _append(file: str | None, text: str) -> None:
    if file:
        with Path(file).open("a", encoding="utf-8") as opened:
            opened.write(escape_control_characters(text))
