"""Writes a step's outputs and summary to the files that the GitHub runner provides."""

from collections.abc import Mapping
from pathlib import Path

from quorumshift.domain.messages.commands import address_quoted_commands
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import escape_control_characters, one_line


class NotDeployed(Exception):
    """The step ends without a deployment. ``title`` and ``text`` are its annotation and summary."""

    def __init__(
        self, title: str, text: str, ending: ExecutionResult = ExecutionResult.REFUSED
    ) -> None:
        super().__init__(text)
        self.title = title
        self.text = text
        self.ending = ending


def set_output(environment: Mapping[str, str], name: str, value: str) -> None:
    """Set a step output. If it's set more than once, GitHub uses the last value."""
    _append_to_file(environment.get("GITHUB_OUTPUT"), f"{name}={one_line(value)}\n")


def add_to_summary(environment: Mapping[str, str], markdown: str) -> None:
    if path := environment.get("GITHUB_STEP_SUMMARY"):
        text = address_quoted_commands(markdown, environment["QUORUMSHIFT_STATE_MACHINE"])
        _append_to_file(path, f"{text}\n")


def _append_to_file(path: str | None, text: str) -> None:
    if path:
        with Path(path).open("a", encoding="utf-8") as stream:
            stream.write(escape_control_characters(text))
