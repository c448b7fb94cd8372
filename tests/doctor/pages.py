"""Compares one group's results for many accounts with its page in ``tests/testdata/doctor``.

A page begins with the fit account. Of each other account it shows the checks that differ, and names
those that are gone. ``QUORUMSHIFT_REGENERATE=1`` writes it again: read the difference.
"""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import fields, replace
from itertools import groupby
from typing import Any

from quorumshift.doctor.checks import Check, Group, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from quorumshift.doctor.expected import Expected
from tests.doctor.accounts import EXPECTED, Account, bare, expecting, fit
from tests.doctor.broken_accounts import SPOILT
from tests.domain.cases import TESTDATA

Case = tuple[Expected, Account]

SINGLE = [one.name for one in fields(Account) if isinstance(getattr(fit(), one.name), QueryResult)]
MAPS = [one.name for one in fields(Account) if isinstance(getattr(fit(), one.name), dict)]
DENIED: QueryResult[Any] = QueryResult(unknown="not allowed: missing IAM permission x:Y")


def changed(names: set[str], to: QueryResult[Any]) -> Account:
    """The fit account, with the same answer to all these queries."""
    facts = fit()
    new: dict[str, Any] = {name: to for name in names if name in SINGLE}
    new |= {name: dict.fromkeys(getattr(facts, name), to) for name in names if name in MAPS}
    return replace(facts, **new)


def case(facts: Account | Mapping[str, Any], **tables: Mapping[str, Any]) -> Case:
    """``facts``: all, or those that are not as in the fit account. ``tables``: the keys that are
    not as in its configuration."""
    usual = EXPECTED.configuration
    other = {name: replace(getattr(usual, name), **keys) for name, keys in tables.items()}
    return expecting(**other), facts if isinstance(facts, Account) else fit(**facts)


def compare(name: str, cases: Mapping[str, Case], fitting: Expected = EXPECTED) -> None:
    """Compare with the group's page. Cases that every group has come before ``cases``."""
    usual = judged(name, fitting, fit())
    lines = ["# fit", *_lines(list(usual.checks))]
    for title, (expected, facts) in (*_common(name, fitting), *cases.items()):
        checks = judged(name, expected, facts).checks
        shown = list(_lines([one for one in checks if one not in usual.checks]))
        names = {one.name for one in checks}
        if gone := [one.name for one in usual.checks if one.name not in names]:
            shown.append(f"gone {' | '.join(gone)}")
        lines += ["", f"# {title}", *(shown or ["the same"])]
    page, path = "\n".join(lines) + "\n", TESTDATA / "doctor" / f"{usual.name.lower()}.txt"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text(page)
    assert page.splitlines() == path.read_text().splitlines()


def judged(name: str, expected: Expected, facts: Account) -> Group:
    return diagnose_group(name, expected, facts, find_pending_stacks(expected, facts))


def _common(group: str, fitting: Expected) -> Iterator[tuple[str, Case]]:
    yield "before the stacks", (fitting, bare())
    yield "nothing may be read", (fitting, changed({*SINGLE, *MAPS} - {"identity"}, DENIED))
    for title, (facts, names, _) in SPOILT.items():
        if any(name.startswith(f"{group}/") for name in names):
            yield title, case(facts)


def _lines(checks: list[Check]) -> Iterator[str]:
    for (state, seen, fix), alike in groupby(checks, lambda one: (one.state, one.seen, one.fix)):
        yield f"{state:4} {' | '.join(one.name for one in alike)}: {seen}"
        if fix:
            yield f"     fix: {fix}"
