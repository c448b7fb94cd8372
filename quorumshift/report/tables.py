"""Lays out a table so that it fits, and cuts no cell."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.text import one_line
from quorumshift.report.wrapping import length

_GAP = "  "


def stacked(rows: Sequence[Sequence[str]], width: int) -> list[list[str]]:
    """Return the lines of each row. Columns beyond ``width`` go on in further, indented lines."""
    escaped = [[one_line(cell) for cell in row] for row in rows]
    sizes = [max(map(length, column)) for column in zip(*escaped, strict=True)]
    return [_lines(row, sizes, width) for row in escaped]


def _lines(row: Sequence[str], sizes: Sequence[int], width: int) -> list[str]:
    first, *others = (
        cell + " " * (size - length(cell)) for cell, size in zip(row, sizes, strict=True)
    )
    lines = [first]
    for cell in others:
        if length(lines[-1] + _GAP + cell) > width:
            lines.append("")
        lines[-1] += _GAP + cell
    return [line.rstrip() for line in lines]
