"""Formats the results of checks as text or JSON.

A check's ``seen`` holds what it found, or why it was skipped. A warning is a SKIP whose text starts
with ``WARNING``. A *routine* skip had nothing to check, or nothing yet.
"""

import itertools
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

from quorumshift.doctor.checks import (
    DEFERRED_REASONS,
    NOT_APPLICABLE,
    WARNING,
    Check,
    CheckState,
    Group,
)
from quorumshift.doctor.titles import title_of
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import format_count, one_line
from quorumshift.report.wrapping import wrap_with_prefix

_MARGIN = "(?:^|(?<=^  ))"
COLOURS = {f"{_MARGIN}OK": "32", f"{_MARGIN}SKIP": "33", f"{_MARGIN}FAIL": "31;1"}
"""The ANSI colour for each state's pattern. In the text report, only a state starts in column 0 or
2."""


@dataclass(frozen=True, slots=True)
class CheckedGroup:
    """The checks of one subject.

    ``name``: the subject.
    ``state``: the worst of the checks that could be made.
    ``checks``: each check.
    """

    name: str
    state: CheckState
    checks: tuple[Check, ...]


@dataclass(frozen=True, slots=True)
class Diagnosis:
    """The results of all checks.

    ``state``: ``ng`` if anything is wrong.
    ``counts``: how many checks have each state.
    ``groups``: the checks by subject.
    """

    state: CheckState
    counts: dict[str, int]
    groups: tuple[CheckedGroup, ...]


def as_json(groups: Sequence[Group]) -> Any:
    """Build the JSON of the ``Diagnosis``."""
    counts = _count_states(groups)
    diagnosis = Diagnosis(
        CheckState.FAIL if counts[CheckState.FAIL] else CheckState.OK,
        {state.value: counts[state] for state in CheckState},
        tuple(CheckedGroup(group.name, group.state, group.checks) for group in groups),
    )
    return to_json(diagnosis)


def as_text(groups: Sequence[Group], *, brief: bool = False) -> str:
    """Format the text report, with a line for each group and check, and the fix below each failure.
    Adjacent groups with identical results are printed once.

    With ``brief``, only groups that fail or warn list their checks, and routine skips are only
    counted.
    """
    lines, routine_summary = [], []
    if brief:
        routine_summary = _summarise_routine_skips(groups)
        groups = _drop_routine_skips(groups)
    runs = itertools.groupby(groups, lambda group: (group.state, group.checks))
    for (state, checks), identical_groups in runs:
        names = ", ".join(title_of(group.name) for group in identical_groups)
        has_warning = any(check.seen.startswith(WARNING) for check in checks)
        if brief and state is not CheckState.FAIL and not has_warning:
            lines += wrap_with_prefix(f"{state.name:<4} ", f"{names}: {_summarise_checks(checks)}")
            continue
        lines += wrap_with_prefix(f"{state.name:<4} ", names)
        for check in _merge_adjacent_skips([_with_display_title(check) for check in checks]):
            lines += _format_check(check)
    return "\n".join([*lines, *routine_summary, _format_totals(groups)])


def format_problems(groups: Sequence[Group]) -> str:
    """Format a short report with the totals, and only the checks that fail or warn."""
    checks = (check for group in groups for check in group.checks)
    problems = (
        check
        for check in checks
        if check.state is CheckState.FAIL or check.seen.startswith(WARNING)
    )
    lines = [line for check in problems for line in _format_check(_with_display_title(check))]
    return "\n".join([f"doctor: {_format_totals(_drop_routine_skips(groups))}", *lines])


def _with_display_title(check: Check) -> Check:
    return replace(check, name=title_of(check.name))


def _is_routine(check: Check) -> bool:
    """Whether a check was skipped only because there is nothing to check, or nothing yet."""
    return check.state is CheckState.SKIP and check.seen.startswith(
        (NOT_APPLICABLE, *DEFERRED_REASONS)
    )


def _drop_routine_skips(groups: Sequence[Group]) -> list[Group]:
    """Remove the routine skips, and any group that has no other results."""
    return [
        Group(group.name, checks)
        for group in groups
        if (checks := tuple(itertools.filterfalse(_is_routine, group.checks)))
    ]


def _summarise_routine_skips(groups: Sequence[Group]) -> list[str]:
    """Return lines that count the checks that are waiting for a stack, by reason, and those that
    don't apply."""
    reasons = Counter(check.seen for group in groups for check in filter(_is_routine, group.checks))
    notes = [
        f"{format_count(reasons[reason], 'check')} deferred, {reason}"
        for reason in DEFERRED_REASONS
        if reasons[reason]
    ]
    if inapplicable := sum(
        count for reason, count in reasons.items() if reason not in DEFERRED_REASONS
    ):
        notes.append(
            f"{format_count(inapplicable, 'check')} not applicable (use --all to list every check)"
        )
    return [line for note in notes for line in wrap_with_prefix("", note)]


def _format_totals(groups: Sequence[Group]) -> str:
    counts = _count_states(groups)
    return ", ".join(f"{counts[state]} {state.name}" for state in CheckState)


def _summarise_checks(checks: Sequence[Check]) -> str:
    """Summarise a group without failures: how many checks passed, and why the others were skipped.
    Missing permissions come first."""
    reasons = [check.seen for check in checks if check.state is CheckState.SKIP]
    passed = f"{len(checks) - len(reasons)} OK"
    if not reasons:
        return passed
    # A denied query's reason is "not allowed: missing IAM permission …".
    reasons.sort(key=lambda reason: not reason.startswith("not allowed"))
    explanation = "; ".join(dict.fromkeys(reasons))
    return (
        explanation
        if len(reasons) == len(checks)
        else f"{passed}, {len(reasons)} SKIP ({explanation})"
    )


def _merge_adjacent_skips(checks: Sequence[Check]) -> list[Check]:
    """Merge adjacent checks that were skipped for the same reason into one line."""
    merged: list[Check] = []
    for check in checks:
        last = merged[-1] if merged else check
        if merged and check.state is CheckState.SKIP and replace(check, name=last.name) == last:
            merged[-1] = replace(last, name=f"{last.name}, {check.name}")
        else:
            merged.append(check)
    return merged


def _format_check(check: Check) -> list[str]:
    """Return the lines for one check: its result, its fix and any snippets to paste."""
    prefix = f"  {check.state.name:<4} "
    lines = wrap_with_prefix(prefix, f"{check.name}: {check.seen}")
    if check.fix:
        lines += wrap_with_prefix(f"{'':{len(prefix)}}fix: ", check.fix)
    # Snippets aren't wrapped, so that they can be pasted.
    snippets = {
        "run": check.commands,
        "or in Terraform": check.terraform,
        "in containerDefinitions": ",\n".join(check.containers).splitlines(),
        "in quorumshift.toml": check.configuration,
        "logs": check.log,
    }
    indent = " " * len(prefix)
    for title, snippet_lines in snippets.items():
        if snippet_lines:
            lines.append(f"{indent}{title}:")
            lines += [f"{indent}  {one_line(line)}" for line in snippet_lines]
    return lines


def _count_states(groups: Sequence[Group]) -> Counter[CheckState]:
    return Counter(check.state for group in groups for check in group.checks)
