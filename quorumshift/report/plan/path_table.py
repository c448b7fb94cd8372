"""The path of a handover as a table with one row for each step."""

from __future__ import annotations

from collections.abc import Sequence

from quorumshift.domain.handover.steps import PathRow, Step, StepKind
from quorumshift.report.node_names import Nodes

NEEDS_GREEN = "from here the quorum needs green; a rollback moves votes back first"
BLUE_AGAIN = "from here blue alone is a quorum again"
LEGEND = {"*": "locked by ECS task protection", "!": "a voter that does not count now"}
_FACTS = ("#", "step", "voters", "learners", "leader", "quorum", "tolerance")
_WIDE = ((*_FACTS, "green may vanish", "blue may vanish"),)
_MIDDLE = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green may", "blue may"),
    ("", "", "", "ers", "", "", "ance", "vanish", "vanish"),
)
_NARROW = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green", "blue"),
    ("", "", "", "ers", "", "", "ance", "may", "may"),
    ("", "", "", "", "", "", "", "vanish", "vanish"),
)


def path_table(rows: Sequence[PathRow], nodes: Nodes, width: int) -> list[str]:
    """The lines of the table, with as much space as ``width`` allows. A line marks the step from
    which the quorum needs green, or no longer does."""
    cells = [_cells(at, row, nodes) for at, row in enumerate(rows)]
    for head, gap in ((_WIDE, 2), (_MIDDLE, 2), (_NARROW, 1)):
        lines = columns([*head, *cells], gap)
        whole = max(map(len, lines))
        if whole <= width:
            break
    for at in reversed(range(1, len(rows))):
        if rows[at].green_may_vanish != rows[at - 1].green_may_vanish:
            mark = BLUE_AGAIN if rows[at].green_may_vanish else NEEDS_GREEN
            lines.insert(len(head) + at, f"── {mark} ".ljust(whole, "─"))
    marks = [f"{mark} {says}" for mark, says in LEGEND.items() if any(mark in t for t in lines)]
    return lines + ["   ".join(marks)] * bool(marks)


def step_text(step: Step | None, nodes: Nodes) -> str:
    """A step in short: ``promote g1``, ``lock b1 b2``. Before the first step it is ``now``."""
    if step is None:
        return "now"
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        return f"{step.kind} {nodes.group([nodes.address(task) for task in step.tasks], {})}"
    return f"{step.kind} {nodes[step.address]}"


def columns(lines: Sequence[Sequence[str]], gap: int) -> list[str]:
    """Rows of cells as lines with ``gap`` spaces between the columns. The first column is aligned
    to the right."""
    widths = [max(map(len, column)) for column in zip(*lines, strict=True)]
    between = " " * gap
    return [
        f"{number:>{widths[0]}} "
        + between.join(
            f"{cell:<{width}}" for cell, width in zip(cells, widths[1:], strict=True)
        ).rstrip()
        for number, *cells in lines
    ]


def _cells(at: int, row: PathRow, nodes: Nodes) -> tuple[str, ...]:
    marks: dict[str, str] = {
        address: "*" * (address in row.locked) + "!" * (address in row.unhealthy)
        for address in (*row.voters, *row.learners)
    }
    return (
        str(at),
        step_text(row.step, nodes),
        nodes.group(row.voters, marks),
        nodes.group(row.learners, marks) or "-",
        nodes[row.leader],
        f"{row.quorum} of {len(row.voters)}",
        str(row.tolerance),
        "yes" if row.green_may_vanish else "no",
        "yes" if row.blue_may_vanish else "no",
    )
