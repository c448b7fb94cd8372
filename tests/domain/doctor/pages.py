"""What one group of checks says of many accounts, as a page in ``tests/testdata/doctor``.

A page begins with the fit account. Of each other account it shows the checks that differ, and names
those that are gone. ``QUORUMSHIFT_REGENERATE=1`` writes it again: read the difference.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import fields, replace
from itertools import groupby
from typing import Any

from quorumshift.doctor.diagnose import Check, Expected, Fact, Facts, Group
from quorumshift.doctor.stage import Stage, stage_of
from tests.domain.cases import TESTDATA
from tests.domain.doctor.fit_account import EXPECTED, NETWORK, bare, expecting, fit
from tests.domain.doctor.spoilt import SPOILT

Case = tuple[Expected, Facts]

LOOKS = [one.name for one in fields(Facts) if isinstance(getattr(fit(), one.name), Fact)]
MAPS = [one.name for one in fields(Facts) if isinstance(getattr(fit(), one.name), dict)]
DENIED: Fact[Any] = Fact(unknown="not allowed: the permission x:Y is missing")


def changed(names: set[str], to: Fact[Any]) -> Facts:
    """The fit account, with the same answer to all these questions."""
    facts = fit()
    new: dict[str, Any] = {name: to for name in names if name in LOOKS}
    new |= {name: dict.fromkeys(getattr(facts, name), to) for name in names if name in MAPS}
    if "network" in names:
        new["network"] = replace(NETWORK, subnets=to, groups=to, endpoints=to)
    return replace(facts, **new)


def case(facts: Facts | Mapping[str, Any], **tables: Mapping[str, Any]) -> Case:
    """``facts``: all, or those that are not as in the fit account. ``tables``: the keys that are
    not as in its configuration."""
    usual = EXPECTED.configuration
    other = {name: replace(getattr(usual, name), **keys) for name, keys in tables.items()}
    return expecting(**other), facts if isinstance(facts, Facts) else fit(**facts)


def compare(judge: Callable[[Expected, Facts, Stage], Group], cases: Mapping[str, Case]) -> None:
    """Compare with the group's page. Cases that every group has come before ``cases``."""
    usual = judge(EXPECTED, fit(), stage_of(fit()))
    lines = ["# fit", *_lines(list(usual.checks))]
    for title, (expected, facts) in (*_common(usual.name), *cases.items()):
        checks = judge(expected, facts, stage_of(facts)).checks
        told = list(_lines([one for one in checks if one not in usual.checks]))
        names = {one.name for one in checks}
        if gone := [one.name for one in usual.checks if one.name not in names]:
            told.append(f"gone {' | '.join(gone)}")
        lines += ["", f"# {title}", *(told or ["the same"])]
    page, path = "\n".join(lines) + "\n", TESTDATA / "doctor" / f"{usual.name.lower()}.txt"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text(page)
    assert page.splitlines() == path.read_text().splitlines()


def _common(group: str) -> Iterator[tuple[str, Case]]:
    yield "before the stacks", case(bare())
    yield "nothing may be read", case(changed({*LOOKS, *MAPS, "network"} - {"identity"}, DENIED))
    for title, (facts, names, _) in SPOILT.items():
        if any(name.startswith(f"{group}/") for name in names):
            yield title, case(facts)


def _lines(checks: list[Check]) -> Iterator[str]:
    for (state, seen, fix), alike in groupby(checks, lambda one: (one.state, one.seen, one.fix)):
        yield f"{state:4} {' | '.join(one.name for one in alike)}: {seen}"
        if fix:
            yield f"     fix: {fix}"
