"""Draws the live terminal display of ``quorumshift watch``, using only the execution's history.

The display is a panel of (label, content) rows, followed by the next command and recent timeline
entries.
"""

import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace

from rich.columns import Columns
from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.cluster.health import Decision, HealthEvidence
from quorumshift.domain.cluster.naming import replace_addresses_with_names
from quorumshift.domain.cluster.observation import Colour, MemberListSource, RaftRole
from quorumshift.domain.deployment.alarm_versions import add_version_clause
from quorumshift.domain.deployment.progress import DeploymentStage, HookResult
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import format_count, nodes_are, one_line, pass_or_fail
from quorumshift.report.model.progress import Progress
from quorumshift.report.model.scene import Scene
from quorumshift.report.model.timeline import TimelineEntry, is_quiet_state
from quorumshift.report.render.record import (
    format_cause,
    format_elapsed,
    format_entry,
    format_title,
)
from quorumshift.report.terminal import draw_traffic_bar
from quorumshift.report.wrapping import truncate_words, wrap_with_prefix

Row = tuple[str, RenderableType]
MAX_RECENT_ENTRIES = 8
"""How many of the latest timeline entries are shown if there is room."""
SILENCE_SECONDS = 10.0
"""How long AWS may go without responding before the display shows a note."""
_STAGE_ICONS_AND_STYLES = {
    "done": ("✔", "green"),
    "running": ("▶", "bold yellow"),
    "failed": ("✘", "bold red"),
    "pending": ("·", "dim"),
    "skipped": ("–", "dim"),
}
_BORDER_COLOURS = {
    ExecutionResult.RUNNING: "blue",
    ExecutionResult.DEPLOYED: "green",
    ExecutionResult.ROLLED_BACK: "yellow",
}
_MAX_PREVIOUS_STATES = 4


@dataclass(frozen=True, slots=True)
class Picture:
    """A Rich renderable that shows ``scene`` at ``now`` (epoch seconds), fitted to the terminal.

    ``note`` is any polling error since the scene was read, and ``page`` is the live page's URL.
    """

    scene: Scene
    now: float
    note: str = ""
    page: str = ""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        record, execution = self.scene.record, self.scene.execution
        result_title = " · ".join(filter(None, (format_title(record), record.environment)))
        unpolled = self.now - self.scene.at if execution.running else 0
        elapsed = format_elapsed(record.seconds + unpolled)
        heading = Text(f"{result_title} · {record.execution} · {elapsed}")
        room = options.max_width - len("╭─  ─╮")
        if heading.cell_len > room:  # a truncated execution name would be useless
            heading = Text(f"{result_title} · {elapsed}")
        heading.truncate(room, overflow="ellipsis")
        panel = Panel(
            _draw_grid(_build_panel_rows(self.scene, self.now, self.note)),
            title=heading,
            title_align="left",
            border_style=_BORDER_COLOURS.get(record.ending, "red"),
        )
        # These lines go outside the panel so that they can be copied without its border. Wrap them
        # on the alternate screen, which would cut them off. Elsewhere the terminal wraps them.
        command = self.scene.next
        lines = [
            *wrap_with_prefix("  page  ", self.page, options.max_width),
            *wrap_with_prefix("  next  ", f"{command.line}  ({command.does})", options.max_width),
        ]
        copyable = Text(
            "\n".join(lines),
            overflow="fold" if console.is_alt_screen else "ignore",
            no_wrap=not console.is_alt_screen,
        )
        drawn = console.render_lines(Group(panel, copyable), options.update(height=None))
        spare_lines = max(0, min(MAX_RECENT_ENTRIES, console.height - len(drawn)))
        yield Group(
            panel, copyable, *_draw_recent_entries(self.scene, spare_lines, options.max_width)
        )


@dataclass(frozen=True, slots=True)
class _WrappedText:
    """Text that wraps without splitting a command, which Rich's own wrapping would do."""

    text: str
    style: str = ""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield Text("\n".join(wrap_with_prefix("", self.text, options.max_width)), self.style)


