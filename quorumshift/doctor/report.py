"""Renders the results of checks as a tree and as JSON."""

from __future__ import annotations

import itertools
from collections import Counter
from collections.abc import Sequence
from dataclasses import replace
from typing import Any

from quorumshift.doctor.checks import DEFERRED, NOT_APPLICABLE, WARNING, Check, CheckState, Group
from quorumshift.doctor.titles import title_of
from quorumshift.domain.serialization import to_json
from quorumshift.domain.text import counted, one_line
from quorumshift.report.wrapping import wrap_with_prefix

_MARGIN = "(?:^|(?<=^  ))"
COLOURS = {f"{_MARGIN}OK": "32", f"{_MARGIN}SKIP": "33", f"{_MARGIN}FAIL": "31;1"}
"""For ``put_out``. Only the states stand so far left in :func:`as_text`."""


def as_json(groups: Sequence[Group]) -> dict[str, Any]:
    """``{"state", "counts", "groups": [{"name", "state", "checks": […]}]}``."""
    counts = _counts(groups)
    return {
        "state": CheckState.FAIL if counts[CheckState.FAIL] else CheckState.OK,
        "counts": {state.value: counts[state] for state in CheckState},
        "groups": [
            {"name": group.name, "state": group.state, "checks": to_json(group.checks)}
            for group in groups
        ],
    }


def as_text(groups: Sequence[Group], *, brief: bool = False) -> str:
    """A line for each group and each check. A check that failed has its fix below. Neighbours with
    the same checks share their lines. ``brief``: only groups that fail or warn list their
    checks, and routine skips are only counted."""
    lines, omitted = [], []
    if brief:
        omitted, groups = _routine_summary(groups), _without_routine(groups)
    for same, alike in itertools.groupby(groups, lambda group: (group.state, group.checks)):
        state, checks = same
        names = ", ".join(title_of(group.name) for group in alike)
        warns = any(one.seen.startswith(WARNING) for one in checks)
        if brief and state is not CheckState.FAIL and not warns:
            lines += wrap_with_prefix(f"{state.name:<4} ", f"{names}: {_summary(checks)}")
            continue
        lines += wrap_with_prefix(f"{state.name:<4} ", names)
        for check in _gathered([_titled(one) for one in checks]):
            lines += _check(check)
    return "\n".join([*lines, *omitted, _total(groups)])


def troubles(groups: Sequence[Group]) -> str:
    """Only the checks that fail or warn, and the counts."""
    checks = (one for group in groups for one in group.checks)
    bad = (one for one in checks if one.state is CheckState.FAIL or one.seen.startswith(WARNING))
    lines = [line for one in bad for line in _check(_titled(one))]
    return "\n".join([f"doctor: {_total(_without_routine(groups))}", *lines])


def _titled(check: Check) -> Check:
    return replace(check, name=title_of(check.name))


def _is_routine(check: Check) -> bool:
    """Whether a check was skipped only because there is nothing to check, or nothing yet."""
    return check.state is CheckState.SKIP and check.seen.startswith((NOT_APPLICABLE, *DEFERRED))


def _without_routine(groups: Sequence[Group]) -> list[Group]:
    return [
        Group(group.name, checks)
        for group in groups
        if (checks := tuple(itertools.filterfalse(_is_routine, group.checks)))
    ]


def _routine_summary(groups: Sequence[Group]) -> list[str]:
    reasons = Counter(check.seen for group in groups for check in filter(_is_routine, group.checks))
    notes = [
        f"{counted(reasons[why], 'check')} deferred, {why}" for why in DEFERRED if reasons[why]
    ]
    if unused := sum(count for why, count in reasons.items() if why not in DEFERRED):
        notes.append(f"{counted(unused, 'check')} not applicable (use --all to list every check)")
    return [line for note in notes for line in wrap_with_prefix("", note)]


def _total(groups: Sequence[Group]) -> str:
    counts = _counts(groups)
    return ", ".join(f"{counts[state]} {state.name}" for state in CheckState)


def _summary(checks: Sequence[Check]) -> str:
    """Count the passed checks and say why others were skipped, missing permissions first."""
    reasons = [check.seen for check in checks if check.state is CheckState.SKIP]
    passed = f"{len(checks) - len(reasons)} OK"
    if not reasons:
        return passed
    reasons.sort(key=lambda reason: not reason.startswith("not allowed"))
    why = "; ".join(dict.fromkeys(reasons))
    return why if len(reasons) == len(checks) else f"{passed}, {len(reasons)} SKIP ({why})"


def _gathered(checks: Sequence[Check]) -> list[Check]:
    """Merge adjacent checks that were skipped for the same reason into one line."""
    lines: list[Check] = []
    for check in checks:
        last = lines[-1] if lines else check
        if lines and check.state is CheckState.SKIP and replace(check, name=last.name) == last:
            lines[-1] = replace(last, name=f"{last.name}, {check.name}")
        else:
            lines.append(check)
    return lines


def _check(check: Check) -> list[str]:
    head = f"  {check.state.name:<4} "
    lines = wrap_with_prefix(head, f"{check.name}: {check.seen}")
    if check.fix:
        lines += wrap_with_prefix(f"{'':{len(head)}}fix: ", check.fix)
    # Not folded, so that they can be pasted.
    pastes = {
        "run": check.commands,
        "or in Terraform": check.terraform,
        "in containerDefinitions": ",\n".join(check.containers).splitlines(),
        "in quorumshift.toml": check.configuration,
    }
    for title, some in pastes.items():
        indent = " " * len(head)
        lines += [f"{indent}{title}:", *(f"{indent}  {one_line(one)}" for one in some)] * bool(some)
    return lines


def _counts(groups: Sequence[Group]) -> Counter[CheckState]:
    return Counter(check.state for group in groups for check in group.checks)
