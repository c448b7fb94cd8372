"""Tests the CLI commands against a live rolling rehearsal, with one service and with a service per
node.

The steps and their assertions are in ``rolling_steps.py``.
packages/guard/guard_tests/simulations/test_commands.py has the cases that need no rehearsal.
"""

import contextlib

import pytest

from quorumshift_rehearsal.rolling.shapes import SHAPES
from tests.rehearsal.commands.rolling_steps import STEPS
from tests.rehearsal.commands.stage import SharedStage, make_step_params


@pytest.fixture(scope="module", params=SHAPES)
def shared(request, tmp_path_factory):
    options = ("--engine", "rolling", "--shape", request.param)
    with contextlib.closing(SharedStage(STEPS, tmp_path_factory, *options)) as shared_stage:
        yield shared_stage


@pytest.mark.slow
@pytest.mark.parametrize("step", make_step_params(STEPS))
@pytest.mark.guard
def test_cli_step_passes_against_the_packaged_lambda_functions(step, shared, tmp_path, capsys):
    shared.run(step, tmp_path, capsys)
