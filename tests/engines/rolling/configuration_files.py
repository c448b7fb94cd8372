"""TODO"""

from __future__ import annotations

import pytest

NODES = ("db-1", "db-2", "db-3")


@pytest.fixture
def file(tmp_path):
    return tmp_path / "quorumshift.toml"


def failed(checks):
    return {
        name: f"{one['seen']} {one['fix']}" for name, one in checks.items() if one["state"] == "ng"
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
