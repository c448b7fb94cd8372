"""Formats the output of ``quorumshift plan`` for a blue/green handover.

The *path* has one row for the present and one for each step. The *loss grid* shows the effect of
losing each node at each row. In a preview, ``imagined`` lists the green tasks that are assumed but
don't exist yet, and ``busy`` is a running deployment that the plan doesn't cover.

``bake_minutes`` is how long ECS keeps blue running after the handover, and isn't the guard's bake.
"""

from collections.abc import Mapping, Sequence
from itertools import pairwise

from quorumshift.domain import text as text_format
from quorumshift.domain.cluster.health import list_limited_nodes
from quorumshift.domain.cluster.observation import Colour, RaftRole
from quorumshift.domain.deployment.strategy import describe_bake_risk
from quorumshift.domain.handover.steps import LockCover, PathRow, PlanDecision, Step, StepKind
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import format_count
from quorumshift.report.forecast import PlanPreview, PredictedOutcome, TaskLoss, TaskLosses
from quorumshift.report.nodes import (
    NodeNames,
    NodeRow,
    build_node_rows,
    describe_unusual_locks,
    format_node_table,
    format_task_counts,
)
from quorumshift.report.wrapping import DEFAULT_WIDTH, wrap_with_prefix

NEEDS_GREEN = "from here the quorum needs green; a rollback moves votes back first"
BLUE_AGAIN = "from here blue alone has a quorum again"
NODE_LEGEND = {"*": "locked by task scale-in protection", "!": "unhealthy voter"}
_BASE_COLUMNS = ("#", "step", "voters", "learners", "leader", "quorum", "tolerance")
_WIDE_HEADER = ((*_BASE_COLUMNS, "green can stop", "blue can stop"),)
_MEDIUM_HEADER = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green can", "blue can"),
    ("", "", "", "ers", "", "", "ance", "stop", "stop"),
)
_NARROW_HEADER = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green", "blue"),
    ("", "", "", "ers", "", "", "ance", "can", "can"),
    ("", "", "", "", "", "", "", "stop", "stop"),
)


def format_path_table(rows: Sequence[PathRow], nodes: NodeNames, width: int) -> list[str]:
    """Format the path as a table with a legend, in the widest layout that fits ``width``.

    A divider marks each step at which the quorum starts or stops needing green.
    """
    cells = [format_path_cells(index, row, nodes) for index, row in enumerate(rows)]
    for header, gap in ((_WIDE_HEADER, 2), (_MEDIUM_HEADER, 2), (_NARROW_HEADER, 1)):
        lines = align_columns([*header, *cells], gap)
        table_width = max(map(len, lines))
        if table_width <= width:
            break
    for index in reversed(range(1, len(rows))):
        if rows[index].quorum_without_green != rows[index - 1].quorum_without_green:
            divider = BLUE_AGAIN if rows[index].quorum_without_green else NEEDS_GREEN
            lines.insert(len(header) + index, f"── {divider} ".ljust(table_width, "─").rstrip())
    legend = [
        f"{symbol} {meaning}"
        for symbol, meaning in NODE_LEGEND.items()
        if any(symbol in line for line in lines)
    ]
    return [*lines, "   ".join(legend)] if legend else lines


def format_step(step: Step | None, nodes: NodeNames) -> str:
    """Format a step like ``promote g1`` or ``lock b1 b2``. The path's first row has none, and is
    ``now``."""
    if step is None:
        return "now"
    if step.kind in (StepKind.LOCK, StepKind.RELEASE):
        return (
            f"{step.kind} "
            f"{nodes.format_group([nodes.get_task_address(task) for task in step.tasks], {})}"
        )
    return f"{step.kind} {nodes[step.address]}"


def align_columns(rows: Sequence[Sequence[str]], gap: int) -> list[str]:
    """Align rows of cells with ``gap`` spaces between columns. The first column, the row number, is
    right-aligned."""
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    separator = " " * gap
    return [
        f"{number:>{widths[0]}} "
        + separator.join(
            f"{cell:<{width}}" for cell, width in zip(cells, widths[1:], strict=True)
        ).rstrip()
        for number, *cells in rows
    ]


def format_path_cells(index: int, row: PathRow, nodes: NodeNames) -> tuple[str, ...]:
    """Format the cells of a path row, marking locked and unhealthy nodes as in the legend."""
    suffixes: dict[str, str] = {
        address: ("*" if address in row.locked else "") + ("!" if address in row.unhealthy else "")
        for address in (*row.voters, *row.learners)
    }
    return (
        str(index),
        format_step(row.step, nodes),
        nodes.format_group(row.voters, suffixes),
        nodes.format_group(row.learners, suffixes) or "-",
        nodes[row.leader],
        f"{row.quorum} of {len(row.voters)}",
        str(row.tolerance),
        "yes" if row.quorum_without_green else "no",
        "yes" if row.quorum_without_blue else "no",
    )


