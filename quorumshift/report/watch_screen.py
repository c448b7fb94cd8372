"""The picture that ``quorumshift watch`` draws of a deployment, made from its history alone."""

from __future__ import annotations

import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import groupby
from typing import Any

from rich.columns import Columns
from rich.console import Console, ConsoleOptions, Group, RenderableType, RenderResult
from rich.panel import Panel
from rich.table import Table
from rich.text import Text

from quorumshift.domain.arns import arn_suffix
from quorumshift.domain.messages.execution import Execution, ExecutionResult, Position
from quorumshift.domain.serialization import get_mapping
from quorumshift.domain.text import counted, one_line, pass_or_fail
from quorumshift.report.execution_data import (
    Document,
    alarm_remark,
    alarms,
    build_line,
    checks,
    failures,
    stages,
    texts,
    tolerance_line,
    verdict,
    waits_for,
)
from quorumshift.report.record import (
    clock,
    is_quiet,
    line,
    next_command,
    record,
    shown_cause,
    title,
    what,
    worth_a_line,
)
from quorumshift.report.terminal import traffic_bar
from quorumshift.report.timeline import Timeline, TimelineEntry, Visit
from quorumshift.report.views import view_of
from quorumshift.report.wrapping import shortened, wrap_with_prefix

NEWS = 8
"""How many of the latest timeline entries are shown if there is room."""
SILENCE_SECONDS = 10.0
"""After how long without a response from AWS the picture shows a note."""
_STAGES = {
    "done": ("✔", "green"),
    "running": ("▶", "bold yellow"),
    "failed": ("✘", "bold red"),
    "pending": ("·", "dim"),
    "skipped": ("–", "dim"),
}
_EDGES = {
    ExecutionResult.RUNNING: "blue",
    ExecutionResult.DEPLOYED: "green",
    ExecutionResult.ROLLED_BACK: "yellow",
}
_STATES = 4
"""How many of the last states are shown."""


@dataclass(frozen=True, slots=True)
class Scene:
    """The state of a deployment that one picture shows.

    ``execution``: the execution.
    ``place``: where it is.
    ``visits``: the states that it went through.
    ``entries``: the latest timeline entries.
    ``seen``: when AWS last answered, in epoch seconds.
    ``note``: what has gone wrong with watching since then.
    ``page``: the address of the page that shows the same in a browser; empty: there is none.
    """

    execution: Execution
    place: Position
    visits: tuple[Visit, ...]
    entries: tuple[TimelineEntry, ...]
    seen: float
    note: str = ""
    page: str = ""


def scene(execution: Execution, timeline: Timeline, seen: float) -> Scene:
    """Build the scene from the events in the timeline."""
    last = tuple(worth_a_line(timeline.entries)[-NEWS:])
    return Scene(execution, timeline.place, tuple(timeline.visits), last, seen)


@dataclass(frozen=True, slots=True)
class Picture:
    """The picture of ``scene`` at ``now`` (epoch seconds). It fits the terminal."""

    scene: Scene
    now: float

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        found = record(self.scene.execution, self.scene.place, self.now)
        ending = ExecutionResult(found["ending"])
        heading = Text(f"{title(found)} · {found['execution']} · {clock(found['seconds'])}")
        room = options.max_width - len("╭─  ─╮")
        if heading.cell_len > room:  # half a name is of no use
            heading = Text(f"{title(found)} · {clock(found['seconds'])}")
        heading.truncate(room, overflow="ellipsis")
        panel = Panel(
            _grid(_rows(self.scene, found, self.now)),
            title=heading,
            title_align="left",
            border_style=_EDGES.get(ending, "red"),
        )
        # Outside the frame, which would be copied with it. The full screen would cut a long line
        # off; in the last picture the terminal wraps it.
        to_copy = Text(
            "\n".join(_to_copy(self.scene, options.max_width)),
            overflow="fold" if console.is_alt_screen else "ignore",
            no_wrap=not console.is_alt_screen,
        )
        drawn = console.render_lines(Group(panel, to_copy), options.update(height=None))
        room = max(0, min(NEWS, console.height - len(drawn)))
        yield Group(panel, to_copy, *_news(self.scene, room, options.max_width))


