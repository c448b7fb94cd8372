"""The page of ``quorumshift plan``: a handover's path, and what the loss of each node would do."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from itertools import pairwise

from quorumshift.domain import text as shown
from quorumshift.domain.cluster.health import limited_nodes
from quorumshift.domain.cluster.observation import Colour, RaftRole
from quorumshift.domain.deployment.strategy import risk_of_baking
from quorumshift.domain.handover.steps import LockCover, PathRow, PlanDecision, Step, StepKind
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import counted
from quorumshift.report.forecast import PlanPreview, PredictedOutcome, TaskLoss, TaskLosses
from quorumshift.report.nodes import NodeRow, Nodes, count_line, lock_remarks, node_rows, node_table
from quorumshift.report.wrapping import WIDTH, wrap_with_prefix

NEEDS_GREEN = "from here the quorum needs green; a rollback moves votes back first"
BLUE_AGAIN = "from here blue alone has a quorum again"
LEGEND = {"*": "locked by task scale-in protection", "!": "unhealthy voter"}
_FACTS = ("#", "step", "voters", "learners", "leader", "quorum", "tolerance")
_WIDE = ((*_FACTS, "green can stop", "blue can stop"),)
_MIDDLE = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green can", "blue can"),
    ("", "", "", "ers", "", "", "ance", "stop", "stop"),
)
_NARROW = (
    ("#", "step", "voters", "learn-", "leader", "quorum", "toler-", "green", "blue"),
    ("", "", "", "ers", "", "", "ance", "can", "can"),
    ("", "", "", "", "", "", "", "stop", "stop"),
)


def path_table(rows: Sequence[PathRow], nodes: Nodes, width: int) -> list[str]:
    """The lines of the table, with as much space as ``width`` allows. A line marks the step from
    which the quorum needs green, or no longer does."""
    cells = [row_cells(at, row, nodes) for at, row in enumerate(rows)]
    for head, gap in ((_WIDE, 2), (_MIDDLE, 2), (_NARROW, 1)):
        lines = columns([*head, *cells], gap)
        whole = max(map(len, lines))
        if whole <= width:
            break
    for at in reversed(range(1, len(rows))):
        if rows[at].quorum_without_green != rows[at - 1].quorum_without_green:
            mark = BLUE_AGAIN if rows[at].quorum_without_green else NEEDS_GREEN
            lines.insert(len(head) + at, f"── {mark} ".ljust(whole, "─").rstrip())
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


def row_cells(at: int, row: PathRow, nodes: Nodes) -> tuple[str, ...]:
    """The cells of one row of the path. ``at``: its number."""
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
        "yes" if row.quorum_without_green else "no",
        "yes" if row.quorum_without_blue else "no",
    )


TITLE = "If a node fails at a given step: how many more can fail, and what the handover does"
WORDS = {
    PredictedOutcome.GOES_ON: "go",
    PredictedOutcome.WAITS: "wait",
    PredictedOutcome.TURNS_BACK: "back",
    PredictedOutcome.STUCK: "stuck",
    PredictedOutcome.QUORUM_LOST: "LOST",
}
MEANINGS = {
    "go": "continues",
    "wait": "waits for ECS to replace the node, and rolls back after the settle deadline if "
    "possible",
    "back": "rolls back to blue",
    "stuck": "stops and requires manual action",
    "LOST": "the quorum is lost",
    "~": "the node is the leader, so an election happens first",
    ".": "no effect, because the node is not a current or planned member",
}


def grid(
    rows: Sequence[PathRow],
    forecast: Sequence[TaskLosses],
    nodes: Nodes,
    width: int,
    title: str = TITLE,
    meanings: Mapping[str, str] = MEANINGS,
) -> list[str]:
    """Draw what the loss of each node (a column) would do at each step (a row), with title and
    legend. If the grid is wider than ``width``, it continues below."""
    known = [{death.address: cell(death) for death in deaths} for deaths in forecast]
    some = [
        [nodes[address], *(cells[address] for cells in known)]
        for address in nodes.order
        if all(address in cells for cells in known)
    ]
    heads = [
        ["#", *(str(at) for at in range(len(rows)))],
        ["step", *(step_text(row.step, nodes) for row in rows)],
    ]
    lines = wrap_with_prefix("", title, width)
    for at, block in enumerate(_blocks(some, width - sum(map(_width, heads)) - 1)):
        lines += [""] * bool(at) + columns(list(zip(*heads, *block, strict=True)), 2)
    return lines + _legend({text for column in some for text in column[1:]}, meanings, width)


def cell(death: TaskLoss) -> str:
    """One cell: ``1 go``, ``0 wait~``, ``LOST``."""
    if death.role is RaftRole.NON_MEMBER and death.outlook is PredictedOutcome.GOES_ON:
        return "."
    election = "~" if death.election else ""
    if death.outlook is PredictedOutcome.QUORUM_LOST:
        return f"{WORDS[death.outlook]}{election}"
    return f"{death.tolerance} {WORDS[death.outlook]}{election}"


def _blocks(some: list[list[str]], room: int) -> list[list[list[str]]]:
    """As many columns in a block as fit, but at least one."""
    blocks: list[list[list[str]]] = []
    used = 0
    for column in some:
        needed = _width(column) + 2
        if not blocks or used + needed > room:
            blocks.append([])
            used = 0
        blocks[-1].append(column)
        used += needed
    return blocks


def _width(column: Sequence[str]) -> int:
    return max(map(len, column))


def _legend(cells: set[str], meanings: Mapping[str, str], width: int) -> list[str]:
    used = {word for text in cells for word in text.removesuffix("~").split()}
    used |= {"~" for text in cells if text.endswith("~")}
    return [
        line
        for word, text in meanings.items()
        if word in used
        for line in wrap_with_prefix(f"{word:<6}", text, width)
    ]


HEADS = {
    PlanDecision.STEP: "Next",
    PlanDecision.WAIT: "Wait",
    PlanDecision.DONE: "Done",
    PlanDecision.BLOCKED: "Blocked",
}
_NO_LEARNERS = ", without learners: a new voter counts as failed until it has caught up"
_COVERS = {
    LockCover.QUORUM: "a quorum of voters stays locked throughout",
    LockCover.EITHER: "the quorum survives if either the unlocked blue or the unlocked green "
    "tasks stop",
    LockCover.NONE: "voters are unlocked at some steps, which the policy allows",
}


def as_json(prospect: PlanPreview) -> str:
    """Render the plan as one JSON object."""
    return shown.as_json(to_json(prospect))


def as_text(prospect: PlanPreview, width: int = WIDTH) -> str:
    """The page, folded to ``width`` columns. Tables keep the width that they need."""
    nodes = Nodes(prospect.observation)
    parts = [
        [line for text in _head(prospect, nodes) for line in wrap_with_prefix("", text, width)],
        [line for name, text in _facts(prospect, nodes) for line in labelled(name, text, width)],
        node_table(rows := _nodes(prospect), prospect.imagined, width),
        [line for text in lock_remarks(rows) for line in wrap_with_prefix("", text, width)],
    ]
    path = prospect.plan.path
    if path:
        parts += [path_table(path, nodes, width), grid(path, prospect.forecast, nodes, width)]
        parts += [_changes(prospect, width), _wrapped(prospect, width)]
    return "\n\n".join("\n".join(lines) for lines in parts if lines)


def _head(prospect: PlanPreview, nodes: Nodes) -> list[str]:
    """Return the first lines: the next step, then what the operator must know about it."""
    found = prospect.plan
    lines = []
    if prospect.stopped and prospect.goal is Colour.BLUE:
        lines.append("The deployment has stopped, so the votes move back to blue.")
    if prospect.imagined:
        count = len(prospect.imagined)
        lines.append(
            f"{_why_imagined(prospect)}, so this plan assumes {counted(count, 'new task')}."
        )
    elif prospect.busy:
        lines.append(f"{_busy(prospect)}.")
    what = f"{step_text(found.step, nodes)}. " if found.step else ""
    lines.append(f"{HEADS[found.decision]}: {what}{found.sentence}")
    if not prospect.safe:
        lines.append(_unsafe(prospect))
    if found.needs_green and found.decision is not PlanDecision.DONE:
        lines.append("The quorum needs green now, so a rollback moves votes back to blue first.")
    if prospect.irreversible and prospect.goal is Colour.GREEN:
        lines.append(_no_way_back(prospect))
    elif prospect.bake_minutes and prospect.goal is Colour.GREEN:
        lines.append(risk_of_baking(prospect.bake_minutes))
    return lines


def _no_way_back(prospect: PlanPreview) -> str:
    """From which step on an irreversible deployment cannot be undone."""
    blue = {node.address for node in prospect.observation.nodes if node.colour is Colour.BLUE}
    rows = enumerate(prospect.plan.path)
    last = next((at for at, row in rows if row.voters and not blue & set(row.voters)), None)
    if last == 0:
        return (
            "The last old voter has been removed, so this deployment can no longer be rolled back."
        )
    when = "the last old voter is removed" + (f" (step {last})" if last else "")
    return f"This deployment cannot be rolled back once {when}."


def _why_imagined(prospect: PlanPreview) -> str:
    if prospect.deployment:
        return "There are no green tasks yet"
    return _busy(prospect) if prospect.busy else "No deployment is in progress"


def _busy(prospect: PlanPreview) -> str:
    """Explain that without a deployment's id every task counts as blue."""
    return (
        f"Deployment {prospect.busy} is in progress, but is not included here (to include it, "
        f"pass --deployment={prospect.busy})"  # an id of ECS may begin with a hyphen
    )


