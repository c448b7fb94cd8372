"""Formats benchmark results as Markdown tables, headed by the command and the machine."""

import datetime
import os
import platform
import statistics
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).parent.parent


@dataclass(frozen=True, slots=True)
class Section:
    """A benchmark's report. ``missed`` has a sentence for each goal that wasn't reached."""

    text: str
    missed: tuple[str, ...] = ()


def format_spread(values: Sequence[float], digits: int = 1) -> str:
    """Format the values as minimum / median / maximum, or as a dash if there are none."""
    if not values:
        return "–"
    summary = (min(values), statistics.median(values), max(values))
    return " / ".join(f"{value:,.{digits}f}" for value in summary)


def format_section(command: str, rows: Iterable[tuple[str, str]]) -> str:
    """Format (label, value) rows as a table, below the command that measured them."""
    head = ("measured (three values: minimum / median / maximum)", "")
    return f"{format_caption(command)}\n\n{format_table(head, rows)}"


def format_caption(command: str) -> str:
    """Format the line above a table: the command, today's date and the machine."""
    cores, day = os.cpu_count(), datetime.datetime.now(datetime.UTC).date()
    return (
        f"`{command}`, {day}, {platform.system()} on {cores} cores, "
        f"Python {platform.python_version()}"
    )


def format_table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    """Format a Markdown table."""
    lines = [head, ["---"] * len(head), *rows]
    return "".join(f"| {' | '.join(line)} |\n" for line in lines).replace("|  |", "| |")