@dataclass(frozen=True, slots=True)
class _Sentence:
    """A text that is folded between its commands. Rich would fold inside them."""

    text: str
    style: str = ""

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        yield Text("\n".join(wrap_with_prefix("", self.text, options.max_width)), self.style)


def _to_copy(seen: Scene, width: int) -> list[str]:
    command = next_command(seen.execution, seen.place)
    return [
        *wrap_with_prefix("  page  ", seen.page, width),
        *wrap_with_prefix("  next  ", f"{command.line}  ({command.does})", width),
    ]


def _news(seen: Scene, room: int, width: int) -> Iterator[RenderableType]:
    for entry in seen.entries[-room:] if room else ():
        at = clock(entry.at - seen.execution.started)
        style = "red" if entry.is_failure else ""
        text = shortened(f"{at:>8}  {line(entry)}", width)
        yield Text(text, style=style, no_wrap=True, overflow="ellipsis")


def _grid(rows: Iterator[tuple[str, RenderableType]]) -> Table:
    grid = Table.grid(padding=(0, 2, 0, 0))
    grid.add_column(style="bold", no_wrap=True)
    grid.add_column(overflow="fold")
    for name, shown in rows:
        grid.add_row(name, _Sentence(shown) if isinstance(shown, str) else shown)  # no markup
    return grid


def _rows(
    seen: Scene, found: Mapping[str, Any], now: float
) -> Iterator[tuple[str, RenderableType]]:
    document, view = seen.place.document, view_of(seen.place.document)
    if found["cause"] and found.get("summary"):
        yield "result", _Sentence(found["summary"], style="bold")
    yield "deploys", _deploys(found)
    yield "states", _states(seen, now)
    if build_line(document) and not found["revision"]:
        yield "build", build_line(document)
    if known := stages(document):
        yield view.stages, _stages(known)
    if seen.execution.running and (waits := waits_for(document)):
        yield "now", waits
    if weights := view.traffic():
        yield "traffic", traffic_bar(float(weights["green"]))
    if reason := get_mapping(document, "rollback").get("reason"):
        yield "rollback", str(reason)
    yield from _hooks(document)
    yield from _alarms(document)
    if failed := failures(document):
        text = (
            f"{counted(len(failed), view.new + ' task')} stopped. Latest reason: "
            f"{failed[-1]['reason']}"
        )
        yield "tasks", _Sentence(text, style="red")
    yield from _cluster(document)
    if found["cause"]:
        yield "cause", _Sentence(shown_cause(found, found["cause"]), style="yellow")
    if seen.execution.running and (pause := view.waits_for_approval()):
        text = f"waiting for `quorumshift approve` or `quorumshift reject` ({pause.name})"
        yield "approval", _Sentence(text, style="bold yellow")
    if seen.note:
        yield "note", _Sentence(seen.note, style="yellow")
    elif seen.execution.running and now - seen.seen > SILENCE_SECONDS:
        text = f"No response from AWS for {clock(now - seen.seen)}. The deployment continues"
        yield "note", Text(text, style="yellow")


def _deploys(found: Mapping[str, Any]) -> str:
    revision = get_mapping(found, "revision")
    moved = " → ".join(arn_suffix(revision[key]) for key in ("from", "to") if revision.get(key))
    deployment = f", {found['deployment']}" if found["deployment"] else ""
    undo = view_of(found).undone_by(found["rollback"])
    undone = f", rolled back by {undo}" if undo else ""
    return f"{moved or what(found['request'])}{deployment}{undone}"


def _states(seen: Scene, now: float) -> Text:
    """The last states, without pauses and branches. The current state shows how long it has lasted;
    a loop counts as one state."""
    text, visits = Text(), seen.visits
    if not visits:
        return text
    here = visits[-1]
    began = next((one for one in reversed(visits) if not is_quiet(one.state)), here)
    entered = dict.fromkeys(one.state for one in visits if not is_quiet(one.state))
    passed = [state for state in entered if state != here.state]
    more = ["…"] if len(passed) > _STATES else []
    text.append(" → ".join([*more, *passed[-_STATES:], ""]), style="dim")
    text.append(here.state, style="bold")
    if seen.execution.running:
        since = here.entered if here is began else began.left or began.entered
        text.append(f" for {clock(now - since)}")
    return text


