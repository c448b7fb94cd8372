"""Tests the tags of the guard's stack."""

import pytest

from guard_tests.infra.synthesis import synthesize_guard_stack
from quorumshift.install.service_stacks import InstalledStack
from quorumshift.install.stack_tags import read_configured_tags


@pytest.mark.extended
def test_a_guard_stack_stores_its_configured_tags():
    stack = synthesize_guard_stack({})
    tags = read_configured_tags(InstalledStack(None, stack.template), stack.tags["service"])
    assert tags == stack.tags
