"""Provides a minimal rolling configuration, and helpers for the tests of ``init`` and
``doctor``."""

import pytest

NODES = ("db-1", "db-2", "db-3")


@pytest.fixture
def file(tmp_path):
    return tmp_path / "quorumshift.toml"


def find_failed_checks(checks):
    """Return the finding and the fix of each failed ``doctor`` check, by name."""
    return {
        name: f"{check['seen']} {check['fix']}"
        for name, check in checks.items()
        if check["state"] == "ng"
    }


ONE_SERVICE = """\
[service]
name = "ledger"
[deployment]
engine = "rolling"
[adopt]
vpc = "vpc-aaaaaaaa"
private_subnets = ["subnet-aaaaaaaa", "subnet-bbbbbbbb"]
tasks_security_group = "sg-aaaaaaaa"
cluster = true
service = true
"""
