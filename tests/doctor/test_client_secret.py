"""Tests what ``doctor`` says about the applications' secret of ``raft.secure``."""

from dataclasses import replace

import pytest

from quorumshift.doctor.checks import CheckState, QueryResult
from quorumshift.doctor.diagnose import diagnose_group, find_pending_stacks
from tests.doctor.accounts import EXPECTED, build_expected, fit


def list_checks(problem, *, client_certificates=True):
    keys = {"launcher": True, "secure": True, "client_certificates": client_certificates}
    expected = build_expected(raft=replace(EXPECTED.configuration.raft, **keys))
    account = fit(client_secret_problem=problem)
    group = diagnose_group("voters", expected, account, find_pending_stacks(expected, account))
    return [check for check in group.checks if check.name.startswith("client ")]


def test_a_working_secret_passes():
    assert [check.state for check in list_checks(QueryResult(""))] == [CheckState.OK]


@pytest.mark.parametrize(
    ("problem", "finding"),
    [
        (QueryResult("it has no key"), "doesn't work: it has no key"),
        (QueryResult(), "no member could try the login"),
        (QueryResult(unknown="access denied"), "access denied"),
    ],
)
def test_a_broken_or_untried_secret_does_not_pass(problem, finding):
    (check,) = list_checks(problem)
    assert check.state is CheckState.SKIP
    assert finding in check.seen


def test_a_service_that_accepts_clients_without_a_certificate_gets_a_warning():
    _, check = list_checks(QueryResult(""), client_certificates=False)
    assert "WARNING: a client without a login" in check.seen