LOSS_GRID_TITLE = (
    "If a node fails at a given step: how many more can fail, and what the handover does"
)
OUTCOME_LABELS = {
    PredictedOutcome.GOES_ON: "go",
    PredictedOutcome.WAITS: "wait",
    PredictedOutcome.TURNS_BACK: "back",
    PredictedOutcome.STUCK: "stuck",
    PredictedOutcome.QUORUM_LOST: "LOST",
}
LOSS_LEGEND = {
    "go": "continues",
    "wait": "waits for ECS to replace the node, and rolls back after the settle deadline if "
    "possible",
    "back": "rolls back to blue",
    "stuck": "stops and requires manual action",
    "LOST": "the quorum is lost",
    "~": "the node is the leader, so an election happens first",
    ".": "no effect, because the node is not a current or planned member",
}


def format_loss_grid(
    rows: Sequence[PathRow],
    forecast: Sequence[TaskLosses],
    nodes: NodeNames,
    width: int,
    title: str = LOSS_GRID_TITLE,
    meanings: Mapping[str, str] = LOSS_LEGEND,
) -> list[str]:
    """Format the effect of losing each node (a column) at each step (a row), with a legend.

    Columns that don't fit in ``width`` continue in another block below.
    """
    cells_by_step = [
        {loss.address: format_loss_cell(loss) for loss in losses} for losses in forecast
    ]
    node_columns = [
        [nodes[address], *(cells[address] for cells in cells_by_step)]
        for address in nodes.order
        if all(address in cells for cells in cells_by_step)
    ]
    label_columns = [
        ["#", *(str(index) for index in range(len(rows)))],
        ["step", *(format_step(row.step, nodes) for row in rows)],
    ]
    lines = wrap_with_prefix("", title, width)
    block_width = width - sum(map(_measure_column, label_columns)) - 1
    for index, block in enumerate(_split_into_blocks(node_columns, block_width)):
        if index > 0:
            lines.append("")
        lines += align_columns(list(zip(*label_columns, *block, strict=True)), gap=2)
    used_cells = {text for _name, *column in node_columns for text in column}
    return lines + _format_loss_legend(used_cells, meanings, width)


def format_loss_cell(loss: TaskLoss) -> str:
    """Format the remaining tolerance and the outcome, like ``1 go``, ``0 wait~`` or ``LOST``.
    ``LOSS_LEGEND`` explains the symbols."""
    if loss.role is RaftRole.NON_MEMBER and loss.outlook is PredictedOutcome.GOES_ON:
        return "."
    election = "~" if loss.election else ""
    if loss.outlook is PredictedOutcome.QUORUM_LOST:
        return f"{OUTCOME_LABELS[loss.outlook]}{election}"
    return f"{loss.tolerance} {OUTCOME_LABELS[loss.outlook]}{election}"


def _split_into_blocks(node_columns: list[list[str]], max_width: int) -> list[list[list[str]]]:
    """Split the columns into blocks that fit in ``max_width``, with at least one column in each."""
    blocks: list[list[list[str]]] = []
    used = 0
    for column in node_columns:
        needed = _measure_column(column) + 2
        if not blocks or used + needed > max_width:
            blocks.append([])
            used = 0
        blocks[-1].append(column)
        used += needed
    return blocks


def _measure_column(column: Sequence[str]) -> int:
    return max(map(len, column))


def _format_loss_legend(cells: set[str], meanings: Mapping[str, str], width: int) -> list[str]:
    """Explain only those words and symbols that appear in ``cells``."""
    used = {word for text in cells for word in text.removesuffix("~").split()}
    used |= {"~" for text in cells if text.endswith("~")}
    return [
        line
        for word, text in meanings.items()
        if word in used
        for line in wrap_with_prefix(f"{word:<6}", text, width)
    ]


DECISION_HEADINGS = {
    PlanDecision.STEP: "Next",
    PlanDecision.WAIT: "Wait",
    PlanDecision.DONE: "Done",
    PlanDecision.BLOCKED: "Blocked",
}
_NO_LEARNERS = ", without learners: a new voter counts as failed until it has caught up"
_LOCK_COVER_DESCRIPTIONS = {
    LockCover.QUORUM: "a quorum of voters stays locked throughout",
    LockCover.EITHER: "the quorum survives if either the unlocked blue or the unlocked green "
    "tasks stop",
    LockCover.NONE: "voters are unlocked at some steps, which the policy allows",
}


