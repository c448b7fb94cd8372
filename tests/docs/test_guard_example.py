"""Checks the manual's complete guard configuration. Its transcript has a separate test."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from quorumshift.config import load
from tests.docs.guard_example import get_example_block

pytestmark = pytest.mark.extended


@pytest.fixture
def example(tmp_path):
    file = tmp_path / "example.toml"
    in_test_account = get_example_block("toml").replace(
        'repository = "etcd"', 'repository = "ledger"'
    )
    file.write_text(in_test_account, encoding="utf-8")
    return file


@pytest.fixture
def account():
    return RollingAccount("node-1", "node-2", "node-3")


def test_the_example_matches_what_init_writes_plus_an_email_address(example, account, tmp_path):
    draft = tmp_path / "quorumshift.toml"
    assert account.init(draft, "main/node-1,node-2,node-3")[0] == 0
    without_id = {"service.id": ""}  # it's random
    expected = load(draft, without_id | {"notifications.email": "on-call@example.com"})
    assert load(example, without_id) == expected


def test_the_example_passes_doctor(example, account):
    """In the JSON output of ``doctor``, a failed check has the state ``ng``."""
    checks = account.doctor(example)
    assert checks["deployment/percentages"]["state"] == "ok"
    assert [name for name, check in checks.items() if check["state"] == "ng"] == []
