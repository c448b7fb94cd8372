"""Tests that ``install`` judges an edit as the stacks do, also if an older release made them."""

import json
from types import SimpleNamespace

import pytest

from quorumshift.config import load
from quorumshift.config.effects import select_checked_keys
from quorumshift.config.reading import as_stored
from quorumshift.install import edits
from tests.synthesized import SMALLEST
from tests.updates.services import FakeService


@pytest.mark.parametrize(("was_stored", "refusals"), [(True, 1), (False, 0)])
def test_a_risky_health_command_is_new_only_if_the_stack_stored_another(
    monkeypatch, was_stored, refusals
):
    monkeypatch.setattr(edits, "AwsRunningService", lambda *_: FakeService())
    keys = json.loads(select_checked_keys(as_stored(load(SMALLEST))))
    if not was_stored:
        del keys["service"]["health_command"]
    stack = SimpleNamespace(summary=SimpleNamespace(works=True), checked_keys=json.dumps(keys))
    written = load(SMALLEST, {"service.health_command": ["etcdctl", "endpoint", "health"]})
    installed = SimpleNamespace(stacks=[stack], written=written)
    assert len(edits.check_edit(installed, lambda _: None)) == refusals
