"""Formats the output of ``quorumshift plan``.

The *path* has one row for the present and one for each step. The *loss grid* shows the effect of
losing each node at each row. In a preview, ``imagined`` lists the green tasks that are assumed but
don't exist yet, and ``busy`` is a running deployment that the plan doesn't cover.

``bake_minutes`` is how long ECS keeps blue running after the handover, and isn't the guard's bake.
"""

from collections.abc import Iterable, Mapping, Sequence

from quorumshift.domain.cluster.health import list_limited_nodes
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import Colour, RaftRole
from quorumshift.domain.deployment.strategy import describe_bake_risk
from quorumshift.domain.handover.steps import LockCover, PathRow, Plan, PlanDecision
from quorumshift.domain.text import and_list, format_count
from quorumshift.report.model.forecast import (
    HandoverPlan,
    PlanPreview,
    PredictedOutcome,
    RollingPlan,
    TaskLoss,
    UnguardedPlan,
    summarize_handover,
    summarize_replacement_order,
)
from quorumshift.report.model.nodes import NodeNames, StableNodeNames, apply_stable_names
from quorumshift.report.render.nodes import describe_unusual_locks, format_node_table
from quorumshift.report.wrapping import wrap_with_prefix

_NEEDS_GREEN = "from here the quorum needs green; a rollback moves votes back first"
_BLUE_AGAIN = "from here blue alone has a quorum again"
_NODE_LEGEND = {"*": "locked by task scale-in protection", "!": "unhealthy voter"}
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


def _format_path_table(rows: Sequence[PathRow], nodes: NodeNames, width: int) -> list[str]:
    """Format the path as a table with a legend, in the widest layout that fits ``width``.

    A divider marks each step at which the quorum starts or stops needing green.
    """
    cells = [_format_path_cells(index, row, nodes) for index, row in enumerate(rows)]
    for header, gap in ((_WIDE_HEADER, 2), (_MEDIUM_HEADER, 2), (_NARROW_HEADER, 1)):
        lines = _align_columns([*header, *cells], gap)
        table_width = max(map(len, lines))
        if table_width <= width:
            break
    for index in reversed(range(1, len(rows))):
        if rows[index].quorum_without_green != rows[index - 1].quorum_without_green:
            divider = _BLUE_AGAIN if rows[index].quorum_without_green else _NEEDS_GREEN
            lines.insert(len(header) + index, f"── {divider} ".ljust(table_width, "─").rstrip())
    return _add_node_legend(lines)


def _format_steps_table(path: Sequence[PathRow], nodes: NodeNames, width: int) -> list[str]:
    """Format a row for each step, dropping the learners and then the voters to fit ``width``."""
    rows = [
        _BASE_COLUMNS,
        *(_format_path_cells(index, row, nodes) for index, row in enumerate(path)),
    ]
    for omitted in ((), ("learners",), ("learners", "voters")):
        column_indexes = [index for index, name in enumerate(_BASE_COLUMNS) if name not in omitted]
        lines = _align_columns([[row[index] for index in column_indexes] for row in rows], gap=2)
        if max(map(len, lines)) <= width:
            break
    return _add_node_legend(lines)


def _add_node_legend(lines: list[str]) -> list[str]:
    legend = [
        f"{symbol} {meaning}"
        for symbol, meaning in _NODE_LEGEND.items()
        if any(symbol in line for line in lines)
    ]
    return [*lines, "   ".join(legend)] if legend else lines


def _align_columns(rows: Sequence[Sequence[str]], gap: int) -> list[str]:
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


