"""Tests the ``api-outage`` fault, which makes AWS APIs unavailable to the Lambda functions."""

import time
from pathlib import Path
from types import SimpleNamespace

import pytest

from awsstage.core.outage import UNAVAILABLE, Outage
from quorumshift_rehearsal.faults.table import parse_fault
from tests.rehearsal.fleet import Fleet


@pytest.mark.parametrize(
    ("text", "seconds", "name"),
    [
        ("api-outage", 600, "api-outage"),
        ("api-outage@before", 600, "api-outage@before"),
        ("api-outage@promote-2:240", 240, "api-outage@promote-2:240"),
        ("stop@promote-2", 0, "stop@promote-2"),
    ],
)
def test_outage_duration_is_parsed_and_defaults_to_600_seconds(
    text: str, seconds: int, name: str
) -> None:
    fault = parse_fault(text)
    assert (fault.seconds, fault.name) == (seconds, name)


@pytest.mark.slow
def test_outage_fails_only_calls_from_lambda_functions_until_it_ends(tmp_path: Path) -> None:
    """``answer(caller)`` returns the injected error, or ``None`` if the call goes through."""
    fleet = Fleet(tmp_path)
    try:
        world = fleet.world
        outage = Outage(world)
        assert outage.answer("sample-observe") is None
        with pytest.MonkeyPatch.context() as patch:  # its clock stands still while we ask
            now = time.monotonic()
            patch.setattr("awsstage.core.outage.time", SimpleNamespace(monotonic=lambda: now))
            outage.begin(world.speed * 0.2)
            assert outage.answer("sample-observe") == UNAVAILABLE
            assert outage.answer("") is None, "a person's call"
        began = time.monotonic()
        assert outage.end() == 1  # waits for the end, and returns the number of failed calls
        assert time.monotonic() - began < 5
        assert outage.answer("sample-observe") is None
    finally:
        fleet.close()