def format_plan_json(preview: PlanPreview) -> str:
    return text_format.as_json(to_json(preview))


def format_handover_plan(preview: PlanPreview, width: int = DEFAULT_WIDTH) -> str:
    """Format the whole plan, wrapping text to ``width``. Tables may be wider if they have to be."""
    nodes = NodeNames(preview.observation)
    rows = _build_preview_node_rows(preview)
    parts = [
        [
            line
            for text in _build_intro(preview, nodes)
            for line in wrap_with_prefix("", text, width)
        ],
        [
            line
            for name, text in _build_detail_rows(preview, nodes)
            for line in wrap_with_label(name, text, width)
        ],
        format_node_table(rows, preview.imagined, width),
        [
            line
            for text in describe_unusual_locks(rows)
            for line in wrap_with_prefix("", text, width)
        ],
    ]
    path = preview.plan.path
    if path:
        parts += [
            format_path_table(path, nodes, width),
            format_loss_grid(path, preview.forecast, nodes, width),
        ]
        parts += [_format_changes(preview, width), _format_conclusion(preview, width)]
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def _build_intro(preview: PlanPreview, nodes: NodeNames) -> list[str]:
    """Build the opening sentences: the plan's assumptions, the next step, and any warnings."""
    plan = preview.plan
    lines = []
    if preview.stopped and preview.goal is Colour.BLUE:
        lines.append("The deployment has stopped, so the votes move back to blue.")
    if preview.imagined:
        count = len(preview.imagined)
        lines.append(
            f"{_explain_assumed_tasks(preview)}, "
            f"so this plan assumes {format_count(count, 'new task')}."
        )
    elif preview.busy:
        lines.append(f"{_describe_excluded_deployment(preview)}.")
    step_prefix = f"{format_step(plan.step, nodes)}. " if plan.step else ""
    lines.append(f"{DECISION_HEADINGS[plan.decision]}: {step_prefix}{plan.sentence}")
    if not preview.safe:
        lines.append(_describe_unsafe_plan(preview))
    if plan.needs_green and plan.decision is not PlanDecision.DONE:
        lines.append("The quorum needs green now, so a rollback moves votes back to blue first.")
    if preview.irreversible and preview.goal is Colour.GREEN:
        lines.append(_describe_rollback_limit(preview))
    elif preview.bake_minutes and preview.goal is Colour.GREEN:
        lines.append(describe_bake_risk(preview.bake_minutes))
    return lines


def _describe_rollback_limit(preview: PlanPreview) -> str:
    """Describe the step after which an irreversible deployment can't be rolled back."""
    blue = {node.address for node in preview.observation.nodes if node.colour is Colour.BLUE}
    rows = enumerate(preview.plan.path)
    first_without_blue = next(
        (index for index, row in rows if row.voters and not blue & set(row.voters)), None
    )
    if first_without_blue == 0:
        return (
            "The last old voter has been removed, so this deployment can no longer be rolled back."
        )
    when = "the last old voter is removed" + (
        f" (step {first_without_blue})" if first_without_blue else ""
    )
    return f"This deployment cannot be rolled back once {when}."


def _explain_assumed_tasks(preview: PlanPreview) -> str:
    if preview.deployment:
        return "There are no green tasks yet"
    return (
        _describe_excluded_deployment(preview) if preview.busy else "No deployment is in progress"
    )


def _describe_excluded_deployment(preview: PlanPreview) -> str:
    """Point out a running deployment that the plan ignores. Without its ID, all tasks are blue."""
    return (
        f"Deployment {preview.busy} is in progress, but is not included here (to include it, "
        f"pass --deployment={preview.busy})"  # an id of ECS may begin with a hyphen
    )


def _describe_unsafe_plan(preview: PlanPreview) -> str:
    rolls_back = preview.outlook is PredictedOutcome.TURNS_BACK
    if preview.plan.decision is PlanDecision.BLOCKED:
        consequence = "roll back to blue" if rolls_back else "stop here and require manual action"
        return f"No step is safe. A running handover would {consequence}."
    seconds = preview.policy.settle_deadline_seconds
    consequence = f" for {seconds:g} s, then roll back to blue" if rolls_back else ""
    return f"No step is safe until this is resolved. A running handover would wait{consequence}."


def _build_preview_node_rows(preview: PlanPreview) -> tuple[NodeRow, ...]:
    observation = preview.observation
    has_green_tasks = not preview.imagined and any(
        node.colour is Colour.GREEN for node in observation.nodes
    )
    deploying = has_green_tasks or bool(preview.deployment or preview.busy)
    return build_node_rows(observation, preview.policy, deploying=deploying)


