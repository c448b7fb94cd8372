"""Compares the results of a group of ``doctor`` checks with a golden file in tests/testdata/doctor.

A file starts with the healthy account's results, under ``# fit``. For every other case it shows the
checks that differ, and lists those that no longer appear after ``gone``. Set
``QUORUMSHIFT_REGENERATE=1`` to rewrite the files, then review the diff.
"""

import os
from collections.abc import Iterator, Mapping
from dataclasses import fields, replace
from itertools import groupby
from typing import Any

from quorumshift.doctor.checks import Check, Group, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from quorumshift.doctor.expected import Expected
from tests.doctor.accounts import EXPECTED, Account, bare, build_expected, fit
from tests.doctor.broken_accounts import ACCOUNT_FAULTS
from tests.domain.cases import TESTDATA

Case = tuple[Expected, Account]

SINGLE_RESULT_QUERIES = [
    field.name for field in fields(Account) if isinstance(getattr(fit(), field.name), QueryResult)
]
PER_RESOURCE_QUERIES = [
    field.name for field in fields(Account) if isinstance(getattr(fit(), field.name), dict)
]
DENIED: QueryResult[Any] = QueryResult(unknown="not allowed: missing IAM permission x:Y")


def build_account_with_result(names: set[str], to: QueryResult[Any]) -> Account:
    """Return the healthy account, with the same result for all the named queries."""
    facts = fit()
    overrides: dict[str, Any] = {name: to for name in names if name in SINGLE_RESULT_QUERIES}
    overrides |= {
        name: dict.fromkeys(getattr(facts, name), to)
        for name in names
        if name in PER_RESOURCE_QUERIES
    }
    return replace(facts, **overrides)


def build_case(facts: Account | Mapping[str, Any], **tables: Mapping[str, Any]) -> Case:
    """Return a configuration and an account to diagnose.

    ``facts``: a whole account, or the query results that differ from the healthy account's.
    ``tables``: for each configuration table, the keys to change.
    """
    default = EXPECTED.configuration
    changed_tables = {
        name: replace(getattr(default, name), **keys) for name, keys in tables.items()
    }
    return build_expected(**changed_tables), facts if isinstance(facts, Account) else fit(**facts)


def assert_matches_golden_file(
    name: str, cases: Mapping[str, Case], fitting: Expected = EXPECTED
) -> None:
    """Diagnose the group ``name`` for the common cases and then ``cases``, and compare the results.

    ``fitting`` is the configuration to use for the healthy account.
    """
    healthy = run_check_group(name, fitting, fit())
    lines = ["# fit", *_format_checks(list(healthy.checks))]
    for title, (expected, facts) in (*_list_common_cases(name, fitting), *cases.items()):
        checks = run_check_group(name, expected, facts).checks
        shown = list(_format_checks([check for check in checks if check not in healthy.checks]))
        names = {check.name for check in checks}
        if gone := [check.name for check in healthy.checks if check.name not in names]:
            shown.append(f"gone {' | '.join(gone)}")
        lines += ["", f"# {title}", *(shown or ["the same"])]
    page, path = "\n".join(lines) + "\n", TESTDATA / "doctor" / f"{healthy.name.lower()}.txt"
    if os.environ.get("QUORUMSHIFT_REGENERATE"):
        path.write_text(page)
    assert page.splitlines() == path.read_text().splitlines()


def run_check_group(name: str, expected: Expected, facts: Account) -> Group:
    return diagnose_group(name, expected, facts, find_pending_stacks(expected, facts))


def _list_common_cases(group: str, expected: Expected) -> Iterator[tuple[str, Case]]:
    yield "before the stacks", (expected, bare())
    yield (
        "nothing may be read",
        (
            expected,
            build_account_with_result(
                {*SINGLE_RESULT_QUERIES, *PER_RESOURCE_QUERIES} - {"identity"}, DENIED
            ),
        ),
    )
    for title, (facts, names, _) in ACCOUNT_FAULTS.items():
        if any(name.startswith(f"{group}/") for name in names):
            yield title, build_case(facts)


def _format_checks(checks: list[Check]) -> Iterator[str]:
    for (state, message, fix), alike in groupby(
        checks, lambda check: (check.state, check.seen, check.fix)
    ):
        yield f"{state:4} {' | '.join(check.name for check in alike)}: {message}"
        if fix:
            yield f"     fix: {fix}"
