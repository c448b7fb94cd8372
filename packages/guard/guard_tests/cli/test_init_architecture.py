"""Tests that ``init`` copies the CPU architecture of the services that it adopts."""

import pytest

from guard_tests.simulations.accounts import RollingAccount
from quorumshift.config import load


@pytest.mark.extended
@pytest.mark.parametrize("architecture", ["ARM64", "X86_64"])
def test_init_copies_the_architecture_of_an_adopted_service(tmp_path, architecture):
    account, file = RollingAccount("ledger"), tmp_path / "quorumshift.toml"
    account.definitions["ledger"]["runtimePlatform"] = {"cpuArchitecture": architecture}
    assert account.init(file, "main/ledger") == (0, "")  # exit code and stderr
    assert load(file).service.architecture == architecture.lower()
