"""Renders the probes and their results as text for the operator."""

from collections.abc import Iterable, Sequence

from quorumshift.probe.questions import Finding, LeftoverResource, Question
from quorumshift.report.wrapping import wrap_with_prefix


def format_questions(questions: Iterable[Question]) -> str:
    """Render each probe, why it matters, and what each result would mean."""
    sections = []
    for question in questions:
        lines = [
            question.name,
            *wrap_with_prefix("  ", question.asks),
            *wrap_with_prefix("  why: ", question.matters),
        ]
        for answer in question.answers:
            lines += wrap_with_prefix(f"  {answer.value:<13} ", answer.means)
        sections.append("\n".join(lines))
    return "\n\n".join(sections)


def format_finding(finding: Finding) -> str:
    """Render a probe's result, its meaning, and the evidence."""
    answer = finding.answer or "inconclusive"
    meaning = (
        finding.means
        or "The deployment behaved in a way that this probe doesn't recognize. Timeline:"
    )
    timeline = [
        line
        for entry in finding.evidence
        for line in wrap_with_prefix(f"  {entry.seconds:>6.0f} s  ", entry.text)
    ]
    return "\n".join(
        [f"{finding.question}: {answer}", *wrap_with_prefix("  ", meaning), "", *timeline]
    )


def format_leftovers(leftovers: Sequence[LeftoverResource]) -> str:
    """List the resources that the operator must delete, each with a one-line command to copy."""
    lines = [
        "Some resources could not be deleted. Run these commands in order, in the same region:"
    ]
    for resource in leftovers:
        lines += [
            *wrap_with_prefix("", f"{resource.what}: {resource.why}"),
            f"  {resource.command}",
        ]
    return "\n".join(lines)