def _draw_recent_entries(scene: Scene, max_lines: int, width: int) -> Iterator[RenderableType]:
    for entry in scene.entries[-max_lines:] if max_lines else ():
        elapsed = format_elapsed(entry.at - scene.execution.started)
        style = "red" if entry.is_failure else ""
        text = truncate_words(f"{elapsed:>8}  {format_entry(entry)}", width)
        yield Text(text, style=style, no_wrap=True, overflow="ellipsis")


def _draw_grid(rows: Iterator[Row]) -> Table:
    """Lay out the rows in two columns, without letting Rich interpret plain strings as markup."""
    grid = Table.grid(padding=(0, 2, 0, 0))
    grid.add_column(style="bold", no_wrap=True)
    grid.add_column(overflow="fold")
    for label, content in rows:
        grid.add_row(label, _WrappedText(content) if isinstance(content, str) else content)
    return grid


def _build_panel_rows(scene: Scene, now: float, note: str) -> Iterator[Row]:
    """Yield a row for each part of the deployment that has something to show."""
    record, progress, is_running = scene.record, scene.progress, scene.execution.running
    if record.cause and record.summary:
        yield "result", _WrappedText(record.summary, style="bold")
    yield "deploys", _describe_deployment(scene)
    yield "states", _draw_recent_states(scene, now)
    if progress.build and not record.revision:  # once there is a revision, the build is over
        yield "build", progress.build
    if progress.stages:
        yield progress.terms.stages, _draw_stages(progress.stages)
    if is_running and progress.forward_wait:
        yield "now", progress.forward_wait
    if progress.traffic:
        yield "traffic", draw_traffic_bar(progress.traffic.green)
    if progress.rollback_reason:
        yield "rollback", progress.rollback_reason
    if progress.checks:
        yield f"{progress.terms.check}s", _draw_checks(progress.checks)
    if progress.alarms:
        yield "alarms", _draw_alarms(progress)
    if stopped := progress.stopped_tasks:
        count = format_count(len(stopped), progress.terms.new_task)
        text = f"{count} stopped. Latest reason: {stopped[-1].failure.reason}"
        yield "tasks", _WrappedText(text, style="red")
    yield from _build_cluster_rows(progress)
    if record.cause:
        yield "cause", _WrappedText(format_cause(record), style="yellow")
    if is_running and progress.approval:
        point = progress.approval.pause.name
        text = f"waiting for `quorumshift approve` or `quorumshift reject` ({point})"
        yield "approval", _WrappedText(text, style="bold yellow")
    if note:
        yield "note", _WrappedText(note, style="yellow")
    elif is_running and now - scene.at > SILENCE_SECONDS:
        text = (
            f"No response from AWS for {format_elapsed(now - scene.at)}. The deployment continues"
        )
        yield "note", Text(text, style="yellow")


def _describe_deployment(scene: Scene) -> str:
    """Describe the revision change (or else the request), with the deployment and rollback IDs."""
    record, rollback_id = scene.record, scene.progress.rollback_id
    change = record.requested
    if revision := record.revision:
        change = " → ".join(map(arn_suffix, filter(None, (revision.old, revision.new))))
    parts = (change, record.deployment, rollback_id and f"rolled back by {rollback_id}")
    return ", ".join(filter(None, parts))


def _draw_recent_states(scene: Scene, now: float) -> Text:
    """Draw the last few states, ending with the current one and how long it has lasted.

    Earlier *quiet* states, such as waits and branches, are omitted. A loop of them is timed as one
    state, from the end of the last notable state.
    """
    text = Text()
    visits = scene.visits
    if not visits:
        return text
    current = visits[-1]
    last_notable = next(
        (visit for visit in reversed(visits) if not is_quiet_state(visit.state)), current
    )
    entered = dict.fromkeys(visit.state for visit in visits if not is_quiet_state(visit.state))
    previous_states = [state for state in entered if state != current.state]
    ellipsis = ["…"] if len(previous_states) > _MAX_PREVIOUS_STATES else []
    text.append(" → ".join([*ellipsis, *previous_states[-_MAX_PREVIOUS_STATES:], ""]), style="dim")
    text.append(current.state, style="bold")
    if scene.execution.running:
        since = (
            current.entered
            if current is last_notable
            else last_notable.left or last_notable.entered
        )
        text.append(f" for {format_elapsed(now - since)}")
    return text