def _format_path_cells(index: int, row: PathRow, nodes: NodeNames) -> tuple[str, ...]:
    """Format the cells of a path row, marking locked and unhealthy nodes as in the legend."""
    suffixes: dict[str, str] = {
        address: ("*" if address in row.locked else "") + ("!" if address in row.unhealthy else "")
        for address in (*row.voters, *row.learners)
    }
    return (
        str(index),
        nodes.format_step(row.step),
        nodes.format_group(row.voters, suffixes),
        nodes.format_group(row.learners, suffixes) or "-",
        nodes[row.leader],
        f"{row.quorum} of {len(row.voters)}",
        str(row.tolerance),
        "yes" if row.quorum_without_green else "no",
        "yes" if row.quorum_without_blue else "no",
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


_ROLLING_LOSS_LEGEND = LOSS_LEGEND | {
    "wait": "waits up to deployment.node_minutes for ECS to replace the node",
    ".": "not a member at that step",
}


def _format_loss_grid(
    preview: PlanPreview, nodes: NodeNames, width: int, subject: str, meanings: Mapping[str, str]
) -> list[str]:
    """Format the effect of losing each node (a column) at each step (a row), with a legend.

    Columns that don't fit in ``width`` continue in another block below.
    """
    rows = preview.plan.path
    cells_by_step = [
        {loss.address: format_loss_cell(loss) for loss in losses} for losses in preview.forecast
    ]
    node_columns = [
        [nodes[address], *(cells[address] for cells in cells_by_step)]
        for address in nodes.order
        if all(address in cells for cells in cells_by_step)
    ]
    label_columns = [
        ["#", *(str(index) for index in range(len(rows)))],
        ["step", *(nodes.format_step(row.step) for row in rows)],
    ]
    title = f"If a node fails at a given step: how many more can fail, and what the {subject} does"
    lines = wrap_with_prefix("", title, width)
    block_width = width - sum(map(_measure_column, label_columns)) - 1
    for index, block in enumerate(_split_into_blocks(node_columns, block_width)):
        if index > 0:
            lines.append("")
        lines += _align_columns(list(zip(*label_columns, *block, strict=True)), gap=2)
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


_DECISION_HEADINGS = {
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


def format_plan(plan: HandoverPlan | RollingPlan | UnguardedPlan, width: int) -> str:
    """Format the whole plan, wrapping text to ``width``. Tables may be wider if they have to be."""
    match plan:
        case HandoverPlan():
            sections = _format_handover_plan(plan, width)
        case RollingPlan():
            sections = _format_rolling_plan(plan, width)
        case UnguardedPlan():
            sections = _format_unguarded_plan(plan, width)
    return "\n\n".join("\n".join(lines) for lines in sections if lines)


def _format_handover_plan(handover: HandoverPlan, width: int) -> list[list[str]]:
    preview = handover.preview
    nodes = NodeNames(preview.observation)
    sections = [
        _wrap_sentences(_build_intro(preview, nodes), width),
        _wrap_labelled(_build_detail_rows(handover, nodes), width),
        format_node_table(handover.nodes, preview.imagined, width),
        _wrap_sentences(describe_unusual_locks(handover.nodes), width),
    ]
    if path := preview.plan.path:
        sections += [
            _format_path_table(path, nodes, width),
            _format_loss_grid(preview, nodes, width, "handover", LOSS_LEGEND),
            _format_changes(preview, width),
            _wrap_sentences(_build_conclusion(preview), width),
        ]
    return sections


def _describe_next_step(plan: Plan, nodes: NodeNames, reason: str) -> str:
    step_prefix = f"{nodes.format_step(plan.step)}. " if plan.step else ""
    return f"{_DECISION_HEADINGS[plan.decision]}: {step_prefix}{reason}"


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
    lines.append(_describe_next_step(plan, nodes, plan.sentence))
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


def _build_detail_rows(handover: HandoverPlan, nodes: NodeNames) -> list[tuple[str, str]]:
    """Build the (label, text) rows above the node table. Rows with empty text aren't printed."""
    preview = handover.preview
    plan, policy = preview.plan, preview.policy
    return [
        ("nodes", handover.tasks),
        ("for", f"deployment {preview.deployment}" if preview.deployment else ""),
        ("limited", _describe_limited_nodes(preview, nodes)),
        ("goal", summarize_handover(preview)),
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


def _format_changes(preview: PlanPreview, width: int) -> list[str]:
    lines = ["What the deployment does, and the API calls it makes"] if preview.changes else []
    for change in preview.changes:
        condition = f", if {change.only_if}" if change.only_if else ""
        lines.append(f"  {change.does}{condition}")
        lines += _wrap_labelled([("", " ".join(change.calls))], width)
    return lines


def _build_conclusion(preview: PlanPreview) -> list[str]:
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
    return texts


def _format_step_numbers(indexes: Sequence[int]) -> str:
    numbers = ", ".join(str(index) for index in indexes)
    return f"step{'' if len(indexes) == 1 else 's'} {numbers}"


def _introduce_rolling_plan(rolling: RollingPlan) -> str:
    deployment = rolling.preview.deployment
    if rolling.is_held:
        return f"Deployment {deployment} is held. This is what `quorumshift resume` would do."
    if deployment:
        phase = "being rolled back" if rolling.preview.stopped else "in progress"
        return f"Deployment {deployment} is {phase}."
    return "No deployment is in progress, so this plan is for the next one."


def _format_rolling_plan(rolling: RollingPlan, width: int) -> list[list[str]]:
    preview, rows = rolling.preview, rolling.nodes
    plan = preview.plan
    names = {row.address: row.name for row in apply_stable_names(rows)}
    nodes = StableNodeNames(preview.observation, names)
    reason = replace_addresses_with_names(plan.sentence, names)
    intro = [_introduce_rolling_plan(rolling), _describe_next_step(plan, nodes, reason)]
    if not preview.safe:
        intro.append("No more nodes will be unlocked until this is resolved.")
    if preview.irreversible:
        intro.append("This deployment cannot be rolled back once the last old voter is removed.")
    restarted = [nodes[turn.address] for turn in preview.order if turn.restarts]
    bake_text = (
        f"the first new node must stay healthy for {preview.bake_seconds} s before the "
        "next is replaced"
    )
    details = {
        "order": summarize_replacement_order(preview),
        "baking": bake_text if preview.bake_seconds else "",
        "takes": rolling.duration,
        "waits": ", ".join(
            f"{nodes[node.address]} ({node.rule})" for node in preview.due if node.rule
        ),
        "restart": f"{and_list(restarted)}: each is down while ECS replaces its task"
        if restarted
        else "",
        "assumes": format_count(len(preview.imagined), "new task") if preview.imagined else "",
    }
    warnings = preview.observation.warnings.items()
    sections = [
        _wrap_sentences(intro, width),
        _wrap_labelled(details.items(), width),
        _wrap_labelled((("warning", f"{problem}; {fix}") for problem, fix in warnings), width),
        format_node_table(rows, preview.imagined, width),
    ]
    if len(plan.path) > 1:
        sections += [
            _format_steps_table(plan.path, nodes, width),
            _format_loss_grid(preview, nodes, width, "deployment", _ROLLING_LOSS_LEGEND),
        ]
    return sections


def _format_unguarded_plan(plan: UnguardedPlan, width: int) -> list[list[str]]:
    """Format the plan for services that have no guard yet, showing what a guard would change."""
    rows = [
        ("today", plan.unguarded),
        ("guarded", plan.guarded),
        ("takes", plan.duration),
        *(("first", f"{fix}.") for fix in plan.fixes),
        ("next", "run `quorumshift install`"),
    ]
    heading = "No guard is installed. This is what the next deployment would do."
    return [wrap_with_prefix("", heading, width), _wrap_labelled(rows, width)]


def _wrap_sentences(sentences: Iterable[str], width: int) -> list[str]:
    return [line for text in sentences for line in wrap_with_prefix("", text, width)]


def _wrap_labelled(rows: Iterable[tuple[str, str]], width: int) -> list[str]:
    """Wrap each row's text beside its label. Empty text gives no lines."""
    return [line for label, text in rows for line in wrap_with_prefix(f"{label:<8}", text, width)]
