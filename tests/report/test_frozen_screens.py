"""Compares every screen of a blue/green execution with its golden file.

Set ``QUORUMSHIFT_REGENERATE=1`` to update the file.
"""

from tests.report.frozen_screens import render_every_screen
from tests.report.recorded import assert_matches_golden_file, load_recording


def test_every_screen_of_a_recorded_execution_matches_its_golden_file():
    screens = render_every_screen(load_recording("rolled-back"))
    assert_matches_golden_file("rolled-back.screens.txt", screens)
