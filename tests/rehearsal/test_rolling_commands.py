"""The commands with the engine ``rolling``, against a stage of each shape that runs what is
packaged. tests/engines/rolling/test_commands.py has the cases that need no stage."""

from __future__ import annotations

import contextlib

import pytest

from quorumshift_rehearsal.rolling.shapes import SHAPES
from tests.rehearsal.rolling_steps import STEPS
from tests.rehearsal.stage import SharedStage, cases


@pytest.fixture(scope="module", params=SHAPES)
def shared(request, tmp_path_factory):
    options = ("--engine", "rolling", "--shape", request.param)
    with contextlib.closing(SharedStage(STEPS, tmp_path_factory, *options)) as found:
        yield found


@pytest.mark.slow
@pytest.mark.parametrize("step", cases(STEPS))
def test_against_what_is_packaged(step, shared, tmp_path, capsys):
    shared.run(step, tmp_path, capsys)
