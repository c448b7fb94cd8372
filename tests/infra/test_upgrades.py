"""What an update of deployed stacks relies on."""

from __future__ import annotations

import pytest

from quorumshift.domain.releases import VERSION
from tests.releases.test_promises import RECORDS, promised


@pytest.mark.parametrize("release", sorted(RECORDS))
def test_no_output_of_a_release_is_gone(template, release):
    assert promised(release)["outputs"] - template.outputs.keys() == set()


def test_each_stack_carries_the_version(template):
    parts = ("Network", "Service", "Deployment")
    assert {template.outputs[f"{part}Version"]["Value"] for part in parts} == {VERSION}
