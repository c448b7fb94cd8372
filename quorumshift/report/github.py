"""The log and the summary of a GitHub job."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import TextIO

from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import as_json, escape_control_characters, job_data, job_line, markdown
from quorumshift.report.execution_data import Document
from quorumshift.report.record import facts, line, shown_cause, titled, word, worth_a_line
from quorumshift.report.timeline import Timeline, TimelineEntry, Visit
from quorumshift.report.views import view_of


class JobLog:
    """Writes timeline entries to a job's log, in one collapsible group for each chapter."""

    def __init__(self, stream: TextIO) -> None:
        self._stream = stream
        self._chapter = ""

    def show(self, told: Iterable[TimelineEntry], chapter: str) -> None:
        """Write the entries that are worth a line. Then open the group of the current
        ``chapter``."""
        for entry in worth_a_line(told):
            self._open(entry.chapter)
            at = datetime.fromtimestamp(entry.at, UTC)
            self._write(f"{at:%H:%M:%S}  {job_line(line(entry))}")
        self._open(chapter)

    def say(self, text: str) -> None:
        """Write one line outside any group."""
        self.close()
        self._write(job_line(text))

    def error(self, title: str, text: str) -> None:
        """Annotate the run with an error."""
        self.close()
        self._write(f"::error title={job_data(title, ':,')}::{job_data(text)}")

    def warning(self, title: str, text: str) -> None:
        """Annotate the run with a warning."""
        self.close()
        self._write(f"::warning title={job_data(title, ':,')}::{job_data(text)}")

    def notice(self, title: str, text: str) -> None:
        """Annotate the run with a notice."""
        self.close()
        self._write(f"::notice title={job_data(title, ':,')}::{job_data(text)}")

    def close(self) -> None:
        """End the open group."""
        if self._chapter:
            self._write("::endgroup::")
        self._chapter = ""

    def _open(self, chapter: str) -> None:
        if chapter == self._chapter:
            return
        self.close()
        if chapter:
            self._write(f"::group::{job_data(chapter)}")
        self._chapter = chapter

    def _write(self, text: str) -> None:
        print(escape_control_characters(text), file=self._stream, flush=True)


LONGEST = 1_000_000
"""The most characters of a page. GitHub accepts 1 MiB for each step. A longer page is cut off."""
_SIGNS = {
    ExecutionResult.DEPLOYED: "✅",
    ExecutionResult.RUNNING: "⏳",
    ExecutionResult.ROLLED_BACK: "↩️",
    ExecutionResult.SKIPPED: "⏭️",
}
_COLOURS = {
    ExecutionResult.DEPLOYED: "#2da44e",
    ExecutionResult.RUNNING: "#0969da",
    ExecutionResult.SKIPPED: "#6e7781",
}
_LONGEST_EVIDENCE = 4000


def as_markdown(record: Document, timeline: Timeline, console: str = "", footer: str = "") -> str:
    """Render the job summary: the result, the hook results, the states and the timeline.
    ``record``: see ``report/record.py``. ``console``: a link to the execution. ``footer``: the last
    paragraph."""
    ending = ExecutionResult(record["ending"])
    parts = [
        f"## {_SIGNS.get(ending, '❌')} {markdown(titled(record))}",
        markdown(shown_cause(record, record["cause"])),
        _facts(record, console),
        _checks(record["checks"], view_of(record).check),
        "### States\n\n" + picture(timeline.visits, _COLOURS.get(ending, "#cf222e")),
        _timeline(worth_a_line(timeline.entries)),
        footer,
    ]
    page = "\n\n".join(part for part in parts if part) + "\n"
    return page if len(page) <= LONGEST else page[:LONGEST] + "\n\n… truncated\n"


def picture(visits: Sequence[Visit], colour: str) -> str:
    """Draw the states and their transitions as a Mermaid diagram. ``colour``: of the last state."""
    ways = Counter(pairwise(visit.state for visit in visits))
    drawn = ["```mermaid", "flowchart TD"]
    drawn += [f"    {state}([{state}])" for state in dict.fromkeys(one.state for one in visits)]
    for (before, after), times in ways.items():
        label = f"|{times} times| " if times > 1 else " "
        drawn.append(f"    {before} -->{label}{after}")
    if failed := {visit.state for visit in visits if visit.failures}:
        drawn.append("    classDef failed stroke:#d29922,stroke-width:3px")
        drawn.append(f"    class {','.join(sorted(failed))} failed")
    if visits:
        drawn.append(f"    style {visits[-1].state} fill:{colour},color:#ffffff")
    return "\n".join([*drawn, "```"])


def _facts(record: Document, console: str) -> str:
    name = markdown(record["execution"])
    execution = f"[{name}]({console})" if console else name
    rows = [f"| {name} | {markdown(text)} |" for name, text in facts(record).items()]
    return "\n".join(["| | |", "| --- | --- |", *rows, f"| execution | {execution} |"])


def _checks(checks: Sequence[Document], kind: str) -> str:
    if not checks:
        return ""
    rows = []
    for check in checks:
        name, reason = markdown(check["name"]), markdown(check["reason"])
        rows.append(f"| {name} | {'pass' if check['passed'] else '**FAIL**'} | {reason} |")
    told = [_evidence(check) for check in checks if check.get("evidence")]
    head = [f"### {kind.title()}s", "", f"| {kind} | result | reason |", "| --- | --- | --- |"]
    return "\n".join([*head, *rows, "", *told]).rstrip()


def _evidence(check: Document) -> str:
    text = as_json(check["evidence"], indent=1)[:_LONGEST_EVIDENCE]
    fenced = text.replace("```", "` ` `")
    return (
        "<details><summary>Evidence for "
        f"{markdown(check['name'])}</summary>\n\n```json\n{fenced}\n```\n\n</details>"
    )


def _timeline(told: Sequence[TimelineEntry]) -> str:
    if not told:
        return ""
    head = f"| {_time(told[0]):%Y-%m-%d}, UTC | | | |"
    rows = ["### Timeline", "", head, "| --- | --- | --- | --- |", *_rows(told)]
    return "\n".join(rows)


def _rows(told: Sequence[TimelineEntry]) -> Iterator[str]:
    first = _time(told[0]).date()
    for entry in told:
        days = (_time(entry).date() - first).days
        at = f"{_time(entry):%H:%M:%S}" + (f" +{days} d" if days else "")
        cells = " | ".join(map(markdown, (entry.chapter, word(entry), entry.text)))
        yield f"| {at} | {cells} |"


def _time(entry: TimelineEntry) -> datetime:
    return datetime.fromtimestamp(entry.at, UTC)
