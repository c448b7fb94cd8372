"""Fits a table into a given width without truncating any cell."""

import sys
from collections.abc import Mapping, Sequence

from quorumshift.domain.text import one_line
from quorumshift.report.wrapping import get_terminal_columns, measure_width

_GAP = "  "


def lay_out_rows(rows: Sequence[Sequence[str]], width: int) -> list[list[str]]:
    """Align the columns, and return a list of lines for each row. Columns that don't fit in
    ``width`` continue on indented lines."""
    escaped = [[one_line(cell) for cell in row] for row in rows]
    column_widths = [max(map(measure_width, column)) for column in zip(*escaped, strict=True)]
    return [_wrap_row(row, column_widths, width) for row in escaped]


def _wrap_row(row: Sequence[str], column_widths: Sequence[int], width: int) -> list[str]:
    """Pad a row's cells to their column widths, starting a new line when a cell doesn't fit."""
    first, *others = (
        cell + " " * (size - measure_width(cell))
        for cell, size in zip(row, column_widths, strict=True)
    )
    lines = [first]
    for cell in others:
        if measure_width(lines[-1] + _GAP + cell) > width:
            lines.append("")
        lines[-1] += _GAP + cell
    return [line.rstrip() for line in lines]


def format_table(
    cells: Sequence[Mapping[str, str]], columns: Sequence[str], width: int = 0
) -> list[str]:
    """Format the given ``columns`` of a table, where ``cells`` holds one mapping for each row.

    ``width`` defaults to the terminal's. In a pipe, the default is one line for each row.
    """
    rows = [[line[name] for name in columns] for line in cells]
    width = width or get_terminal_columns(sys.stdout) or sys.maxsize
    return [line for row in lay_out_rows(rows, width) for line in row]
