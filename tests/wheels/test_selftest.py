"""Tests that quorumshift, installed from Git with the ``cdk`` extra, passes its own self-test."""

import pytest

from tests.selftest.subprocess_runner import run_scenario_in_subprocess


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_installed_selftest_passes_on_simulated_aws_with_the_iam_policy_it_prints(
    for_a_guard, tmp_path
):
    """``it_holds`` is the scenario in ``tests/selftest/test_playground.py`` that runs ``quorumshift
    selftest --yes`` and checks its report."""
    run_scenario_in_subprocess("it_holds", tmp_path, for_a_guard.bin / "quorumshift")