def _unsafe(prospect: PlanPreview) -> str:
    home = prospect.outlook is PredictedOutcome.TURNS_BACK
    if prospect.plan.decision is PlanDecision.BLOCKED:
        then = "roll back to blue" if home else "stop here and require manual action"
        return f"No step is safe. A running handover would {then}."
    seconds = prospect.policy.settle_deadline_seconds
    then = f" for {seconds:g} s, then roll back to blue" if home else ""
    return f"No step is safe until this is resolved. A running handover would wait{then}."


def _nodes(prospect: PlanPreview) -> tuple[NodeRow, ...]:
    seen = prospect.observation
    green = not prospect.imagined and any(node.colour is Colour.GREEN for node in seen.nodes)
    deploying = green or bool(prospect.deployment or prospect.busy)
    return node_rows(seen, prospect.policy, deploying=deploying)


def _facts(prospect: PlanPreview, nodes: Nodes) -> list[tuple[str, str]]:
    found, policy = prospect.plan, prospect.policy
    return [
        ("nodes", count_line(prospect.observation, prospect.imagined)),
        ("for", f"deployment {prospect.deployment}" if prospect.deployment else ""),
        ("limited", _limited(prospect, nodes)),
        ("goal", _goal(prospect, nodes)),
        (
            "policy",
            f"tolerance {policy.tolerance}, at least {counted(policy.minimum_voters, 'voter')}; "
            f"{prospect.dialect.name} dialect"
            + ("" if prospect.dialect.learners_at_a_time else _NO_LEARNERS)
            + ("; pause before the quorum needs green" if policy.bake_before_majority else ""),
        ),
        ("locks", _COVERS[found.cover] if len(found.path) > 1 else ""),
    ]


