"""Tests that ``doctor`` says when the image's launcher is too old."""

from dataclasses import replace

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from quorumshift.domain.cluster.launchers import Launcher
from quorumshift.domain.releases import VERSION
from quorumshift.domain.version_numbers import parse_version
from tests.doctor.accounts import EXPECTED, build_expected, fit

CURRENT = Launcher(parse_version(VERSION))


def list_launcher_checks(launchers, has_launcher=True):
    expected = build_expected(raft=replace(EXPECTED.configuration.raft, launcher=has_launcher))
    account = fit(launchers=QueryResult(launchers))
    group = diagnose_group("Raft", expected, account, find_pending_stacks(expected, account))
    return [check for check in group.checks if check.name == "launcher"]


def test_this_releases_launcher_passes():
    (check,) = list_launcher_checks({"10.0.0.1": CURRENT})
    assert check.state is CheckState.OK


@pytest.mark.parametrize(
    ("launchers", "finding"),
    [
        ({"a": CURRENT, "b": Launcher()}, "WARNING: the launcher on b is older than"),
        ({"a": None, "b": Launcher((0, 8, 0))}, "`quorumshift init --server etcd`"),
        ({"a": CURRENT, "b": None}, "the launcher on b did not respond"),
        ({}, "no task reported one"),
    ],
)
def test_an_old_or_unknown_launcher_neither_passes_nor_fails(launchers, finding):
    (check,) = list_launcher_checks(launchers)
    assert check.state is CheckState.SKIP
    assert finding in check.seen


def test_an_image_without_the_launcher_is_not_checked():
    assert list_launcher_checks({}, has_launcher=False) == []
