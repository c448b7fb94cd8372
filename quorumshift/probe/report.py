"""Renders the probes and their results as text for the operator."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from quorumshift.probe.questions import Finding, LeftoverResource, Question
from quorumshift.report.wrapping import wrap_with_prefix


def questions_as_text(questions: Iterable[Question]) -> str:
    """Render each probe, why it matters, and what each result would mean."""
    pages = []
    for one in questions:
        lines = [
            one.name,
            *wrap_with_prefix("  ", one.asks),
            *wrap_with_prefix("  why: ", one.matters),
        ]
        for answer in one.answers:
            lines += wrap_with_prefix(f"  {answer.value:<13} ", answer.means)
        pages.append("\n".join(lines))
    return "\n\n".join(pages)


def finding_as_text(found: Finding) -> str:
    """Render a probe's result, its meaning, and the evidence."""
    answer = found.answer or "inconclusive"
    means = (
        found.means
        or "The deployment behaved in a way that this probe doesn't recognize. Timeline:"
    )
    seen = [
        line
        for one in found.evidence
        for line in wrap_with_prefix(f"  {one.seconds:>6.0f} s  ", one.text)
    ]
    return "\n".join([f"{found.question}: {answer}", *wrap_with_prefix("  ", means), "", *seen])


def left_as_text(left: Sequence[LeftoverResource]) -> str:
    """List the resources that the operator must delete, each with a one-line command to copy."""
    lines = [
        "Some resources could not be deleted. Run these commands in order, in the same region:"
    ]
    for one in left:
        lines += [*wrap_with_prefix("", f"{one.what}: {one.why}"), f"  {one.command}"]
    return "\n".join(lines)