def goal_of(prospect: PlanPreview) -> str:
    """The handover in one sentence: who gets the votes, in how many steps, and how safe that is."""
    return _goal(prospect, Nodes(prospect.observation))


def _limited(prospect: PlanPreview, nodes: Nodes) -> str:
    """The nodes that can do less than the others."""
    some = limited_nodes(prospect.observation)
    if not some:
        return ""
    return (
        f"{nodes.group(some, {})} can add and promote members, but cannot remove them or transfer "
        "leadership"
    )


def _goal(prospect: PlanPreview, nodes: Nodes) -> str:
    rows = prospect.plan.path
    text = f"move the votes to {prospect.goal}"
    if len(rows) < 2:
        return text
    seen = prospect.observation
    mine = {node.address for node in seen.nodes if node.colour is prospect.goal}
    if others := set(rows[-1].voters) - mine:
        text += f" (keeping {nodes.group(others, {})}, which no other node can remove)"
    moves = sum(a.leader != b.leader for a, b in pairwise(rows))
    lowest = min(row.tolerance for row in rows)
    moved = {0: "no leader change", 1: "leadership moves once"}
    leader = moved.get(moves, f"leadership moves {moves} times")
    for at, row in enumerate(rows):
        if row.step and row.step.kind is StepKind.END:
            leader = (
                f"leadership cannot be transferred, so step {at} stops the leader's task and "
                "writes pause for one election"
            )
    return f"{text} in {counted(len(rows) - 1, 'step')}; minimum fault tolerance {lowest}; {leader}"


def _changes(prospect: PlanPreview, width: int) -> list[str]:
    lines = ["What the deployment does, and the API calls it makes"] if prospect.changes else []
    for change in prospect.changes:
        lines.append(f"  {change.does}{change.only_if and f', if {change.only_if}'}")
        lines += labelled("", " ".join(change.calls), width)
    return lines


def _wrapped(prospect: PlanPreview, width: int) -> list[str]:
    """The last lines: whether the loss of one node can cost the quorum, and whether the other
    colour may stop."""
    lost = [
        at
        for at, deaths in enumerate(prospect.forecast)
        if any(death.outlook is PredictedOutcome.QUORUM_LOST for death in deaths)
    ]
    if lost:
        text = f"A single node failure would lose the quorum at {_steps(lost)}."
    else:
        text = "The quorum survives a single node failure at every step."
    texts = [text]
    if prospect.ending is not None:
        other = Colour.BLUE if prospect.goal is Colour.GREEN else Colour.GREEN
        texts.append(f"Can the {other} tasks stop afterwards? {prospect.ending.sentence}")
    return [line for text in texts for line in wrap_with_prefix("", text, width)]


def _steps(rows: Sequence[int]) -> str:
    named = ", ".join(str(at) for at in rows)
    return f"step{'' if len(rows) == 1 else 's'} {named}"


def labelled(name: str, text: str, width: int) -> list[str]:
    """``text`` after ``name``, folded. Long words stay whole."""
    return wrap_with_prefix(f"{name:<8}", text, width)