def _build_detail_rows(preview: PlanPreview, nodes: NodeNames) -> list[tuple[str, str]]:
    """Build the (label, text) rows above the node table. Rows with empty text aren't printed."""
    plan = preview.plan
    policy = preview.policy
    return [
        ("nodes", format_task_counts(preview.observation, preview.imagined)),
        ("for", f"deployment {preview.deployment}" if preview.deployment else ""),
        ("limited", _describe_limited_nodes(preview, nodes)),
        ("goal", _describe_goal(preview, nodes)),
        (
            "policy",
            f"tolerance {policy.tolerance}, "
            f"at least {format_count(policy.minimum_voters, 'voter')}; "
            f"{preview.dialect.name} dialect"
            + ("" if preview.dialect.learners_at_a_time else _NO_LEARNERS)
            + ("; pause before the quorum needs green" if policy.bake_before_majority else ""),
        ),
        ("locks", _LOCK_COVER_DESCRIPTIONS[plan.cover] if len(plan.path) > 1 else ""),
    ]


def summarize_handover(preview: PlanPreview) -> str:
    """Summarize in one sentence which colour gets the votes, in how many steps, and how safely."""
    return _describe_goal(preview, NodeNames(preview.observation))


def _describe_limited_nodes(preview: PlanPreview, nodes: NodeNames) -> str:
    """Describe the nodes that support only some membership changes, or return an empty string."""
    addresses = list_limited_nodes(preview.observation)
    if not addresses:
        return ""
    return (
        f"{nodes.format_group(addresses, {})} can add and promote members, "
        "but cannot remove them or "
        "transfer leadership"
    )


def _describe_goal(preview: PlanPreview, nodes: NodeNames) -> str:
    """Describe the handover's goal and, if it has steps, their number, the lowest tolerance and the
    leader changes."""
    rows = preview.plan.path
    text = f"move the votes to {preview.goal}"
    if len(rows) < 2:
        return text
    observation = preview.observation
    goal_addresses = {node.address for node in observation.nodes if node.colour is preview.goal}
    if retained_voters := set(rows[-1].voters) - goal_addresses:
        text += (
            f" (keeping {nodes.format_group(retained_voters, {})}, which no other node can remove)"
        )
    leader_changes = sum(before.leader != after.leader for before, after in pairwise(rows))
    min_tolerance = min(row.tolerance for row in rows)
    wordings = {0: "no leader change", 1: "leadership moves once"}
    leader_note = wordings.get(leader_changes, f"leadership moves {leader_changes} times")
    for index, row in enumerate(rows):
        if row.step and row.step.kind is StepKind.END:
            leader_note = (
                f"leadership cannot be transferred, so step {index} stops the leader's task and "
                "writes pause for one election"
            )
    step_count = format_count(len(rows) - 1, "step")
    return f"{text} in {step_count}; minimum fault tolerance {min_tolerance}; {leader_note}"


def _format_changes(preview: PlanPreview, width: int) -> list[str]:
    lines = ["What the deployment does, and the API calls it makes"] if preview.changes else []
    for change in preview.changes:
        condition = f", if {change.only_if}" if change.only_if else ""
        lines.append(f"  {change.does}{condition}")
        lines += wrap_with_label("", " ".join(change.calls), width)
    return lines


def _format_conclusion(preview: PlanPreview, width: int) -> list[str]:
    """Report whether a single failure could lose the quorum, and whether the other colour's tasks
    can stop after the handover."""
    risky_steps = [
        index
        for index, losses in enumerate(preview.forecast)
        if any(loss.outlook is PredictedOutcome.QUORUM_LOST for loss in losses)
    ]
    if risky_steps:
        text = (
            f"A single node failure would lose the quorum at {_format_step_numbers(risky_steps)}."
        )
    else:
        text = "The quorum survives a single node failure at every step."
    texts = [text]
    if preview.ending is not None:
        other_colour = Colour.BLUE if preview.goal is Colour.GREEN else Colour.GREEN
        texts.append(f"Can the {other_colour} tasks stop afterwards? {preview.ending.sentence}")
    return [line for text in texts for line in wrap_with_prefix("", text, width)]


def _format_step_numbers(indexes: Sequence[int]) -> str:
    numbers = ", ".join(str(index) for index in indexes)
    return f"step{'' if len(indexes) == 1 else 's'} {numbers}"


def wrap_with_label(name: str, text: str, width: int) -> list[str]:
    """Wrap ``text`` beside the label ``name``. Empty text gives no lines."""
    return wrap_with_prefix(f"{name:<8}", text, width)