def _stages(known: list[Document]) -> RenderableType:
    shown = [(str(one["name"]), _STAGES.get(str(one["status"]), ("?", ""))) for one in known]
    failed = [f"{one['name']}: {one['message']}" for one in known if one.get("message")]
    return _listed([Text(f"{sign} {name}", style) for name, (sign, style) in shown], failed)


def _hooks(document: Document) -> Iterator[tuple[str, RenderableType]]:
    if answers := checks(document):
        told = [(str(one["name"]), bool(one["passed"]), str(one["reason"])) for one in answers]
        said = [
            Text(f"{name} {pass_or_fail(passed)}", "green" if passed else "bold red")
            for name, passed, _ in told
        ]
        complaints = [f"{name}: {why}" for name, passed, why in told if not passed]
        yield f"{view_of(document).check}s", _listed(said, complaints)


def _listed(words: list[Text], complaints: list[str]) -> RenderableType:
    """The words in columns, and below them what is wrong."""
    return Group(Columns(words, padding=(0, 2)), *(_Sentence(one, "red") for one in complaints))


def _alarms(document: Document) -> Iterator[tuple[str, RenderableType]]:
    known = alarms(document)
    ringing = [
        f"{one['name']} in ALARM{alarm_remark(document, one['name'])}: {one.get('reason')}"
        for one in known
        if one["ringing"]
    ]
    off = sum(bool(one.get("off")) for one in known)
    quiet = f"{len(known)} not firing" if not off else f"{off} disabled in the deployment group"
    if known:
        worrying = ringing or off
        yield "alarms", Text("\n".join(map(one_line, ringing)) or quiet, "red" if worrying else "")


def _cluster(document: Document) -> Iterator[tuple[str, RenderableType]]:
    """The voters and learners by colour, and what the last poll found wrong."""
    said, view = verdict(document), view_of(document)
    leader = get_mapping(said, "evidence").get("leader")
    members = [node for node in view.observed_nodes() if node["standing"] in ("voter", "learner")]
    members.sort(key=lambda node: (str(node["colour"]), -len(str(node["standing"]))))
    for colour, same in groupby(members, key=lambda node: str(node["colour"])):
        rows = [_standings(standing, list(those), leader) for standing, those in _grouped(same)]
        style = colour if colour in ("blue", "green") else ""
        yield view.sides().get(colour, "others"), Text(view.named("; ".join(rows)), style=style)
    if said and said.get("decision") != "proceed":
        why = " ".join(texts(said, "reasons"))
        if waits_for(document) or (view.expects(said) and stages(document)):
            why = tolerance_line(
                get_mapping(said, "evidence")
            )  # the reasons' advice is for a start
        yield "cluster", _Sentence(view.named(why), style="yellow")


def _grouped(same: Iterator[Document]) -> Iterator[tuple[str, Iterator[Document]]]:
    return groupby(same, key=lambda node: str(node["standing"]))


def _standings(standing: str, those: list[Document], leader: object) -> str:
    names = (f"{one['address']}{' (leader)' if one['address'] == leader else ''}" for one in those)
    return f"{len(those)} {standing}{'' if len(those) == 1 else 's'}: {', '.join(names)}"


class Drawn:
    """Holds the last scene for the drawing thread. ``redraw``: triggers an immediate redraw."""

    def __init__(self, execution: Execution, page: str = "") -> None:
        self.redraw: Callable[[], None] = lambda: None
        self._page = page
        self._scene = replace(scene(execution, Timeline(), time.time()), page=page)

    def show(self, execution: Execution, timeline: Timeline, told: Sequence[TimelineEntry]) -> None:
        """Show this scene from now on."""
        self._scene = replace(scene(execution, timeline, time.time()), page=self._page)
        self.redraw()

    def complain(self, text: str) -> None:
        """Show that polling has failed, until the next scene."""
        self._scene = replace(self._scene, note=text)
        self.redraw()

    def picture(self) -> Picture:
        """The picture at this moment."""
        return Picture(self._scene, time.time())