def _draw_stages(stages: Sequence[DeploymentStage]) -> RenderableType:
    labels = []
    for stage in stages:
        icon, style = _STAGE_ICONS_AND_STYLES[stage.status]
        labels.append(Text(f"{icon} {stage.name}", style))
    messages = [f"{stage.name}: {stage.message}" for stage in stages if stage.message]
    return _draw_labels_and_problems(labels, messages)


def _draw_checks(checks: Sequence[HookResult]) -> RenderableType:
    labels = [
        Text(f"{check.name} {pass_or_fail(check.passed)}", "green" if check.passed else "bold red")
        for check in checks
    ]
    problems = [f"{check.name}: {check.reason}" for check in checks if not check.passed]
    return _draw_labels_and_problems(labels, problems)


def _draw_labels_and_problems(labels: list[Text], problems: list[str]) -> RenderableType:
    """Draw the labels in columns, with the problems in red below them."""
    return Group(
        Columns(labels, padding=(0, 2)), *(_WrappedText(problem, "red") for problem in problems)
    )


def _draw_alarms(progress: Progress) -> Text:
    """List the firing alarms, or else count the others."""
    firing = [
        f"{add_version_clause(alarm.name, alarm.measures)} in ALARM"
        f"{progress.overrides.get(alarm.name, '')}: {alarm.reason}"
        for alarm in progress.alarms
        if alarm.firing
    ]
    if firing:
        return Text("\n".join(map(one_line, firing)), "red")
    if disabled_count := sum(alarm.off for alarm in progress.alarms):
        return Text(f"{disabled_count} disabled in the deployment group", "red")
    return Text(f"{len(progress.alarms)} not firing")


def _build_cluster_rows(progress: Progress) -> Iterator[Row]:
    """Yield a row of members for each colour, and a row for any health problem in the last poll."""
    verdict = progress.verdict
    for colour in Colour:
        if not (text := _list_members(progress, colour)):
            continue
        if colour is Colour.NONE:
            yield "others", Text(text)
        else:
            yield progress.terms.colours[colour], Text(text, style=colour.value)
    if verdict and verdict.decision is not Decision.PROCEED:
        problem = replace_addresses_with_names(verdict.sentence, progress.node_names)
        if progress.expects_unhealthy and (progress.stages or progress.forward_wait):
            problem = _count_healthy(verdict.evidence)
        yield "cluster", _WrappedText(problem, style="yellow")


def _list_members(progress: Progress, colour: Colour) -> str:
    """List one colour's members, such as ``1 learner: c; 2 voters: a (leader), b``."""
    leader = progress.verdict.evidence.leader if progress.verdict else None
    groups = []
    for role in (RaftRole.LEARNER, RaftRole.VOTER):
        names = [
            f"{node.address} (leader)" if node.address == leader else node.address
            for node in progress.members
            if node.colour is colour and node.role is role
        ]
        if names:
            groups.append(f"{format_count(len(names), role)}: {', '.join(names)}")
    return replace_addresses_with_names("; ".join(groups), progress.node_names)


def _count_healthy(evidence: HealthEvidence) -> str:
    healthy = len(evidence.healthy)
    if evidence.membership is MemberListSource.DECLARED:
        return f"{nodes_are(healthy)} ready"
    if evidence.tolerance is None:
        return "no leader is confirmed, so the voters' health is unknown"
    if evidence.is_changing:
        return "the membership is changing"
    required = healthy - evidence.tolerance
    return f"{healthy} of {len(evidence.voters)} voters healthy ({required} required)"


class WatchScreen:
    """Holds the latest picture for the drawing thread.

    The caller sets ``redraw`` to a function that refreshes the terminal immediately.
    """

    def __init__(self, scene: Scene, page: str = "") -> None:
        self.redraw: Callable[[], None] = lambda: None
        self._picture = Picture(scene, scene.at, page=page)

    def show(self, scene: Scene, entries: Sequence[TimelineEntry]) -> None:
        """Redraw from the scene, which already includes the new entries."""
        self._picture = replace(self._picture, scene=scene, note="")
        self.redraw()

    def complain(self, text: str) -> None:
        """Show a polling error until the next successful poll."""
        self._picture = replace(self._picture, note=text)
        self.redraw()

    def build_picture(self) -> Picture:
        return replace(self._picture, now=time.time())
