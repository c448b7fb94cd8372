"""Writes a deployment's progress to a GitHub job's log, and formats the job summary.

A *chapter* is a part of the deployment, such as ``Deployment: Install``.

The log uses GitHub's workflow commands, such as ``::error title=TITLE::TEXT``. A title must also
have ``:`` and ``,`` escaped, because they would end it.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from itertools import pairwise
from typing import TextIO

from quorumshift.domain.deployment.progress import HookResult
from quorumshift.domain.messages.execution import ExecutionResult
from quorumshift.domain.text import (
    as_json,
    escape_control_characters,
    escape_job_log_line,
    escape_markdown,
    escape_workflow_data,
)
from quorumshift.report.model.execution import ExecutionRecord
from quorumshift.report.model.scene import Scene
from quorumshift.report.model.timeline import TimelineEntry, Visit
from quorumshift.report.render.record import (
    describe_record_fields,
    format_cause,
    format_entry,
    format_full_title,
)


class JobLog:
    """Writes timeline entries to a job's log, in one collapsible group for each chapter.
    ``rewrite`` is applied to every line."""

    def __init__(self, stream: TextIO, rewrite: Callable[[str], str] = str) -> None:
        self._stream = stream
        self._rewrite = rewrite
        self._chapter = ""

    def show(self, entries: Iterable[TimelineEntry], chapter: str) -> None:
        """Write the notable entries under their chapters, then open the group for ``chapter``."""
        for entry in (entry for entry in entries if entry.is_notable):
            self._open_group(entry.chapter)
            at = datetime.fromtimestamp(entry.at, UTC)
            self._write(f"{at:%H:%M:%S}  {escape_job_log_line(format_entry(entry))}")
        self._open_group(chapter)

    def write_line(self, text: str) -> None:
        """Write one line outside any group."""
        self.close()
        self._write(escape_job_log_line(text))

    def error(self, title: str, text: str) -> None:
        self._annotate("error", title, text)

    def warning(self, title: str, text: str) -> None:
        self._annotate("warning", title, text)

    def notice(self, title: str, text: str) -> None:
        self._annotate("notice", title, text)

    def _annotate(self, level: str, title: str, text: str) -> None:
        """Add an annotation to the workflow run."""
        self.close()
        self._write(
            f"::{level} title={escape_workflow_data(title, ':,')}::{escape_workflow_data(text)}"
        )

    def close(self) -> None:
        """End the open group."""
        if self._chapter:
            self._write("::endgroup::")
        self._chapter = ""

    def _open_group(self, chapter: str) -> None:
        """Switch to the group for ``chapter``, or close the open one if ``chapter`` is empty."""
        if chapter == self._chapter:
            return
        self.close()
        if chapter:
            self._write(f"::group::{escape_workflow_data(chapter)}")
        self._chapter = chapter

    def _write(self, text: str) -> None:
        print(escape_control_characters(self._rewrite(text)), file=self._stream, flush=True)


MAX_SUMMARY_CHARACTERS = 1_000_000
"""A longer summary is truncated, because GitHub accepts 1 MiB for each step."""
_RESULT_ICONS = {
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
_MAX_EVIDENCE_CHARACTERS = 4000


def format_job_summary(scene: Scene, console_url: str = "", footer: str = "") -> str:
    """Format the job summary in Markdown: the result, the checks, the states and the timeline."""
    record = scene.record
    icon = "⚠️" if record.problem else _RESULT_ICONS.get(record.ending, "❌")
    title = " · ".join(filter(None, (record.environment, format_full_title(record))))
    parts = [
        f"## {icon} {escape_markdown(title)}",
        escape_markdown(format_cause(record)),
        _format_details_table(record, console_url),
        _format_checks(record.checks, scene.progress.terms.check),
        "### States\n\n" + draw_state_diagram(scene.visits, _COLOURS.get(record.ending, "#cf222e")),
        _format_timeline(scene.entries),
        footer,
    ]
    page = "\n\n".join(part for part in parts if part) + "\n"
    return (
        page
        if len(page) <= MAX_SUMMARY_CHARACTERS
        else page[:MAX_SUMMARY_CHARACTERS] + "\n\n… truncated\n"
    )


def draw_state_diagram(visits: Sequence[Visit], last_state_colour: str) -> str:
    """Draw the visited states as a Mermaid diagram, outlining those that had a failed attempt."""
    transitions = Counter(pairwise(visit.state for visit in visits))
    lines = ["```mermaid", "flowchart TD"]
    lines += [f"    {state}([{state}])" for state in dict.fromkeys(visit.state for visit in visits)]
    for (before, after), times in transitions.items():
        label = f"|{times} times| " if times > 1 else " "
        lines.append(f"    {before} -->{label}{after}")
    if failed := {visit.state for visit in visits if visit.failures}:
        lines.append("    classDef failed stroke:#d29922,stroke-width:3px")
        lines.append(f"    class {','.join(sorted(failed))} failed")
    if visits:
        lines.append(f"    style {visits[-1].state} fill:{last_state_colour},color:#ffffff")
    return "\n".join([*lines, "```"])


def _format_details_table(record: ExecutionRecord, console_url: str) -> str:
    name = escape_markdown(record.execution)
    execution = f"[{name}]({console_url})" if console_url else name
    rows = [
        f"| {name} | {escape_markdown(text)} |"
        for name, text in describe_record_fields(record).items()
    ]
    return "\n".join(["| | |", "| --- | --- |", *rows, f"| execution | {execution} |"])


def _format_checks(checks: Sequence[HookResult], kind: str) -> str:
    """Format a table of results followed by their evidence. ``kind`` is "hook" or "check"."""
    if not checks:
        return ""
    rows = []
    for check in checks:
        name, reason = escape_markdown(check.name), escape_markdown(check.reason)
        rows.append(f"| {name} | {'pass' if check.passed else '**FAIL**'} | {reason} |")
    evidence_blocks = [_format_evidence(check) for check in checks if check.evidence]
    header = [f"### {kind.title()}s", "", f"| {kind} | result | reason |", "| --- | --- | --- |"]
    return "\n".join([*header, *rows, "", *evidence_blocks]).rstrip()


def _format_evidence(check: HookResult) -> str:
    """Format a check's evidence as a collapsible JSON block that its own text can't close."""
    text = as_json(check.evidence, indent=1)[:_MAX_EVIDENCE_CHARACTERS]
    escaped = text.replace("```", "` ` `")
    return (
        "<details><summary>Evidence for "
        f"{escape_markdown(check.name)}</summary>\n\n```json\n{escaped}\n```\n\n</details>"
    )


def _format_timeline(entries: Sequence[TimelineEntry]) -> str:
    if not entries:
        return ""
    header = f"| {_get_utc_time(entries[0]):%Y-%m-%d}, UTC | | | |"
    rows = [
        "### Timeline",
        "",
        header,
        "| --- | --- | --- | --- |",
        *_format_timeline_rows(entries),
    ]
    return "\n".join(rows)


def _format_timeline_rows(entries: Sequence[TimelineEntry]) -> Iterator[str]:
    first_date = _get_utc_time(entries[0]).date()
    for entry in entries:
        days = (_get_utc_time(entry).date() - first_date).days
        timestamp = f"{_get_utc_time(entry):%H:%M:%S}" + (f" +{days} d" if days else "")
        cells = " | ".join(map(escape_markdown, (entry.chapter, entry.label, entry.text)))
        yield f"| {timestamp} | {cells} |"


def _get_utc_time(entry: TimelineEntry) -> datetime:
    return datetime.fromtimestamp(entry.at, UTC)
