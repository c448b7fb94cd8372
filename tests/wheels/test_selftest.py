"""The package that the README's line installs passes its own self-test."""

import pytest

from tests.selftest.subprocess_runner import play_apart


@pytest.mark.slow
@pytest.mark.timeout(1500)
def test_it_holds_in_the_playground_under_its_printed_policy(for_a_guard, tmp_path):
    play_apart("it_holds", tmp_path, for_a_guard.bin / "quorumshift")
