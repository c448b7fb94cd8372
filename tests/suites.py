"""A pytest plugin that uses markers to sort each test into one of three suites.

Only the quick suite runs by default. To run other tests, name their file or the test itself, or
pass ``--suite`` or ``-m``.

If ``packages/guard`` is deleted, the tests with the ``guard`` marker and the folders in
``WHOLE_PRODUCT_FOLDERS`` are left out. A test gets that marker automatically if one of its
parameters names the guard, its engine, one of its servers or ``testdata/rolling.toml``.
"""

import re
from pathlib import Path

import pytest

from quorumshift.config.choices import ENGINES, GUARD, SERVERS
from tests.source_files import HAS_GUARD, ROOT

QUICK, EXTENDED, SLOW, ALL = "quick", "extended", "slow", "all"
WHOLE_PRODUCT_FOLDERS = ("tests/benchmarks", "tests/docs", "tests/releases", "tests/wheels")
"""These test the product as it's released, so they may import the guard and its tests."""
_GUARD_PARAMETERS = {"guard"} | {
    name for name, package in (ENGINES | SERVERS).items() if package.startswith(GUARD)
}


def suite_of(markers):
    if "quick" in markers:
        return QUICK
    if "seam" in markers:
        return EXTENDED
    if "slow" in markers:
        return SLOW
    return EXTENDED if "extended" in markers else QUICK


def fail_unexpected_skip(item, report):
    """Use this where all prerequisites are installed, so that a skip can't hide a test."""
    is_expected = hasattr(report, "wasxfail") or item.get_closest_marker("may_skip")
    if report.skipped and not is_expected:
        report.outcome = "failed"
        report.longrepr = f"{report.longrepr[2]}; only tests marked may_skip may be skipped"


def pytest_addoption(parser):
    parser.addoption(
        "--suite",
        choices=(QUICK, EXTENDED, SLOW, ALL),
        help="which tests to run (default: the quick suite, plus any file or test that you name)",
    )


def pytest_ignore_collect(collection_path):
    if not HAS_GUARD and collection_path in (ROOT / name for name in WHOLE_PRODUCT_FOLDERS):
        return True
    return None


def pytest_itemcollected(item):
    parameters = item.callspec.params.values() if hasattr(item, "callspec") else ()
    if any(map(_names_guard, parameters)):
        item.add_marker("guard")
    if "aws" in item.fixturenames:  # starts the embedded AWS
        item.add_marker("extended")


def pytest_collection_modifyitems(config, items):
    is_selected = _build_selector(config)
    selected, deselected = [], []
    for item in items:
        can_run = HAS_GUARD or not item.get_closest_marker("guard")
        (selected if can_run and is_selected(item) else deselected).append(item)
    config.hook.pytest_deselected(items=deselected)
    if all(_get_suite(item) == QUICK for item in selected):
        # Start the end-to-end test first, so that the other workers don't end up waiting for it.
        selected.sort(key=lambda item: item.get_closest_marker("slow") is None)
    items[:] = selected


@pytest.hookimpl(wrapper=True)
def pytest_runtest_makereport(item):
    report = yield
    if report.skipped and _get_suite(item) == QUICK:
        fail_unexpected_skip(item, report)
    return report


def pytest_terminal_summary(terminalreporter, config):
    if not (config.option.suite or config.option.markexpr or _list_named_files(config)):
        terminalreporter.write_line(
            "Only quick tests run by default. For the others, name a test file or pass --suite."
        )


def _names_guard(parameter):
    if isinstance(parameter, Path):
        return parameter.name == "rolling.toml"
    # A simulation's engine can have options, as in "rolling:static".
    return isinstance(parameter, str) and parameter.partition(":")[0] in _GUARD_PARAMETERS


def _build_selector(config):
    """Return a function that decides whether a test runs."""
    if suite := config.option.suite:
        return lambda item: suite in (ALL, _get_suite(item))
    if config.option.markexpr:
        return lambda item: True
    files = _list_named_files(config)
    # A full function name counts as naming a test, but `-k etcd` mustn't start hours of them.
    keywords = re.findall(r"\w+", config.option.keyword)
    return lambda item: (
        _get_suite(item) == QUICK or item.path in files or item.originalname in keywords
    )


def _list_named_files(config):
    paths = (config.invocation_params.dir / arg.partition("::")[0] for arg in config.args)
    return {path.resolve() for path in paths if path.is_file()}


def _get_suite(item):
    return suite_of({marker.name for marker in item.iter_markers()})
