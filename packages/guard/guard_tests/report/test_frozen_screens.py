"""Compares every screen of a guard's execution with its golden file.

``testdata/guard.json.xz`` has deployments as the named releases ran them, in the format of
``tests/report/recorded.py``. Set ``QUORUMSHIFT_REGENERATE=1`` to update the files.
"""

import json
import lzma
from pathlib import Path

import pytest

from tests.report.frozen_screens import render_every_screen
from tests.report.recorded import assert_matches_golden_file

TESTDATA = Path(__file__).with_name("testdata")


@pytest.mark.parametrize(
    "name", ["guard-0.2.0-deployed", "guard-0.10.0-rolled-back", "guard-0.10.0-held"]
)
def test_every_screen_of_a_recorded_execution_matches_its_golden_file(name):
    recording = json.loads(lzma.decompress((TESTDATA / "guard.json.xz").read_bytes()))[name]
    assert_matches_golden_file(TESTDATA / f"{name}.screens.txt", render_every_screen(recording))
